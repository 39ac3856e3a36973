"""A member that has missed more entries than the Raft log keeps catches up by a snapshot from holdfast or etcd. So does
one that lost its disk. Writes continue meanwhile. (SNP-03, RAFT-17, RAFT-18, BKT-16, TRP-46)"""
import json
import os
import subprocess
import unittest

import harness
from cluster_harness import Cluster, harness_wait

BENCH = harness.BENCH
ETCD = harness.ETCD
# Too few to trigger a snapshot. A member that is killed just after it received one catches up from the leader's WAL files
# instead of a second snapshot (docs/decisions/0098).
PUTS_BEFORE_OUTAGE = 20


# Errors while there is no leader. On a busy machine a leader may lose its role, and the test repeats the request.
LOST_LEADER = ("UNAVAILABLE: etcdserver: request timed out", "UNAVAILABLE: etcdserver: no leader",
               "UNAVAILABLE: there is no connection available",
               "UNAVAILABLE: etcdserver: leader changed")


def load(member, puts, keys=500):
    """Sends this many successful puts of 100 bytes. There are few keys, so most puts overwrite one."""
    for _ in range(5):
        ran = subprocess.run([BENCH, "put", "--endpoint", f"127.0.0.1:{member.client_port}", "--requests", str(puts),
                              "--key-space", str(keys), "--value-size", "100", "--connections", "2", "--streams", "5",
                              "--json"], capture_output=True, text=True)
        if ran.returncode == 0:
            return
        report = json.loads(ran.stdout)
        strange = {e: n for e, n in report["errors"].items() if not e.startswith(LOST_LEADER)}
        assert not strange, (strange, member.log())
        print(f"{member.name}: {report['errors']}, asked again")
        puts = report["failures"]
    raise AssertionError(f"{member.name}: puts fail again and again: {ran.stdout}\n{member.log()}")


@unittest.skipUnless(harness.have("etcdctl") and os.path.exists(BENCH), "etcdctl or holdfast-bench is missing")
class CatchUp(unittest.TestCase):
    def cluster(self, *binaries):
        cluster = Cluster(*binaries, flags=["--snapshot-count=100"])
        self.addCleanup(cluster.close)
        for member in cluster.members:
            # Debian's etcd doesn't have this flag and always keeps 5,000 entries.
            member.flags = ["--snapshot-catchup-entries=50"] if member.binary == harness.HOLDFAST else []
        return cluster.start()

    def test_a_snapshot_that_does_not_fit_is_refused(self):
        cluster = Cluster(*[harness.HOLDFAST] * 3, flags=["--snapshot-count=10", "--snapshot-catchup-entries=5"])
        self.addCleanup(cluster.close)
        *others, late = cluster.members
        os.makedirs(snap := late.data_dir + "/member/snap")
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=30m", "none", snap], capture_output=True).returncode != 0:
            self.skipTest("may not mount a tmpfs")
        self.addCleanup(subprocess.run, ["umount", "--lazy", snap])
        for member in others:
            member.start()
        for member in others:
            member.wait_ready()
        for number in range(35):
            others[0].etcdctl("put", f"key{number}", stdin="v" * 1_000_000)
        load(others[0], 500)
        late.start()
        late.wait_until_said("the snapshot needs at least")
        harness_wait(lambda: any(m.has_said('"retry-in":"3') for m in others), 60, cluster.leader(others).log)
        subprocess.run(["mount", "-o", "remount,size=400m", snap], check=True)
        late.wait_ready(90)
        cluster.assert_equal_hashes(self)
        self.assertLess(late.metric("etcd_network_snapshot_receive_failures"), 10)

    def test_behind_and_under_load(self):
        cluster = self.cluster(*[harness.HOLDFAST] * 3)
        late = cluster.followers()[0]
        others = [m for m in cluster.members if m is not late]
        load(others[0], PUTS_BEFORE_OUTAGE)
        late.kill()
        load(others[0], 1500)
        late.start()
        load(others[0], 500)
        late.wait_ready()
        cluster.assert_equal_hashes(self)
        self.assertGreaterEqual(late.metric("etcd_network_snapshot_receive_success"), 1)
        self.assertGreaterEqual(sum(m.metric("etcd_network_snapshot_send_success") for m in others), 1)
        # MET-18 MET-19 MET-22 MET-23
        for name in ("etcd_network_snapshot_receive_total_duration_seconds", "etcd_snap_db_fsync_duration_seconds",
                     "etcd_snap_db_save_total_duration_seconds"):
            self.assertGreaterEqual(late.metric(name + "_count"), 1, name)
        for name in ("etcd_network_snapshot_send_total_duration_seconds", "etcd_disk_backend_snapshot_duration_seconds",
                     "etcd_snap_fsync_duration_seconds", "etcd_debugging_snap_save_total_duration_seconds",
                     "etcd_debugging_snap_save_marshalling_duration_seconds"):
            self.assertGreaterEqual(sum(m.metric(name + "_count") for m in others), 1, name)
        # It is a full member again: it counts for the quorum, and it can restart.
        others[1].kill()
        cluster.leader([others[0], late])
        load(late, 100)
        late.kill()
        others[1].start()
        late.start().wait_ready()
        cluster.assert_equal_hashes(self)


@unittest.skipUnless(harness.have("etcdctl") and os.path.exists(BENCH) and harness.version_of(ETCD),
                     "etcd 3.7, etcdctl or holdfast-bench is missing")
@unittest.skipIf(harness.version_of(ETCD)[:2] == (3, 4), "not for this release of etcd: Holdfast refuses members of 3.4")
class AmongEtcd(CatchUp):
    test_behind_and_under_load = test_a_snapshot_that_does_not_fit_is_refused = None

    def catch_up(self, binaries, puts):
        cluster = self.cluster(*binaries)
        late = cluster.members[2]
        load(cluster.members[0], PUTS_BEFORE_OUTAGE)
        late.kill()
        cluster.leader(cluster.members[:2])
        load(cluster.members[0], puts)
        late.start().wait_ready()
        cluster.assert_equal_hashes(self)
        for member in cluster.members:
            member.put("by", member.name)
        cluster.assert_equal_hashes(self)
        return late

    def test_from_etcd(self):
        # More than the 5,000 entries that it always keeps.
        late = self.catch_up([ETCD, ETCD, harness.HOLDFAST], 6000)
        late.wait_until_said("the imported data matches")
        self.assertGreaterEqual(late.metric("etcd_network_snapshot_receive_success"), 1)

    def test_to_etcd(self):
        late = self.catch_up([harness.HOLDFAST, harness.HOLDFAST, ETCD], 600)
        self.assertGreaterEqual(late.metric("etcd_network_snapshot_receive_success"), 1)

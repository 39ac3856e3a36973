"""Changes the membership, kills leaders, and removes data and disk space while recorded clients work. The recorded
history is checked as in faults_test.py. MEM-12 MEM-14 CLU-01 CLU-03 CLU-05 CLU-07 OPS-11"""
import contextlib
import os
import shutil
import unittest

import harness
import network
import rpc
from cluster_harness import Cluster, Member, harness_wait


def setUpModule():
    harness.require(rpc.available, "protoc or grpcio is not installed")
    network.enter()


class Changes(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(*[harness.HOLDFAST] * 3, flags=["--snapshot-count=500", "--snapshot-catchup-entries=100"])
        self.addCleanup(self.cluster.close)
        for member in self.cluster.members:
            self.numbered(member)

    def numbered(self, member):
        self.count = member.number = getattr(self, "count", 0) + 1
        return member

    def start(self):
        from history import Load
        self.cluster.start()
        self.load = Load(self.cluster.members, think_seconds=0.01)
        self.addCleanup(self.load.abandon)

    def clients_use(self, members):
        self.load.members = list(members)
        self.load.wait_for_progress()

    def id_of(self, by, member):
        lines = [line.split(", ") for line in by.etcdctl("member", "list").stdout.splitlines()]
        return next(fields[0] for fields in lines if member.peer_url in fields)

    def listed(self, by):
        return sorted(line.split(", ")[3] for line in by.etcdctl("member", "list").stdout.splitlines())

    def remove(self, by, member):
        number = self.id_of(by, member)
        by.etcdctl_when_healthy("member", "remove", number)
        self.cluster.members.remove(member)
        self.assertEqual(member.process.wait(20), 0, member.log())

    def test_members_change_under_load(self):
        self.start()
        members = self.cluster.members
        first = members[0]
        # A learner joins; the leader is killed before it is promoted.
        learner = self.numbered(Member(self.cluster, "m4", harness.HOLDFAST))
        first.etcdctl_when_healthy("member", "add", learner.name, "--learner", f"--peer-urls={learner.peer_url}")
        members.append(learner)
        learner.start(state="existing")
        voters = members[:3]
        leader = self.cluster.leader(voters)
        leader.kill()
        by = next(m for m in voters if m is not leader)
        self.clients_use(voters)
        leader.start()
        by.etcdctl_when_healthy("member", "promote", self.id_of(by, learner))
        learner.wait_ready()
        self.clients_use(members)
        # Removes a follower and then the leader, while clients have pending requests.
        gone = self.cluster.followers()[0]
        by = next(m for m in members if m is not gone)
        self.remove(by, gone)
        self.clients_use(members)
        leader = self.cluster.leader()
        by = next(m for m in members if m is not leader)
        self.remove(by, leader)
        self.clients_use(members)
        self.assertEqual(self.listed(by), sorted(m.peer_url for m in members))
        # Two members remain; a third one joins.
        fresh = self.numbered(Member(self.cluster, "m5", harness.HOLDFAST))
        by.etcdctl_when_healthy("member", "add", fresh.name, f"--peer-urls={fresh.peer_url}")
        members.append(fresh)
        fresh.start(state="existing").wait_ready()
        self.clients_use(members)
        self.load.finish(self, self.cluster)

    def test_a_member_with_a_wiped_disk_is_replaced_under_load(self):
        self.start()
        lost = self.cluster.leader()
        by = next(m for m in self.cluster.members if m is not lost)
        number = self.id_of(by, lost)
        lost.kill()
        shutil.rmtree(lost.data_dir)
        rest = [m for m in self.cluster.members if m is not lost]
        self.clients_use(rest)
        # More entries than the Raft log keeps, so it needs a snapshot.
        self.load.wait_for_progress(900)
        by.etcdctl_when_healthy("member", "remove", number)
        by.etcdctl_when_healthy("member", "add", lost.name, f"--peer-urls={lost.peer_url}")
        lost.start(state="existing").wait_ready()
        harness_wait(lambda: lost.has_said("applied snapshot") and lost.has_said("ready to serve"), 20, lost.log)
        # Its name may also have come with the snapshot.
        self.assertFalse(lost.has_said("failed to publish"), lost.log())
        self.clients_use(self.cluster.members)
        self.load.finish(self, self.cluster)

    def start_and_fill_disk(self, full, spare_mib):
        """Starts the cluster, and leaves about this much free space on the member's disk. Returns the path of the ballast."""
        os.mkdir(full.data_dir, 0o700)
        if network.sh(f"mount -t tmpfs -o size=400m none {full.data_dir}", check=False).returncode != 0:
            self.skipTest("no tmpfs can be mounted")
        self.addCleanup(network.sh, f"umount -l {full.data_dir}", check=False)
        self.start()
        ballast = os.path.join(full.data_dir, "ballast")
        with open(ballast, "wb") as f:
            # In steps, because the member takes space at the same time.
            with contextlib.suppress(OSError):
                for offset in range(0, 400 * 2**20, 2**20):
                    os.posix_fallocate(f.fileno(), offset, 2**20)
            f.truncate(offset - spare_mib * 2**20)
        return ballast

    def test_the_alarm_of_a_full_disk_ends_when_another_member_returns(self):
        other, full, down = self.cluster.members
        self.start_and_fill_disk(full, spare_mib=10)
        self.load.end()
        down.kill()
        harness_wait(lambda: "NOSPACE" in other.etcdctl("alarm", "list", check=False).stdout, 60, full.log)
        down.start().wait_ready()
        harness_wait(lambda: full.has_said("cleared the NOSPACE alarm"), 60, full.log)
        harness_wait(lambda: "OK" in full.etcdctl("put", "key", "value", check=False).stdout, 60, full.log)

    def test_a_full_disk_stops_only_its_member(self):
        full = self.cluster.members[1]
        ballast = self.start_and_fill_disk(full, spare_mib=1)
        rest = [m for m in self.cluster.members if m is not full]
        value = "x" * 500_000
        for number in range(300):
            if not full.running():
                break
            # If the member with the full disk leads, the put during its exit gets no response.
            rest[0].etcdctl("put", f"ballast{number % 10}", stdin=value, timeout="20s", check=False)
        self.assertIsNotNone(full.process.poll(), "the member lives on without a disk")
        self.assertNotEqual(full.process.poll(), 0)
        self.assertIn("no space left on device", full.log().lower())
        self.clients_use(rest)
        # It restarts when there is free space again.
        os.unlink(ballast)
        full.start().wait_ready()
        self.clients_use(self.cluster.members)
        self.load.end()
        self.cluster.assert_equal_hashes(self)

"""Replaces the members of a cluster one by one, from etcd to Holdfast and back, while recorded clients work. No
acknowledged write may be lost (checked as in faults_test.py), and HashKV must be equal on all members after each
step. Members keep their data directory (converted at the start, and back by `holdfastutl migrate`) or join with an
empty one. Uses the release of etcd that $HOLDFAST_ETCD names. The way back to 3.6 needs a downgrade. VD-31 VER-07 VER-08 TRP-46 TRP-58
MNT-07"""
import shutil
import subprocess
import unittest

import harness
import rpc
from backup_case import BackupCase
from cluster_harness import Cluster, harness_wait
from harness import ETCD, HOLDFAST, UTL

SERIES = harness.version_of(ETCD)[:2]


@unittest.skipUnless(SERIES and rpc.available and harness.have("etcdctl"), "etcd, etcdctl or grpcio is not installed")
@unittest.skipIf(SERIES == (3, 4), "not for this release of etcd: Holdfast refuses members of 3.4")
class Rolling(unittest.TestCase):
    def start(self, binary):
        from history import Load
        # A low value, so that snapshot files are created and deleted meanwhile.
        self.cluster = Cluster(*[binary] * 3, flags=["--snapshot-count=200"])
        self.addCleanup(self.cluster.close)
        for number, member in enumerate(self.cluster.members, 1):
            member.number = number
        self.cluster.start()
        self.load = Load(self.cluster.members, think_seconds=0.02)
        self.addCleanup(self.load.abandon)
        return self.cluster.members

    def works(self):
        self.load.wait_for_progress(30)
        self.cluster.assert_equal_hashes(self)

    # Stops the member and starts the other binary with its data.
    def change(self, member, binary):
        member.stop()
        if member.binary == HOLDFAST:
            subprocess.run([UTL, "migrate", "--data-dir", member.data_dir], check=True, capture_output=True)
        member.binary = binary
        member.start().wait_ready()
        self.works()

    # Removes the member and adds it again without data.
    def replace(self, member, binary):
        by = next(m for m in self.cluster.members if m is not member)
        number = member.hex_id()
        by.etcdctl_when_healthy("member", "remove", number)
        harness_wait(lambda: not member.running(), 30, member.log)
        shutil.rmtree(member.data_dir)
        by.etcdctl_when_healthy("member", "add", member.name, f"--peer-urls={member.peer_url}")
        member.binary = binary
        member.start(state="existing").wait_ready()
        self.works()

    def version_becomes(self, version):
        harness_wait(lambda: all(f'"etcdcluster":"{version}"' in m.version_json() for m in self.cluster.members), 30,
                     lambda: str([m.version_json() for m in self.cluster.members]))

    def from_an_older_one_and_back_and_for_good(self):
        first, second, third = self.start(ETCD)
        self.change(first, HOLDFAST)
        self.replace(second, HOLDFAST)
        self.version_becomes(f"3.{SERIES[1]}.0")
        # While one etcd member remains, the cluster version allows other etcd members to join.
        self.change(first, ETCD)
        self.replace(second, ETCD)
        for member in (third, second, first):
            self.change(member, HOLDFAST)
        self.version_becomes("3.7.0")
        self.load.finish(self, self.cluster)

    def from_37_and_back(self):
        members = self.start(ETCD)
        for binary in (HOLDFAST, ETCD):
            self.change(members[0], binary)
            self.change(members[1], binary)
            self.replace(members[2], binary)
        self.load.finish(self, self.cluster)

    @unittest.skipUnless(SERIES == (3, 6), "not for this release of etcd: a downgrade goes to 3.6")
    def test_to_36_and_back(self):
        members = self.start(HOLDFAST)
        self.version_becomes("3.7.0")
        channel = rpc.Client(f"{members[0].host}:{members[0].client_port}")
        self.addCleanup(channel.close)
        # Maintenance.Downgrade(ENABLE, "3.6"): Debian's etcdctl has no such command.
        same = lambda b: b
        channel.channel.unary_unary("/etcdserverpb.Maintenance/Downgrade", same, same)(b"\x08\x01\x12\x033.6", timeout=10)
        self.version_becomes("3.6.0")
        for member in members:
            self.change(member, ETCD)
        harness_wait(lambda: any(m.has_said("the cluster has been downgraded") for m in members), 30, members[0].log)
        for member in members:
            self.change(member, HOLDFAST)
        self.version_becomes("3.7.0")
        self.load.finish(self, self.cluster)

    def test_upgrade(self):
        if SERIES == (3, 7):
            self.from_37_and_back()
        else:
            self.from_an_older_one_and_back_and_for_good()


@unittest.skipUnless(SERIES, "etcd is not installed")
@unittest.skipIf(SERIES == (3, 4), "not for this release of etcd: Holdfast refuses members of 3.4")
class WithBackup(BackupCase):
    def test_each_step_of_an_upgrade_can_be_restored(self):
        cluster = self.cluster(*[ETCD] * 3).start()
        hashes = {}
        for member in [*cluster.members, None]:
            if member:
                member.stop()
                member.binary, member.flags = HOLDFAST, [*self.access, "--backup-interval=1s"]
                self.wait_for_backup(member.start().wait_ready())
            else:
                harness_wait(lambda: '"etcdcluster":"3.7' in cluster.members[0].version_json(), 60, cluster.members[0].log)
            client = self.client(cluster.members[0])
            for step in range(6):
                client.Put(key=b"deleted")
                deleted = client.DeleteRange(key=b"deleted").header.revision
                if step == 2:  # releases differ in whether this keeps the tombstone
                    client.Compact(revision=deleted, physical=True)
                revision = client.Put(key=b"%d" % step).header.revision
                hashes[revision] = client.HashKV().hash
        self.wait_for_backup(cluster.members[0])
        self.assertEqual(len(self.histories()), 1)
        self.assertEqual({revision: self.restored_hash(f"--to-revision={revision}")[0] for revision in hashes}, hashes)

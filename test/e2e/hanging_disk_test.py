"""Makes the syncs of members hang. Reads must not wait for them, and no write may be acknowledged without a quorum of
disks. RD-01 PUT-22"""
import pathlib
import subprocess
import unittest

import harness
from cluster_harness import Cluster, harness_wait


@unittest.skipUnless(harness.have("etcdctl", "cc"), "etcdctl or cc is not installed")
class HangingDisk(unittest.TestCase):
    def start(self, members, election_timeout=5000):
        """A member stops responding to its peers when its disk has hung for three election timeouts."""
        self.cluster = Cluster(*[harness.PRELOADABLE] * members, flags=[f"--election-timeout={election_timeout}"])
        self.addCleanup(self.cluster.close)
        library = self.cluster.folder + "/disk.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).with_name("sick_machine.c")],
                       check=True)
        for member in self.cluster.members:
            member.hangs = pathlib.Path(member.data_dir + ".stuck")
            member.prefix = ["env", f"LD_PRELOAD={library}", f"MACHINE={member.data_dir}"]
            self.addCleanup(member.hangs.unlink, missing_ok=True)
        self.cluster.start().leader().put("k", "old")

    def reads_while_no_write_is_possible(self, hanging):
        leader = self.cluster.leader()
        for member in hanging:
            member.hangs.touch()
        self.assertNotEqual(leader.etcdctl("put", "k", "new", check=False, timeout="1s").returncode, 0)
        for member in self.cluster.members:
            self.assertEqual(member.get("k"), "old")

    def test_single_member(self):
        self.start(1)
        self.reads_while_no_write_is_possible(self.cluster.members)

    def test_majority(self):
        self.start(3)
        self.reads_while_no_write_is_possible(self.cluster.followers())

    def test_follower_serves_what_the_others_have_saved(self):
        self.start(3)
        follower = self.cluster.followers()[0]
        follower.hangs.touch()
        for value in map(str, range(10)):
            follower.put("k", value)
            self.assertEqual(follower.get("k"), value)
        follower.kill()
        follower.hangs.unlink()
        follower.start().wait_ready()
        self.cluster.assert_equal_hashes(self)

    def test_leader_hands_over_and_reports_that_it_is_unhealthy(self):
        self.start(3, election_timeout=1000)
        leader, followers = self.cluster.leader(), self.cluster.followers()
        leader.hangs.touch()
        leader.put("k", "new")
        self.assertEqual(self.cluster.leader(among=followers).get("k"), "new")
        harness_wait(lambda: leader.etcdctl("endpoint", "health", check=False, timeout="1s").returncode, 30, leader.log)
        leader.hangs.unlink()
        leader.wait_ready()

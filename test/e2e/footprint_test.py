"""Tests what a small member occupies, and that its rare commits lose nothing (docs/decisions/0105)."""
import pathlib
import shutil
import unittest

import harness
from cluster_harness import Cluster, harness_wait


def mebibytes(folder):
    return harness.disk_usage(folder) / 2**20


@unittest.skipUnless(harness.have("etcdctl"), "etcdctl is not installed")
class Footprint(unittest.TestCase):
    def start(self, members, *flags):
        cluster = Cluster(*[harness.HOLDFAST] * members, flags=flags)
        self.addCleanup(cluster.close)
        return cluster.start()

    def test_the_reserves_come_with_the_data(self):
        member, = self.start(1).members
        if shutil.disk_usage(member.data_dir).free < 2 << 30:
            self.skipTest("the disk is nearly full")
        member.kill()
        member.start().wait_ready().put("small", "v")
        self.assertLess(mebibytes(member.data_dir), 8)
        member.etcdctl("put", "large", stdin="x" * 1_200_000)
        harness_wait(lambda: mebibytes(member.data_dir) > 128, 20, member.log)

    def test_a_forced_cluster_keeps_the_last_write_of_the_only_voter(self):
        member, = self.start(1).members
        member.stop()
        member.start("--backend-batch-interval=1h").wait_ready().put("last", "v")
        member.kill()
        self.assertEqual(member.start("--force-new-cluster").wait_ready().get("last"), "v")

    def test_the_commit_index_reaches_the_log_without_a_further_write(self):
        cluster = self.start(3, "--backend-batch-interval=1h")
        leader = cluster.leader()
        leader.put("last", "the last value")
        log, = pathlib.Path(leader.data_dir).rglob("*.wal")
        ending = bytes([0x18, leader.status()["raftIndex"]])  # HardState.commit
        harness_wait(lambda: log.read_bytes().rstrip(b"\0").endswith(ending), 20, leader.log)
        for member in cluster.members:
            member.kill()
        self.assertEqual(leader.start("--force-new-cluster").wait_ready().get("last"), "the last value")

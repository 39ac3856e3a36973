"""Tests network partitions of three members, each with its own network namespace (network.py). Skipped without the
right to create these. RAFT-12..15 RAFT-22 RAL-04 RAL-05 TRP-44"""
import json
import pathlib
import subprocess
import tempfile
import threading
import time
import unittest

import harness
import network
from cluster_harness import Cluster, harness_wait
from proxy_harness import Proxy


def setUpModule():
    network.enter()


class Partition(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(*[harness.HOLDFAST] * 3)
        cls.addClassCleanup(cls.cluster.close)
        cls.router = network.Router(cls.cluster.members)
        cls.cluster.start()

    def setUp(self):
        self.addCleanup(self.router.heal)
        self.leader, self.followers = self.cluster.leader(), self.cluster.followers()

    def settled(self):
        self.router.heal()
        self.cluster.leader()
        for member in self.cluster.members:
            harness_wait(lambda m=member: m.etcdctl("put", "settled", m.name, check=False).returncode == 0, 30,
                         lambda m=member: m.log())
        self.cluster.assert_equal_hashes(self)

    def test_leader_cut_off(self):
        self.router.cut(self.leader, self.followers)
        heir = self.cluster.leader(self.followers)
        self.followers[0].etcdctl("put", "k", "during")
        self.assertEqual(self.followers[1].get("k"), "during")
        # The old leader must step down and must not serve writes or linearizable reads.
        harness_wait(lambda: not self.leader.leads(), 30, lambda: self.leader.log())
        self.assertNotEqual(self.leader.etcdctl("put", "k", "lost", timeout="1s", check=False).returncode, 0)
        self.assertNotEqual(self.leader.etcdctl("get", "k", timeout="1s", check=False).returncode, 0)
        self.router.heal()
        harness_wait(lambda: self.leader.etcdctl("get", "k", "--print-value-only", check=False).stdout.strip() == "during",
                     30, lambda: self.leader.log())
        self.assertTrue(heir.leads())
        self.settled()

    def test_undo_avoids_an_endpoint_that_is_cut_off(self):
        cut_off, other = self.followers
        revision = json.loads(self.leader.etcdctl("put", "undone", "good", "-w", "json").stdout)["header"]["revision"]
        self.router.cut(cut_off, [self.leader, other])
        self.leader.etcdctl("put", "undone", "bad")
        harness_wait(lambda: not cut_off.status().get("leader"), 30, cut_off.log)
        subprocess.run([harness.CTL, f"--endpoints={cut_off.url},{other.url}", "undo", "--exact-key=undone",
                        f"--to-revision={revision}", "--yes"], check=True)
        self.assertEqual(other.get("undone"), "good")
        self.settled()

    def test_the_proxy_moves_watches_away_from_useless_members(self):
        proxy = Proxy(",".join(member.url for member in self.cluster.members)).wait_for("started gRPC proxy")
        self.addCleanup(proxy.output.close)
        self.addCleanup(proxy.stop)
        output = self.enterContext(tempfile.NamedTemporaryFile("r"))
        watch = subprocess.Popen(["etcdctl", f"--endpoints={proxy.address}", "watch", "--rev=1", "moved"],
                                 stdout=self.enterContext(open(output.name, "w")))  # it requires a leader
        self.addCleanup(watch.wait)
        self.addCleanup(watch.kill)

        def expect_event(members, value):
            self.cluster.leader(members).etcdctl_when_healthy("put", "moved", value)
            harness_wait(lambda: value in pathlib.Path(output.name).read_text(), 60, proxy.log)

        def split():
            """Returns the member with the watch, and the others."""
            watching, *others = sorted(self.cluster.members, key=lambda m: -m.metric("etcd_debugging_mvcc_watcher_total"))
            return watching, others

        expect_event(self.cluster.members, "first")
        paused, others = split()
        paused.pause()
        try:
            expect_event(others, "while paused")
        finally:
            paused.resume()
        self.settled()
        cut_off, others = split()
        self.router.cut(cut_off, others)
        expect_event(others, "while cut off")
        self.settled()

    def test_follower_that_does_not_hear_the_leader(self):
        deaf, other = self.followers
        term = self.leader.status()["raftTerm"]
        self.router.drop(self.leader, deaf)
        for i in range(20):
            other.put("k", str(i))
        # Pre-vote: it requests votes, and the others reject it because they have a leader.
        harness_wait(lambda: "MsgPreVote" in deaf.log(), 30, lambda: deaf.log())
        self.assertEqual(self.leader.status()["raftTerm"], term)
        self.assertTrue(self.leader.leads())
        self.settled()
        self.assertEqual(deaf.get("k"), "19")

    def test_preferred_member_waits_until_it_reaches_all(self):
        preferred, other = self.followers
        preferred.kill()
        self.router.cut(preferred, [other])
        preferred.start("--leader-priority=2").wait_ready()
        time.sleep(6)  # twice its timeout
        self.assertFalse(preferred.has_said("asking for leadership"))
        self.router.heal()
        harness_wait(preferred.leads, 60, preferred.log)
        preferred.stop()
        preferred.start()
        self.settled()

    # RAFT-15: the queue for a peer that doesn't read is bounded, and other members don't wait for it.
    def test_dead_peer_costs_little(self):
        dead, alive = self.followers
        self.router.cut(dead, [self.leader, alive])
        before = self.leader.rss()
        value = "x" * 100_000

        def write(number):
            for i in range(150):
                self.leader.etcdctl("put", f"big{number}", value + str(i))
        writers = [threading.Thread(target=write, args=(n,)) for n in range(4)]
        for w in writers:
            w.start()
        for w in writers:
            w.join()
        # 60 MB were written. The Raft log keeps them in memory for a follower that catches up, but only once.
        self.assertLess(self.leader.rss() - before, 200e6)
        self.assertEqual(alive.get("big3")[-3:], "149")
        self.settled()
        self.assertEqual(dead.get("big3")[-3:], "149")

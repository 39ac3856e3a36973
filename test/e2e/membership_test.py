"""Adds, promotes, updates, removes and replaces members while clients write, and checks invalid changes. MEM-04
MEM-08 MEM-11 MEM-12 MEM-14 MEM-15 CLU-01..09 MNT-09 OPS-06 OPS-07 OPS-11"""
import json
import os
import shutil
import threading
import unittest
import urllib.error
import urllib.request

import harness
from cluster_harness import Cluster, Member, harness_wait


class Load:
    """Puts one key after the other, through each member in turn, until end() is called."""

    def __init__(self, *members):
        self.members, self.acknowledged, self.stopping = members, [], False
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        number = 0
        while not self.stopping:
            number += 1
            member = self.members[number % len(self.members)]
            if member.etcdctl("put", f"load-{number}", str(number), check=False).returncode == 0:
                self.acknowledged.append(number)

    def end(self):
        self.stopping = True
        self.thread.join()
        return self.acknowledged


@unittest.skipUnless(harness.have("etcdctl"), "etcdctl is not installed")
class Membership(unittest.TestCase):
    def start(self, count, *flags):
        cluster = Cluster(*[harness.HOLDFAST] * count, flags=flags).start()
        self.addCleanup(cluster.close)
        return cluster

    def new_member(self, cluster, name):
        member = Member(cluster, name, harness.HOLDFAST)
        cluster.members.append(member)
        return member

    def add(self, by, member, *more, check=True):
        # Connections count as healthy after five seconds (CLU-04).
        end = []

        def try_it():
            end[:] = [by.etcdctl("member", "add", member.name, f"--peer-urls={member.peer_url}", *more,
                                 "--dial-timeout=30s", check=False, timeout="30s")]
            return "unhealthy cluster" not in end[0].stderr
        harness_wait(try_it, 20, lambda: end[0].stderr)
        if check:
            self.assertEqual(end[0].returncode, 0, end[0].stderr)
        return end[0]

    def test_one_member_grows_to_three_under_load_and_shrinks(self):
        cluster = self.start(1)
        first = cluster.members[0]
        second = self.new_member(cluster, "m2")
        response = self.add(first, second)
        self.assertIn("ETCD_INITIAL_CLUSTER_STATE=\"existing\"", response.stdout)
        second.start(state="existing").wait_ready()

        # A learner serves only a few request types, there may be only one, and it is promoted after it has caught up.
        learner = self.new_member(cluster, "m3")
        self.add(second, learner, "--learner")
        self.assertIn("too many learner members in cluster",
                      self.add(first, Member(cluster, "x", harness.HOLDFAST), "--learner", check=False).stderr)
        self.assertIn("can only promote a learner member which is in sync with leader",
                      first.etcdctl_error("member", "promote", self.id_of(first, learner)))
        learner.start(state="existing")
        harness_wait(lambda: learner.etcdctl("endpoint", "status", check=False).returncode == 0, 20,
                     learner.log, learner)
        harness_wait(lambda: learner.status().get("isLearner", False), 20, learner.log)
        load = Load(first, second)
        self.addCleanup(load.end)
        self.assertIn("rpc not supported for learner", learner.etcdctl_error("put", "a", "b"))
        # Through a follower, which forwards the request.
        def promote():
            follower = next(m for m in (first, second) if not m.leads())
            follower.etcdctl_error("member", "promote", self.id_of(first, learner))
            return "true" not in first.etcdctl("member", "list").stdout  # the column "is learner"
        harness_wait(promote, 20, learner.log)
        self.assertIn("can only promote a learner member\n",
                      first.etcdctl_error("member", "promote", self.id_of(first, learner)))
        learner.wait_ready().put("by", "a voter")
        harness_wait(lambda: load.acknowledged, 60, first.log)
        acknowledged = load.end()
        cluster.assert_equal_hashes(self)
        for number in acknowledged:
            self.assertEqual(learner.get(f"load-{number}"), str(number))

        # The removed member may be the leader. It learns of the removal, and its process exits with success (MEM-15).
        leader = cluster.leader()
        rest = [m for m in cluster.members if m is not leader]
        gone = leader.hex_id()
        rest[0].etcdctl_when_healthy("member", "remove", gone)
        self.assertEqual(leader.process.wait(20), 0, leader.log())
        self.assertIn("the member has been permanently removed from the cluster", leader.log())
        cluster.leader(rest)
        rest[0].put("after", "removal")
        self.assertEqual(rest[1].get("after"), "removal")
        # An id can't be used again. With its old data the member can't return (CLU-07).
        self.assertIn("member not found", rest[0].etcdctl_error("member", "remove", gone))
        leader.start()
        self.assertEqual(leader.process.wait(30), 0, leader.log())

    def id_of(self, by, member):
        for line in by.etcdctl("member", "list").stdout.splitlines():
            fields = [f.strip() for f in line.split(",")]
            if member.peer_url in fields:
                return fields[0]
        raise AssertionError(f"{member.name} is not listed")

    def test_a_lost_member_is_replaced(self):
        cluster = self.start(3)
        lost = cluster.followers()[0]
        rest = [m for m in cluster.members if m is not lost]
        old = lost.hex_id()
        rest[0].put("k", "v")
        lost.kill()
        shutil.rmtree(lost.data_dir)
        # It must not start: it has voted before and doesn't remember how (MEM-12).
        lost.start()
        self.assertNotEqual(lost.process.wait(20), 0)
        self.assertRegex(lost.log(), f"member {old} has already been bootstrapped")
        rest[0].etcdctl_when_healthy("member", "remove", old)
        self.add(rest[0], lost)
        # The flags must contain the current members.
        cluster.members.append(Member(cluster, "stranger", harness.HOLDFAST))
        lost.start(state="existing")
        self.assertNotEqual(lost.process.wait(20), 0)
        self.assertIn("member count is unequal", lost.log())
        cluster.members.pop()
        lost.start(state="existing").wait_ready()
        self.assertEqual(lost.get("k"), "v")
        cluster.assert_equal_hashes(self)

    # CLU-08
    def test_peer_urls_are_updated(self):
        cluster = self.start(3)
        follower = cluster.followers()[0]
        leader = cluster.leader()
        number = follower.hex_id()
        follower.stop()
        follower.peer_port = harness.free_ports(1)[0]
        leader.etcdctl("member", "update", number, f"--peer-urls={follower.peer_url}")
        follower.start().wait_ready()
        leader.put("k", "v")
        self.assertEqual(follower.get("k"), "v")
        taken = leader.etcdctl_error("member", "update", leader.hex_id(), f"--peer-urls={follower.peer_url}")
        self.assertIn("Peer URLs already exists", taken)
        self.assertIn("member not found", leader.etcdctl_error("member", "update", "1234", "--peer-urls=http://127.0.0.1:1"))

    # OPS-07: more members may be down than up; changes that would make this worse are rejected.
    def test_the_quorum_is_protected(self):
        cluster = self.start(3)
        down = cluster.followers()[0]
        up = [m for m in cluster.members if m is not down]
        down.stop()
        fresh = Member(cluster, "fresh", harness.HOLDFAST)
        refused = up[0].etcdctl_error("member", "add", fresh.name, f"--peer-urls={fresh.peer_url}")
        self.assertIn("unhealthy cluster", refused)
        refused = up[0].etcdctl_error("member", "remove", up[1].hex_id())
        self.assertIn("unhealthy cluster", refused)

    # MNT-09 OPS-11
    def test_leadership_moves_on_request_and_at_shutdown(self):
        cluster = self.start(3, "--election-timeout=3000")  # another election would change the term
        leader, (first, second) = cluster.leader(), cluster.followers()
        endpoints = ",".join(m.url for m in cluster.members)
        moved = leader.etcdctl("--endpoints", endpoints, "move-leader", first.hex_id())
        self.assertIn("Leadership transferred", moved.stdout)
        self.assertTrue(first.leads())
        self.assertIn("bad leader transferee",
                      leader.etcdctl_error("--endpoints", endpoints, "move-leader", "1234"))
        term = first.status()["raftTerm"]
        first.stop()
        self.assertTrue(first.has_said("leadership transfer finished"), first.log())
        self.assertEqual(cluster.leader([leader, second]).status()["raftTerm"], term + 1)

    # MEM-14
    def test_force_new_cluster_from_one_of_three_members(self):
        cluster = self.start(3)
        survivor = cluster.members[2]
        # A commit index is certain to be in the survivor's log only once the next entry was written (TRP-53).
        for value in ("v", "last"):
            cluster.members[0].put("k" if value == "v" else value, value)
            self.assertEqual(survivor.get("k"), "v")
        for member in cluster.members[:2]:
            member.kill()
        survivor.stop()
        survivor.start("--force-new-cluster").wait_ready()
        self.assertEqual(survivor.get("k"), "v")
        survivor.put("k", "w")
        self.assertEqual(len(survivor.etcdctl("member", "list").stdout.splitlines()), 1)
        survivor.stop()
        survivor.start().wait_ready()
        self.assertEqual(survivor.get("k"), "w")

    def test_downgrades_are_prepared(self):  # MNT-10 VER-07 VER-08
        cluster = Cluster(harness.HOLDFAST, flags=["--snapshot-count=5"]).start()
        self.addCleanup(cluster.close)
        member = cluster.members[0]

        def downgrade(action, version=""):
            """Returns the cluster's version, or the error's text."""
            body = json.dumps({"action": action, "version": version}).encode()
            try:
                with urllib.request.urlopen(member.url + "/v3/maintenance/downgrade", body, timeout=20) as response:
                    return json.load(response)["version"]
            except urllib.error.HTTPError as error:
                return json.load(error)["message"]

        # The WAL's own records decide which segments it needs, not the .snap files, which an operator may have deleted.
        for number in range(20):
            member.put(f"key{number}", "value")
        directory = os.path.join(member.data_dir, "member", "snap")
        snapshots = [name for name in os.listdir(directory) if name.endswith(".snap")]
        self.assertGreater(len(snapshots), 0)
        for name in snapshots:
            os.remove(os.path.join(directory, name))
        harness_wait(lambda: '"etcdcluster":"3.7.0"' in member.version_json(), 20, member.log)
        self.assertIn("invalid downgrade target version", downgrade("VALIDATE", "3.5"))
        self.assertIn("wrong downgrade target version format", downgrade("VALIDATE", "x"))
        self.assertEqual(downgrade("VALIDATE", "3.6"), "3.7")
        self.assertEqual(downgrade("ENABLE", "3.6"), "3.7")
        harness_wait(lambda: member.has_said("The server is ready to downgrade"), 20, member.log)
        self.assertIn('"storage":"3.6.0"', member.version_json())
        self.assertIn("a downgrade job in progress", downgrade("VALIDATE", "3.5"))
        self.assertEqual(downgrade("CANCEL"), "3.6")
        member.stop()
        member.start().wait_ready()
        self.assertEqual(member.get("key7"), "value")

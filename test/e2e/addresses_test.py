"""Tests addresses and ids that are used twice, by mistake or after a restore. One member may fail because of it, but
not the others. RAFT-07 RAFT-16 MEM-12 MEM-15"""
import shutil
import time
import unittest

import harness
from cluster_harness import Cluster, Member, harness_wait


class ThreeMembers:
    """Starts the members that a subclass chooses."""
    binaries = ()

    def setUp(self):
        self.cluster = Cluster(*self.binaries)
        self.addCleanup(self.cluster.close)
        self.cluster.start()

    def add(self, by, name, url):
        """Adds a member and returns its id."""
        return by.etcdctl_when_healthy("member", "add", name, f"--peer-urls={url}").split()[1]

    def assert_serving(self, *members):
        """Checks that the members still run after a second, when removed members have exited, and that they accept
        writes."""
        time.sleep(1.5)
        for number, member in enumerate(members):
            self.assertTrue(member.running(), f"{member.name} ended with {member.process.returncode}:\n{member.log()}")
            member.etcdctl_when_healthy("put", "still", str(number))
        self.cluster.assert_equal_hashes(self, members)


class Mistakes(ThreeMembers):
    def test_a_new_member_with_the_address_of_another(self):
        first, second, third = self.cluster.members
        alias = self.add(first, "alias", f"http://localhost:{second.peer_port}")
        harness_wait(lambda: second.has_said("mismatch member") or second.has_said("ID mismatch"), 20, second.log)
        self.assert_serving(first, second, third)
        first.etcdctl_when_healthy("member", "remove", alias)
        self.assert_serving(first, second, third)

    def test_a_removed_member_is_added_again(self):
        first, second, gone = self.cluster.members
        first.etcdctl_when_healthy("put", "before", "removal")
        old_id = gone.hex_id()
        gone.pause()
        first.etcdctl_when_healthy("member", "remove", old_id)
        self.add(first, gone.name, gone.peer_url)
        # The old process still runs, with the address of the new member.
        gone.resume()
        self.assertEqual(gone.process.wait(30), 0, gone.log())
        self.assert_serving(first, second)
        # It restarts with its old directory, and then with an empty one, but as an initial member.
        gone.start()
        gone.process.wait(30)
        self.assert_serving(first, second)
        shutil.rmtree(gone.data_dir)
        gone.start()
        harness_wait(lambda: not gone.running(), 30, gone.log)
        self.assert_serving(first, second)
        # The correct way.
        shutil.rmtree(gone.data_dir, ignore_errors=True)
        gone.start(state="existing").wait_ready()
        self.assertEqual(gone.get("before"), "removal")
        self.assert_serving(first, second, gone)

    def test_a_copy_of_a_running_member(self):
        first, second, third = self.cluster.members
        third.stop()
        elsewhere = Cluster()  # with its own directory and ports
        self.addCleanup(elsewhere.close)
        copy = Member(elsewhere, third.name, third.binary)
        elsewhere.members.append(copy)
        copy.bootstrap = ["--initial-cluster", self.cluster.initial_cluster()]
        shutil.copytree(third.data_dir, copy.data_dir)
        third.start().wait_ready()
        copy.start()
        for i in range(20):
            first.etcdctl_when_healthy("put", f"key{i}", "x")
        self.assert_serving(first, second)

    def test_a_backup_restored_under_an_id_in_use(self):
        first, second, third = self.cluster.members
        first.etcdctl_when_healthy("put", "k", "v")
        backup = self.cluster.folder + "/backup"
        first.etcdctl("snapshot", "save", backup)
        for i in range(20):
            first.etcdctl_when_healthy("put", f"key{i}", "x")
        third.stop()
        shutil.rmtree(third.data_dir)
        first.etcdctl("snapshot", "restore", backup, "--name", third.name, "--data-dir", third.data_dir,
                      "--initial-cluster", self.cluster.initial_cluster(),
                      "--initial-advertise-peer-urls", third.peer_url)
        third.start()
        harness_wait(lambda: third.has_said("elected leader") or third.has_said("lacks entries") or not third.running(),
                     20, third.log)
        self.assert_serving(first, second)


class SwappedAddresses(ThreeMembers):
    def test_swapped_addresses(self):
        first, second, third = self.cluster.members
        for member, other in ((second, third), (third, second)):
            first.etcdctl_when_healthy("member", "update", member.hex_id(),
                                      f"--peer-urls=http://localhost:{other.peer_port}")
        self.assert_serving(first, second, third)
        for member in (second, third):
            first.etcdctl_when_healthy("member", "update", member.hex_id(), f"--peer-urls={member.peer_url}")
        self.assert_serving(first, second, third)


@unittest.skipUnless(harness.have("etcdctl"), "etcdctl is not installed")
class Holdfast(Mistakes, SwappedAddresses, unittest.TestCase):
    binaries = [harness.HOLDFAST] * 3

    def test_an_old_copy_of_the_data_directory(self):
        leader, (victim, other) = self.cluster.leader(), self.cluster.followers()
        victim.stop()
        shutil.copytree(victim.data_dir, victim.data_dir + ".copy")
        victim.start().wait_ready().put("after", "the copy")
        victim.stop()
        shutil.rmtree(victim.data_dir)
        shutil.move(victim.data_dir + ".copy", victim.data_dir)
        victim.start()
        harness_wait(lambda: victim.has_said("lacks entries that it has acknowledged"), 20, victim.log, victim)
        leader.etcdctl("move-leader", other.hex_id())
        self.assertEqual(victim.wait_ready().get("after"), "the copy")


@unittest.skipUnless(harness.have("etcdctl") and harness.ETCD_37, "etcdctl or etcd 3.7 is not installed")
class WithCurrentEtcd(SwappedAddresses, unittest.TestCase):
    binaries = [harness.HOLDFAST, harness.ETCD_37, harness.HOLDFAST]


@unittest.skipUnless(harness.have("etcdctl") and harness.ETCD_37, "etcdctl or etcd 3.7 is not installed")
class WithOneEtcd(Mistakes, unittest.TestCase):
    binaries = [harness.HOLDFAST, harness.ETCD_37, harness.HOLDFAST]


@unittest.skipUnless(harness.have("etcdctl") and harness.ETCD_37, "etcdctl or etcd 3.7 is not installed")
class WithTwoEtcds(Mistakes, unittest.TestCase):
    binaries = [harness.ETCD_37, harness.HOLDFAST, harness.ETCD_37]

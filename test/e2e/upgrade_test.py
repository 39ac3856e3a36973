"""Upgrades clusters from the previous release of Holdfast, and repairs corruption while both releases run."""
import os
import pathlib

import harness
from auto_case import AutoCase, voters_of, wipe
from disk_faults_test import connect, database, overwrite, value_of, zero_around, zero_meta_pages, zero_page
from monitor_case import ctl

PREVIOUS = os.environ["HOLDFAST_PREVIOUS"]
KEYS = 200


class Upgrade(AutoCase):
    def start_previous(self, cluster):
        for member in cluster.members:
            member.binary = PREVIOUS
        with connect(cluster.start().leader()) as client:
            for number in range(KEYS):
                client.Put(key=b"k%05d" % number, value=value_of(number))
        return cluster

    def upgrade(self, member):
        member.stop()
        member.binary = harness.HOLDFAST
        return member.start().wait_ready()

    def assert_has_all_keys(self, member):
        expected = [value_of(number).decode() for number in range(KEYS)]
        self.eventually(lambda: ctl(member, "get", "k", "--prefix", "--print-value-only").stdout.splitlines() == expected, bool)

    def test_either_release_leads_during_a_rolling_upgrade(self):
        for cluster in self.new_cluster(3), self.auto_cluster(3):
            voters = self.eventually(lambda first=self.start_previous(cluster).members[0]: voters_of(first), bool)
            for member in cluster.members:
                self.upgrade(member)
                for leader in cluster.members:
                    cluster.leader().etcdctl("move-leader", leader.hex_id())
                    member.put("leader", leader.name)
                    self.assert_has_all_keys(member)
            cluster.assert_equal_hashes(self)
            self.assertEqual(voters_of(member), voters)

    def test_all_members_are_upgraded_after_a_crash(self):
        cluster = self.start_previous(self.new_cluster(3))
        for member in cluster.members:
            member.kill()
            member.binary = harness.HOLDFAST
        for member in cluster.start().members:
            self.assert_has_all_keys(member)

    def test_a_downgrade_is_refused(self):
        member = self.upgrade(self.start_previous(self.new_cluster(1)).members[0])
        member.stop()
        member.binary, before = PREVIOUS, pathlib.Path(database(member)).read_bytes()
        self.assertIn("has format 2", member.start_in_vain())
        self.assertEqual(pathlib.Path(database(member)).read_bytes(), before)

    def test_a_wiped_member_of_either_release_rejoins(self):
        new, old, other = self.start_previous(self.auto_cluster(3)).members
        other.put("key", "value")
        self.upgrade(new)
        for member in new, old:
            before = self.eventually(lambda: voters_of(other), bool)
            wipe(member)
            self.wait_for_new_id(member.start(), other, before)

    def test_the_previous_release_donates(self):
        member = self.upgrade(self.start_previous(self.new_cluster(3)).members[0])
        for corrupt in (lambda: overwrite(member, value_of(77), b"!"), lambda: zero_page(member, value_of(77)),
                        lambda: zero_meta_pages(member)):
            self.assert_has_all_keys(member)
            member.stop()
            corrupt()
            member.start().wait_ready()
        self.assert_has_all_keys(member)

    def test_the_previous_release_is_repaired(self):
        old, *others = self.start_previous(self.new_cluster(3)).members
        for member in others:
            self.upgrade(member)
        for corrupt in lambda: overwrite(old, value_of(77), b"!"), lambda: zero_meta_pages(old):
            old.stop()
            corrupt()
            self.assert_has_all_keys(old.start().wait_ready())

    def test_a_corrupt_wal_of_the_previous_release_is_repaired(self):
        member, *others = self.start_previous(self.new_cluster(3)).members
        self.assert_has_all_keys(member)
        member.kill()
        segment, = pathlib.Path(member.data_dir).glob("member/wal/*.wal")
        zero_around(segment, value_of(150), 512)
        for other in others:
            other.kill()
        for each in member, *others:
            each.binary = harness.HOLDFAST
            each.start()
        member.wait_until_said("repaired the WAL")
        self.assert_has_all_keys(member)

"""Other members must detect that a member's data were changed from outside. OPS-14 MNT-02 MNT-03 FG-03 FG-04 F-095
F-096"""
import json
import subprocess
import unittest

import harness
from cluster_harness import Cluster, harness_wait
from monitor_case import ctl, put

WRITTEN, ALTERED = b"as-it-was-written", b"as-somebody-made-it"[:17]


def alter(member, written=WRITTEN, altered=ALTERED):
    """Changes a member's data, as a wrong restore would. In etcd's format, no checksum reveals that."""
    subprocess.run([harness.UTL, "migrate", "--data-dir", member.data_dir], check=True, capture_output=True)
    path = f"{member.data_dir}/member/snap/db"
    with open(path, "r+b") as database:
        data = database.read()
        assert written in data
        database.seek(0)
        database.write(data.replace(written, altered))
        for meta_page in 0, 4096:  # remove the links to the digest, as etcd's commits do
            database.seek(meta_page + 80)
            database.write(bytes(16))


def diverge(member):
    """Alters a value, and converts the database back. The feature gate stops the member before it can repair itself."""
    alter(member)
    member.start_in_vain("--feature-gates=InitialCorruptCheck=true")


@unittest.skipUnless(harness.have("etcdctl"), "etcdctl is not installed")
class Corruption(unittest.TestCase):
    def start(self, *flags):
        cluster = Cluster(*[harness.HOLDFAST] * 3, flags=flags).start()
        self.addCleanup(cluster.close)
        leader, victim = cluster.leader(), cluster.followers()[0]
        for number in range(5):
            leader.put(f"key-{number}", str(number))
        leader.put("altered", WRITTEN.decode())
        victim.get("altered")  # applied there
        return cluster, leader, victim

    def wait_for_alarm(self, leader, victim_id):
        def text():
            return leader.etcdctl("alarm", "list").stdout
        harness_wait(lambda: f"memberID:{victim_id} alarm:CORRUPT" in text(), 30, text)
        refused = leader.etcdctl("put", "a", "b", check=False)
        self.assertIn("etcdserver: corrupt cluster", refused.stderr)
        self.assertEqual(leader.get("key-1"), "1", "reads go on")

    def test_members_that_have_each_lost_a_long_key_repair_each_other(self):
        """The index snapshot doesn't have these keys, so startup needs their records (docs/decisions/0122)."""
        cluster, leader, _ = self.start()
        for member in cluster.members:
            leader.put(member.name * 400, f"value-of-{member.name}")
        for member in cluster.members:
            member.get("altered")  # applied there
        for member in cluster.members:
            member.stop()
            with open(f"{member.data_dir}/member/snap/db", "r+b") as database:
                data = database.read()
                database.seek(0)
                database.write(data.replace(f"value-of-{member.name}".encode(), f"VALUE-of-{member.name}".encode()))
        cluster.start()
        for member in cluster.members:
            self.assertTrue(member.has_said("restarting to repair"))
            self.assertEqual(member.get(member.name * 400), f"value-of-{member.name}")

    def test_everything_that_is_replicated_can_be_compared(self):
        _, leader, victim = self.start()
        leader.etcdctl("user", "add", "user-one:pw")
        leader.etcdctl("role", "add", "role-one")
        lease = int(leader.etcdctl("lease", "grant", "4242").stdout.split()[1], 16)
        compare = ["endpoint", "hashkv", "--cluster", "--compare"]
        equal = ctl(leader, *compare)
        self.assertEqual(equal.returncode, 0, equal.stderr)
        self.assertIn("are equal on 3 endpoints", equal.stderr.splitlines()[-1])
        victim.stop()
        alter(victim, b"user-one", b"user-two")
        alter(victim, b"$2a$10$", b"$2a$11$")
        alter(victim, b"role-one", b"role-two")
        alter(victim, lease.to_bytes(8, "big"), (lease + 1).to_bytes(8, "big"))
        victim.start().wait_ready()
        different = ctl(leader, *compare)
        self.assertEqual(different.returncode, 1)
        self.assertEqual([line.split()[1] for line in different.stderr.splitlines() if " differ:" in line],
                         ["leases", "roles", "users"])
        findings = json.loads(ctl(leader, "doctor", "-w", "json").stdout)["findings"]
        for name, count in {"different-data": 3, "different-passwords": 1}.items():
            self.assertEqual([finding["id"] for finding in findings].count(name), count)

    def test_a_difference_is_reported_while_another_member_is_down(self):
        cluster, leader, victim = self.start()
        victim.stop()
        alter(victim)
        next(member for member in cluster.members if member not in (leader, victim)).stop()  # so that nothing is repaired
        victim.start().wait_ready()
        result = ctl(leader, "endpoint", "hashkv", "--cluster", "--compare", "--command-timeout=5s")
        self.assertIn("the members differ", result.stderr, result.stdout)

    def test_the_data_are_compared_at_start_and_while_serving(self):
        _, leader, victim = self.start("--corrupt-check-time=1s")
        victim_id = victim.id()
        victim.stop()
        alter(victim)
        victim.start("--feature-gates=InitialCorruptCheck=true")
        self.assertNotEqual(victim.process.wait(30), 0)
        self.assertIn(f"{victim_id:x} found data inconsistency with peers", victim.log())
        self.assertEqual(leader.etcdctl("alarm", "list").stdout, "")
        leader.put("still", "served")

        victim.start().wait_ready()
        self.wait_for_alarm(leader, victim_id)

    def test_only_a_snapshot_without_a_digest_is_compared(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        for sender in harness.HOLDFAST, harness.ETCD_37:
            cluster = Cluster(harness.HOLDFAST, sender, sender, flags=["--snapshot-count=5", "--snapshot-catchup-entries=1"])
            self.addCleanup(cluster.close)
            receiver, *others = cluster.members
            for member in others:
                member.start()
            leader = cluster.leader(others)
            for number in range(120):
                put(leader, "key", str(number))
            receiver.start().wait_ready().wait_until_said("applying snapshot")
            cluster.assert_equal_hashes(self)
            if sender == harness.ETCD_37:
                receiver.wait_until_said("the imported data")
            receiver.stop()
            self.assertEqual(receiver.has_said("the imported data"), sender == harness.ETCD_37)

    def test_a_healthy_member_passes_and_compactions_are_compared(self):
        _, leader, victim = self.start("--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
                                       "--compact-hash-check-time=1s")
        victim_id = victim.id()
        victim.stop()
        victim.start().wait_ready()
        victim.stop()
        self.assertTrue(victim.has_said("initial corruption checking passed"), victim.log())
        diverge(victim)
        victim.start("--feature-gates=InitialCorruptCheck=false").wait_ready()
        leader.put("key-1", "1")
        leader.etcdctl("compaction", str(leader.status()["header"]["revision"]))
        self.wait_for_alarm(leader, victim_id)

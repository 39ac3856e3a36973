"""Tests that compressed Kubernetes objects save space, and behave like other values (docs/decisions/0123)."""
import pathlib
import random
import struct

import harness
from disk_faults_test import PAGE_BYTES, connect, database, overwrite
from scrub_test import commit, setUpModule  # noqa: F401
from wal_corruption_test import WalCase

ALL = {"key": b"k", "range_end": b"l"}


def objects(count, size):
    """Half of each value is incompressible."""
    return {b"k%04d" % n: (b"k8s\0" + random.Random(n).randbytes(size // 2)).ljust(size) for n in range(count)}


class Compression(WalCase):
    def member_with(self, values):
        member = self.new_cluster(1).start().members[0]
        with connect(member) as client:
            for key, value in values.items():
                client.Put(key=key, value=value)
        commit(member)
        return member

    def read(self, member, **options):
        with connect(member) as client:
            return [(pair.key, pair.value) for pair in client.Range(**ALL, **options).kvs]

    def test_only_the_file_is_smaller(self):
        values = objects(500, 2200)
        member, data_bytes = self.member_with(values), 500 * 2200
        self.assertLess(member.metric("holdfast_db_file_size_bytes"), 0.9 * data_bytes)
        self.assertGreater(member.metric("etcd_mvcc_db_total_size_in_bytes"), data_bytes)
        self.assertEqual(self.read(member), list(values.items()))
        member.etcdctl("snapshot", "save", member.data_dir + ".db")
        snapshot = pathlib.Path(member.data_dir + ".db").read_bytes()
        self.assertTrue(all(value in snapshot for value in values.values()))

    def test_sorting_by_value_merges_several_runs(self):
        values = objects(300, 60_000) | {b"kplain": b"k8s", b"kz": b""}
        ordered = sorted(values, key=values.get)
        self.assertEqual([key for key, _ in self.read(self.member_with(values), sort_target="VALUE", keys_only=True)], ordered)

    def test_large_values_survive_the_loss_of_their_leaf(self):
        values = objects(300, 6000)
        member = self.member_with(values)
        member.stop()
        path = pathlib.Path(database(member))
        data = bytearray(path.read_bytes())
        stored_key = struct.pack("<H", 21) + struct.pack(">QcQ", 150, b"_", 0)  # only a compressed record's is so long
        self.assertIn(stored_key, data)
        while (at := data.find(stored_key)) >= 0:
            data[at - at % PAGE_BYTES:at - at % PAGE_BYTES + PAGE_BYTES] = bytes(PAGE_BYTES)
        path.write_bytes(data)
        self.assertEqual(self.read(member.start().wait_ready()), list(values.items()))

    def test_recover_restores_a_leased_value_from_the_wal_after_a_defragmentation(self):
        member, value = self.new_cluster(1, "--snapshot-count=5").start().members[0], objects(1, 1000)[b"k0000"]
        with connect(member) as client:
            client.Put(key=b"k", value=value, lease=client.LeaseGrant(ID=0x77, TTL=600).ID)
            for _ in range(10):
                client.Put(key=b"other")
        member.stop()
        overwrite(member, b"\x50   \x30\x77", bytes(6))  # the last LZ4 sequence, with the lease
        self.expect(0, "", harness.UTL, "defrag", "--data-dir", member.data_dir)
        new = f"--data-dir={member.data_dir}.new"
        self.expect(0, "without data loss", harness.UTL, "recover", member.data_dir, "--yes", new, f"--name={member.name}",
                    f"--initial-advertise-peer-urls={member.peer_url}")
        self.assertEqual(self.read(member.start(new).wait_ready()), [(b"k", value)])
        self.assertEqual(member.json("get", "k")["kvs"][0]["lease"], 0x77)

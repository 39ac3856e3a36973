"""Deletes and compacts 90 % of the keys. The space must return to the file system and to the quota without Defragment.
HOLDFAST_KEYS=N changes the size. In `make test-long endurance`, clients read slowly meanwhile, which takes
minutes. BKT-15"""
import http.client
import os
import pathlib
import random
import time
import unittest

import harness
import rpc
from cluster_harness import harness_wait

KEYS = int(os.environ.get("HOLDFAST_KEYS", "60000"))


@unittest.skipUnless(rpc.available and harness.have("etcdctl"), "etcdctl, protoc or grpcio is not installed")
class Space(unittest.TestCase):
    def start(self, quota, *flags):
        self.server = harness.Server(harness.HOLDFAST, f"--quota-backend-bytes={quota}", *flags).start()
        self.addCleanup(self.server.close)
        self.client = rpc.Client(self.server.url.removeprefix("http://"))
        self.addCleanup(self.client.close)

    def fill(self, keys):
        """Puts objects of 1 to 10 KB. Every tenth key begins with 9."""
        sizes = random.Random(1)
        for first in range(0, keys, 100):
            self.client.Txn(success=[{"request_put": {"key": b"%d/%d" % (n % 10, n), "value": b"v" * sizes.randint(1000, 10000)}}
                                     for n in range(first, first + 100)])

    def delete_and_compact(self):
        self.client.DeleteRange(key=b"0", range_end=b"9")
        self.client.Compact(revision=self.client.DeleteRange(key=b"9/9").header.revision)

    def open_answer(self, path, body):
        connection = http.client.HTTPConnection("127.0.0.1", self.server.client_port, timeout=60)
        self.addCleanup(connection.close)
        connection.request("POST", path, body)
        return connection.getresponse()

    def du(self):
        return harness.disk_usage(self.server.folder + "/data/member/snap")

    def shrinks(self, meanwhile):
        full, began = self.du(), time.monotonic()
        self.delete_and_compact()

        def is_small():
            meanwhile()
            return self.du() < 1.3 * self.client.Status().dbSizeInUse < full / 4 and \
                "finished scheduled compaction" in self.server.log()
        harness_wait(is_small, 400, lambda: f"du: {self.du()}\n{self.client.Status()}")
        print(f"du: {full:,} -> {self.du():,} bytes, in use: {self.client.Status().dbSizeInUse:,}, "
              f"after {time.monotonic() - began:.0f} s")

    def test_defragment_closes_the_old_file(self):
        self.start(16 << 30)
        self.fill(1000)
        self.client.Range(key=b"0", range_end=b"1")
        self.client.Defragment()
        descriptors = pathlib.Path(f"/proc/{self.server.process.pid}/fd")
        harness_wait(lambda: not any(os.path.realpath(path).endswith("db (deleted)") for path in descriptors.iterdir()), 20,
                     self.server.log)

    def test_space_returns(self):
        self.start(16 << 30)
        self.fill(KEYS)
        self.shrinks(lambda: None)

    def test_space_returns_while_a_client_reads_slowly(self):
        self.start(16 << 30, "--limit-client-memory=100000000", "--limit-compaction-delay=30000")
        self.fill(KEYS)
        response = self.open_answer("/v3/kv/range", '{"key":"AA==","range_end":"AA=="}')
        self.shrinks(lambda: response.fp and response.fp.read(20_000))

    def test_space_returns_when_nobody_reads_a_backup_of_a_full_database(self):
        self.start(300 << 20)
        with self.assertRaisesRegex(rpc.grpc.RpcError, "database space exceeded"):
            self.fill(1_000_000)
        self.open_answer("/v3/maintenance/snapshot", "{}").read(1)
        self.shrinks(lambda: self.client.DeleteRange(key=b"k"))

    def compact_full_database_during_backup(self, quota, *flags):
        self.start(quota, *flags)
        with self.assertRaisesRegex(rpc.grpc.RpcError, "database space exceeded"):
            self.fill(1_000_000)
        self.open_answer("/v3/maintenance/snapshot", "{}").read(1)
        self.delete_and_compact()

    def test_free_pages_count_like_in_etcd(self):
        quota = 64 << 20
        self.compact_full_database_during_backup(quota, "--quota-like-etcd")
        harness_wait(lambda: self.client.Status().dbSizeInUse < quota / 2, 50, self.server.log)
        self.server.etcdctl("alarm", "disarm")
        with self.assertRaisesRegex(rpc.grpc.RpcError, "database space exceeded"):
            self.client.Put(key=b"k", value=b"v")

    def test_compaction_makes_room_while_a_backup_keeps_the_file_large(self):
        quota = 64 << 20
        self.compact_full_database_during_backup(quota)
        harness_wait(lambda: not self.client.Alarm().alarms, 50, self.server.log)
        self.assertGreater(self.client.Status().dbSize, quota)
        self.client.Put(key=b"k", value=b"v", lease=self.client.LeaseGrant(TTL=60).ID)

"""Takes members with a memory limit through each phase of their life, and checks their peak (docs/decisions/0128).

They see an imitation of /sys/fs/cgroup, so that the test can report by how much they exceed it. test/guest has real limits."""
import concurrent.futures
import itertools
import os
import pathlib
import shutil
import subprocess
import threading
import unittest

import harness
import rpc
from cluster_harness import Cluster, harness_wait
from gateway_test import Gateway, Stream, b64

LIMIT = int(os.environ.get("HOLDFAST_MEMORY_MIB", "128")) << 20
KERNEL_BYTES = 16 << 20  # for socket buffers, page tables and the program's code


class MemoryLimit(unittest.TestCase):
    def create(self, size, *flags, binary=harness.HOLDFAST):
        harness.require(rpc.available and subprocess.run(["unshare", "--mount", "true"]).returncode == 0, "needs root and grpcio")
        self.cluster = Cluster(*[binary] * size, flags=["--election-timeout=3000", "--quota-backend-bytes=8000000000", *flags])
        self.addCleanup(self.cluster.close)
        self.folder, self.peaks, done = pathlib.Path(self.cluster.folder), {}, threading.Event()
        self.addCleanup(done.set)

        def observe():
            while not done.wait(0.005):
                for member in self.cluster.members:
                    if member.prefix and member.process:
                        self.peaks[member.name] = max(self.peaks.get(member.name, 0), harness.anonymous_memory(member.process.pid))
        threading.Thread(target=observe).start()
        return self.cluster.members

    def limit(self, *members, to=LIMIT):
        (self.folder / "cgroup/memory").mkdir(parents=True, exist_ok=True)
        for name in "memory.max", "memory/memory.limit_in_bytes":
            (self.folder / "cgroup" / name).write_text(str(to))
        for member in members:
            member.prefix = ["unshare", "--mount", "sh", "-ec", f'mount --bind {self.folder}/cgroup /sys/fs/cgroup; exec "$@"', "sh"]
            member.flags = ["--io-threads=0"]

    def check(self, phase):
        peaks, self.peaks = dict(self.peaks), {}
        print(f"{phase}: {[peak >> 20 for peak in peaks.values()]} MiB")
        with self.subTest(phase):
            self.assertLess(max(peaks.values()), LIMIT - KERNEL_BYTES)

    def write(self, *members, megabytes=200, size=1_400_000, connections=10, streams=4, must_succeed=True):
        def run(member):
            return subprocess.run([harness.BENCH, "put", f"--endpoint=127.0.0.1:{member.client_port}", f"--value-size={size}",
                                   f"--requests={megabytes * 10**6 // size // len(members)}", f"--connections={connections}",
                                   f"--streams={streams}", "--key-space=150", "--value-random=100", "--timeout=120s"],
                                  capture_output=True, text=True)
        with concurrent.futures.ThreadPoolExecutor() as threads:
            for done in threads.map(run, members):
                self.assertTrue(done.returncode == 0 or not must_succeed, done.stdout + done.stderr)

    def ctl(self, member, *words):
        subprocess.run([harness.CTL, f"--endpoints={member.url}", "--command-timeout=120s", *words], check=True, stdout=subprocess.DEVNULL)

    def test_too_little_is_refused(self):
        member, = self.create(1)
        self.limit(member, to=64 << 20)
        self.assertIn("a member needs at least 96 MiB", member.start_in_vain())
        self.assertFalse(os.path.exists(member.data_dir))

    def test_single_member_with_backup(self):
        member, = self.create(1, "--initial-cluster-state=auto", "--backup-unencrypted", "--backup-interval=1s")
        self.cluster.flags += [f"--backup-url={self.folder}/backup", "--restore-from-backup=if-any"]
        (self.folder / "backup").mkdir()
        self.limit(member)
        self.cluster.start()
        for size, connections, streams in (1_400_000, 1, 100), (1_400_000, 140, 1), (100_000, 50, 10), (10_000, 20, 100):
            self.write(member, size=size, connections=connections, streams=streams)
            self.check(f"{connections} x {streams} writes of {size} bytes")
        self.write(member)
        self.ctl(member, "get", "", "--prefix")
        self.ctl(member, "compaction", "--physical", str(member.hash_kv()[1]))
        for command in ("snapshot", "save", self.folder / "snapshot"), ("defrag",), ("scrub",), ("backup", "snapshot"):
            self.ctl(member, *command)
            self.check(command[0])
        self.write(member, megabytes=100)
        expected = member.hash_kv()
        member.kill()
        member.start().wait_ready()
        self.ctl(member, "backup", "snapshot")
        self.check("restart")
        self.assertEqual(member.hash_kv(), expected)
        self.write(member, megabytes=60)
        member.stop()
        shutil.rmtree(member.data_dir)
        member.start().wait_ready()
        self.check("restore")
        self.assertGreaterEqual(member.hash_kv()[1], expected[1])

    def test_small_requests_that_multiply_large_values(self):
        member, = self.create(1)
        self.limit(member)
        self.cluster.start()
        client = rpc.Client(f"127.0.0.1:{member.client_port}")
        self.addCleanup(client.close)
        streams = [Stream(Gateway(member), "/v3/watch") for _ in range(100)]
        for stream in streams:
            self.addCleanup(stream.close)
            stream.send({"create_request": {"key": b64("0")}})
            stream.line()
        with concurrent.futures.ThreadPoolExecutor(len(streams)) as threads:
            sizes = threads.map(lambda stream: len(stream.line()["result"]["events"][0]["kv"]["value"]), streams)
            client.Put(key=b"0", value=b"v" * 900_000)
            self.assertEqual(set(sizes), {1_200_000})
        self.check("JSON watchers")
        for n in range(1, 100):
            client.Put(key=b"%d" % n, value=b"v" * 900_000)
        copies = [{"request_put": {"key": b"%d" % n, "ignore_value": True}} for n in range(1, 100)]
        client.Txn(success=copies[:9])
        with self.assertRaisesRegex(rpc.grpc.RpcError, "too many operations"):
            client.Txn(success=copies)
        self.check("ignore_value")

    def test_many_keys_are_refused_before_the_index_fills_the_memory(self):
        for key_bytes, lease in (8, 0), (8, 1), (1000, 1):
            member, = self.create(1)
            self.limit(member)
            self.cluster.start()
            client = rpc.Client(f"127.0.0.1:{member.client_port}")
            self.addCleanup(client.close)
            client.LeaseGrant(ID=1, TTL=3600)
            with self.assertRaisesRegex(rpc.grpc.RpcError, "--limit-index-memory"):
                for first in range(0, LIMIT // (key_bytes + 80), 100):
                    client.Txn(success=[{"request_put": {"key": (b"%08d" % n).ljust(key_bytes), "lease": lease}}
                                        for n in range(first, first + 100)])
            for begin, end in (0, 1000), (1000, 1001):  # a compaction keeps the tombstones of its own revision
                revision = client.DeleteRange(key=b"%08d" % begin, range_end=b"%08d" % end).header.revision
            client.Compact(revision=revision, physical=True)
            client.Put(key=b"one write follows any compaction")
            client.Put(key=b"accepted")
            with self.assertRaisesRegex(rpc.grpc.RpcError, "--limit-index-memory"):
                for n in range(LIMIT // 10_000):
                    client.Txn(success=[{"request_put": {"key": (b"%08d" % key).ljust(key_bytes), "lease": lease}} for key in range(1001, 1101)])
            with self.assertRaisesRegex(rpc.grpc.RpcError, "--limit-index-memory"):
                for _ in range(200):  # the refused transaction needed more room than a lease
                    client.LeaseGrant(TTL=60)
            member.kill()
            member.start().wait_ready()
            self.check(f"{first} keys of {key_bytes} bytes, lease {lease}")
            self.doCleanups()

    def test_fragmentation_on_any_member_counts_against_the_index_limit(self):
        restarted, _ = members = self.create(2)
        self.limit(*members)
        self.cluster.start()
        client = rpc.Client(f"127.0.0.1:{restarted.client_port}")
        self.addCleanup(client.close)

        def put_until_refused(numbers, key_bytes):
            with self.assertRaisesRegex(rpc.grpc.RpcError, "--limit-index-memory"):
                while True:
                    batch = list(itertools.islice(numbers, 80))
                    client.Txn(success=[{"request_put": {"key": (b"%08d" % n).ljust(key_bytes)}} for n in batch])
            return batch[0]

        def report():
            return subprocess.run([harness.CTL, f"--endpoints={restarted.url}", "doctor"], capture_output=True, text=True).stdout

        def restart(member):
            member.stop()
            member.start()
            harness_wait(lambda: all(map(harness.serves, members)), 60, member.log)

        end = 0
        for key_bytes in 200, 300, 400, 500:  # the allocator can't put longer keys into the gaps
            begin, end = end, put_until_refused(itertools.count(end), key_bytes)
            for first in range(begin, end, 800):
                deleted = client.Txn(success=[{"request_delete_range": {"key": b"%08d" % (n + 1), "range_end": b"%08d" % (n + 8)}}
                                              for n in range(first, first + 800, 8)])
                if first % 8000 < 800 or first + 800 >= end:
                    client.Compact(revision=deleted.header.revision, physical=True)
            self.check(f"{end - begin} keys of {key_bytes} bytes")
        client.close()  # gRPC would reuse its connection without noticing the restart
        restart(restarted)
        client = rpc.Client(f"127.0.0.1:{restarted.client_port}")
        self.addCleanup(client.close)
        harness_wait(lambda: f"leases of {restarted.name} use" in report(), 60, report)
        put_until_refused(itertools.count(end), 600)
        put_until_refused(itertools.cycle(range(0, 40_000, 8)), 200)
        self.check("new keys and updates through a member without fragmentation")
        self.ctl(restarted, "compaction", "--physical", str(client.Range(key=b"0").header.revision))
        for member in reversed(members):
            restart(member)
        harness_wait(lambda: "index-full" not in report(), 60, report)

    def test_long_lists_of_a_leases_keys_and_exempt_keys_are_bounded(self):
        self.limit(*self.create(2))
        self.cluster.start()
        client = rpc.Client(f"127.0.0.1:{self.cluster.followers()[0].client_port}")
        self.addCleanup(client.close)
        client.LeaseGrant(ID=1, TTL=3600)
        with self.assertRaisesRegex(rpc.grpc.RpcError, "--limit-index-memory"):
            for first in range(0, 200_000, 100):
                client.Txn(success=[{"request_put": {"key": (b"/registry/leases/kube-node-lease/%08d" % n).ljust(500), "lease": 1}}
                                    for n in range(first, first + 100)])
                if first == 5000:
                    self.assertEqual(len(client.LeaseTimeToLive(ID=1, keys=True).keys), 5100)
        self.assertRaisesRegex(rpc.grpc.RpcError, "too many requests", client.LeaseTimeToLive, ID=1, keys=True)
        self.check(f"{first} exempt keys")

    def test_a_full_index_can_be_replaced_by_a_snapshot_and_deleted_at_once(self):
        for key_bytes, lease in (8, 0), (200, 1), (2000, 0):
            self.limit(*self.create(3, "--snapshot-catchup-entries=10"))
            self.cluster.start()
            leader, lagging = self.cluster.leader(), self.cluster.followers()[0]
            client = rpc.Client(f"127.0.0.1:{leader.client_port}")
            self.addCleanup(client.close)
            client.LeaseGrant(ID=1, TTL=3600)
            with self.assertRaisesRegex(rpc.grpc.RpcError, "--limit-index-memory"):
                for first in itertools.count(0, 100):
                    client.Txn(success=[{"request_put": {"key": (b"%08d" % n).ljust(key_bytes), "lease": lease}}
                                        for n in range(first, first + 100)])
            lagging.stop()
            for _ in range(60):
                client.Put(key=(b"%08d" % 0).ljust(key_bytes), value=os.urandom(1_400_000), lease=lease)
            lagging.start().wait_ready()
            self.assertGreater(lagging.metric("etcd_network_snapshot_receive_success"), 0)
            self.check(f"snapshot with {first} keys of {key_bytes} bytes")
            client.call(*(("LeaseRevoke", rpc.pb.LeaseRevokeRequest(ID=1)) if lease else
                          ("DeleteRange", rpc.pb.DeleteRangeRequest(key=b"0", range_end=b"1"))), timeout=120)
            self.cluster.assert_equal_hashes(self)
            self.check(f"deleting them, lease {lease}")
            self.doCleanups()

    def test_a_full_index_together_with_other_loads(self):
        members = self.create(3)
        self.limit(*members)
        self.cluster.start()
        leader = self.cluster.leader()
        clients = [rpc.Client(f"127.0.0.1:{member.client_port}") for member in members]
        for client in clients:
            self.addCleanup(client.close)
        self.write(leader, megabytes=1, size=1000)  # creates the keys of the large writes
        calls = [client.channel.unary_unary("/etcdserverpb.KV/Txn") for client in clients]
        requests = [rpc.pb.TxnRequest(success=[{"request_put": {"key": b"/%08d" % n}} for n in range(first, first + 128)]).SerializeToString()
                    for first in range(0, 400_000, 128)]
        leader.pause()
        futures = [call.future(request, timeout=120) for call, request in zip(itertools.cycle(calls), requests)]
        leader.resume()
        self.assertTrue(any(["--limit-index-memory" in str(future.exception()) for future in futures]))
        self.assertLess(clients[0].Range(key=b"/", range_end=b"0", count_only=True).count, 200_000)
        self.check("a burst of new keys while the leader is paused")

        first = clients[0].Range(key=b"/", range_end=b"0", limit=1).kvs[0].key  # any of the transactions may have been refused
        ranges = [{"request_range": {"key": b"/", "range_end": b"0", "keys_only": True}}] * 127
        with self.assertRaisesRegex(rpc.grpc.RpcError, "--limit-client-memory"):
            clients[0].call("Txn", rpc.pb.TxnRequest(success=[{"request_delete_range": {"key": first}}, *ranges]), timeout=120)
        self.check("a transaction that lists them 127 times")

        with concurrent.futures.ThreadPoolExecutor() as threads:
            before = leader.metric("etcd_mvcc_put_total")
            writes = threads.submit(self.write, *members, connections=4, must_succeed=False)
            harness_wait(lambda: leader.metric("etcd_mvcc_put_total") > before + 20, 60, leader.log)
            clients[0].call("DeleteRange", rpc.pb.DeleteRangeRequest(key=b"/", range_end=b"0"), timeout=120)
            writes.result()
        self.cluster.assert_equal_hashes(self)
        self.check("deleting them during large writes")

    def test_doctor_reports_unequal_limits(self):
        members = self.create(2)
        self.limit(members[0])
        self.cluster.start()
        report = subprocess.run([harness.CTL, f"--endpoints={members[0].url}", "doctor"], capture_output=True, text=True).stdout
        self.assertIn("disagree on the memory limit", report)

    def test_etcd_with_too_many_unapplied_entries_is_refused(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        self.create(2, "--election-timeout=10000", binary=harness.ETCD_37)
        self.cluster.start()
        leader = self.cluster.leader()
        self.cluster.followers()[0].kill()
        self.write(leader, megabytes=98, streams=7, must_succeed=False)
        leader.kill()
        leader.binary = harness.HOLDFAST
        self.limit(leader)
        self.assertIn("MiB of unapplied entries", leader.start_in_vain())

    def test_repair_of_a_wal_from_before_the_limit(self):
        members = self.create(3)
        self.cluster.start()
        self.write(members[0], megabytes=120)
        self.cluster.assert_equal_hashes(self)
        for member in members:
            member.stop()
        with open(max(pathlib.Path(members[0].data_dir).glob("member/wal/*.wal")), "r+b") as segment:
            os.pwrite(segment.fileno(), b"corrupt", 40_000_000)
        self.limit(*members)
        self.cluster.start()
        self.assertTrue(members[0].has_said("repaired the WAL"))
        self.cluster.assert_equal_hashes(self)
        self.assertLess(max(self.peaks.values()), 64_000_000, "a member has read a whole segment")
        self.check("repair")

    def test_cluster(self):
        for flags in [], ["--snapshot-catchup-entries=10"]:  # a follower catches up from the WAL, or gets a snapshot
            members = self.create(3, *flags)
            self.limit(*members)
            self.cluster.start()
            self.write(*members)
            self.check("writes to all members")
            leader, absent = self.cluster.leader(), self.cluster.followers()[0]
            absent.pause()
            self.write(leader)
            self.check("frozen follower")
            absent.resume()
            self.write(leader)
            self.cluster.assert_equal_hashes(self)
            self.check("snapshot" if flags else "catch-up")
            self.doCleanups()

    def test_one_slow_disk(self):
        members = self.create(3, binary=harness.PRELOADABLE)
        self.limit(*members)
        subprocess.run(["gcc", "-shared", "-fPIC", "-o", self.folder / "sick.so", pathlib.Path(__file__).with_name("sick_machine.c")], check=True)
        for member in members:
            member.prefix += ["env", f"LD_PRELOAD={self.folder}/sick.so", f"MACHINE={member.data_dir}"]
        self.cluster.start()
        for role in "follower", "leader":
            slow = self.cluster.leader() if role == "leader" else self.cluster.followers()[0]
            pathlib.Path(slow.data_dir + ".slow").touch()
            self.write(*(member for member in members if member is not slow), must_succeed=role == "follower")
            os.remove(slow.data_dir + ".slow")
            self.cluster.assert_equal_hashes(self)
            self.check(f"slow {role}")

    def test_wal_that_is_larger_than_the_limit(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        for binary in harness.ETCD_37, harness.HOLDFAST:
            member, = self.create(1, binary=binary)
            self.cluster.start()
            self.write(member, megabytes=240, connections=1)
            expected = member.hash_kv()
            member.kill()
            member.binary = harness.HOLDFAST
            self.limit(member)
            member.start().wait_ready()
            self.assertEqual(member.hash_kv(), expected)
            harness_wait(lambda: member.has_said("saved snapshot to disk"), 60, member.log)
            self.check(f"WAL of {os.path.basename(binary)}")
            self.doCleanups()

"""Stops a member with signals, including while requests of each kind and background jobs are in progress. OPS-17"""
import concurrent.futures
import contextlib
import http.client
import itertools
import random
import signal
import socket
import threading
import time
import unittest

import harness
import rpc
from cluster_harness import Cluster, harness_wait

# Go's runtime catches these, so etcd survives them. Those from 34 on are real-time signals.
SURVIVED = ("USR1", "USR2", "ALRM", "PIPE", "XCPU", "XFSZ", "VTALRM", "PROF", "IO", "PWR", "URG", "WINCH", "CHLD", "CONT")


class Signals(unittest.TestCase):
    def test_exits_on_the_same_signals_as_etcd(self):
        server = harness.Server(harness.HOLDFAST).start()
        self.addCleanup(server.close)
        for number in [*(getattr(signal, "SIG" + name) for name in SURVIVED), 34, 35, 40, 64]:
            server.process.send_signal(number)
        server.etcdctl("put", "k", "v")
        server.process.terminate()
        self.assertEqual(server.process.wait(20), -signal.SIGTERM)
        self.assertIn('"stopped"', server.log())


@unittest.skipUnless(rpc.available and harness.have("etcdctl"), "etcdctl, protoc or grpcio is not installed")
class WhileWorking(unittest.TestCase):
    """Each call runs in a thread that repeats it until the member has stopped."""

    def calls(self, server, worked):
        address = server.url.removeprefix("http://")
        client = rpc.Client(address, **{"grpc.use_local_subchannel_pool": 1})
        self.addCleanup(client.close)
        pb, numbers = rpc.pb, itertools.count()

        def stream(path, request, response):
            # Streams that share a channel of grpcio can hang after the server has exited.
            own = rpc.Client(address, **{"grpc.use_local_subchannel_pool": 1})
            self.addCleanup(own.close)
            call = own.channel.unary_stream(path, lambda m: m.SerializeToString(), response.FromString)
            return lambda: list(call(request, timeout=20))

        def post(path, body):
            connection = http.client.HTTPConnection("127.0.0.1", server.client_port, timeout=10)
            try:
                connection.request("POST", path, body)
                answer = connection.getresponse()
                if answer.status != 200:
                    raise http.client.HTTPException(answer.status)
                answer.readline()
            finally:
                connection.close()

        def compact():
            client.Compact(revision=client.Put(key=b"compacted", value=b"v").header.revision)

        def lease():
            granted = client.LeaseGrant(TTL=1)
            client.Put(key=b"leased", value=b"v", lease=granted.ID)
            post("/v3/lease/keepalive", '{"ID":"%d"}' % granted.ID)
            client.LeaseTimeToLive(ID=granted.ID, keys=True)

        def locks():
            body = '{"name":"%016d","lease":"%d"}' % (random.getrandbits(48), client.LeaseGrant(TTL=60).ID)
            for path in "/v3/lock/lock", "/v3/election/campaign", "/v3/election/observe":
                post(path, body)

        def change_members():
            for member in client.MemberList().members:
                if member.isLearner:
                    client.MemberRemove(ID=member.ID)
            client.MemberAdd(peerURLs=["http://127.%d.%d.%d:1" % tuple(random.randbytes(3))], isLearner=True)

        def websocket():
            with socket.create_connection(("127.0.0.1", server.client_port), 10) as s:
                s.sendall(b"GET /v3/watch HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                          b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
                s.recv(1000)
                request = b'{"create_request":{"key":"AA==","range_end":"AA=="}}'
                s.sendall(bytes([0x81, 0x80 | len(request), 0, 0, 0, 0]) + request)
                while s.recv(1 << 16):
                    worked.add(websocket)  # it returns only when the member stops

        def ask_as_peer():
            connection = http.client.HTTPConnection("127.0.0.1", server.peer_port, timeout=10)
            try:
                connection.request("GET", "/members")
                identity = connection.getresponse().headers["X-Etcd-Cluster-ID"]
                connection.close()
                connection.request("GET", "/members/hashkv", '{"revision":0}', {"X-Etcd-Cluster-ID": identity})
                connection.getresponse().read()
            finally:
                connection.close()

        return [
            lambda: client.Put(key=b"%d" % next(numbers), value=b"v" * 1000),
            lambda: client.Range(key=b"\0", range_end=b"\0"),
            lambda: client.Range(key=b"\0", range_end=b"\0", serializable=True),
            lambda: client.Txn(success=[{"request_range": {"key": b"\0", "range_end": b"\0"}}] * 10),  # in pieces
            stream("/etcdserverpb.KV/RangeStream", pb.RangeRequest(key=b"\0", range_end=b"\0"), pb.RangeStreamResponse),
            lambda: post("/v3/watch", '{"create_request":{"key":"AA==","range_end":"AA=="}}'),
            lambda: post("/v3/watch", '{"create_request":{"key":"%s"}}' % ("A" * 100_000)),
            locks,
            lambda: client.LeaseLeases(),
            compact,
            lambda: client.Defragment(),
            lambda: client.Hash(),
            lambda: client.HashKV(),
            stream("/etcdserverpb.Maintenance/Snapshot", pb.SnapshotRequest(), pb.SnapshotResponse),
            lease,
            lambda: client.UserAdd(name="u%d" % next(numbers), password="p"),
            ask_as_peer,
            websocket,
            change_members,
        ]

    def test_calls_and_jobs(self):
        server = harness.Server(harness.HOLDFAST, "--compaction-batch-limit=10", "--compaction-sleep-interval=100us",
                                "--snapshot-count=50", "--auto-compaction-mode=revision", "--auto-compaction-retention=1",
                                "--corrupt-check-time=20ms", "--feature-gates=CompactHashCheck=true",
                                "--compact-hash-check-time=20ms")
        self.addCleanup(server.close)
        moments = random.Random(1)
        for seconds in [*(moments.uniform(0, 0.3) for _ in range(7)), 2.6]:  # in the last round, leases expire
            server.start()
            stopped, worked = threading.Event(), set()
            calls = self.calls(server, worked)

            def repeat(call):
                while not stopped.is_set():
                    try:
                        call()
                        worked.add(call)
                    except (rpc.grpc.RpcError, OSError, http.client.HTTPException):
                        stopped.wait(0.01)

            with concurrent.futures.ThreadPoolExecutor(max_workers=32) as threads:
                try:
                    running = [threads.submit(repeat, call) for call in calls]
                    time.sleep(seconds)
                    if seconds > 1:
                        harness_wait(lambda: worked == set(calls), 120,
                                     lambda: f"these calls only fail: {[c.__code__ for c in set(calls) - worked]}")
                    server.process.terminate()
                    self.assertEqual(server.process.wait(20), -signal.SIGTERM, server.log()[-3000:])
                finally:
                    stopped.set()
                for call in running:
                    call.result()
        self.assertNotIn("Sanitizer", server.log())
        for level in ("fatal", "panic", "error"):
            self.assertNotIn(f'"level":"{level}"', server.log())

    def test_logins(self):
        server = harness.Server(harness.HOLDFAST).start()
        self.addCleanup(server.close)
        server.etcdctl("user", "add", "root:secret")
        server.etcdctl("auth", "enable")
        client = rpc.Client(server.url.removeprefix("http://"))
        self.addCleanup(client.close)
        log_in = client.channel.unary_unary("/etcdserverpb.Auth/Authenticate", lambda m: m.SerializeToString())
        calls = [log_in.future(rpc.pb.AuthenticateRequest(name="root", password=str(n))) for n in range(30)]
        self.assertIn("invalid user ID or password", calls[0].exception().details())
        for call in calls[::2]:
            call.cancel()
        server.process.terminate()
        self.assertEqual(server.process.wait(60), -signal.SIGTERM, server.log()[-3000:])
        self.assertNotIn("Sanitizer", server.log())

    def test_replication_and_snapshots_between_members(self):
        cluster = Cluster(*[harness.HOLDFAST] * 3,
                          flags=["--snapshot-count=20", "--snapshot-catchup-entries=5", "--election-timeout=2000"])
        self.addCleanup(cluster.close)
        cluster.start()
        stopped = threading.Event()

        def work(member):
            client = rpc.Client(member.url.removeprefix("http://"), **{"grpc.max_reconnect_backoff_ms": 100})
            rounds = 0
            while not stopped.wait(0.005):
                with contextlib.suppress(rpc.grpc.RpcError):
                    client.call("Put", rpc.pb.PutRequest(key=b"k", value=b"v" * 1000), timeout=1)
                    client.call("Range", rpc.pb.RangeRequest(key=b"k"), timeout=1)
                    rounds += 1
            client.close()
            return rounds

        def stop(member):
            member.stop()
            self.assertEqual(member.process.returncode, -signal.SIGTERM, member.log())

        with concurrent.futures.ThreadPoolExecutor() as threads:
            try:
                rounds = threads.map(work, cluster.members)
                for member, other in itertools.pairwise(cluster.members + cluster.members[:1]):
                    stop(member)
                    for n in range(30):
                        other.etcdctl("put", "n", str(n), check=False)
                    member.start()
                    harness_wait(lambda: member.has_said("receiving database snapshot"), 60, member.log, member)
                    stop(member)
                    member.start().wait_ready(60)
            finally:
                stopped.set()
        self.assertGreater(sum(rounds), 0)
        cluster.assert_equal_hashes(self)
        for member in cluster.members:
            self.assertFalse(member.has_said("Sanitizer"), member.log())

"""Sends requests that would cost a member many times their size, and checks the limit that stops each of them."""
import base64
import contextlib
import http.client
import json
import pathlib
import re
import socket
import unittest
import urllib.request

import harness
import rpc
import stand_in
from cluster_harness import harness_wait
from hostile_test import varint

MEGABYTE = 1 << 20


def field(number, payload):
    return varint(number << 3 | 2) + varint(len(payload)) + payload


@unittest.skipUnless(rpc.available and harness.have("etcdctl"), "etcdctl, protoc or grpcio is not installed")
class Limits(unittest.TestCase):
    def setUp(self):
        self.server = harness.Server(harness.HOLDFAST, "--limit-client-memory=400000000", "--limit-txn-repeated-keys=1000",
                                     "--limit-txn-copied-bytes=100000", "--limit-received-snapshots=10000000")
        self.server.prefix = ["prlimit", "--nofile=400"]
        self.addCleanup(self.server.close)
        self.server.start()
        self.client = rpc.Client(self.server.url.removeprefix("http://"))
        self.addCleanup(self.client.close)

    def tearDown(self):
        self.server.etcdctl("put", "still", "serving")

    def assert_peak_below(self, megabytes):
        with open(f"/proc/{self.server.process.pid}/status") as status:
            self.assertLess(int(re.search(r"VmHWM:\s+(\d+)", status.read())[1]) >> 10, megabytes)

    def metric(self, name):
        with urllib.request.urlopen(self.server.url + "/metrics", timeout=20) as response:
            return float(re.search(rf"^{re.escape(name)} (\S+)", response.read().decode(), re.MULTILINE)[1])

    def actions(self, flag):
        return self.metric(f'holdfast_limit_actions_total{{flag="limit-{flag}"}}')

    def connect(self, port, source="127.0.0.2"):
        return self.enterContext(socket.create_connection(("127.0.0.1", port), 20, (source, 0)))

    def request(self, port, *arguments):
        connection = self.enterContext(contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=20)))
        connection.request(*arguments)
        return connection.getresponse()

    def post_to_raft(self, fields):
        """Posts a raftpb.Message from an unknown member, and returns the HTTP status."""
        header = self.client.Status().header
        return self.request(self.server.peer_port, "POST", "/raft", b"\x10" + varint(header.member_id) + b"\x18\x07" + fields,
                            {"X-Server-Version": "3.7.5", "X-Etcd-Cluster-ID": f"{header.cluster_id:x}"}).status

    def test_many_host_fields_and_a_long_target(self):
        s = self.connect(self.server.client_port)
        s.sendall(b"GET http://" + b"a" * 500_000 + b"/ HTTP/1.1\r\n" + b"Host:\n" * 2000 + b"\r\n")
        self.assertIn(b" 400 ", s.recv(100))
        self.assert_peak_below(200)

    def test_one_host_gives_connections_up_for_the_others(self):
        for port in self.server.client_port, self.server.peer_port:
            sockets = [self.connect(port) for _ in range(300)]
            self.assertEqual(sockets[-1].recv(1), b"")
            self.assertEqual(self.request(port, "GET", "/version").status, 200)
        harness_wait(lambda: self.server.log().count("closing new connections") == 2, 20, self.server.log)
        self.assertNotIn("failed to accept", self.server.log())

    def test_watchers_count_towards_the_connections_memory(self):
        def watch(requests):
            call = self.client.channel.stream_stream("/etcdserverpb.Watch/Watch")
            return call((rpc.pb.WatchRequest(**request).SerializeToString() for request in requests), timeout=120)

        def create(n):
            return {"create_request": {"key": b"%d" % n + b"k" * MEGABYTE}}
        responses = watch(request for n in range(300) for request in (create(n), {"cancel_request": {"watch_id": n}}))
        self.assertEqual(len(list(zip(range(600), responses))), 600)
        with self.assertRaises(rpc.grpc.RpcError):
            list(zip(range(300), watch(map(create, range(300)))))
        self.assertEqual(self.metric('holdfast_connections_closed_for_memory_total{port="client"}'), 1)

    def test_large_json_watchers_keep_their_order_and_are_counted(self):
        sizes = [MEGABYTE, 1, 1, MEGABYTE, MEGABYTE, 1, MEGABYTE]
        body = "".join(json.dumps({"create_request": {"key": base64.b64encode(b"k" * size).decode(), "watch_id": n}})
                       for n, size in enumerate(sizes, 1))
        response = self.request(self.server.client_port, "POST", "/v3/watch", body)
        self.assertEqual([json.loads(response.readline())["result"]["watch_id"] for _ in sizes], list("1234567"))
        harness_wait(lambda: self.metric('holdfast_connections_memory_bytes{port="client"}') > sum(sizes), 20, self.server.log)

    def test_events_behind_a_full_socket_are_counted(self):
        self.request(self.server.client_port, "POST", "/v3/watch", '{"create_request":{"key":"aw=="}}').readline()
        for _ in range(50):
            self.client.Put(key=b"k", value=b"v" * MEGABYTE)
        harness_wait(lambda: self.metric('holdfast_connections_memory_bytes{port="client"}') > 30 * MEGABYTE, 20, self.server.log)

    def test_refused_writes_do_not_fill_the_log_in_memory(self):
        for _ in range(500):
            with self.assertRaisesRegex(rpc.grpc.RpcError, "lease not found"):
                self.client.Put(key=b"k", value=b"v" * MEGABYTE, lease=1)
        self.assert_peak_below(400)
        harness_wait(lambda: "saved snapshot to disk" in self.server.log(), 20, self.server.log)

    def test_keys_that_nested_transactions_read_again(self):
        for key in b"a", b"b", b"c/1", b"c/2", b"z":
            self.client.Put(key=key)
        self.client.DeleteRange(key=b"c/2")  # it stays in the index

        def read(times, key, end, *puts):
            self.client.Txn(success=[{"request_put": {"key": key}} for key in puts] +
                            [{"request_txn": {"compare": [{"key": key, "range_end": end}] * 50}}] * (times // 50))
        read(850, b"c/", b"c0")  # two keys, 466 times more often than a flat transaction can
        read(3000, b"d", b"y", b"y")
        for arguments in (900, b"c/", b"c0"), (600, b"\0", b"\0"), (3000, b"d", b"y", b"e"):
            with self.assertRaisesRegex(rpc.grpc.RpcError, "too many operations"):
                read(*arguments)
        self.assertEqual(self.actions("txn-repeated-keys"), 3)

    def test_copies_of_stored_values(self):
        def put_all(count, **fields):
            puts = [{"request_put": {"key": b"%d" % n, **fields}} for n in range(count)]
            self.client.Txn(success=[{"request_txn": {"success": puts[n::2]}} for n in range(2)])
        put_all(200, value=b"v" * 500)
        put_all(200, ignore_value=True)
        put_all(200, value=b"v" * 1000)
        put_all(100, ignore_value=True)
        with self.assertRaisesRegex(rpc.grpc.RpcError, "too many operations"):
            put_all(101, ignore_value=True)
        self.assertEqual(self.actions("txn-copied-bytes"), 1)

    def test_compares_of_stored_values(self):
        def compare(count, **fields):
            compares = [{**fields, "key": b"k", "target": "VALUE", "result": "NOT_EQUAL", "value": b""}] * (count // 2)
            self.client.Txn(success=[{"request_txn": {"compare": compares}}] * 2)
        self.client.Put(key=b"k", value=b"v" * 500)
        compare(200)
        self.client.Put(key=b"k", value=b"v" * 1000)
        compare(128)
        for fields in {}, {"range_end": b"l"}:
            with self.assertRaisesRegex(rpc.grpc.RpcError, "too many operations"):
                compare(130, **fields)

    def test_an_unauthenticated_client_is_refused_before_its_copies_are_proposed(self):
        self.client.UserAdd(name="root", password="p")
        self.client.UserGrantRole(user="root", role="root")
        self.client.AuthEnable()
        proposed = self.metric("etcd_server_proposals_committed_total")
        with self.assertRaisesRegex(rpc.grpc.RpcError, "user name is empty"):
            self.client.Put(key=b"k", ignore_value=True)
        with self.assertRaisesRegex(rpc.grpc.RpcError, "user name is empty"):
            self.client.Txn(success=[{"request_put": {"key": b"k", "ignore_value": True}}])
        self.assertEqual(self.metric("etcd_server_proposals_committed_total"), proposed)
        self.server.etcdctl("--user=root:p", "auth", "disable")

    def test_users_and_roles(self):
        with self.assertRaisesRegex(rpc.grpc.RpcError, "request is too large"):
            self.client.RoleAdd(name="r" * 40_000)
        with self.assertRaisesRegex(rpc.grpc.RpcError, "too many users, roles"):
            for n in range(5000):
                self.client.RoleAdd(name=f"{n:32000}")
        self.client.RoleDelete(role=f"{0:32000}")
        self.client.UserAdd(name="u", password="p")

    def test_cost_of_a_hashed_password(self):
        self.client.UserAdd(name="u", password="p")
        self.client.UserChangePassword(name="u", hashedPassword=base64.b64encode(b"$2a$15$" + b"a" * 53))
        with self.assertRaisesRegex(rpc.grpc.RpcError, "bcrypt cost"):
            self.client.UserChangePassword(name="u", hashedPassword=base64.encodebytes(b"$2a$31$" + b"a" * 53))

    def test_alarms(self):
        with self.assertRaisesRegex(rpc.grpc.RpcError, "too many alarms"):
            for member in range(300):
                self.client.Alarm(action="ACTIVATE", memberID=member, alarm="NOSPACE")
        self.server.etcdctl("alarm", "disarm")

    def test_peer_urls(self):
        urls = [f"http://127.0.0.1:{port}" for port in range(1, 1000)]
        with self.assertRaisesRegex(rpc.grpc.RpcError, "URLs are invalid"):
            self.client.MemberAdd(peerURLs=urls, isLearner=True)
        with self.assertRaisesRegex(rpc.grpc.RpcError, "URLs are invalid"):
            self.client.MemberUpdate(ID=self.client.Status().header.member_id, peerURLs=urls)

    def test_raft_messages_with_long_lists(self):
        self.assertEqual(self.post_to_raft(b"\x08\x02" + field(7, b"") * 10_000_000), 400)
        self.assertEqual(self.post_to_raft(field(9, field(2, field(1, field(1, b"\1" * 20_000_000))))), 400)
        self.assert_peak_below(300)

    def begin_snapshot(self, index, size, source="127.0.0.2"):
        """Sends the head of a snapshot of an old term, whose database has this size."""
        header = self.client.Status().header
        metadata = field(1, b"\x08\x07") + b"\x10" + varint(index) + b"\x18\x01"
        message = b"\x08\x07\x10" + varint(header.member_id) + b"\x18\x07\x20\x01" + field(9, field(2, metadata))
        s = self.connect(self.server.peer_port, source)
        s.sendall(f"POST /raft/snapshot HTTP/1.1\r\nHost: x\r\nX-Server-Version: 3.7.5\r\nX-Etcd-Cluster-ID: {header.cluster_id:x}\r\n"
                  f"Content-Length: {8 + len(message) + size}\r\n\r\n".encode() + len(message).to_bytes(8, "big") + message)
        return s

    def wait_for_snapshot_files(self, *sizes):
        def found():
            with contextlib.suppress(FileNotFoundError):
                return sorted(path.stat().st_size for path in pathlib.Path(self.server.folder, "data", "member", "snap").iterdir()
                              if path.name.startswith("tmp") or path.name.endswith(".snap.db"))
        harness_wait(lambda: found() == list(sizes), 20, lambda: f"{found()}\n{self.server.log()}")

    def test_the_host_with_most_bytes_of_snapshots_loses_them(self):
        self.enterContext(stand_in.etcd_learner(self.server))
        small = self.begin_snapshot(100, 1 << 30, "127.0.0.3")
        small.sendall(bytes(MEGABYTE))
        large = self.begin_snapshot(101, 1 << 30)
        large.sendall(bytes(8 * MEGABYTE))
        self.wait_for_snapshot_files(MEGABYTE, 8 * MEGABYTE)
        small.sendall(bytes(MEGABYTE))
        self.assertIn(b" 500 ", large.recv(1000))
        self.wait_for_snapshot_files(2 * MEGABYTE)
        with contextlib.suppress(ConnectionError):
            small.sendall(bytes(20 * MEGABYTE))
        self.wait_for_snapshot_files()
        self.assertEqual(self.actions("received-snapshots"), 2)

    def test_few_snapshots_arrive_at_once(self):
        self.enterContext(stand_in.etcd_learner(self.server))
        self.begin_snapshot(99, 1 << 30, "127.0.0.3").sendall(bytes(MEGABYTE))
        for index in range(100, 120):
            self.begin_snapshot(index, 1 << 30).sendall(b"x")
        self.wait_for_snapshot_files(*[1] * 15, MEGABYTE)

    def test_snapshots_that_raft_ignores_are_deleted(self):
        self.enterContext(stand_in.etcd_learner(self.server))
        backup = pathlib.Path(self.server.folder, "backup")
        self.server.etcdctl("snapshot", "save", str(backup))
        database = backup.read_bytes()[:-32]  # without the digest
        for index in 1, 100, 100, 101:
            s = self.begin_snapshot(index, len(database))
            s.sendall(database)
            self.assertIn(b" 204 ", s.recv(1000))
        self.wait_for_snapshot_files()
        # A sole voter pauses while another member claims to lead.
        harness_wait(lambda: self.server.etcdctl("put", "k", "v", check=False).returncode == 0, 60, self.server.log)

    def test_forged_raft_messages(self):
        self.enterContext(stand_in.etcd_learner(self.server))
        vote_without_term, heartbeat = b"\x08\x05\x28\x7f", b"\x08\x08"
        for fields in vote_without_term, heartbeat + b"\x20\x7f\x40\x7f", heartbeat + b"\x20" + varint(2**64 - 1):
            self.assertEqual(self.post_to_raft(fields), 204)
        harness_wait(lambda: "dropped MsgVote from 7 " in self.server.log(), 20, self.server.log)
        self.assertEqual(self.client.Status().raftTerm, 2)

    def test_hashes_for_peers_share_their_runs(self):
        for n in range(100):
            self.client.Put(key=b"%d" % n, value=b"v" * MEGABYTE)
        self.enterContext(stand_in.etcd_learner(self.server))
        sockets = [self.connect(self.server.peer_port) for _ in range(50)]
        for s in sockets:
            s.sendall(b"GET /members/hashkv HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}")
        for s in sockets:
            self.assertIn(b" 200 ", s.recv(100))
        self.assertLess(self.metric("etcd_mvcc_hash_rev_duration_seconds_count"), len(sockets))

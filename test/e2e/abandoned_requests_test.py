"""Sends every type of request to a member without a quorum, and abandons it. The member must free the request without
waiting for a timeout, and must bound the writes that it can't withdraw (docs/decisions/0114)."""
import json
import socket
import unittest
import urllib.request

import harness
import rpc
import stand_in
from cluster_harness import Cluster, harness_wait
from rpc import grpc

BUDGET = 64 << 20
SIZE = 100_000
PADDING = b"\xfa\x7f\xa0\x8d\x06" + bytes(SIZE)  # an unknown field
HELD, ABANDONED = "holdfast_connections_memory_bytes", "holdfast_abandoned_requests_memory_bytes"


def requests():
    """Yields a path and a valid message for each method, and further ones for the paths through other queues."""
    import v3election_pb2
    import v3lock_pb2
    pb = rpc.pb
    put, read = {"request_put": {"key": b"k"}}, {"request_range": {"key": b"k"}}
    special = {"Put": [{}, {"ignore_lease": True}, {"ignore_value": True}], "Txn": [{"success": [put]}, {"success": [read]}],
               "MemberList": [{"linearizable": True}], "MemberAdd": [{"peerURLs": ["http://127.0.0.1:1"]}],
               "MemberUpdate": [{"peerURLs": ["http://127.0.0.1:1"]}], "Downgrade": [{"version": "3.6"}],
               "Lock": [{}, {"lease": 1}], "Proclaim": [{"leader": {"key": b"k", "lease": 1}}]}
    for module in pb, v3lock_pb2, v3election_pb2:
        for service in module.DESCRIPTOR.services_by_name.values():
            for method in service.methods:
                if method.name in ("Unlock", "Resign"):
                    continue  # they finish without their client
                key = {"key": b"k"} if "key" in method.input_type.fields_by_name else {}
                for fields in special.get(method.name, [{}]):
                    message = getattr(module, method.input_type.name)(**key, **fields)
                    yield f"/{service.full_name}/{method.name}", message.SerializeToString() + PADDING


@unittest.skipUnless(rpc.available and harness.have("etcdctl"), "needs grpcio and etcdctl")
class WithoutQuorum(unittest.TestCase):
    def connect(self, member):
        self.member, self.client = member, rpc.Client(f"127.0.0.1:{member.client_port}")
        self.addCleanup(self.client.close)

    def send(self, path, message, timeout=None):
        return self.client.channel.unary_stream(path)(message, timeout=timeout)

    def wait_until_freed(self):
        harness_wait(lambda: self.member.metric(HELD) < SIZE and self.member.metric(ABANDONED) == 0, 40,
                     lambda: f"{self.member.metric(ABANDONED)} bytes of abandoned requests remain")

    def lose_quorum(self):
        """Leaves a leader without a quorum, whose requests time out only after 105 seconds."""
        cluster = Cluster(harness.HOLDFAST, flags=["--election-timeout=50000", "--strict-reconfig-check=false", f"--limit-client-memory={BUDGET}"])
        self.addCleanup(cluster.close)
        self.connect(cluster.start().members[0])
        self.client.MemberAdd(peerURLs=[self.enterContext(stand_in.etcd_url())])

    def depose(self):
        """Sends a Raft message of a higher term in the name of the member that never started."""
        members = self.client.MemberList()
        own = members.header.member_id
        other = next(member.ID for member in members.members if member.ID != own)
        # raftpb.Message has the same first four fields: type (MsgAppResp), to, from and term.
        message = rpc.pb.ResponseHeader(cluster_id=4, member_id=own, revision=other - (other >> 63 << 64), raft_term=100)
        headers = {"X-Etcd-Cluster-ID": f"{members.header.cluster_id:x}", "X-Server-From": f"{other:x}",
                   "X-Server-Version": "3.7.0", "X-Min-Cluster-Version": "3.0.0"}
        urllib.request.urlopen(urllib.request.Request(self.member.peer_url + "/raft", message.SerializeToString(), headers)).close()
        harness_wait(lambda: self.client.Status().leader == 0)

    def test_every_request_is_freed(self):
        self.lose_quorum()
        self.depose()
        calls = [self.send(*each) for each in requests()]
        harness_wait(lambda: self.member.metric(HELD) > 30 * SIZE and self.member.metric("etcd_server_proposals_pending") >= 25)
        for call in calls:
            call.cancel()
        self.wait_until_freed()

        codes = [call.code() for call in [self.send(*each, timeout=1) for each in requests()]]
        self.assertGreater(codes.count(grpc.StatusCode.DEADLINE_EXCEEDED), 30)
        self.wait_until_freed()
        self.assertEqual(self.member.metric("etcd_server_proposals_pending"), 0)

        body = json.dumps({"key": "a" * 2 * SIZE})
        for line in "GET /readyz", "POST /v3/kv/range", "POST /v3/kv/put":
            with socket.create_connection(("127.0.0.1", self.member.client_port)) as connection:
                connection.sendall(f"{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
                harness_wait(lambda: self.member.metric(HELD) > SIZE, describe=lambda: f"{line} isn't charged")
            self.wait_until_freed()

    def test_writes_in_the_raft_log_stay_charged(self):
        self.lose_quorum()
        put = rpc.pb.PutRequest(key=b"k", value=bytes(1 << 20)).SerializeToString()

        def stays_refused():
            # A put that times out before it reaches the log is charged only for a moment.
            refused = "too many requests" in self.send("/etcdserverpb.KV/Put", put, timeout=0.5).details()
            return self.member.metric(ABANDONED) > BUDGET / 4 and refused
        harness_wait(stays_refused, 90)
        self.assertLess(self.member.metric(ABANDONED), BUDGET / 2)
        self.client.Range(key=b"k", serializable=True)
        local_read = rpc.pb.RangeRequest(key=b"k", serializable=True).SerializeToString()
        for method, request in ("Maintenance/Status", b""), ("Maintenance/Snapshot", b""), ("Cluster/MemberList", b""), ("KV/Range", local_read):
            self.assertTrue(list(self.send("/etcdserverpb." + method, request + PADDING)), method)

    def test_long_lock_names_are_bounded(self):
        import v3lock_pb2
        self.lose_quorum()
        lock = v3lock_pb2.LockRequest(name=b"n" * SIZE, lease=1).SerializeToString()
        calls = [self.send("/v3lockpb.Lock/Lock", lock, timeout=5) for _ in range(20)]
        self.assertIn("etcdserver: too many requests", [call.details() for call in calls])

"""The peer port must refuse requests as etcd 3.7 does, with the same status, fields and body. A member that
misreads a refusal may end itself or others. RAFT-07 RAFT-16 RAFT-17 RAFT-21 CLU-09"""
import socket
import struct
import unittest
import urllib.request

import harness
import stand_in

# Encoded raftpb.Messages from member 2 to member 1, which is no member here.
HEARTBEAT = bytes([0x08, 8, 0x10, 1, 0x18, 2, 0x20, 1])
SNAPSHOT = bytes([0x08, 7, 0x10, 1, 0x18, 2, 0x20, 1, 0x4a, 6, 0x12, 4, 0x10, 5, 0x18, 1])
NO_MESSAGE = b"\xff\xff"


def framed(message):
    return struct.pack(">Q", len(message)) + message


def requests(cluster, member):
    """By name: method, path, changed fields, body."""
    other_cluster, old, new = {"X-Etcd-Cluster-ID": "1"}, {"X-Server-Version": "2.3.0"}, {"X-Min-Cluster-Version": "3.9.0"}
    yield from (("POST", "/raft", {}, body) for body in (HEARTBEAT, NO_MESSAGE, b""))
    yield from (("POST", "/raft", fields, HEARTBEAT) for fields in (other_cluster, old, new))
    yield from (("POST", "/raft/snapshot", {}, body)
                for body in (b"", framed(HEARTBEAT) + b"rest", b"\x7f" + bytes(20), framed(SNAPSHOT)[:-1], framed(NO_MESSAGE),
                             framed(SNAPSHOT) + b"database"))
    yield "POST", "/raft/snapshot", other_cluster, b""
    for path in ("message/zz", "other/1", "message/1234", f"message/{member}", "message"):
        yield "GET", "/raft/stream/" + path, {"X-Raft-To": "1"}, b""
    yield "GET", "/raft/stream/message/1", other_cluster, b""
    for path in ("/raft", "/raft/snapshot", "/members/promote/1", "/leases", "/leases/internal", "/", "/nowhere", "/raft/",
                 "/raft/other", "/raft/stream", "/members/", "/members/x", "/members/hashkv"):
        yield "GET", path, {}, b""
    for path in ("/raft/stream/message/1", "/members", "/downgrade/enabled", "/members/hashkv", "/version", "/members/promote/x",
                 "/members/promote/1", "/members/promote/"):
        yield "POST", path, {}, b""
    yield from (("POST", path, {}, NO_MESSAGE) for path in ("/leases", "/leases/internal"))
    # A lease that doesn't exist.
    yield "POST", "/leases", {}, bytes([8, 5])
    yield "POST", "/leases/internal", {}, bytes([10, 2, 8, 5])


def ask(port, method, path, fields, body):
    """Status line, fields in order of their names, and body."""
    head = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
    with socket.create_connection(("127.0.0.1", port), timeout=20) as connection:
        connection.sendall(f"{method} {path} HTTP/1.1\r\nHost: a\r\n{head}Content-Length: {len(body)}\r\n\r\n".encode() + body)
        response = b""
        while not is_whole(response):
            piece = connection.recv(65536)
            if not piece:
                break
            response += piece
    head, _, body = response.partition(b"\r\n\r\n")
    # Go's protobuf writes some builds' errors with a no-break space, so that nobody relies on the text.
    plain = body.replace("proto:\u00a0".encode(), b"proto: ")
    head = head.replace(b"Content-Length: %d" % len(body), b"Content-Length: %d" % len(plain))
    status, *fields = head.decode().split("\r\n")
    return status, sorted(field for field in fields if not field.startswith("Date:")), plain


def is_whole(answer):
    head, end, body = answer.partition(b"\r\n\r\n")
    length = [int(line.split(b":")[1]) for line in head.split(b"\r\n") if line.startswith(b"Content-Length:")]
    # The response to a refused message has one chunk, and no terminating chunk.
    return bool(end) and (len(body) >= length[0] if length else body.endswith(b"\r\n"))


@unittest.skipUnless(harness.have("etcdctl"), "etcdctl is not installed")
@unittest.skipUnless(harness.ETCD_37, harness.NO_ETCD)
class PeerRefusals(unittest.TestCase):
    def answers(self, binary):
        server = harness.Server(binary)
        self.addCleanup(server.close)
        server.start()
        self.enterContext(stand_in.etcd_learner(server))
        with urllib.request.urlopen(f"http://127.0.0.1:{server.peer_port}/members", timeout=20) as members:
            cluster = members.headers["X-Etcd-Cluster-ID"]
        member = f"{server.json('endpoint', 'status')[0]['Status']['header']['member_id']:x}"
        introduction = {"X-Server-From": "2", "X-Server-Version": "3.7.0", "X-Min-Cluster-Version": "3.0.0",
                        "X-Etcd-Cluster-ID": cluster}
        found = {}
        for method, path, changed, body in requests(cluster, member):
            status, fields, text = ask(server.peer_port, method, path, {**introduction, **changed}, body)
            found[method, path.replace(member, "OWN"), str(changed), body] = (
                status, [field.replace(cluster, "CLUSTER") for field in fields], text)
        self.assertTrue(server.process.poll() is None)
        return found

    def test_as_etcd(self):
        ours, theirs = self.answers(harness.HOLDFAST), self.answers(harness.ETCD_37)
        self.assertGreater(len(theirs), 40)
        for request, response in theirs.items():
            with self.subTest(request):
                self.assertEqual(ours[request], response)

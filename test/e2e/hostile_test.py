"""Malicious clients of the real server. Each must be rejected or wait, memory must stay bounded, and other clients
must be served. GEN-02 GEN-03 HTTP-03 TRP-39"""
import contextlib
import http.client
import os
import socket
import struct
import unittest
import urllib.request

import harness
from http2_events import Http2Events

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, CONTINUATION = 0, 1, 3, 4, 6, 9
ACK, END_STREAM, END_HEADERS = 1, 1, 4


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def text(value):
    return bytes([len(value)]) + value if len(value) < 127 else b"\x7f" + varint(len(value) - 127) + value


def varint(value):
    out = b""
    while value >= 128:
        out += bytes([value % 128 + 128])
        value //= 128
    return out + bytes([value])


def literal(name, value):
    return b"\0" + text(name) + text(value)


def request(path=b"/etcdserverpb.KV/Put"):
    return (b"\x83\x86" + b"\x04" + text(path) + literal(b":authority", b"a") +
            literal(b"content-type", b"application/grpc") + literal(b"te", b"trailers"))


class Hostile(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.server = harness.Server(harness.HOLDFAST).start()
        cls.server.etcdctl("put", "k", "v")

    @classmethod
    def tearDownClass(cls):
        cls.server.close()

    def setUp(self):
        with open(f"/proc/{self.server.process.pid}/clear_refs", "w") as f:
            f.write("5")  # resets the peak
        self.before = self.peak_memory()

    def tearDown(self):
        self.served()
        self.assertLess(self.peak_memory() - self.before, 64 << 20)
        self.assertIsNone(self.server.process.poll())

    def peak_memory(self):
        with open(f"/proc/{self.server.process.pid}/status") as f:
            return next(int(line.split()[1]) << 10 for line in f if line.startswith("VmHWM"))

    def served(self):
        self.assertEqual(self.server.etcdctl("get", "k", "--print-value-only").stdout, "v\n")

    def connect(self, *first, port=None):
        s = socket.create_connection(("127.0.0.1", port or self.server.client_port), timeout=20)
        self.addCleanup(s.close)
        if first:
            s.sendall(b"".join(first))
        return s

    def http2(self, *frames):
        return self.connect(PREFACE, frame(SETTINGS, 0, 0), *frames)

    def send(self, s, data):
        """Returns False if the server closed the connection."""
        try:
            s.sendall(data)
            return True
        except ConnectionError:
            return False

    def rest(self, s):
        """Returns everything that the server sends until it closes the connection."""
        said = b""
        try:
            while part := s.recv(65536):
                said += part
        except ConnectionError:
            pass
        return said

    def expect(self, s, event):
        """Reads until the server has sent this event of Http2Events."""
        events, seen = Http2Events(), []
        with contextlib.suppress(ConnectionError, TimeoutError):
            while event not in seen and (part := s.recv(65536)):
                seen += events.feed(part)
        self.assertIn(event, seen)

    def flood(self, s, data):
        """Sends the same bytes until the server closes the connection, which it must do."""
        for _ in range((256 << 20) // len(data)):
            if not self.send(s, data):
                return
        self.fail("the server takes everything")

    def assert_open(self, s):
        s.setblocking(False)
        with self.assertRaises(BlockingIOError):
            while s.recv(65536):
                pass

    # Small frames that decompress to 450 MB of headers.
    def test_hpack_bomb(self):
        big = b"\x40" + text(b"x") + text(b"v" * 4000)  # becomes entry 62 of the dynamic table
        s = self.http2(frame(HEADERS, 0, 1, request() + big), frame(CONTINUATION, 0, 1, b"\xbe" * 16000) * 6,
                       frame(CONTINUATION, END_HEADERS, 1, b"\xbe" * 16000))
        self.expect(s, "RST_STREAM FRAME_SIZE_ERROR")

    def test_endless_continuation(self):
        s = self.http2(frame(HEADERS, 0, 1, request()))
        self.flood(s, frame(CONTINUATION, 0, 1, literal(b"x", b"y" * 100) * 100) * 10)
        self.expect(s, "GOAWAY PROTOCOL_ERROR")

    def test_rapid_reset(self):
        s = self.http2()
        self.send(s, b"".join(frame(HEADERS, END_HEADERS, i, request()) + frame(RST_STREAM, 0, i, b"\0\0\0\x08")
                              for i in range(1, 40_000, 2)) + frame(PING, 0, 0, b"12345678"))
        self.expect(s, "PING")
        with urllib.request.urlopen(self.server.url + "/metrics", timeout=60) as metrics:
            self.assertRegex(metrics.read().decode(), r'actions_total{flag="limit-cancelled-calls"} [1-9]')

    def test_ping_flood(self):
        s = self.http2()
        self.flood(s, frame(PING, 0, 0, b"12345678") * 100)
        self.expect(s, "GOAWAY ENHANCE_YOUR_CALM")

    def test_settings_flood(self):
        s = self.http2()
        self.send(s, frame(SETTINGS, 0, 0) * 3_000_000)
        # The server closes the connection. Its GOAWAY may be lost behind the unread acknowledgements.
        self.assertGreater(self.rest(s).count(frame(SETTINGS, ACK, 0)), 500)

    # A message with a declared length of 4 GiB.
    def test_message_of_4_gib(self):
        s = self.http2(frame(HEADERS, END_HEADERS, 1, request()),
                       frame(DATA, 0, 1, b"\0\xff\xff\xff\xff" + b"x" * 1000))
        self.expect(s, "gRPC grpc: received message larger than max (4294967295 vs. 2097152)")

    # They declare 400 MiB. The server may allocate only what has arrived.
    def test_open_messages_that_never_end(self):
        for _ in range(20):
            s = self.http2(*(frame(HEADERS, END_HEADERS, stream, request()) +
                             frame(DATA, 0, stream, b"\0\0\x10\0\0" + b"x" * 3000) for stream in range(1, 41, 2)),
                           frame(HEADERS, END_HEADERS, 41, request(b"/etcdserverpb.KV/Range")),
                           frame(DATA, END_STREAM, 41, b"\0\0\0\0\3\x0a\1k"))
            self.expect(s, "gRPC OK")  # so the server has read the others

    # Others are served while these connections wait. test/transport/grpc/abuse_test.cc tests their timeout.
    def test_slow_loris(self):
        sockets = [self.connect(PREFACE[:i % 24]) for i in range(60)]
        sockets += [self.connect(b"GET /health HTTP/1.1\r\nHost: a\r\nx") for _ in range(60)]
        sockets += [self.http2(frame(HEADERS, 0, 1, request()), b"\0") for _ in range(60)]
        self.served()
        for s in sockets:
            self.assert_open(s)

    def test_noise(self):
        for seed in range(40):
            noise = bytes((seed * 7919 + i * i * 31 + (i >> 3) * seed) & 255 for i in range(20_000))
            for first in b"", b"\x16\x03\x01\x02\0":
                self.assertRegex(self.rest(self.connect(first, noise, b"\n")), b"^HTTP/1.1 400 ")
            for s in self.connect(PREFACE, noise), self.http2(noise):
                self.assertRegex("".join(Http2Events().feed(self.rest(s))), "^GOAWAY (PROTOCOL|FRAME_SIZE)_ERROR$")

    def test_malformed_frames(self):
        for bad, error in ((frame(DATA, 0, 0, b"x"), "PROTOCOL_ERROR"),
                           (frame(HEADERS, END_HEADERS, 2, request()), "PROTOCOL_ERROR"),
                           (frame(CONTINUATION, 0, 1), "PROTOCOL_ERROR"),
                           (frame(SETTINGS, 0, 0, b"12345"), "FRAME_SIZE_ERROR"),
                           (frame(PING, 0, 0, b"1"), "FRAME_SIZE_ERROR"),
                           (frame(SETTINGS, 0, 7), "PROTOCOL_ERROR"),
                           (frame(HEADERS, END_HEADERS, 1, b"\xff\xff\xff\xff\xff\xff"), "COMPRESSION_ERROR"),
                           (frame(RST_STREAM, 0, 99, b"\0\0\0\0"), "PROTOCOL_ERROR"),
                           (b"\xff\xff\xff" + bytes([DATA, 0]) + b"\0\0\0\x01", "FRAME_SIZE_ERROR")):
            self.assertEqual(Http2Events().feed(self.rest(self.http2(bad))), ["GOAWAY " + error], bad)

    def test_huge_http1_header(self):
        s = self.connect(b"GET /health HTTP/1.1\r\nHost: a\r\n")
        self.flood(s, b"x-y: " + b"z" * 100_000 + b"\r\n")
        self.assertRegex(self.rest(s), b"^HTTP/1.1 431 ")

    def test_huge_http1_body(self):
        s = self.connect(b"POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 99999999999\r\n\r\n")
        self.flood(s, b"z" * 1_000_000)
        self.assertRegex(self.rest(s), b"^HTTP/1.1 413 ")

    # The peer port accepts messages and snapshots only from its own cluster. Other bodies are limited.
    def test_huge_bodies_to_the_peer_port(self):
        for target in (b"/raft", b"/raft/snapshot", b"/leases", b"/leases/internal", b"/members/promote/1", b"/x"):
            s = self.connect(b"POST " + target + b" HTTP/1.1\r\nHost: a\r\nContent-Length: 500000000\r\n\r\n",
                             port=self.server.peer_port)
            self.flood(s, b"z" * 1_000_000)
            self.assertRegex(self.rest(s), b"^HTTP/1.1 412 " if target.startswith(b"/raft") else b"^HTTP/1.1 413 ")

    # Messages with ever new sender ids must not create a metric each.
    def test_messages_from_many_unknown_peers(self):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.server.peer_port}/members", timeout=20) as response:
            cluster = response.headers["X-Etcd-Cluster-ID"]
        connection = http.client.HTTPConnection("127.0.0.1", self.server.peer_port, timeout=20)
        self.addCleanup(connection.close)
        for sender in range(1000, 1300):
            connection.request("POST", "/raft", b"\x08\x08\x10\x01\x18" + varint(sender),
                               {"X-Server-Version": "3.7.1", "X-Etcd-Cluster-ID": cluster})
            self.assertEqual(connection.getresponse().status, 500)
            connection.close()  # the server has closed it, too
        with urllib.request.urlopen(self.server.url + "/metrics", timeout=20) as response:
            series = [line for line in response.read().decode().splitlines() if line.startswith("etcd_network_peer_received")]
        self.assertEqual(len(series), 1, series)
        self.assertIn('{From="unknown"}', series[0])

    # TLS-10: a peer must send something within --raft-read-timeout. Clients may be silent while they are alive.
    def test_silent_connections(self):
        client, peer = self.connect(), self.connect(port=self.server.peer_port)
        self.assertEqual(peer.recv(1), b"")
        self.assertGreater(self.keepalive(client), 0)
        self.assertLessEqual(self.keepalive(client), 30)
        self.assert_open(client)

    def keepalive(self, s):
        """Returns the seconds until the server's next TCP keep-alive probe on this connection."""
        with open("/proc/net/tcp") as f:
            for fields in map(str.split, f):
                if fields[2].endswith(f":{s.getsockname()[1]:04X}") and fields[5].startswith("02:"):
                    return int(fields[5][3:], 16) / os.sysconf("SC_CLK_TCK")
        return None

    # TLS-10, F-025
    def test_port_sharing_requires_both_sides_to_enable_it(self):
        for flags in ((), ("--socket-reuse-port",)):
            server = harness.Server(harness.HOLDFAST, *flags)
            self.addCleanup(server.close)
            with socket.socket() as other:
                other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
                other.bind(("127.0.0.1", server.peer_port))
                other.listen()
                if flags:
                    server.start()
                else:
                    with self.assertRaisesRegex(RuntimeError, "address already in use"):
                        server.start()


@unittest.skipUnless(harness.have("etcdctl"), "etcdctl is not installed")
class Oversized(unittest.TestCase):
    # GEN-02, PUT-06, ERR-25: two limits with two errors.
    def test_requests_above_the_limits(self):
        server = harness.Server(harness.HOLDFAST, "--max-request-bytes", "100000").start()
        self.addCleanup(server.close)
        server.etcdctl("put", "k", stdin="x" * 99_000)
        above = server.etcdctl("put", "k", stdin="x" * 100_001, check=False)
        self.assertIn("etcdserver: request is too large", above.stderr)
        far_above = server.etcdctl("put", "k", stdin="x" * 700_000, check=False)
        self.assertIn("received message larger than max", far_above.stderr)
        self.assertEqual(len(server.etcdctl("get", "k", "--print-value-only").stdout), 99_001)
        self.assertEqual(os.path.exists(f"/proc/{server.process.pid}"), True)

"""Sends HTTP/2 requests that aren't gRPC calls to a client port with curl. The responses must be those of grpc-go on
plain text, and of net/http under TLS. An etcd 3.7, if available, must respond the same way. HTTP-01"""
import subprocess
import unittest

import harness
from authority import Authority

GRPC = "content-type: application/grpc"
POST = ["-X", "POST", "-d", "{}"]
PRIOR = ["--http2-prior-knowledge"]


def refusal(status, code, text):
    return status, {"content-type": "application/grpc", "grpc-status": str(code), "grpc-message": text}, ""


# curl's arguments, path, and the response on plain text.
PLAIN = [
    (POST, "/v3/kv/range", refusal(415, 3, 'invalid gRPC request content-type "application/x-www-form-urlencoded"')),
    ([*POST, "-H", "content-type: application/json"], "/etcdserverpb.KV/Range",
     refusal(415, 3, 'invalid gRPC request content-type "application/json"')),
    ([], "/health", refusal(415, 3, 'invalid gRPC request content-type ""')),
    (["-X", "POST", "-H", GRPC + "x"], "/etcdserverpb.KV/Range",
     refusal(415, 3, 'invalid gRPC request content-type "application/grpcx"')),
    (["-H", GRPC], "/etcdserverpb.KV/Range",
     refusal(405, 13, 'Received a HEADERS frame with :method "GET" which should be POST')),
    ([*POST, "-H", GRPC, "-H", "grpc-timeout: x"], "/etcdserverpb.KV/Range",
     refusal(400, 13, 'malformed grpc-timeout: transport: timeout string is too short: "x"')),
]


def text(status, body, **more):
    return status, {"content-type": "text/plain; charset=utf-8", "x-content-type-options": "nosniff",
                    "access-control-allow-origin": "*", "access-control-allow-headers": "accept, content-type, authorization",
                    "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE", **more}, body + "\n"


SECURE = [
    (POST, "/etcdserverpb.KV/Range", text(404, "404 page not found")),
    (POST, "/health", text(405, "Method Not Allowed", allow="GET")),
    (["-X", "POST", "-H", GRPC + "x"], "/etcdserverpb.KV/Range",
     text(415, 'invalid gRPC request content-type "application/grpcx"')),
    ([*POST, "-H", "content-type: text/plain;application/grpc"], "/health",
     text(415, 'invalid gRPC request content-type "text/plain;application/grpc"')),
    (["-H", GRPC], "/health", text(405, 'invalid gRPC request method "GET"', allow="POST")),
    ([*POST, "-H", GRPC, "-H", "grpc-timeout: x"], "/etcdserverpb.KV/Range",
     text(400, 'malformed grpc-timeout: transport: timeout string is too short: "x"')),
]


@unittest.skipUnless(harness.have("etcdctl", "openssl", "curl"), "etcdctl, openssl or curl is not installed")
class NotGrpc(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.ca = Authority()
        cls.pair = cls.ca.issue("server")
        cls.servers = []
        for binary in [harness.HOLDFAST, *([harness.ETCD_37] if harness.ETCD_37 else [])]:
            server = harness.Server(binary, "--cert-file", cls.pair[0], "--key-file", cls.pair[1])
            server.listen_urls = f"{server.url},{server.url.replace('http', 'https')}"
            cls.servers.append(server)
            server.start()

    @classmethod
    def tearDownClass(cls):
        for server in cls.servers:
            server.close()
        cls.ca.folder.cleanup()

    def answer(self, url, arguments):
        said = subprocess.run(["curl", "-s", "-i", "-m", "10", "--cacert", self.ca.certificate, *arguments, url],
                              capture_output=True, text=True)
        self.assertEqual(said.returncode, 0, (url, arguments))
        head, _, body = said.stdout.partition("\n\n")
        first, *fields = head.splitlines()
        self.assertEqual(first.split()[0], "HTTP/2")
        fields = dict(line.split(": ", 1) for line in fields)
        for name in ("date", "content-length"):
            fields.pop(name, None)
        return int(first.split()[1]), fields, body

    def hold(self, cases, url_of, *how):
        for server in self.servers:
            for arguments, path, wanted in cases:
                # grpc-go may respond before the body has arrived, and then curl 7 may lose the response. Ours must
                # never get lost.
                if server is not self.servers[0] and cases is PLAIN and "-d" in arguments:
                    continue
                with self.subTest(server.binary, arguments=arguments, path=path):
                    self.assertEqual(self.answer(url_of(server) + path, [*how, *arguments]), wanted)

    def test_plain_text(self):
        self.hold(PLAIN, lambda server: server.url, *PRIOR)

    def test_plain_text_with_a_body_is_never_lost(self):
        for _ in range(10):
            self.assertEqual(self.answer(self.servers[0].url + "/v3/kv/range", [*PRIOR, *POST])[0], 415)

    def test_tls(self):
        self.hold(SECURE, lambda server: server.url.replace("http", "https"), "--http2")

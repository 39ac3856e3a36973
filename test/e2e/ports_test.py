"""Tests a member's ports: the endpoints of the peer port, and ports that another process uses. In that case, the
member reports the error, exits, and leaves nothing behind that the next start would take for an existing member. An
etcd 3.7, if available, must do the same. F-011 F-012"""
import contextlib
import http.client
import json
import os
import signal
import socket
import subprocess
import tempfile
import time
import unittest

import harness
import stand_in
from cluster_harness import harness_wait
from proxy_harness import Proxy


class WhileStarting(unittest.TestCase):
    def connect(self, port):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
        self.addCleanup(connection.close)
        return connection

    def get(self, port, path):
        connection = self.connect(port)
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode(), response.will_close

    def test_probes_are_answered_and_other_requests_wait(self):
        """The second process can't finish its start while the first one has the database."""
        first = harness.Server(harness.HOLDFAST)
        self.addCleanup(first.close)
        first.start()
        metrics_port, = harness.free_ports(1)
        second = harness.Server(harness.HOLDFAST, f"--data-dir={first.folder}/data",
                                f"--listen-metrics-urls=http://127.0.0.1:{metrics_port}")
        self.addCleanup(second.close)
        second.launch()
        while "flocked" not in second.log():
            self.assertIsNone(second.process.poll(), second.log())
            time.sleep(0.02)
        early = self.connect(second.client_port)
        early.request("POST", "/v3/kv/put", json.dumps({"key": "a2V5", "value": "QUFB" * 5000}))
        step = "starting: waiting for another process to close the database\n"
        for port in (second.client_port, metrics_port):
            self.assertEqual(self.get(port, "/livez"), (200, step, True))
            self.assertEqual(self.get(port, "/readyz?verbose"), (503, step, True))
        first.kill()
        self.assertEqual(early.getresponse().status, 200)
        self.assertEqual(second.pairs(), {"key": "A" * 15000})
        for port in (second.client_port, metrics_port):
            self.assertEqual(self.get(port, "/readyz"), (200, "ok\n", False))


class Taken(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory(prefix="holdfast-e2e-")
        self.addCleanup(directory.cleanup)
        self.data = os.path.join(directory.name, "data")
        self.taken = self.listen(socket.AF_INET, ("127.0.0.1", 0))
        self.client, self.peer = (f"http://127.0.0.1:{port}" for port in harness.free_ports(2))

    def listen(self, family, address):
        taken = socket.socket(family)
        self.addCleanup(taken.close)
        taken.bind(address)
        taken.listen()
        return "http://" + ("[::1]:%d" if family == socket.AF_INET6 else "127.0.0.1:%d") % taken.getsockname()[1]

    def end_of(self, binary, clients, peer, *flags):
        """Returns the exit code and the log messages that contain an error."""
        done = subprocess.run(
            [binary, "--name", "m", "--data-dir", self.data, "--listen-client-urls", clients, "--advertise-client-urls", self.client,
             "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", f"m={peer}", *flags],
            capture_output=True, text=True, timeout=30)
        log = done.stderr if binary == harness.HOLDFAST else done.stderr.replace("discovery failed", "failed to start")
        lines = [json.loads(line) for line in log.splitlines()]
        told = [(line["level"], line["msg"], line["error"]) for line in lines if "error" in line]
        return done.returncode, told

    def hold(self, told, *arguments):
        for binary in [harness.HOLDFAST, *([harness.ETCD_37] if harness.ETCD_37 else [])]:
            with self.subTest(binary):
                self.assertEqual(self.end_of(binary, *arguments), (1, told))
                self.assertFalse(os.path.exists(os.path.join(self.data, "member")))

    def error(self, url):
        return f"listen tcp {url.removeprefix('http://')}: bind: address already in use"

    def test_for_clients(self):
        self.hold([("fatal", "failed to start", self.error(self.taken))], self.taken, self.peer)

    def test_for_peers(self):
        error = self.error(self.taken)
        self.hold([("error", "creating peer listener failed", error), ("fatal", "failed to start", error)],
                  self.client, self.taken)

    @unittest.skipUnless(os.path.exists("/proc/net/if_inet6"), "no IPv6")
    def test_by_ipv6(self):
        url = self.listen(socket.AF_INET6, ("::1", 0))
        self.hold([("fatal", "failed to start", self.error(url))], url, self.peer)

    # If one port is in use, the other is released, and the next start is still a first start.
    def test_starts_once_the_port_is_free(self):
        server = harness.Server(harness.HOLDFAST)
        self.addCleanup(server.close)
        with socket.socket() as other:
            other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            other.bind(("127.0.0.1", server.client_port))
            other.listen()
            with self.assertRaisesRegex(RuntimeError, "bind: address already in use"):
                server.start()
        server.start()
        harness_wait(lambda: '"member-initialized":false' in server.log(), 20, server.log)


class Strangers(unittest.TestCase):
    """Web pages, and local accounts outside --local-access-group."""

    @classmethod
    def setUpClass(cls):
        cls.metrics_port, = harness.free_ports(1)
        cls.path = cls.enterClassContext(tempfile.TemporaryDirectory()) + "/socket"
        cls.server = harness.Server(harness.HOLDFAST, "--local-access-group=daemon", f"--listen-metrics-urls=http://127.0.0.1:{cls.metrics_port}")
        cls.addClassCleanup(cls.server.close)
        cls.server.listen_urls = f"{cls.server.url},unix://{cls.path}"
        cls.server.start()

    def status(self, port, method, path, **headers):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
            connection.request(method, path, "{}" if method == "POST" else None, headers)
            return connection.getresponse().status

    def test_pages_of_other_origins_are_refused_on_all_ports(self):  # HTTP-11 HTTP-12
        proxy = Proxy(self.server.url)
        self.addCleanup(proxy.output.close)
        self.addCleanup(proxy.stop)
        proxy.wait_for("started gRPC proxy")
        client = self.server.client_port
        websocket = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "a" * 22 + "=="}
        for port, method, path, headers in ((client, "POST", "/v3/maintenance/status", {}), (client, "POST", "/v3/watch", {}),
                                            (client, "GET", "/v3/watch", websocket), (client, "OPTIONS", "/v3/kv/put", {}),
                                            (client, "GET", "/console/", {}), (self.metrics_port, "GET", "/metrics", {}),
                                            (self.server.peer_port, "GET", "/members", {}), (proxy.client_port, "GET", "/proxy/metrics", {})):
            with self.subTest(path):
                self.assertEqual(self.status(port, method, path, Origin="https://news.example", **headers), 403)
                self.assertEqual(self.status(port, method, path, Origin=f"http://news.example:{port}", Host=f"news.example:{port}", **headers), 403)
                if (method, path) != ("POST", "/v3/watch"):  # which sends its headers with the first response
                    self.assertIn(self.status(port, method, path, Origin=f"http://127.0.0.1:{port}", **headers), (101, 200))

    def test_local_accounts_need_the_group(self):
        harness.require(os.geteuid() == 0, "needs root")
        os.chmod(os.path.dirname(self.path), 0o755)
        os.chmod(self.path, 0o666)
        ctl = self.enterContext(open(harness.CTL, "rb")).fileno()  # other accounts may be unable to reach its directory

        def output(user, *command):
            return subprocess.run(command, user=user, pass_fds=[ctl], cwd="/", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout
        for command, success in (((f"/proc/self/fd/{ctl}", f"--endpoints={self.server.url}", "put", "k", "v"), "OK"),
                                 ((f"/proc/self/fd/{ctl}", f"--endpoints=unix://{self.path}", "put", "k", "v"), "OK"),
                                 (("curl", "-sS", "-d{}", self.server.url + "/v3/maintenance/status"), "dbSize"),
                                 (("curl", "-sS", f"http://[::ffff:127.0.0.1]:{self.server.peer_port}/members"), "peerURLs")):
            for user in "root", "daemon":
                self.assertIn(success, output(user, *command), user)
            self.assertIn("usermod -aG daemon", output("nobody", *command))
        self.assertIn('"health":"true"', output("nobody", "curl", "-sS", self.server.url + "/health"))

    def test_a_closed_socket_is_not_taken_for_roots(self):
        harness.require(os.geteuid() == 0, "needs root")
        body = '{"key":"Y2xvc2Vk"}'
        request = f"POST /v3/kv/put HTTP/1.1\r\nHost: h\r\nContent-Length: {len(body)}\r\n\r\n{body}"
        self.server.process.send_signal(signal.SIGSTOP)
        try:
            subprocess.run(["bash", "-c", f"cat >/dev/tcp/127.0.0.1/{self.server.client_port}"], input=request, text=True, user="nobody", check=True)
        finally:
            self.server.process.send_signal(signal.SIGCONT)
        ctl = [harness.CTL, f"--endpoints={self.server.url}"]
        subprocess.run([*ctl, "put", "later", "v"], check=True)
        self.assertEqual(subprocess.check_output([*ctl, "get", "closed"]), b"")


class PeerPort(unittest.TestCase):
    def answer(self, server, path):
        connection = http.client.HTTPConnection("127.0.0.1", server.peer_port, timeout=10)
        self.addCleanup(connection.close)
        connection.request("GET", path)
        answer = connection.getresponse()
        answer.read()
        return answer

    # PEERH-01, VD-03: only the endpoints for members, and no gRPC.
    def test_serves_members_only(self):
        statuses = {"/raft": 405, "/raft/": 404, "/raft/probing": 200, "/raft/stream/message/1": 412, "/raft/snapshot": 405,
                    "/raft/x": 404, "/members": 200, "/members/": 404, "/members/x": 404, "/members/hashkv": 400,
                    "/members/promote/1": 405, "/leases": 405, "/leases/internal": 405, "/downgrade/enabled": 200,
                    "/version": 200, "/": 404, "/health": 404, "/metrics": 404, "/v3/kv/range": 404, "/debug/vars": 404,
                    "/v2/members": 404, "/etcdserverpb.KV/Range": 404}
        # Go's ServeMux redirects unclean paths, and directories without the final slash.
        ways = {"/raft/stream": "/raft/stream/", "/members/promote": "/members/promote/",
                "/members/promote?a=b": "/members/promote/?a=b", "//version?x": "/version?x", "/raft/../members": "/members"}
        without_cluster = [path for path, status in statuses.items() if status in (404, 405)]
        for binary in [harness.HOLDFAST, *([harness.ETCD_37] if harness.ETCD_37 else [])]:
            server = harness.Server(binary)
            self.addCleanup(server.close)
            server.start()
            self.enterContext(stand_in.etcd_learner(server))
            responses = {path: self.answer(server, path) for path in [*statuses, *ways]}
            self.assertEqual({path: responses[path].status for path in statuses}, statuses, binary)
            self.assertEqual({path: (responses[path].status, responses[path].getheader("Location")) for path in ways},
                             {path: (307, target) for path, target in ways.items()}, binary)
            self.assertEqual([path for path in without_cluster if responses[path].getheader("X-Etcd-Cluster-ID")], [], binary)
            self.assertTrue(responses["/members"].getheader("X-Etcd-Cluster-ID"), binary)
            with socket.create_connection(("127.0.0.1", server.peer_port), timeout=10) as s:
                s.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0")
                response = b""
                while piece := s.recv(4096):
                    response += piece
            self.assertTrue(response == b"" or response.startswith(b"HTTP/1.1 400 "), response)

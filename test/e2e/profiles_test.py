"""Reads the profiles of a busy member with `go tool pprof`. HTTP-10"""
import base64
import concurrent.futures
import gzip
import json
import os
import platform
import re
import signal
import socket
import subprocess
import unittest
import urllib.error
import urllib.request

import harness
from cluster_harness import harness_wait

needs_heap_profiles = unittest.skipUnless(platform.machine() == "x86_64", "Debian's jemalloc samples only on amd64")


class Profiles(unittest.TestCase):
    def start(self, *flags):
        self.server = harness.Server(harness.HOLDFAST, *flags)
        self.addCleanup(self.server.close)
        return self.server.start()

    def request(self, path, body=None, **headers):
        request = urllib.request.Request(self.server.url + path, None if body is None else json.dumps(body).encode(), headers)
        try:
            with urllib.request.urlopen(request, timeout=120) as response:
                return response.status, response.read()
        except urllib.error.HTTPError as error:
            return error.code, error.read()

    def put(self, size):
        self.assertEqual(self.request("/v3/kv/put", {"key": "YQ==", "value": base64.b64encode(b"x" * size).decode()})[0], 200)

    def pprof(self, path, *flags):
        if not harness.have("go"):
            self.skipTest("Go is not installed")
        result = subprocess.run([harness.reference_etcd.find_go(), "tool", "pprof", "-top", "-cum", *flags, self.server.url + path],
                                capture_output=True, text=True, env={**os.environ, "PPROF_TMPDIR": self.server.folder})
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout

    def test_off_by_default(self):
        self.start()
        self.assertEqual(self.request("/debug/pprof/heap")[0], 404)

    @needs_heap_profiles
    def test_heap_and_cpu(self):
        self.start("--enable-pprof")
        for _ in range(40):  # Raft keeps the entries in memory
            self.put(1 << 20)
        heap = self.pprof("/debug/pprof/heap", "-unit=MB")
        self.assertIn("Type: inuse_space", heap)
        megabytes = float(re.search(r"([\d.]+)MB +\S+% +holdfast::", heap)[1])  # the first is the largest
        self.assertTrue(20 < megabytes < 200, heap)
        self.assertNotIn("jemalloc", heap)
        allocated = re.search(rb"\ngo_memstats_alloc_bytes (\S+)", self.request("/metrics")[1])[1]
        self.assertGreater(float(allocated), 40 << 20)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            cpu = pool.submit(self.pprof, "/debug/pprof/profile?seconds=2")
            while not cpu.done():
                self.request("/v3/maintenance/hash", {})
        self.assertIn("Type: cpu", cpu.result())
        self.assertRegex(cpu.result(), "holdfast::.*(hash|crc32c)")
        self.assertIn("holdfast::os::ThreadExecutor::", cpu.result())  # a caller

    def test_one_cpu_profile_at_a_time(self):
        self.start("--log-level=debug")
        self.assertEqual(self.request("/debug/pprof/profile?seconds=99999999999")[0], 400)
        self.assertEqual(self.request("/debug/pprof/goroutine")[0], 404)

        def start_long_profile():
            client = socket.create_connection(("127.0.0.1", self.server.client_port))
            self.addCleanup(client.close)
            client.sendall(b"GET /debug/pprof/profile?seconds=3000 HTTP/1.1\r\nHost: a\r\n\r\n")
            harness_wait(self.catches_sigprof, 60, self.server.log)
            return client

        with start_long_profile():
            self.assertIn(b"already in use", self.request("/debug/pprof/profile?seconds=1")[1])
        harness_wait(lambda: self.request("/debug/pprof/profile?seconds=1")[0] == 200, 60, self.server.log)
        start_long_profile()
        self.server.process.terminate()
        self.assertEqual(self.server.process.wait(60), -signal.SIGTERM)

    def catches_sigprof(self):
        with open(f"/proc/{self.server.process.pid}/status") as f:
            return int(re.search(r"SigCgt:\s+(\w+)", f.read())[1], 16) >> (signal.SIGPROF - 1) & 1

    @needs_heap_profiles
    def test_only_root_with_authentication(self):
        self.start("--enable-pprof", "--bcrypt-cost=4").etcdctl("user", "add", "guest:pw")
        self.server.enable_auth()
        self.assertEqual(self.request("/debug/pprof/heap")[0], 401)
        for user, expected in ("guest", 403), ("root", 200):
            token = json.loads(self.request("/v3/auth/authenticate", {"name": user, "password": "pw"})[1])["token"]
            status, body = self.request("/debug/pprof/heap", Authorization=token)
            self.assertEqual(status, expected, body)
        self.assertIn(b"inuse_space", gzip.decompress(body))

"""Runs `holdfast gateway` in front of a cluster. PRX-01"""
import contextlib
import pathlib
import socket
import subprocess
import unittest

import harness
from cluster_harness import Cluster, harness_wait


class TcpGatewayTest(unittest.TestCase):
    def start(self, *flags, binary=harness.HOLDFAST):
        port, = harness.free_ports(1)
        self.process = subprocess.Popen([binary, "gateway", "start", f"--listen-addr=127.0.0.1:{port}", *flags],
                                        stderr=subprocess.DEVNULL)
        self.addCleanup(self.process.wait)
        self.addCleanup(self.process.kill)
        harness_wait(lambda: harness.listens(port), 10, lambda: "the gateway doesn't listen")
        return f"127.0.0.1:{port}"

    def fail_to_start(self, *flags):
        result = subprocess.run([harness.HOLDFAST, "gateway", "start", *flags], capture_output=True, text=True, timeout=10)
        self.assertEqual(result.returncode, 1, result.stderr)
        return result.stderr

    def test_survives_the_loss_of_a_member(self):
        cluster = Cluster(*[harness.HOLDFAST] * 3).start()
        self.addCleanup(cluster.close)
        address = self.start("--endpoints=" + ",".join(member.url for member in cluster.members), "--retry-delay=100ms")

        def put(value):
            command = ["etcdctl", f"--endpoints={address}", "put", "key", value]
            return subprocess.run(command, capture_output=True, text=True).returncode == 0

        for i in range(3):
            self.assertTrue(put(str(i)))
        cluster.members[0].kill()
        for i in range(3):
            harness_wait(lambda: put(f"after {i}"), 30, lambda: "no put succeeds")

    def test_serves_as_soon_as_its_only_member_is_back(self):
        member, = (cluster := Cluster(harness.HOLDFAST)).members
        self.addCleanup(cluster.close)
        command = ["etcdctl", "--endpoints", self.start(f"--endpoints={member.url}", "--retry-delay=1h"), "get", "key"]
        self.assertNotEqual(subprocess.run([*command, "--command-timeout=200ms"], capture_output=True).returncode, 0)
        cluster.start()
        subprocess.run([*command, "--command-timeout=30s"], capture_output=True, check=True)

    def test_connections_need_less_memory_than_with_etcd(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        member = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        member.settimeout(60)

        def growth(binary):
            """Returns the resident pages for 200 connections whose clients have stopped reading."""
            address = self.start(f"--endpoints=127.0.0.1:{member.getsockname()[1]}", binary=binary)
            member.accept()[0].close()  # start() has connected once
            statm = pathlib.Path(f"/proc/{self.process.pid}/statm")
            before = int(statm.read_text().split()[1])
            with contextlib.ExitStack() as sockets:
                for _ in range(200):
                    client = sockets.enter_context(socket.create_connection(address.split(":"), timeout=60))
                    sockets.enter_context(member.accept()[0]).send(bytes(200_000), socket.MSG_DONTWAIT)
                    client.recv(1)
                return int(statm.read_text().split()[1]) - before

        self.assertLess(growth(harness.HOLDFAST), growth(harness.ETCD_37))

    def test_rejects_invalid_configuration(self):
        self.assertIn("should not resolve to the gateway listen addr",
                      self.fail_to_start("--listen-addr=127.0.0.1:2379", "--endpoints=localhost:2379"))
        self.assertIn("error parsing endpoint", self.fail_to_start("--endpoints=nothing"))
        self.assertIn("unknown flag: --endpoint", self.fail_to_start("--endpoint=127.0.0.1:1"))

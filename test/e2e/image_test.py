"""Checks that container engines can read the archive that tools/release writes, and runs a member from its files
alone. If the build is for another architecture, the member runs under qemu."""
import json
import os
import shutil
import subprocess
import tempfile
import unittest

import container
import harness
from cluster_harness import harness_wait

ROOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")
BUILD = os.path.dirname(harness.PROGRAMS)
MEGABYTE = 1_000_000


def make_image(archive):
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run([os.path.join(ROOT, "tools", "release"), "--only=image", "--output", directory, BUILD], check=True)
        shutil.move(os.path.join(directory, *os.listdir(directory)), archive)


class ImageTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        harness.require(container.why_not() is None, container.why_not())
        directory = tempfile.TemporaryDirectory(prefix="holdfast-archive-")
        cls.addClassCleanup(directory.cleanup)
        cls.archive = os.path.join(directory.name, "image.tar")
        make_image(cls.archive)
        cls.image = container.Image(cls.archive)
        cls.addClassCleanup(cls.image.close)

    def inspect(self, transport, name):
        command = ["skopeo", "inspect", "--config", f"{transport}:{self.archive}:{name}"]
        return json.loads(subprocess.run(command, check=True, capture_output=True, text=True).stdout)

    def test_read_as_both_formats(self):
        found = self.inspect("oci-archive", "0.2.0")
        self.assertEqual(self.inspect("oci-archive", container.KUBEADM_TAG), found)
        # Read by `docker load` of older engines. skopeo omits fields that Docker doesn't have.
        as_docker = self.inspect("docker-archive", f"etcd:{container.KUBEADM_TAG}")
        self.assertEqual(as_docker["config"], found["config"])
        self.assertEqual(as_docker["rootfs"], found["rootfs"])
        config = found["config"]
        self.assertEqual(config["Cmd"], ["/usr/local/bin/etcd"])
        self.assertEqual(config["StopSignal"], "SIGTERM")
        self.assertEqual(set(config["ExposedPorts"]), {"2379/tcp", "2380/tcp"})
        self.assertEqual(set(config["Volumes"]), {"/var/lib/etcd"})
        self.assertIn("org.opencontainers.image.version", config["Labels"])

    def test_small_and_reproducible(self):
        self.assertLess(os.path.getsize(self.archive), 40 * MEGABYTE)
        again = self.archive + ".again"
        make_image(again)
        with open(self.archive, "rb") as first, open(again, "rb") as second:
            self.assertEqual(first.read(), second.read())

    def test_member(self):
        member = container.Container(self.image)
        self.addCleanup(member.close)
        client, peer = harness.free_ports(2)
        url = f"http://127.0.0.1:{client}"
        member.environment.update({
            "ETCD_LISTEN_CLIENT_URLS": url, "ETCD_ADVERTISE_CLIENT_URLS": url,
            "ETCD_LISTEN_PEER_URLS": f"http://127.0.0.1:{peer}",
            "ETCD_INITIAL_ADVERTISE_PEER_URLS": f"http://127.0.0.1:{peer}",
            "ETCD_INITIAL_CLUSTER": f"default=http://127.0.0.1:{peer}"})
        for number in range(2):  # the second time with the existing data directory
            member.start()
            harness_wait(lambda: harness.listens(client), 60, member.log, member)
            etcdctl = ["etcdctl", "--endpoints", url, "--dial-timeout=20s", "--command-timeout=20s"]
            environment = {**os.environ, "ETCDCTL_API": "3"}
            if number == 0:
                subprocess.run([*etcdctl, "put", "greeting", "hello"], check=True, env=environment, capture_output=True)
            got = subprocess.run([*etcdctl, "get", "greeting"], check=True, env=environment, capture_output=True, text=True)
            self.assertEqual(got.stdout, "greeting\nhello\n")
            self.assertEqual(member.stop(), 0, member.log()[-3000:])
        self.assertEqual(os.listdir(member.path("/var/lib/etcd")), ["default.etcd"])  # in the volume

        member.start("etcdutl", "version")
        self.assertEqual(member.process.wait(30), 0, member.log()[-3000:])

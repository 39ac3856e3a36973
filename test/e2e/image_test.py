"""Checks the format of the image archive that tools/release writes. test/guest/docker_test.py runs the image."""
import json
import os
import shutil
import subprocess
import tempfile
import unittest

import harness

ROOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..")
BUILD = os.path.dirname(harness.PROGRAMS)
TAG, KUBEADM_TAG = "0.2.1", "3.7.5-holdfast.3"
MEGABYTE = 1_000_000


def make_image(archive):
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run([os.path.join(ROOT, "tools", "release"), "--only=image", "--output", directory, BUILD], check=True)
        shutil.move(os.path.join(directory, *os.listdir(directory)), archive)


class ImageTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        harness.require(harness.have("skopeo"), "skopeo is not installed")
        directory = tempfile.TemporaryDirectory(prefix="holdfast-archive-")
        cls.addClassCleanup(directory.cleanup)
        cls.archive = os.path.join(directory.name, "image.tar")
        make_image(cls.archive)

    def inspect(self, transport, name):
        command = ["skopeo", "inspect", "--config", f"{transport}:{self.archive}:{name}"]
        return json.loads(subprocess.run(command, check=True, capture_output=True, text=True).stdout)

    def test_read_as_both_formats(self):
        found = self.inspect("oci-archive", TAG)
        self.assertEqual(self.inspect("oci-archive", KUBEADM_TAG), found)
        # Read by `docker load` of older engines. skopeo omits fields that Docker doesn't have.
        as_docker = self.inspect("docker-archive", f"etcd:{KUBEADM_TAG}")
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

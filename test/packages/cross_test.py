"""The arm64 package on another machine: its dependencies can be installed, and its server runs under qemu. `make cross-test`
builds the package and runs this."""
import glob
import os
import subprocess
import sys
import tempfile
import unittest

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "e2e"))
import harness  # noqa: E402

PACKAGES = os.path.join(HERE, "..", "..", "build", "arm64", "packages")


class CrossTest(unittest.TestCase):
    def test_member(self):
        package, = glob.glob(os.path.join(PACKAGES, "holdfast_*_arm64.deb"))
        subprocess.run(["apt-get", "--simulate", "install", os.path.abspath(package)], check=True, stdout=subprocess.DEVNULL)
        folder = tempfile.TemporaryDirectory(prefix="holdfast-package-")
        self.addCleanup(folder.cleanup)
        subprocess.run(["dpkg-deb", "--extract", package, folder.name], check=True)
        server = harness.Server(os.path.join(folder.name, "usr/bin/holdfast"))
        self.addCleanup(server.close)
        server.prefix = ["qemu-aarch64-static"]
        server.start(patience=60)
        server.etcdctl("put", "greeting", "hello")
        self.assertEqual(server.pairs(), {"greeting": "hello"})

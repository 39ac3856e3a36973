"""BackupCase is the base of the tests of the continuous backup."""
import json
import pathlib
import subprocess
import tempfile
import unittest

import harness
import rpc
from cluster_harness import Cluster, harness_wait


@unittest.skipUnless(harness.have("etcdctl") and rpc.available, "needs etcdctl and Python's grpc")
class BackupCase(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="holdfast-backup-")))
        self.store = self.folder / "store"
        self.store.mkdir()
        (self.folder / "key").write_text("k" * 32)
        self.access = [f"--backup-url={self.store}", f"--backup-key-file={self.folder / 'key'}"]

    def cluster(self, *binaries, flags=()):
        cluster = Cluster(*binaries or [harness.HOLDFAST])
        self.addCleanup(cluster.close)
        for member in cluster.members:
            if member.binary == harness.HOLDFAST:
                member.flags = [*self.access, "--backup-interval=1s", *flags]
        return cluster

    def client(self, member):
        client = rpc.Client(member.url.removeprefix("http://"))
        self.addCleanup(client.channel.close)
        return client

    def run_tool(self, *command, status=0, stdin=""):
        result = subprocess.run([str(each) for each in command], capture_output=True, text=True, input=stdin)
        if status is not None:
            self.assertEqual(result.returncode, status, result.stdout + result.stderr)
        return result.stdout + (result.stderr if status else "")

    def backup(self, command, *arguments, status=0):
        return self.run_tool(harness.UTL, "backup", command, *self.access, *arguments, status=status)

    def histories(self):
        return json.loads(self.backup("list", "-w", "json", status=None) or "[]")

    def wait_for_backup(self, member, histories=1):
        """Returns the newest timeline, once it has the member's revision."""
        revision = member.json("get", "none")["header"]["revision"]
        harness_wait(lambda: any(h["lastRevision"] >= revision for h in self.histories()[histories - 1:]), 90, member.log, member)
        return self.histories()[-1]

    def restored_hash(self, *arguments):
        """Returns the hash and the revision, like Member.hash_kv()."""
        output = self.folder / "restored.db"
        output.unlink(missing_ok=True)
        self.backup("restore", "--keep-revision", "--output", output, *arguments)
        found = json.loads(self.run_tool(harness.UTL, "hashkv", output, "-w", "json"))
        return found["hash"], found["hashRevision"]

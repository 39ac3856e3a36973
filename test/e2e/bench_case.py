"""Base class of tests that use holdfast-bench to create many clients."""
import json
import subprocess
import unittest

import harness

BENCH = harness.BENCH


class BenchCase(unittest.TestCase):
    BENCH_SECONDS_MAX = 120  # for one run; long, because the machine may be busy

    def setUp(self):
        if not harness.have("etcdctl", BENCH):
            self.skipTest("etcdctl or holdfast-bench is not there")
        self.server = harness.Server(harness.HOLDFAST).start()
        self.addCleanup(self.server.close)

    def command(self, operation, *flags):
        return [BENCH, operation, f"--endpoint=127.0.0.1:{self.server.client_port}", "--json", *flags]

    def bench(self, operation, *flags):
        """Runs holdfast-bench and returns its report. Fails if an event was missing, duplicate or out of order."""
        done = subprocess.run(self.command(operation, *flags), capture_output=True, text=True,
                              timeout=self.BENCH_SECONDS_MAX)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return json.loads(done.stdout)

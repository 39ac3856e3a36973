"""Runs three real members under faults, and checks what clients saw against a model. The faults are kill -9, pauses,
frozen and full disks, power cuts, partitions, cloned, rolled-back and late volumes, and swaps with etcd 3.7 (nemesis.py). Needs root.

    HOLDFAST_BIN          the server, which may be built with a sanitizer
    HOLDFAST_TOOLS        directory with release builds of holdfast, holdfastutl and holdfast-sim
    HOLDFAST_E2E_SEED     chooses the faults
    HOLDFAST_E2E_SECONDS  how long they continue; longer if a kind of fault hasn't had its turn by then

A failure names a directory with the list of rounds (chaos.log), the members' logs and data, and the history.
KV-05 RAFT-12..15 RAFT-17..19 RAL-04 TRP-44 TRP-46 TRP-58 WAT-11 MNT-07"""
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "e2e"))
import harness  # noqa: E402
import sandbox  # noqa: E402
from cluster_harness import harness_wait  # noqa: E402

SEED = int(os.environ.get("HOLDFAST_E2E_SEED", "1"))
SECONDS = float(os.environ.get("HOLDFAST_E2E_SECONDS", "200"))
EXTRA_SECONDS_MAX = 1200  # only aborts a run that hangs
# Prints the number of its loop device, and then waits for its own frozen disk.
STUCK = """
import disk, os
frozen = disk.Disk("stuck").create()
frozen.freeze()
print(os.minor(os.stat(frozen.path).st_dev), "is frozen", flush=True)
(frozen.path / "file").touch()
os.execvp("sleep", ["sleep", "600"])
"""


class Chaos(unittest.TestCase):
    def setUp(self):
        harness.require(os.geteuid() == 0 and os.path.exists("/dev/loop-control") and harness.have("ip", "mkfs.ext4"),
                        "needs root, loop devices, iproute2 and e2fsprogs")
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="holdfast-chaos-"))
        self.log = self.folder / "chaos.log"
        self.where = f"seed {SEED}; logs and history are in {self.folder}"

    def run_scenario(self, name, **environment):
        """Returns the scenario's report."""
        # Only a scrub finds damage in a record that nobody reads.
        environment = {"TSAN_OPTIONS": f'suppressions="{HERE.parent}/tsan-suppressions.txt"', "ETCD_SCRUB_INTERVAL": "20s",
                       **os.environ, **environment}
        status = sandbox.run([sys.executable, "-B", HERE / "scenarios.py", name, self.folder, str(SEED), str(SECONDS)],
                             self.log, SECONDS + EXTRA_SECONDS_MAX, environment)
        print(self.log.read_text())
        self.assertEqual(status, 0, self.where)
        return json.loads((self.folder / "report.json").read_text())

    def test_faults_lose_nothing(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        self.check(self.run_scenario("faults", HOLDFAST_TEST_THRESHOLDS="small"))

    def test_production_configuration(self):
        self.check(self.run_scenario("production"))

    def check(self, report):
        self.assertRegex(report["verdict"], "^good", self.where)
        self.assertEqual(report["missing"], [], f"these never happened; {self.where}")
        self.assertGreater(report["outcomes"]["ok"], 100, self.where)
        shutil.rmtree(self.folder)

    def test_power_cut_without_fsync_is_reported_as_a_loss(self):
        report = self.run_scenario("no_fsync")
        self.assertRegex(report["verdict"], "^VIOLATION: .*an acknowledged change is lost", self.where)
        shutil.rmtree(self.folder)

    def test_killed_test_leaves_no_frozen_disk(self):
        self.log.touch()
        caller = subprocess.Popen(
            [sys.executable, "-Bc", "import sandbox, sys; sandbox.run(sys.argv[2:], sys.argv[1], 600)", self.log,
             sys.executable, "-Bc", STUCK], cwd=HERE, start_new_session=True)
        try:
            harness_wait(lambda: "is frozen" in self.log.read_text(), 120, self.log.read_text)
            backing_file = pathlib.Path(f"/sys/block/loop{self.log.read_text().split()[0]}/loop/backing_file")
            self.assertIn("stuck.img", backing_file.read_text())
        finally:
            os.killpg(caller.pid, signal.SIGKILL)
            caller.wait()

        def is_free():
            try:
                return "stuck.img" not in backing_file.read_text()
            except OSError:
                return True
        harness_wait(is_free, 120, lambda: f"the loop device is still in use: {self.log.read_text()}")
        shutil.rmtree(self.folder)

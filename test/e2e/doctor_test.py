"""Runs `holdfastctl doctor` and `holdfastctl member replace` on clusters."""
import json
import os
import subprocess
import tarfile
import tempfile
import unittest

import harness
from cluster_harness import Cluster, Member, harness_wait

PROGRAM = harness.CTL


class DoctorTest(unittest.TestCase):
    def cluster(self):
        cluster = Cluster(*[harness.HOLDFAST] * 3).start()
        self.addCleanup(cluster.close)
        return cluster

    def run_program(self, cluster, *arguments):
        endpoints = ",".join(member.url for member in cluster.members if member.running())
        return subprocess.run([PROGRAM, f"--endpoints={endpoints}", "--command-timeout=1s", *arguments],
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)

    def test_doctor(self):
        cluster = self.cluster()
        cluster.members[0].put("key", "value")
        # The disk of a busy machine may be slow for a while.
        healthy = "Checked 3 members and found no problems.\n\nSecurity (m1, m2, m3)\n  Client TLS      off"
        harness_wait(lambda: self.run_program(cluster, "doctor").stdout.startswith(healthy),
                     120, lambda: self.run_program(cluster, "doctor"))

        next(member for member in cluster.members if member is not cluster.leader()).kill()
        directory = tempfile.TemporaryDirectory(prefix="holdfast-doctor-")
        self.addCleanup(directory.cleanup)
        bundle = os.path.join(directory.name, "bundle.tar.gz")
        result = self.run_program(cluster, "doctor", "-w", "json", f"--bundle={bundle}")
        self.assertEqual(result.returncode, 1)
        findings = json.loads(result.stdout)["findings"]
        self.assertEqual([f["id"] for f in findings if f["severity"] == "critical"], ["member-down"])
        self.assertEqual(findings[0]["runbook"], "runbooks.md#member-down")
        with tarfile.open(bundle) as archive:
            names = archive.getnames()
            self.assertIn(b"Runbook: holdfastctl doctor --explain=member-down", archive.extractfile("report.txt").read())
            metrics = [archive.extractfile(name).read() for name in names if name.endswith("/metrics.txt")]
        self.assertEqual(sum(b"etcd_server_has_leader 1" in page for page in metrics), 2)

    def interrupt_replace(self, endpoints, command):
        """Terminates `member replace` while it waits for the new member. Returns its output."""
        printed = ""
        with subprocess.Popen([PROGRAM, f"--endpoints={endpoints}", "--command-timeout=2s", *command],
                              stdout=subprocess.PIPE, text=True) as process:
            while "Start the new member" not in printed:
                line = process.stdout.readline()
                self.assertTrue(line, printed)
                printed += line
            process.terminate()
        return printed

    def test_replace_the_leader_through_itself(self):
        cluster = Cluster(harness.HOLDFAST).start()
        self.addCleanup(cluster.close)
        old, new = cluster.members[0], Member(cluster, "new", harness.HOLDFAST)
        new.flags = ["--name=m1"]  # it moves
        old.put("key", "value")
        command = ["member", "replace", "m1", "m1", f"--peer-urls={new.peer_url}", "--yes"]
        cluster.members.append(new)
        for _ in range(2):  # the second run shows the variables again
            new.bootstrap = ["--initial-cluster", self.interrupt_replace(old.url, command).split('CLUSTER="')[1].split('"')[0]]
        self.assertIn("member not found", self.run_program(cluster, *command[:2], "123", *command[3:]).stderr)
        new.start(state="existing")
        harness_wait(lambda: all(each.get("name") for each in old.json("member", "list")["members"]), 60, new.log)
        new.kill()  # its promotion would stop the cluster
        harness_wait(lambda: "doesn't respond" in self.run_program(cluster, *command[:-1]).stderr, 60, old.log)
        new.start(state="existing")
        harness_wait(lambda: "not confirmed" in self.run_program(cluster, *command[:-1]).stderr, 60, new.log)
        last = subprocess.run([PROGRAM, f"--endpoints={old.url}", *command], capture_output=True, text=True, timeout=120)
        self.assertEqual(last.returncode, 0, last.stdout + last.stderr + old.log())
        self.assertEqual(old.process.wait(60), 0)
        self.assertEqual(new.wait_ready().get("key"), "value")

    def test_replace_beside_a_learner(self):
        cluster = self.cluster()
        harness_wait(lambda: self.run_program(cluster, "member", "add", "m4", "--learner", "--peer-urls=http://127.0.0.1:1").returncode == 0,
                     60, cluster.members[0].log)
        old = cluster.members[2]
        old.kill()
        result = self.run_program(cluster, "member", "replace", "m3", "new", f"--peer-urls={old.peer_url}", "--yes")
        self.assertIn("Promote or remove another learner", result.stderr)
        self.assertIn(", m3,", cluster.members[0].etcdctl("member", "list").stdout)

    def test_replace(self):
        cluster = self.cluster()
        cluster.members[0].put("key", "value")
        old = cluster.members[2]
        old_id = old.hex_id()
        taken = self.run_program(cluster, "member", "replace", old_id, "new", f"--peer-urls={cluster.members[0].peer_url}")
        self.assertIn("belongs to the member m1", taken.stderr)
        unknown = self.run_program(cluster, "member", "replace", "123", "new", "--peer-urls=http://127.0.0.1:1")
        self.assertIn("member not found", unknown.stderr)
        for arguments, error in (([old_id, "m2", f"--peer-urls={cluster.members[1].peer_url}", "--yes"], "a voting member already"),
                                 (["m3", "m1", "--peer-urls=http://127.0.0.1:1", "--yes"], "belongs to another member"),
                                 (["m3", "m3", f"--peer-urls={old.peer_url}", "--yes"], "still runs"),
                                 (["m3", "new", "--peer-urls=http://127.0.0.1:1"], "not confirmed")):
            result = self.run_program(cluster, "member", "replace", *arguments)
            self.assertIn(error, result.stderr)
            self.assertNotEqual(result.returncode, 0)
            self.assertEqual(len(old.json("member", "list")["members"]), 3)
        self.assertIn(f"Remove m3, {old_id} at {old.peer_url}, which is running", result.stdout)
        old.kill()
        cluster.members[0].wait_ready().get("key")  # there is a leader again
        self.assertIn("Don't remove m2", self.run_program(cluster, "member", "replace", "m2", "m3", f"--peer-urls={old.peer_url}",
                                                          "--command-timeout=5s").stderr)
        new = Member(cluster, "new", harness.HOLDFAST)
        command = ["member", "replace", old_id, "new", f"--peer-urls={new.peer_url}", "--yes"]
        endpoints = ",".join(member.url for member in cluster.members[:2])
        printed = self.interrupt_replace(endpoints, command)
        self.assertIn("run it again", printed)
        self.assertIn("removed from cluster", printed)  # first, because it is down
        self.assertIn("added as learner to cluster", printed)
        initial, = [line.split('"')[1] for line in printed.splitlines() if line.startswith("ETCD_INITIAL_CLUSTER=")]
        new.bootstrap = ["--initial-cluster", initial]
        new.start(state="existing")
        cluster.members.append(new)

        result = self.run_program(cluster, *command)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn("promoted in cluster", result.stdout)
        members = json.loads(self.run_program(cluster, "member", "list", "-w", "json").stdout)["members"]
        names = ["new", *(member.name for member in cluster.members[:2])]
        self.assertEqual(sorted(member["name"] for member in members), sorted(names))
        self.assertFalse(any(member.get("isLearner") for member in members))

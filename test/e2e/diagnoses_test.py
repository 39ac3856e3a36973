"""Triggers each finding of `holdfastctl doctor` in a real cluster, and checks the bundle."""
import json
import os
import pathlib
import re
import resource
import shutil
import subprocess
import tarfile
import tempfile
import unittest

import harness
from authority import Authority
from bench_case import BENCH
from cluster_harness import Member, harness_wait
from corruption_test import WRITTEN, diverge
from monitor_case import TIMEOUT, MonitorCase, ctl, enable_auth, post, put
from proxy_harness import Proxy

HERE = pathlib.Path(__file__).resolve().parent
SHORT = "--command-timeout=1s"  # where a call is expected to hang


class Diagnoses(MonitorCase):
    def findings(self, member, *flags):
        result = ctl(member, "doctor", "-w", "json", *flags)
        findings = json.loads(result.stdout)["findings"]
        severities = [finding["severity"] for finding in findings]
        self.assertEqual(severities, sorted(severities, key=["critical", "warning", "unknown", "note"].index))
        self.assertEqual(result.returncode, 1 if set(severities) - {"unknown", "note"} else 0)
        return findings

    def expect(self, member, wanted, *flags, load=lambda: None):
        """Waits until the doctor reports each ID of `wanted`, with a problem that matches its pattern."""
        def look():
            load()
            return self.findings(member, *flags)
        self.eventually(look, lambda findings: all(
            any(f["id"] == name and re.search(pattern, f["problem"]) for f in findings)
            for name, pattern in wanted.items()))

    def expect_health(self, member, *flags):
        # The disk of a busy test machine may really be slow.
        self.eventually(lambda: {f["id"] for f in self.findings(member, *flags)}, lambda ids: ids <= {"slow-disk"})

    def load(self, member, puts):
        subprocess.run([BENCH, "put", f"--endpoint=127.0.0.1:{member.client_port}", f"--requests={puts}",
                        "--key-space=10", "--value-size=1"], capture_output=True, timeout=TIMEOUT)

    def test_each_finding_has_a_case(self):
        source = "".join(path.read_text() for path in (*(HERE / "../../src/operations/doctor").glob("*.cc"), HERE / "../../src/operations/preflight/settings_check.cc"))
        names = re.findall(r'(?:Severity::\w+|severity),\s+"([a-z-]+)"', source)
        self.assertGreater(len(names), 20)
        cases = pathlib.Path(__file__).read_text() + "".join((HERE / f"{name}_test.py").read_text() for name in ("corruption", "disk_faults", "mixed"))
        for name in names:
            self.assertTrue(f'"{name}": ' in cases or f'("{name}", ' in (HERE / "doctor_random_test.py").read_text()
                            or any(f'"{name}"' in (HERE / f"{file}_test.py").read_text() for file in ("scrub", "findings")), name)

    def test_backup_on_a_hanging_file_system(self):
        store = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (store / "manifest").mkdir()
        # Opening a pipe blocks, like a network file system whose server is gone.
        os.mkfifo(store / f"manifest/{1:012}-{0:016}-{0:016}")
        first = self.single()
        first.stop()
        first.start(f"--backup-url={store}", "--backup-unencrypted", "--backup-interval=1s").wait_ready()
        self.expect(first, {"backup-old": "behind"})
        first.process.terminate()
        self.eventually(first.running, lambda is_running: not is_running)
        self.assertIn("the backup store isn't responding", first.log())

    def test_prefixes(self):
        cluster = self.new_cluster(2, "--quota-backend-bytes=3000000")
        rules, member = pathlib.Path(cluster.folder, "rules"), cluster.members[0]
        rules.write_text("/t/*/ limit=1MB warn\nt/ limit=1MB")
        member.flags = [f"--prefix-quotas-file={rules}"]
        cluster.start()
        for _ in range(25):
            put(member, "/t/a/k", "v" * 100_000)
        rules.write_text("wrong")
        self.expect(member, {"prefix-full": "/t/a/.* 2.5 MB", "rules-differ": "none on m2", "rules-invalid": "line 1",
                             "rule-suspicious": "t/ matches no key", "nearly-full": "m1"})
        report = ctl(member, "doctor").stdout
        self.assertRegex(report, 'Largest prefixes: "/t/a/" .*"/t/a/k" has 25 revisions')
        self.assertIn(b"/t/a/k", subprocess.check_output([harness.CTL, *re.search("largest keys with `holdfastctl (.*?)`", report)[1].split()]))

    def test_members(self):
        cluster = self.new_cluster(2, "--strict-reconfig-check=false").start()
        first, second = cluster.members
        learner = Member(cluster, "m3", harness.HOLDFAST)
        first.etcdctl("member", "add", "m3", "--learner", f"--peer-urls={learner.peer_url}")
        cluster.members.append(learner)
        second.get("key")  # it knows the learner now
        learner.start(state="existing")
        self.expect(first, {"even-voters": "2 voting", "learner": "m3"})
        second.kill()
        self.expect(first, {"member-down": "m2", "no-majority": "1 of 2"}, SHORT)
        self.expect(second, {"no-answer": "refused"}, SHORT)

    def test_endpoints_of_other_clusters(self):
        first, second = self.single(), self.single()
        self.expect(first, {"separate-clusters": "isn't in the same cluster", "endpoint-down": "127.0.0.1:1 .*refused"},
                    f"--endpoints={second.url},127.0.0.1:1", SHORT)

    def test_members_that_have_lost_their_data(self):
        cluster = self.new_cluster(3, "--initial-cluster-state=auto").start()
        first, second = cluster.leader(), cluster.followers()[0]
        second.kill()
        shutil.rmtree(second.data_dir)
        second.start("--initial-cluster-token=typo")
        self.expect(first, {"member-waits": "a different --initial-cluster-token", "members-differ": second.name}, SHORT)
        second.kill()
        second.start("--initial-cluster-state=existing")
        self.expect(first, {"lost-entries": second.name}, SHORT)

    def test_a_data_directory_that_is_gone(self):
        member = self.single()
        os.rename(member.data_dir, member.data_dir + ".hidden")
        self.expect(member, {"directory-replaced": member.name})

    def test_a_clone(self):
        first, second = self.new_cluster(2).start().members
        clone = second.start_clone()
        self.addCleanup(clone.kill)
        self.expect(first, {"duplicate-member": second.name})

    def test_a_majority_that_was_rolled_back(self):
        cluster = self.new_cluster(3).start()
        survivor, *others = cluster.members
        snapshots = [member.copy_data(member.data_dir + ".snapshot") for member in others]
        for _ in range(5):
            put(survivor, "key")
        survivor.stop()
        for member, snapshot in zip(others, snapshots):
            member.roll_back(snapshot)
        for _ in range(4):  # beyond the survivor's term
            for member in others:
                member.start()
            others[0].wait_ready()
            for member in others:
                member.kill()
        for member in cluster.members:
            member.start()
        self.expect(others[0], {"other-history": survivor.name}, SHORT)

    def test_a_proxy_is_no_separate_cluster(self):
        proxy = Proxy(self.single().url)
        self.addCleanup(proxy.stop)
        self.expect(proxy, {"no-answer": "is a gRPC proxy"}, SHORT)

    def test_a_member_that_was_started_alone(self):
        cluster = self.new_cluster(3).start()
        first, second = cluster.leader(), cluster.followers()[0]
        second.kill()
        shutil.rmtree(second.data_dir)
        second.start(f"--initial-cluster={second.name}={second.peer_url}").wait_ready()  # it gets the same member ID
        self.expect(first, {"separate-clusters": f"peer URL of {second.name}"}, SHORT)

    @unittest.skipUnless(harness.have("gcc", BENCH), "gcc or holdfast-bench is missing")
    def test_sick_machines(self):
        cluster = self.new_cluster(3)
        library = os.path.join(cluster.folder, "sick_machine.so")
        subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, HERE / "sick_machine.c"], check=True)
        first, second, third = cluster.members
        for member in cluster.members:
            member.binary = harness.PRELOADABLE
            member.prefix = ["env", f"LD_PRELOAD={library}", f"MACHINE={member.data_dir}"]
        third.prefix.append("CLOCK_AHEAD=30")
        cluster.start()
        pathlib.Path(third.data_dir + ".slow").touch()
        self.expect(first, {"slow-disk": "m3 takes .* measured just now", "clocks-differ": "and m3 .* 30 s"})
        pathlib.Path(third.data_dir + ".stuck").touch()
        self.expect(first, {"member-behind": "m3", "slow-disk": "m3 has stalled"}, SHORT, load=lambda: self.load(first, 6000))
        # The console shows the same lag.
        self.eventually(lambda: post(first, "holdfast/overview")["members"], lambda members: [
            member["name"] for member in members if int(member.get("entries_behind", 0)) > 5000] == ["m3"])
        pathlib.Path(second.data_dir + ".stuck").touch()
        self.expect(first, {"no-leader": "m1"}, SHORT, load=lambda: ctl(first, "put", "k", "v", SHORT))

    def test_different_data(self):
        first, _, victim = self.new_cluster(3).start().members
        victim.put("key", WRITTEN.decode())
        self.expect_health(first)
        victim.stop()
        diverge(victim)
        victim.start().wait_ready()
        self.expect(first, {"different-data": "m3"})
        self.expect(first, {"corrupt": victim.hex_id()}, load=lambda: post(
            first, "maintenance/alarm", action="ACTIVATE", alarm="CORRUPT", memberID=victim.id()))

    def test_files_that_are_deleted_while_the_member_runs(self):
        member = self.single()
        for path in *pathlib.Path(member.data_dir).glob("member/wal/*.wal"), f"{member.data_dir}/member/snap/db":
            os.remove(path)
        self.expect(member, {"missing-files": r"\*\.wal, .*snap/db"})
        self.assertEqual(ctl(member, "snapshot", "save", "--consistency=s", member.data_dir + ".db").returncode, 0)  # as advised

    def test_full_database(self):
        member = self.single("--quota-backend-bytes=4000000")
        self.expect(member, {"nearly-full": "m1", "no-space": member.hex_id()},
                    load=lambda: [post(member, "kv/put", key="aw==", value="x" * 100_000) for _ in range(20)])

    @unittest.skipUnless(harness.have(BENCH), "holdfast-bench is missing")
    def test_flood(self):
        member = self.single()
        self.load(member, 51_000)
        self.expect(member, {"many-revisions": "of 10 keys", "client-floods": r"Client 127\.0\.0\.1 "},
                    "--flood-rate=20", load=lambda: self.load(member, 1000))
        member.etcdctl("compaction", str(put(member, "key")))
        self.expect_health(member, "--flood-rate=100000000")

    def test_watcher_that_does_not_read(self):
        member = self.single()
        watcher = self.watch(member, "key", source="127.0.0.7")
        self.expect(member, {"slow-watchers": r"Client 127\.0\.0\.7 "},
                    load=lambda: [put(member, "key", "x" * 500_000) for _ in range(8)])
        watcher.close()
        self.expect_health(member)

    def test_exhausted_resources(self):
        member = self.single()
        resource.prlimit(member.process.pid, resource.RLIMIT_NOFILE, (300, 300))
        for _ in range(255 - len(os.listdir(f"/proc/{member.process.pid}/fd"))):
            self.watch(member, "key")
        os.makedirs(f"{member.data_dir}/member/wal/doctor.tmp/folder")  # so that the file can't be created
        self.expect(member, {"few-descriptors": "of 300", "disk-fails": "doctor.tmp"})

    @unittest.skipUnless(harness.have("openssl"), "openssl is not installed")
    def test_certificates(self):
        authority = Authority()
        self.addCleanup(authority.folder.cleanup)
        certificate, key = authority.issue("m1")
        secure = f"https://127.0.0.1:{harness.free_ports(1)[0]}"
        member, = self.new_cluster(1, f"--cert-file={certificate}", f"--key-file={key}",
                                   f"--peer-cert-file={certificate}", f"--peer-key-file={key}").members
        member.scheme = "https"
        member.start(f"--listen-client-urls={member.url},{secure}", f"--advertise-client-urls={secure}").wait_ready()
        self.expect(member, {"certificate-expires": "--peer-cert-file of m1"}, f"--cacert={authority.certificate}")
        # Even if the certificate is why the member can't be queried.
        member.stop()
        member.start(f"--listen-client-urls={secure}", f"--advertise-client-urls={secure}")
        self.expect(member, {"certificate-expires": "--cert-file of", "no-answer": "x509"}, f"--endpoints={secure}", SHORT)

    @unittest.skipUnless(harness.ETCD_37, harness.NO_ETCD)
    def test_member_of_etcd(self):
        cluster = self.new_cluster(2, "--quota-backend-bytes=16000000")
        ours, theirs = cluster.members
        theirs.binary = harness.ETCD_37
        cluster.start()
        for _ in range(12):
            theirs.etcdctl("put", "key", stdin="x" * 500_000)
        theirs.etcdctl("compaction", "--physical", str(put(ours, "key")))
        self.expect(ours, {"unused-space": "m2"}, load=lambda: theirs.put("key", "v"))
        self.assertNotIn("not-examined", [finding["id"] for finding in self.findings(ours)])
        self.assertIn("only Holdfast members", ctl(theirs, "top").stderr)

    def test_without_majority_nobody_can_log_in(self):
        first, second = self.new_cluster(2).start().members
        enable_auth(first)
        second.kill()
        self.expect(first, {"no-leader": first.url}, "--user=root:pw", SHORT)

    def bundle(self, member, user):
        with tempfile.TemporaryDirectory(prefix="holdfast-doctor-") as directory:
            ctl(member, "doctor", f"--user={user}:pw", f"--bundle={directory}/bundle")
            self.assertEqual(os.stat(f"{directory}/bundle").st_mode & 0o777, 0o600)
            with tarfile.open(f"{directory}/bundle") as archive:
                return {os.path.basename(file.name): archive.extractfile(file).read().decode() for file in archive}

    def test_permissions_and_bundle(self):
        member, = self.new_cluster(1, "--discovery-password=hush1", "--initial-cluster-token=hush2", "--listen-peer-urls=none").members
        member.prefix = ["env", "ETCD_DISCOVERY_USER=me:hush3", "ETCD_UNKNOWN=hush4"]
        member.start("--max-txn-ops=77", "--log-level=debug", "--warning-apply-duration=1ns").wait_ready()
        put(member, "/private/key", "hush5")
        enable_auth(member)
        self.expect(member, {"not-permitted": "user name is empty"})
        self.expect(member, {"not-examined": "permission denied"}, "--user=alice:pw")
        self.expect_health(member, "--user=root:pw")

        member.etcdctl("put", "/private/key", "hush5", "--user=root:pw")
        harness_wait(lambda: member.has_said("holdfastpb.Monitor/Top"), 20, member.log)
        files = self.bundle(member, "root")
        self.assertRegex(files["versions.txt"], r"m1: Holdfast \d")
        self.assertIn("--max-txn-ops=77\n", files["settings.txt"])
        self.assertIn("holdfastpb.Monitor/Top", files["log.txt"])
        self.assertIn("etcd_server_has_leader 1", files["metrics.txt"])
        measurements = json.loads(files["measurements.json"])
        self.assertTrue(measurements["disk_sync_microseconds"])
        self.assertIsNotNone(measurements["clock_ahead_seconds"])
        member.wait_until_said("hush")
        self.assertNotIn("hush", str(files))
        self.assertNotIn("doctor.tmp", os.listdir(f"{member.data_dir}/member/wal"))

        files = self.bundle(member, "alice")
        self.assertFalse({"log.txt", "settings.txt", "top.json"} & set(files))
        self.assertNotIn("/private/", str(files))

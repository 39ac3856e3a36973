"""Runs `holdfast check` with the flags of members, and compares what it says with what their start does."""
import os
import pathlib
import socket
import subprocess
import tempfile
import unittest
from unittest import mock

import harness
from authority import Authority
from cluster_harness import Cluster, Member
from restore_test import digests


class Check(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(harness.HOLDFAST)
        self.addCleanup(self.cluster.close)
        self.member, = self.cluster.members

    def check(self, code, pattern, *flags, member=None, state="new"):
        command = (member or self.member).command(*flags, state=state)
        result = subprocess.run([harness.HOLDFAST, "check", *command[1:]], capture_output=True, text=True, timeout=120)
        self.assertEqual(result.returncode, code, result.stdout + result.stderr)
        self.assertRegex(result.stdout, pattern)

    def test_a_first_start_leaves_nothing(self):
        self.check(0, r"(?s)disk: fsync in .* takes \d.*A start would create a new cluster with this member alone")
        secure = self.member.url.replace("http", "https")
        self.check(0, "self-signed", "--auto-tls", f"--listen-client-urls={secure}", f"--advertise-client-urls={secure}")
        self.cluster.members += [Member(self.cluster, name, harness.HOLDFAST) for name in ("m2", "m3")]
        self.check(0, "of 3 members, and serve when 2")
        self.assertEqual(os.listdir(self.cluster.folder), [])

    def test_settings(self):
        for flag, pattern in [("--no-such-flag", "settings: .*no-such-flag"),
                              ("--election-timeout=60", "settings: .*election-timeout"),
                              ("--config-file=/no/such.yml", "settings: .*such.yml"),
                              ("--log-outputs=/no/such/log", "settings: .*/no/such/log"),
                              ("--name=other", "cluster: couldn't find local name"),
                              ("--data-dir=/proc/holdfast", "disk: ")]:
            with self.subTest(flag):
                self.check(1, "PROBLEM +" + pattern, flag)
                self.assertNotEqual(self.member.start(flag).process.wait(60), 0)

    def test_only_permanent_errors_get_the_units_exit_status(self):
        def statuses(*flags):
            return [subprocess.run(["env", *variable, *self.member.command(*flags)], capture_output=True, timeout=120).returncode
                    for variable in ([], ["HOLDFAST_PERMANENT_EXIT_STATUS=78"])]
        secure = "--listen-client-urls=" + self.member.url.replace("http", "https")
        self.assertEqual(statuses("--no-such-flag"), [2, 78])
        self.assertEqual(statuses("--election-timeout=60"), [1, 78])
        for flag in secure, "--name=other", "--initial-advertise-peer-urls=http://127.0.0.2:1", "--data-dir=/etc/passwd":
            self.assertEqual(statuses(flag), [1, 78], flag)
        self.assertEqual(statuses(secure, "--cert-file=/late.crt", "--key-file=/late.key"), [1, 1])
        self.assertEqual(statuses("--initial-cluster-state=existing"), [1, 1])
        self.assertEqual(statuses("--config-file=/late.yml"), [1, 1])
        for port in self.member.peer_port, self.member.client_port:
            with socket.create_server(("127.0.0.1", port)):
                self.assertEqual(statuses(), [1, 78])
        self.assertEqual(statuses("--auth-token=jwt,sign-method=XX"), [1, 78])
        self.member.start().wait_ready().stop()
        pathlib.Path(self.member.data_dir, "member/format-999").touch()
        self.assertEqual(statuses(), [1, 78])
        pathlib.Path(self.member.data_dir, "member/format-999").unlink()
        for file in pathlib.Path(self.member.data_dir).glob("member/wal/*.wal"):
            file.write_bytes(b"corrupt" * 1000)
        self.assertEqual(statuses(), [1, 78])

    def test_volatile_storage(self):
        memory = self.enterContext(tempfile.TemporaryDirectory(dir="/dev/shm"))
        flags = f"--audit-log={memory}/audit", f"--backup-url=file://{memory}", "--backup-unencrypted", "--audit-key-log=/dev/null", "--audit-read-prefixes=/"
        self.check(0, r"(?s)\A(?!.*tmpfs)", *flags)
        with mock.patch.dict(os.environ, HOLDFAST_ALLOW_VOLATILE_STORAGE=""):
            self.check(0, "warning .*--backup-url: .* a tmpfs.*\nwarning .*--audit-log: .* a tmpfs.*\n(?!.*audit-key-log)", *flags)

    def test_ports(self):
        with socket.create_server(("127.0.0.1", self.member.peer_port)):
            self.check(1, f"PROBLEM +ports: .*{self.member.peer_port}.*already in use")
        self.check(1, "PROBLEM +ports: .*already in use", f"--listen-metrics-urls={self.member.url}")

    def test_certificates(self):
        authority = Authority()
        self.addCleanup(authority.folder.cleanup)
        secure = self.member.url.replace("http", "https")
        certificate, key = authority.issue("server", names="DNS:elsewhere")
        flags = [f"--listen-client-urls={secure}", f"--advertise-client-urls={secure}", f"--cert-file={certificate}"]
        self.check(0, r"expires in \d days\nwarning .*doesn't name 127.0.0.1", *flags, f"--key-file={key}")
        self.check(1, "PROBLEM .*ca.key", *flags, f"--key-file={authority.file('ca.key')}")
        authority.expire("server")
        self.check(1, "PROBLEM .*has expired", *flags, f"--key-file={key}")

    def test_data_directory(self):
        self.cluster.start()
        self.check(1, "PROBLEM +data: .*in use by another process")
        member_id = self.member.hex_id()
        for key in "old", "new":  # the parity of the last batch must not cover the first
            self.member.put(key, "v" * 10_000)
        self.member.stop()
        before = digests(self.member.data_dir)
        self.check(0, f"would continue as member {member_id} ")
        self.check(0, "REMOVE ALL OTHER MEMBERS", "--force-new-cluster")
        self.assertEqual(digests(self.member.data_dir), before)
        with open(next(pathlib.Path(self.member.data_dir).glob("member/wal/*.wal")), "r+b") as f:
            f.seek(f.read().index(b"old"))
            f.write(b"damage")
        self.check(0, r"(?s)warning +data: .*\.wal.*would repair its WAL by itself")
        self.member.start().wait_ready().put("last", "v" * 20_000)
        self.member.stop()
        log, = pathlib.Path(self.member.data_dir).glob("member/wal/*.wal")
        os.truncate(log, log.read_bytes().index(b"last"))
        self.check(1, r"PROBLEM +data: .*\.wal")
        self.member.start_in_vain()

    def test_joining(self):
        self.cluster.start()
        new = Member(self.cluster, "new", harness.HOLDFAST)
        self.cluster.members.append(new)
        self.check(1, "PROBLEM +cluster: .*member count is unequal", member=new, state="existing")
        added = self.member.json("member", "add", "new", "--learner", f"--peer-urls={new.peer_url}")["member"]["ID"]
        self.check(0, f"would join cluster .* as member {added:x}", member=new, state="existing")


@unittest.skipUnless(harness.ETCD_37, harness.NO_ETCD)
class CheckBesidePeers(unittest.TestCase):
    """Checks the move of one member of a cluster of etcd with TLS."""
    check = Check.check

    def setUp(self):
        self.authority, self.foreign_authority = Authority(), Authority("stranger")
        self.addCleanup(self.authority.folder.cleanup)
        self.addCleanup(self.foreign_authority.folder.cleanup)
        flags = ["--peer-client-cert-auth", f"--peer-trusted-ca-file={self.authority.certificate}",
                 *self.flags_for(self.authority.issue("peer"))]
        self.cluster = Cluster(*[harness.ETCD_37] * 3, flags=flags, peer_scheme="https")
        self.addCleanup(self.cluster.close)
        self.member, *self.others = self.cluster.start().members
        self.member.stop()

    @staticmethod
    def flags_for(files, use=""):
        return [f"--peer-{use}cert-file={files[0]}", f"--peer-{use}key-file={files[1]}"]

    def test_both_directions(self):
        self.check(0, r"(?s)ok +peers: m2 runs etcd 3.7.*ok +peers: m2 can connect to this member.*convert etcd's data")
        good = self.flags_for(self.authority.issue("good"), "client-")
        for problem, flags in [
                ("can't communicate with m2", self.flags_for(self.foreign_authority.issue("foreign"), "client-")),
                ("can't communicate with m2", self.flags_for(self.authority.issue("far", "IP:10.1.1.1"), "client-")),
                ("m2 can't connect to this member .*bad certificate", [*self.flags_for(self.authority.issue("named", "DNS:other")), *good]),
                ("m2 can't connect to this member .*no connection arrived", [f"--listen-peer-urls=https://127.0.0.1:{harness.free_ports(1)[0]}"])]:
            with self.subTest(flags):
                self.check(1, "PROBLEM +peers: " + problem, *flags)

    def test_while_all_members_are_stopped(self):
        for other in self.others:
            other.stop()
        self.check(0, "untested peers: m2 doesn't respond")
        for flags in (self.flags_for(self.foreign_authority.issue("foreign")),
                      self.flags_for(self.authority.issue("far", "IP:10.1.1.1")),
                      self.flags_for(self.authority.issue("server", usage="serverAuth")), ["--peer-cert-allowed-cn=other"]):
            with self.subTest(flags):
                self.check(1, "PROBLEM +certificates: a peer with this member's settings rejects", *flags)

    def test_mistakes_that_a_start_would_ignore(self):
        other, last = self.others
        other.stop()
        self.check(1, "PROBLEM +peers: the data directory belongs to m2", f"--data-dir={other.data_dir}")
        alone = Cluster(harness.ETCD_37).start()
        self.addCleanup(alone.close)
        alone.members[0].stop()
        self.check(1, "PROBLEM +peers: m3 of --initial-cluster runs in cluster", f"--data-dir={alone.members[0].data_dir}")
        last.stop()
        self.check(0, "serve only when more members run")
        elsewhere = f"--listen-peer-urls=https://127.0.0.1:{harness.free_ports(1)[0]}"
        self.check(1, "PROBLEM +peers: .*doesn't reach --listen-peer-urls", elsewhere)
        self.check(1, "PROBLEM +settings: --max-cluster-version", "--max-cluster-version=3.50")

    def test_self_signed_certificates(self):
        cluster = Cluster(*[harness.ETCD_37] * 2, flags=["--peer-auto-tls"], peer_scheme="https")
        self.addCleanup(cluster.close)
        member = cluster.start().members[0]
        member.stop()
        self.check(0, "m2 can connect to this member", member=member)
        self.check(1, "m2 can't connect to this member", f"--listen-peer-urls=http://127.0.0.1:{member.peer_port}", member=member)

    def test_removed_member(self):
        m1, = (m for m in self.others[0].json("member", "list")["members"] if m["name"] == "m1")
        self.others[0].etcdctl_when_healthy("member", "remove", f"{m1['ID']:x}")
        self.check(1, "PROBLEM +peers: .*was it removed")

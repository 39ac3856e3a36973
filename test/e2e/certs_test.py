"""Tests `holdfastutl certs`, the modes of files, and the line that says what is protected. test/guides runs the guide."""
import json
import os
import pathlib
import re
import subprocess
import tempfile
import unittest

import harness
from authority import Authority
from cluster_harness import harness_wait


def run(program, *arguments):
    result = subprocess.run([os.path.join(harness.PROGRAMS, program), *arguments], capture_output=True, text=True)
    return result.returncode, result.stdout + result.stderr


@unittest.skipUnless(harness.have("openssl", "etcdctl"), "openssl or etcdctl is not installed")
class Certs(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "certs")
        self.certs("create", "--members=m1=https://10.0.0.1:2380,m1=One.test,m2=[fd00::2]:2380", "--clients=root")

    def certs(self, *arguments, error=None):
        status, output = run("holdfastutl", "certs", f"--dir={self.folder}", *arguments)
        self.assertEqual(status != 0, error is not None, output)
        self.assertIn(error or "", output)
        return output

    def files(self):
        return {path: path.read_bytes() for path in self.folder.rglob("*") if path.is_file()}

    def is_valid(self, certificate, authorities, *options):
        return subprocess.run(["openssl", "verify", "-x509_strict", "-CAfile", self.folder / authorities, *options, self.folder / certificate],
                              capture_output=True).returncode == 0

    def test_each_certificate_serves_only_its_purpose(self):
        self.assertTrue(self.is_valid("members/m1/server.crt", "clients/root/ca.crt", "-verify_hostname", "one.test"))
        self.assertTrue(self.is_valid("members/m2/peer.crt", "members/m1/peer-ca.crt", "-verify_ip", "fd00::2"))
        self.assertTrue(self.is_valid("clients/root/client.crt", "members/m1/ca.crt", "-purpose", "sslclient"))
        self.assertFalse(self.is_valid("clients/root/client.crt", "members/m1/ca.crt", "-purpose", "sslserver"))
        self.assertFalse(self.is_valid("clients/root/client.crt", "members/m1/peer-ca.crt"))
        for path, content in self.files().items():
            self.assertEqual(path.stat().st_mode & 0o777, 0o600, path)
            self.assertEqual(b"BEGIN PRIVATE KEY" in content, path.suffix in (".key", ".pem"), path)  # PKCS #8, for Java

    def test_mistakes_change_nothing(self):
        before = self.files()
        self.certs("create", "--members=m1=10.0.0.1,m1=one.test", "--clients=root")
        self.certs("create", "--members=m3=10.0.0.3,m1=10.0.0.9", error="for other hosts")
        for bad in ("--clients=../x", "--members=m3", "--members=m3=10.0.0.256", "--members=m3=0.0.0.0", "--members=m3="):
            self.certs("create", bad, error="Error")
        self.certs("renew", "m1", "m9", error="no member or client m9")
        self.certs("rotate-ca", "switch", error="trust")
        self.assertEqual(self.files(), before)
        (self.folder / "ca/clients-1.pem").unlink()
        self.certs("create", "--clients=app", error="has no CA for clients")

    def test_revocation_needs_an_unambiguous_name(self):
        self.certs("create", "--clients=m1")
        self.certs("revoke", "m1", error="both a member and a client")
        self.certs("revoke", "root", "m9", error="no certificate of m9")
        self.certs("revoke", "clients/m1", self.folder / "members/m2/peer.crt")
        self.assertEqual(re.findall(r"(\w+/\w+)\.crt", self.certs("list")), ["m1/server", "m1/peer", "m2/server", "root/client"])
        self.certs("revoke", self.folder / "members/m2/ca.crt", error="is a CA")
        (self.folder / "members/m1/server.crt").write_text("")
        self.certs("revoke", "root")

    def test_renewal_and_rotation(self):
        before = self.files()
        self.certs("renew", "m2", "--days=7")
        self.assertEqual({path.parent.name for path, content in self.files().items() if content != before.get(path)}, {"m2"})
        self.assertTrue(self.is_valid("members/m2/peer.crt", "members/m1/peer-ca.crt", "-verify_ip", "fd00::2"))
        for _ in range(2):
            self.certs("rotate-ca", "trust")
        self.certs("create", "--clients=early")
        self.assertEqual(set(re.findall(r"from \w+-(\d)", self.certs("list"))), {"1"})
        self.certs("rotate-ca", "finish", error="switch")
        self.certs("rotate-ca", "switch")
        self.certs("create", "--clients=late")
        self.certs("rotate-ca", "finish")
        self.assertEqual(set(re.findall(r"from \w+-(\d)", self.certs("list"))), {"2"})
        (self.folder / "old.crt").write_bytes(before[self.folder / "clients/root/client.crt"])
        self.assertFalse(self.is_valid("old.crt", "members/m1/ca.crt"))

    def test_check_says_what_is_open(self):
        own = self.folder / "members/m1"
        peer = ["--listen-peer-urls=https://0.0.0.0:0", f"--peer-cert-file={own}/peer.crt", f"--peer-key-file={own}/peer.key"]
        client = ["--listen-client-urls=https://127.0.0.1:0", "--advertise-client-urls=https://localhost:1",
                  f"--cert-file={own}/server.crt", f"--key-file={own}/server.key"]
        root = Authority()
        self.addCleanup(root.folder.cleanup)
        below, _ = root.issue("intermediate")
        for flags, expected in (([], "note .*Client TLS: off .local connections only"),
                                (["--listen-peer-urls=http://0.0.0.0:0"], "warning .*Peer TLS: off;"),
                                (["--listen-peer-urls=http://[::]:0"], "warning .*Peer TLS: off;"),
                                (["--listen-peer-urls=http://[::1]:0"], "note .*Peer TLS: off .local connections only"),
                                ([*peer, *client, f"--peer-trusted-ca-file={own}/ca.crt", f"--trusted-ca-file={own}/ca.crt"],
                                 "warning .*trusts the client CA"),
                                ([*peer, *client, f"--peer-trusted-ca-file={root.certificate}", f"--trusted-ca-file={below}",
                                  "--listen-peer-urls=https://0.0.0.0:0,http://127.0.0.1:1"],
                                 "warning .*trusts the client CA"),
                                ([*peer, "--peer-cert-allowed-cn=m1"], "warning .*allowed names and revocations have no effect"),
                                ([*peer, "--peer-client-cert-auth"], "warning .*any certificate from the system CAs"),
                                ([*peer, f"--peer-trusted-ca-file={own}/peer-ca.crt"], "note .*Peer TLS: mutual;")):
            self.assertRegex(run("holdfast", "check", f"--data-dir={self.folder}/data", *flags)[1], expected)

    def test_all_files_of_a_member_are_private(self):
        self.addCleanup(os.umask, os.umask(0))
        server = harness.Server(harness.HOLDFAST, "--peer-auto-tls", f"--log-outputs={self.folder}/log")
        self.addCleanup(server.close)
        server.start().etcdctl("put", "a", "b")
        (self.folder / "bundle").write_text("")
        for command in (["snapshot", "save", f"{self.folder}/snapshot"], ["doctor", f"--bundle={self.folder}/bundle"]):
            run("holdfastctl", "--endpoints", server.url, *command)
        server.stop()
        data = pathlib.Path(server.folder, "data")
        for command in (["defrag", f"--data-dir={data}"], ["migrate", f"--data-dir={data}"],
                        ["snapshot", "restore", f"{self.folder}/snapshot", f"--data-dir={self.folder}/restored"]):
            self.assertEqual(run("holdfastutl", *command)[0], 0, command)
        self.assertEqual([path for path in [*data.rglob("*"), *self.folder.rglob("*")] if path.stat().st_mode & 0o77], [])

    def test_the_start_and_doctor_say_what_is_open(self):
        server = harness.Server(harness.HOLDFAST, "--bcrypt-cost=4")
        self.addCleanup(server.close)
        server.start()
        harness_wait(lambda: "Authentication: off" in server.log(), 20, server.log)
        self.assertIn("must not be empty", run("holdfastctl", "--endpoints", server.url, "user", "add", "root:")[1])
        for command in (["user", "add", "root:pw"], ["user", "add", "ann:"], ["user", "grant-role", "root", "root"],
                        ["user", "grant-role", "ann", "root"], ["auth", "enable"]):
            server.etcdctl(*command)
        report = json.loads(run("holdfastctl", "--endpoints", server.url, "--user=root:pw", "doctor", "-w", "json")[1])
        self.assertIn("an administrator's password is empty", report["security"][0])

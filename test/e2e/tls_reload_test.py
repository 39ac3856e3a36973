"""Tests that check, startup, reloads, findings and metrics judge TLS files alike, and tests revocation and URI identities."""
import contextlib
import functools
import http.client
import json
import pathlib
import shutil
import ssl
import subprocess
import time
import unittest
import urllib.request

import harness
from authority import Authority
from certs_test import run
from cluster_harness import Cluster, harness_wait
from monitor_case import ctl, enable_auth, put
from proxy_harness import Proxy, metric

EXPIRY = r'holdfast_tls_certificate_expiry_timestamp_seconds\{flag="%s"\}'


@unittest.skipUnless(harness.have("openssl", "etcdctl"), "openssl or etcdctl is not installed")
class TlsFiles(unittest.TestCase):
    def setUp(self):
        self.authority = Authority()
        self.addCleanup(self.authority.folder.cleanup)
        self.directory = pathlib.Path(self.authority.folder.name)
        self.pair, self.ca = self.authority.issue("server"), shutil.copy(self.authority.certificate, self.directory / "trusted")
        self.url = f"https://127.0.0.1:{harness.free_ports(1)[0]}"

    def flags(self):
        return [f"--cert-file={self.pair[0]}", f"--key-file={self.pair[1]}", f"--trusted-ca-file={self.ca}", "--client-cert-auth"]

    def start(self, *flags, binary=harness.HOLDFAST):
        """Starts a member that also has a port without TLS."""
        self.server = harness.Server(binary, *self.flags(), "--bcrypt-cost=4", *flags)
        self.addCleanup(self.server.close)
        self.server.listen_urls = f"{self.server.url},{self.url}"
        return self.server.start()

    def connects(self, pair):
        command = ["openssl", "s_client", "-quiet", "-connect", self.url.removeprefix("https://"), "-cert", pair[0], "-key", pair[1]]
        return b"etcdserver" in subprocess.run(command, input=b"GET /version HTTP/1.0\r\n\r\n", capture_output=True, timeout=60).stdout

    def metric(self, pattern):
        return metric(self.server.url + "/metrics", pattern)

    def test_an_unusable_file_fails_the_check_and_the_reload(self):
        client, _ = self.authority.issue("client"), self.authority.issue("revoked")
        crl = self.authority.revoke("revoked")
        self.start(f"--client-crl-file={crl}")
        self.authority.sh("x509", "-in", self.ca, "-addreject", "clientAuth", "-trustout", "-out", "rejected")
        read = lambda path: pathlib.Path(self.directory, path).read_bytes()
        cases = [(self.pair[0], read(client[0])), (self.pair[0], b""), (self.pair[1], b"x"), (self.ca, read("rejected")),
                 (self.ca, read(self.ca)[:200]), (crl, b""), (crl, read("crl.pem") + read("crl.pem")[:100])]
        for path, content in cases:
            original, failures = read(path), self.metric("holdfast_tls_reload_failures_total")
            pathlib.Path(path).write_bytes(content)
            status, output = run("holdfast", "check", f"--data-dir={self.directory}/data", "--listen-peer-urls=none", *self.flags(),
                                 "--listen-client-urls=https://127.0.0.1:0", f"--advertise-client-urls={self.url}", f"--client-crl-file={crl}")
            self.assertRegex(output, f"cannot use .*{path}")
            self.assertNotEqual(status, 0)
            self.assertEqual(self.connects(client), path != crl, path)
            self.assertEqual(self.metric("holdfast_tls_files_invalid"), 1)
            self.assertGreater(self.metric("holdfast_tls_reload_failures_total"), failures)
            pathlib.Path(path).write_bytes(original)
            self.assertEqual(self.metric("holdfast_tls_files_invalid"), 0)

    def test_an_incomplete_renewal_hides_no_expiry_and_delays_no_revocation(self):
        first, second = self.authority.issue("first"), self.authority.issue("second")
        self.authority.revoke("first")
        crl, audit = self.directory / "lists.pem", self.directory / "audit"
        shutil.copy(self.directory / "crl.pem", crl)
        self.start(f"--client-crl-file={crl}", f"--audit-log={audit}")
        self.assertEqual((self.connects(first), self.connects(second)), (False, True))
        self.authority.sh("req", "-x509", "-key", first[1], "-subj", "/CN=renewed", "-days", "300", "-out", self.pair[0])
        self.authority.revoke("second")
        crl.write_text(crl.read_text() + (self.directory / "crl.pem").read_text())
        self.assertEqual((self.connects(first), self.connects(second), self.connects(self.authority.issue("third"))), (False, False, True))
        self.assertLess(self.metric(EXPIRY % "cert-file"), time.time() + 3 * 86400)
        findings = json.loads(ctl(self.server, "doctor", "-w", "json").stdout)["findings"]
        self.assertIn("config-invalid", [each["id"] for each in findings])
        shutil.copy(first[1], self.pair[1])
        self.assertGreater(self.metric(EXPIRY % "cert-file"), time.time() + 200 * 86400)
        self.server.stop()
        for pattern in '"refusal".*"TLS handshake".*revoked', '"setting".*cannot reload TLS files', '"setting".*"reloaded.*lists.pem':
            self.assertRegex(audit.read_text(), pattern)

    def test_a_revocation_ends_open_connections_but_an_unusable_list_does_not(self):
        pairs = [self.authority.issue(name) for name in ("stolen", "innocent", "other")]
        crl = pathlib.Path(self.authority.revoke("other"))
        self.start(f"--client-crl-file={crl}")

        def watch(pair):
            context = ssl.create_default_context(cafile=self.ca)
            context.load_cert_chain(*pair)
            stream = self.enterContext(urllib.request.urlopen(self.url + "/v3/watch", b'{"create_request":{"key":"aw=="}}', 60, context=context))
            self.assertIn(b"created", stream.readline())
            return stream

        def gets_event(stream):
            with contextlib.suppress(ConnectionError, ssl.SSLError, http.client.IncompleteRead):
                return b"events" in stream.readline()
            return False
        streams = [watch(pair) for pair in pairs[:2]]
        for change, expected in (lambda: crl.write_text(""), [True, True]), (lambda: self.authority.revoke("stolen"), [False, True]):
            change()
            pathlib.Path(self.ca).touch()
            self.metric("holdfast_tls_files_invalid")  # reloads at once
            put(self.server, "k")
            self.assertEqual([gets_event(stream) for stream in streams], expected)

    def test_an_idle_connection_closes_when_its_certificate_expires(self):
        self.start()
        pairs = [self.authority.issue(name) for name in ("brief", "lasting")]
        self.authority.forget()
        self.authority.ca("-in", "brief.csr", "-enddate", time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + 6)),
                          "-notext", "-outdir", ".", "-out", "brief.pem")
        streams = []
        for pair in pairs:
            context = ssl.create_default_context(cafile=self.ca)
            context.load_cert_chain(*pair)
            streams.append(self.enterContext(urllib.request.urlopen(self.url + "/v3/watch", b'{"create_request":{"key":"aw=="}}', 60, context=context)))
            self.assertIn(b"created", streams[-1].readline())
        with self.assertRaises((ConnectionError, ssl.SSLError, http.client.IncompleteRead)):
            streams[0].read()
        self.assertFalse(self.connects(pairs[0]))
        put(self.server, "k")
        self.assertIn(b"events", streams[1].readline())

    def test_a_certificate_that_clients_refuse_does_not_replace_a_good_one(self):
        issue = functools.partial(self.authority.issue, "server")
        issue(usage="clientAuth")
        self.start()  # as etcd does
        self.assertEqual(self.metric("holdfast_tls_files_invalid"), 1)
        context = ssl.create_default_context(cafile=self.ca)
        context.load_cert_chain(*self.authority.issue("client"))
        for renew in lambda: issue(usage="clientAuth"), lambda: issue(kind=["rsa:512"]), lambda: self.authority.expire("server"):
            issue()
            self.assertEqual(self.metric("holdfast_tls_files_invalid"), 0)
            renew()
            self.assertEqual(self.metric("holdfast_tls_files_invalid"), 1)
            urllib.request.urlopen(self.url + "/version", timeout=60, context=context).close()

    def test_a_revoked_or_foreign_certificate_is_reported(self):
        self.start(f"--client-crl-file={self.authority.revoke('server')}")
        doctor = lambda: ctl(self.server, "doctor", "-w", "json").stdout
        harness_wait(lambda: "--cert-file is revoked" in doctor(), 60, doctor)
        self.authority.sh("req", "-x509", "-key", self.pair[1], "-subj", "/CN=foreign", "-out", self.pair[0])
        harness_wait(lambda: "no longer leads to a CA" in doctor(), 60, doctor)

    def test_the_proxy_refuses_a_revoked_member(self):
        self.start()
        certificate, key = self.authority.issue("proxy", subject="/O=test")
        self.authority.issue("other")
        proxy = Proxy(self.url, f"--cacert={self.ca}", f"--cert={certificate}", f"--key={key}",
                      f"--cluster-crl-file={self.authority.revoke('other')}")
        self.addCleanup(proxy.stop)
        ctl(proxy.wait_for("started gRPC proxy"), "put", "a", "b").check_returncode()
        self.authority.revoke("server")
        self.assertEqual(metric(proxy.url + "/proxy/metrics", "holdfast_tls_files_invalid"), 0)  # reloads at once
        self.assertNotEqual(ctl(proxy, "--command-timeout=1s", "put", "a", "c").returncode, 0)

    def test_certs_revokes_for_holdfast_and_etcd(self):
        for number, binary in enumerate([harness.HOLDFAST, "etcd"]):
            directory = self.directory / str(number)
            certs = lambda *arguments: self.assertEqual((result := run("holdfastutl", "certs", f"--dir={directory}", *arguments))[0], 0, result)
            pair_in = lambda name: (directory / name / "client.crt", directory / name / "client.key")
            certs("create", "--members=m=127.0.0.1", "--clients=root,app")
            own = directory / "members/m"
            self.pair, self.ca = (own / "server.crt", own / "server.key"), own / "ca.crt"
            self.start(f"--client-crl-file={own}/revoked.crl", binary=binary)
            shutil.copytree(directory / "clients", directory / "stolen")
            connected = lambda: [self.connects(pair_in(name)) for name in ("stolen/root", "clients/root", "stolen/app")]
            certs("renew", "root")
            self.assertEqual(connected(), [True, True, True])
            certs("revoke", "root", "--replaced")
            self.assertEqual(connected(), [False, True, True])
            for command in ["revoke", "app"], ["revoke", "app"], ["renew"]:
                certs(*command)
            self.assertEqual(connected(), [False, True, False])
            self.assertFalse(self.connects(pair_in("clients/app")))
            self.server.stop()

    def test_a_uri_names_a_user_but_not_through_the_proxy(self):
        user = "spiffe://example.org/app"
        self.start("--client-cert-user-uri-prefix=spiffe://example.org/")
        for name in user, "spiffe://other.org/app":
            for command in ["add", name, "--no-password"], ["grant-role", name, "root"]:
                self.assertEqual(ctl(self.server, "user", *command).returncode, 0)
        enable_auth(self.server)
        credentials = lambda pair: [f"--cacert={self.ca}", f"--cert={pair[0]}", f"--key={pair[1]}"]
        for names, subject, is_allowed in ((f"URI:{user}", "/CN=nobody", True), ("DNS:host", "/CN=root", True),
                                           ("DNS:host", "/CN=" + user.replace("/", r"\/"), False),
                                           ("URI:spiffe://other.org/app", "/CN=root", False), (f"URI:{user},URI:{user}2", "/CN=root", False)):
            pair = self.authority.issue("client", names, subject=subject)
            self.assertIn("OK" if is_allowed else "permission denied",
                          run("holdfastctl", f"--endpoints={self.url}", "--command-timeout=60s", *credentials(pair), "put", "a", "b")[1])
        proxy = Proxy(self.url, *credentials(self.authority.issue("proxy", f"URI:{user}", subject="/O=test")))
        self.addCleanup(proxy.stop)
        self.assertIn("permission denied", ctl(proxy.wait_for("started gRPC proxy"), "put", "a", "b").stderr)
        self.authority.issue("proxy", subject="/CN=root")
        proxy.wait_for("non empty Common Name")  # without a handshake or a scrape
        self.assertEqual(metric(proxy.url + "/proxy/metrics", "holdfast_tls_files_invalid"), 1)

    def test_a_uri_names_a_peer_in_both_directions(self):
        cluster = Cluster(*[harness.HOLDFAST] * 3, peer_scheme="https",
                          flags=[f"--peer-trusted-ca-file={self.ca}", "--peer-cert-allowed-uri=spiffe://example.org/etcd"])
        self.addCleanup(cluster.close)
        for member, name in zip(cluster.members, ("etcd", "etcd", "app")):
            certificate, key = self.authority.issue(member.name, f"URI:spiffe://example.org/{name}", subject="/O=test")
            member.start(f"--peer-cert-file={certificate}", f"--peer-key-file={key}")
        member = cluster.members[0].wait_ready()
        for text in "client certificate authentication failed", "none of the allowed names":
            harness_wait(lambda: member.has_said(text), 60, member.log)

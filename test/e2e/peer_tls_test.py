"""Tests TLS between members with certificates on both sides, and which peers are accepted. TLS-01..06 RAFT-25"""
import contextlib
import os
import shutil
import socket
import ssl
import struct
import subprocess
import unittest
import urllib.request

import harness
from authority import Authority
from cluster_harness import Cluster, harness_wait


@unittest.skipUnless(harness.have("etcdctl", "openssl"), "etcdctl or openssl is not installed")
class PeerTls(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.authority = Authority("peers")
        cert, key = cls.authority.issue("member")
        cls.flags = [f"--peer-cert-file={cert}", f"--peer-key-file={key}", "--peer-client-cert-auth",
                     f"--peer-trusted-ca-file={cls.authority.certificate}"]

    @classmethod
    def tearDownClass(cls):
        cls.authority.folder.cleanup()

    def start(self, *binaries, flags=None):
        cluster = Cluster(*binaries, flags=self.flags if flags is None else flags, peer_scheme="https")
        self.addCleanup(cluster.close)
        return cluster.start()

    def may_ask(self, member, certificate=None, authority=None):
        """Returns whether the peer port accepts a client with this certificate."""
        context = ssl.create_default_context(cafile=(authority or self.authority).certificate)
        if certificate:
            context.load_cert_chain(*certificate)
        try:
            return b"peerURLs" in urllib.request.urlopen(member.peer_url + "/members", context=context, timeout=10).read()
        except OSError:
            return False

    def test_replicates_and_fails_over(self):
        cluster = self.start(*[harness.HOLDFAST] * 3)
        leader = cluster.leader()
        leader.etcdctl("put", "k", stdin="x" * 500_000)
        self.assertEqual([len(m.get("k")) for m in cluster.members], [500_000] * 3)
        leader.kill()
        rest = [m for m in cluster.members if m is not leader]
        cluster.leader(rest)
        rest[0].etcdctl("put", "k", "after")
        leader.start().wait_ready()
        self.assertEqual(leader.get("k"), "after")

    def test_a_follower_forwards_the_promotion_of_a_certificates_user(self):  # FWD-01
        cluster = Cluster(*[harness.HOLDFAST] * 2, flags=[*self.flags, "--bcrypt-cost=4"], peer_scheme="https")
        self.addCleanup(cluster.close)
        cert, key = self.authority.issue("server")
        urls = {member.name: f"https://127.0.0.1:{port}" for member, port in zip(cluster.members, harness.free_ports(2))}
        for member in cluster.members:
            member.flags = [f"--listen-client-urls={member.url},{urls[member.name]}", f"--cert-file={cert}", f"--key-file={key}",
                            "--client-cert-auth", f"--trusted-ca-file={self.authority.certificate}"]
        follower, = cluster.start().followers()
        learner = follower.etcdctl_when_healthy("member", "add", "m3", "--learner", "--peer-urls=https://127.0.0.1:1").split()[1]
        for command in "user add root:pw", "user add ann:pw", "user grant-role root root", "auth enable":
            follower.etcdctl(*command.split())
        for user, expected in ("ann", "permission denied"), ("root", "which is in sync with leader"):  # only the leader knows the latter
            cert, key = self.authority.issue(user)
            done = subprocess.run([harness.CTL, f"--endpoints={urls[follower.name]}", f"--cacert={self.authority.certificate}", f"--cert={cert}",
                                   f"--key={key}", "--command-timeout=30s", "member", "promote", learner], capture_output=True, text=True)
            self.assertIn(expected, done.stderr)

    def test_helper_threads_encrypt_large_appends_and_snapshots(self):
        cluster = self.start(*[harness.HOLDFAST] * 3,
                             flags=[*self.flags, "--io-threads=4", "--snapshot-count=20", "--snapshot-catchup-entries=5"])
        forwarding, absent = cluster.followers()
        absent.kill()
        subprocess.run([harness.BENCH, "put", f"--endpoint={forwarding.url}", "--requests=50", "--connections=2",
                        "--streams=4", "--value-size=10", "--value-size-max=200000", "--timeout=60s"], check=True)
        absent.start().wait_ready()
        cluster.assert_equal_hashes(self)
        absent.wait_until_said("received and saved database snapshot")

    def calls(self, certificate, *flags, version=ssl.TLSVersion.TLSv1_3, ciphers="DEFAULT"):
        """Returns whether a member with these flags sends a request to a peer with this certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*certificate)
        context.minimum_version = context.maximum_version = version
        context.set_ciphers(ciphers)
        flags += ("--election-timeout=30000",)  # it also limits the handshake
        cluster = Cluster(harness.HOLDFAST, harness.HOLDFAST, flags=[*self.flags, *flags], peer_scheme="https")
        with contextlib.closing(cluster), socket.create_server(("127.0.0.1", cluster.members[1].peer_port)) as listener:
            listener.settimeout(60)
            cluster.members[0].start()
            connection = listener.accept()[0]
            connection.settimeout(60)
            try:
                with context.wrap_socket(connection, server_side=True) as secured:
                    return secured.recv(4) == b"GET "
            except (ssl.SSLError, ConnectionError):
                return False
            finally:
                cluster.members[0].kill()

    def test_restrictions_hold_for_the_peers_that_a_member_calls(self):  # TLS-02 TLS-04 TLS-07
        good, other = self.authority.issue("good", "IP:127.0.0.1,DNS:good.test"), self.authority.issue("other")
        for flag in ("--peer-cert-allowed-cn=good", "--peer-cert-allowed-hostname=good.test",
                     f"--peer-crl-file={self.authority.revoke('other')}"):
            self.assertEqual((self.calls(good, flag), self.calls(other, flag)), (True, False), flag)
        old = ssl.TLSVersion.TLSv1_2
        self.assertFalse(self.calls(good, "--tls-min-version=TLS1.3", version=old))
        self.assertFalse(self.calls(good, "--tls-max-version=TLS1.2"))
        suites = "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"
        self.assertEqual([self.calls(good, suites, version=old, ciphers=each) for each in ("AES256", "AES128")], [True, False])

    # TLS-02 TLS-03 TLS-04 TLS-05 VD-06 (lists of names)
    def test_peer_certificate_checks(self):
        authority = self.authority
        authority.issue("member")
        authority.issue("revoked")
        crl = authority.revoke("revoked")
        trusted = shutil.copy(authority.certificate, authority.file("trusted.pem"))
        member = self.start(harness.HOLDFAST, flags=[*self.flags, f"--peer-trusted-ca-file={trusted}", "--peer-cert-allowed-cn=member,friend,elsewhere,named,revoked",
                                                     f"--peer-crl-file={crl}"]).members[0]
        self.assertFalse(self.may_ask(member))
        others = Authority("others")
        self.addCleanup(others.folder.cleanup)
        self.assertFalse(self.may_ask(member, others.issue("friend")))
        self.assertFalse(self.may_ask(member, authority.issue("stranger")))
        self.assertFalse(self.may_ask(member, (authority.file("revoked.pem"), authority.file("revoked.key"))))
        self.assertTrue(self.may_ask(member, authority.issue("friend")))
        # TRP-67: certificates for another address, and for names that do or don't resolve to the address.
        self.assertFalse(self.may_ask(member, authority.issue("elsewhere", "IP:10.1.2.3")))
        self.assertTrue(self.may_ask(member, authority.issue("named", "DNS:localhost")))
        self.assertFalse(self.may_ask(member, authority.issue("named", "DNS:no-such-host.invalid,IP:10.1.2.3")))
        # The CA file is reloaded, unlike in etcd.
        shutil.copy(others.certificate, trusted)
        self.assertTrue(self.may_ask(member, (others.file("friend.pem"), others.file("friend.key"))))
        self.assertFalse(self.may_ask(member, (authority.file("friend.pem"), authority.file("friend.key"))))
        member.stop()  # flushes the server log
        for error in ("tls: client didn't provide a certificate",
                      "tls: failed to verify certificate: x509: certificate signed by unknown authority",
                      "client certificate authentication failed", "revoked",
                      "x509: certificate is valid for 10.1.2.3, not 127.0.0.1",
                      r'tls: \"127.0.0.1\" does not match any of DNSNames [\"no-such-host.invalid\"]'):
            self.assertIn(error, "".join(line for line in open(member.log_path)
                                         if "rejected connection on peer endpoint" in line))

    # FG-07: a member with a local address is accepted if its certificate contains only that address.
    def test_local_address(self):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
            try:
                s.connect(("198.51.100.1", 9))  # sends nothing
                here = s.getsockname()[0]
            except OSError:
                here = "127.0.0.1"
        if here.startswith("127."):
            self.skipTest("no address but the loopback's")
        cluster = Cluster(*[harness.HOLDFAST] * 3, flags=["--peer-client-cert-auth", f"--peer-trusted-ca-file={self.authority.certificate}"],
                          peer_scheme="https")
        self.addCleanup(cluster.close)
        first, *others = cluster.members
        for member in cluster.members:
            if member in others:
                member.host = here
            cert, key = self.authority.issue("at-" + member.host, f"IP:{member.host}")
            member.flags = [f"--peer-cert-file={cert}", f"--peer-key-file={key}"]
            if member in others:
                member.flags.append("--feature-gates=SetMemberLocalAddr=true")
        for member in cluster.members:
            member.start()
        others[0].wait_ready().put("k", "v")
        self.assertEqual(others[1].wait_ready().get("k"), "v")
        # `first` has no local address. The others see it at their own address, for which its certificate isn't valid.
        for member in others:
            harness_wait(lambda: member.has_said(f"x509: certificate is valid for 127.0.0.1, not {here}"), 20, member.log)
        # Other rejections are possible: on a busy machine, a member may give up a handshake after its dial timeout.
        first.stop()  # flushes the server log
        self.assertFalse(first.has_said("x509: "), first.log())

    # A peer gives up just after its part of the handshake. The kernel then no longer tells its address.
    def test_a_reset_connection_keeps_its_address(self):
        member = self.start(harness.HOLDFAST).members[0]
        context = ssl.create_default_context(cafile=self.authority.certificate)
        context.load_cert_chain(*self.authority.issue("elsewhere", "IP:10.1.2.3"))
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = context.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
        with socket.create_connection(("127.0.0.1", member.peer_port), 20) as s:
            while not tls.version():
                try:
                    tls.do_handshake()
                except ssl.SSLWantReadError:
                    s.sendall(outgoing.read())
                    incoming.write(s.recv(65536) or self.fail("closed"))
            member.pause()
            os.waitpid(member.process.pid, os.WUNTRACED)
            s.sendall(outgoing.read())
            s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # close() resets it
        member.resume()
        harness_wait(lambda: member.has_said("x509: certificate is valid for 10.1.2.3, not 127.0.0.1"), 20, member.log)

    # TLS-06
    def test_peer_auto_tls(self):
        cluster = self.start(*[harness.HOLDFAST] * 3, flags=["--peer-auto-tls"])
        cluster.members[0].put("k", "v")
        self.assertEqual([m.get("k") for m in cluster.members], ["v"] * 3)
        for member in cluster.members:
            self.assertTrue(os.path.exists(os.path.join(member.data_dir, "fixtures", "peer", "cert.pem")))

    # TLS-09: "host:port" is then the name of a file, as in etcd.
    def start_by_socket_files(self, scheme, *binaries, flags=()):
        cluster = Cluster(*map(os.path.abspath, binaries), flags=flags, peer_scheme=scheme)
        self.addCleanup(cluster.close)
        for member in cluster.members:
            member.prefix = ["env", "-C", cluster.folder]
        return cluster.start()

    def check_by_socket_files(self, cluster):
        first, second, third = cluster.members
        first.put("k", "v")
        self.assertEqual([m.get("k") for m in cluster.members], ["v"] * 3)
        third.kill()
        cluster.leader([first, second])
        first.put("k", "w")
        third.start().wait_ready()  # where its old socket file still is
        self.assertEqual(third.get("k"), "w")
        cluster.assert_equal_hashes(self)
        socket = os.path.join(cluster.folder, f"127.0.0.1:{first.peer_port}")
        self.assertTrue(os.path.exists(socket))
        first.stop()
        self.assertFalse(os.path.exists(socket))

    def test_by_socket_files_with_tls(self):
        self.check_by_socket_files(
            self.start_by_socket_files("unixs", *[harness.HOLDFAST] * 3, flags=self.flags))

    @unittest.skipUnless(harness.ETCD_37, harness.NO_ETCD)
    def test_by_socket_files_with_etcd(self):
        self.check_by_socket_files(
            self.start_by_socket_files("unix", harness.HOLDFAST, harness.HOLDFAST, harness.ETCD_37))

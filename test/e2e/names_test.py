"""Tests host names and IPv6 in a network namespace with a name server of its own. The same tests run on etcd.
NET-01 NET-02 NET-03 NET-05 TLS-05"""
import ipaddress
import pathlib
import socketserver
import struct
import subprocess
import tempfile
import threading
import unittest

import harness
import network
from authority import Authority
from cluster_harness import Cluster, harness_wait

A, PTR, AAAA = 1, 12, 28
SERVER_FAILURE, NO_SUCH_NAME = 0x8182, 0x8183
DEAD = "10.9.9.9"  # packets to it vanish
GOOD, NOT_RECURSIVE, ONLY_TCP = "127.0.0.53", "127.0.0.54", "127.0.0.55"  # name servers
RESOLV_CONF = tempfile.NamedTemporaryFile()
RECORDS = {}  # lists of addresses or names, by name; None: queries get no response


def encoded(kind, value):
    """Returns the data of a record, or None if the value is of another kind."""
    try:
        packed = ipaddress.ip_address(value).packed
        return packed if kind == (A if len(packed) == 4 else AAAA) else None
    except ValueError:
        return b"".join(bytes([len(label)]) + label.encode() for label in value.split(".")) + b"\0" if kind == PTR else None


def answer_to(query, server):
    end, labels = 12, []
    while query[end]:
        labels.append(query[end + 1:end + 1 + query[end]].decode().lower())
        end += 1 + query[end]
    name, kind = ".".join(labels), int.from_bytes(query[end + 1:end + 3], "big")
    if RECORDS.get(name, []) is None or (kind == AAAA and name.endswith(".drops-aaaa.test")):
        return b""
    found = [data for value in RECORDS.get(name, []) if (data := encoded(kind, value))]
    flags = 0x8180 if name in RECORDS else SERVER_FAILURE if name.endswith(".broken.test") else NO_SUCH_NAME
    if server == NOT_RECURSIVE:
        flags, found = 0x8100, []
    return (query[:2] + struct.pack(">5H", flags, 1, len(found), 0, 0) + query[12:end + 5] +
            b"".join(struct.pack(">3HIH", 0xc00c, kind, 1, 0, len(data)) + data for data in found))


class OverUdp(socketserver.BaseRequestHandler):
    def handle(self):
        if response := answer_to(self.request[0], self.server.server_address[0]):
            self.request[1].sendto(response, self.client_address)


class OverTcp(socketserver.StreamRequestHandler):
    def handle(self):
        while length := self.rfile.read(2):
            if response := answer_to(self.rfile.read(int.from_bytes(length, "big")), self.server.server_address[0]):
                self.wfile.write(len(response).to_bytes(2, "big") + response)


def set_resolver(*lines):
    pathlib.Path(RESOLV_CONF.name).write_text("\n".join(lines) + "\n")


def setUpModule():
    network.enter()
    harness.require(network.sh("ip address add fd00::1/128 dev lo", check=False).returncode == 0, "there is no IPv6")
    network.sh("ip address add 10.9.8.1/32 dev lo && ip link add hole type veth peer name end && ip link set hole up &&"
               " ip link set end up && ip address add 10.9.9.1/24 dev hole &&"
               f" ip neighbour add {DEAD} lladdr 02:00:00:00:00:09 dev hole &&"
               " ip address add fd00:9::1/64 dev hole nodad && ip neighbour add fd00:9::9 lladdr 02:00:00:00:00:09 dev hole")
    network.sh(f"mount --bind {RESOLV_CONF.name} /etc/resolv.conf")
    for server in (socketserver.UDPServer((GOOD, 53), OverUdp), socketserver.UDPServer((NOT_RECURSIVE, 53), OverUdp),
                   socketserver.ThreadingTCPServer((ONLY_TCP, 53), OverTcp)):
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()


class Names:
    """Its subclasses choose the `server` and the `client`."""

    def setUp(self):
        harness.require(self.server, harness.NO_ETCD)
        RECORDS.clear()
        set_resolver(f"nameserver {GOOD}", "search broken.test cluster.test", "options ndots:2")

    def start_everywhere(self):
        server = harness.Server(self.server)
        server.listen_urls = f"http://0.0.0.0:{server.client_port}"
        self.addCleanup(server.close)
        return server.start().client_port

    def assert_reaches(self, endpoints):
        result = subprocess.run([self.client, "--endpoints", endpoints, "--dial-timeout=30s", "--command-timeout=30s", "get", "k"],
                                capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, f"{endpoints}: {result.stderr}")

    def test_forms_of_endpoints(self):
        port = self.start_everywhere()
        RECORDS.update({"one.cluster.test": ["10.9.8.1"], "six.test": ["fd00::1"]})
        for host in "[::1]", "[fd00::1]", "[::1%25lo]", "", "localhost", "one", "one.cluster.test.", "http://six.test":
            self.assert_reaches(f"{host}:{port}")
        self.assert_reaches(f"127.0.0.1:{port},")

    def test_dead_address_and_silent_names(self):
        port = self.start_everywhere()
        RECORDS.update({"half.test": ["fd00:9::9", "10.9.8.1"], "good.test": ["10.9.8.1"]})
        self.assert_reaches(f"half.test:{port}")
        silent = [f"silent{number}.test" for number in range(8)]
        RECORDS.update(dict.fromkeys(silent))
        self.assert_reaches(",".join(f"{host}:{port}" for host in [*silent, "good.test"]))

    def assert_peers_meet(self, host, scheme="http", flags=()):
        RECORDS.setdefault(host, ["10.9.8.1"])
        cluster = Cluster(self.server, self.server, flags=list(flags))
        self.addCleanup(cluster.close)
        urls = [f"{scheme}://{host}:{member.peer_port}" for member in cluster.members]
        for member, url in zip(cluster.members, urls):
            member.bootstrap = ["--initial-cluster", f"m1={urls[0]},m2={urls[1]}"]
            member.start(f"--listen-peer-urls={scheme}://0.0.0.0:{member.peer_port}", f"--initial-advertise-peer-urls={url}")
        harness_wait(lambda: harness.serves(cluster.members[0]), 60, cluster.members[0].log)

    def test_peers_if_queries_for_ipv6_vanish(self):
        set_resolver(f"nameserver {GOOD}", "options timeout:1 attempts:1")
        self.assert_peers_meet("m.drops-aaaa.test")

    def test_peers_behind_a_silent_search_domain(self):
        set_resolver(f"nameserver {GOOD}", "search silent.test", "options ndots:5 timeout:1 attempts:1")
        RECORDS["m.test.silent.test"] = None
        self.assert_peers_meet("m.test")

    def test_peers_if_the_first_server_does_not_recurse(self):
        set_resolver(f"nameserver {NOT_RECURSIVE}", f"nameserver {GOOD}")
        self.assert_peers_meet("m.test")

    def test_peers_if_only_tcp_works(self):
        set_resolver(f"nameserver {ONLY_TCP}", "options use-vc")
        self.assert_peers_meet("m.test")

    def test_peers_with_a_wildcard_that_fits_one_reverse_name(self):
        RECORDS.update({"m.cluster.test": ["fd00:9::9", "10.9.8.1"],
                        "1.8.9.10.in-addr.arpa": ["first.test", "m.cluster.test", "last.test"]})
        authority = Authority()
        self.addCleanup(authority.folder.cleanup)
        certificate, key = authority.issue("peer", "DNS:*.cluster.test")
        self.assert_peers_meet("m.cluster.test", "https", [
            "--peer-cert-file", certificate, "--peer-key-file", key, "--peer-trusted-ca-file", authority.certificate])


class OnHoldfast(Names, unittest.TestCase):
    server, client = harness.HOLDFAST, harness.CTL


class OnEtcd(Names, unittest.TestCase):
    server, client = harness.ETCD_37, harness.ETCDCTL_37

"""Tests host names and IPv6 in a network namespace with a name server of its own. The same tests run on etcd.
NET-01 NET-02 NET-03 NET-05 TLS-05"""
import concurrent.futures
import ipaddress
import pathlib
import socketserver
import struct
import subprocess
import tempfile
import threading
import time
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
QUERIES = []  # the name in each query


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
    QUERIES.append(name)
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

    def test_a_name_server_that_has_failed_is_asked_again_while_the_other_is_dead(self):
        port = self.start_everywhere()
        set_resolver(f"nameserver {GOOD}", f"nameserver {DEAD}", "options timeout:30 attempts:5")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            reached = pool.submit(self.assert_reaches, f"late.broken.test.:{port}")
            harness_wait(lambda: QUERIES.count("late.broken.test") >= 2, 60, lambda: str(QUERIES))
            RECORDS["late.broken.test"] = ["fd00::1"]
            reached.result()

    def test_a_member_that_is_away_costs_few_queries_and_returns_at_another_address(self):
        set_resolver(f"nameserver {GOOD}", "search ns.svc.test svc.test test", "options ndots:5")
        cluster = Cluster(self.server, self.server)
        self.addCleanup(cluster.close)
        stays, moves = cluster.members
        urls = {member: f"http://{member.name}.ns.svc.test:{member.peer_port}" for member in cluster.members}

        def start(member, address):
            member.bootstrap = ["--initial-cluster", f"m1={urls[stays]},m2={urls[moves]}"]
            member.start(f"--listen-peer-urls=http://{address}:{member.peer_port}", f"--initial-advertise-peer-urls={urls[member]}")

        def assert_few_queries():
            """A slow machine sends fewer. The constant allows for one walk of the search list."""
            began = time.monotonic()
            QUERIES.clear()
            harness_wait(lambda: len(QUERIES) >= 2 and time.monotonic() - began > 2, 60, stays.log)
            self.assertLess(len(QUERIES), 12 + 2 * (time.monotonic() - began), QUERIES[:20])

        def streams_opened():
            lines = pathlib.Path(stays.log_path).read_text().splitlines()
            return sum("established TCP" in line and "stream-reader-type" in line for line in lines)

        RECORDS.update({"m1.ns.svc.test": ["127.0.1.1"], "m2.ns.svc.test": ["127.0.1.2"]})
        start(stays, "127.0.1.1")
        start(moves, "127.0.1.2")
        harness_wait(lambda: streams_opened() >= 2, 60, stays.log)
        moves.kill()
        RECORDS["m2.ns.svc.test"] = None
        assert_few_queries()
        before = streams_opened()
        start(moves, "127.0.1.2")
        harness_wait(lambda: streams_opened() >= before + 2, 60, stays.log)  # at the last good address
        moves.kill()
        del RECORDS["m2.ns.svc.test"]
        assert_few_queries()
        before = streams_opened()
        RECORDS["m2.ns.svc.test"] = ["127.0.1.3"]
        start(moves, "127.0.1.3")
        harness_wait(lambda: streams_opened() >= before + 2, 60, stays.log)


class OnEtcd(Names, unittest.TestCase):
    server, client = harness.ETCD_37, harness.ETCDCTL_37

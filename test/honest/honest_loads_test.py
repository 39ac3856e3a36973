"""Runs the heaviest honest load for each limit: at a member, through the proxy, and with 100 ms between the members. No
client may see an error. The same tests run on etcd, to show that they require no more than etcd provides."""
import concurrent.futures
import http.client
import json
import os
import resource
import signal
import socket
import sys
import time
import types
import unittest

sys.path[:0] = [os.path.dirname(os.path.abspath(__file__)), os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "e2e")]
import harness  # noqa: E402
import rpc  # noqa: E402
from cluster_harness import Cluster, harness_wait  # noqa: E402
from proxy_harness import Proxy, WatchStream, metric  # noqa: E402
from relay import Relay  # noqa: E402

TIMEOUT = 240  # seconds
# Each client has a connection of its own, and takes no more than its small window while it doesn't read.
OPTIONS = {"grpc.use_local_subchannel_pool": 1, "grpc.http2.bdp_probe": 0}
# With a longer election timeout, the members also wait longer for a proposal on a busy machine.
FLAGS = ["--heartbeat-interval=200", "--election-timeout=5000"]

resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def start(client, path, request, **options):
    """Starts a unary call, and returns its future."""
    return client.channel.unary_unary("/etcdserverpb." + path).future(request.SerializeToString(), TIMEOUT, **options)


def open_stream(client, path, request, response):
    """Starts a stream with one request. It needs no thread, unlike a Stream."""
    return client.channel.unary_stream("/etcdserverpb." + path, None, response.FromString)(request.SerializeToString(), TIMEOUT)


class Case:
    """Its subclasses choose the `binary`."""

    def setUp(self):
        harness.require(rpc.available and self.binary, "needs etcd 3.7, protoc and grpcio")

    def start_server(self, *flags, prefix=()):
        server = harness.Server(self.binary, *FLAGS, *flags)
        server.prefix = list(prefix)
        self.addCleanup(server.close)
        return server.start()

    def connect(self, to, **options):
        client = rpc.Client(f"127.0.0.1:{to.client_port}", **OPTIONS, **options)
        self.addCleanup(client.close)
        return client

    def wait_for(self, futures):
        self.assertEqual([future.exception() for future in futures if future.exception()][:1], [])


class Loads(Case):
    """Loads that run in all three ways. `self.port` is the member or proxy to connect to."""

    def setUp(self):
        super().setUp()
        self.port = self.open_port()
        self.client = self.connect(self.port)

    def open_port(self):
        return self.start_server()

    def watchers(self, count, key):
        request = rpc.pb.WatchRequest(create_request={"key": key})
        streams = [open_stream(self.client, "Watch/Watch", request, rpc.pb.WatchResponse) for _ in range(count)]
        self.assertTrue(all(next(stream).created for stream in streams))
        return streams

    def test_large_puts_of_one_client(self):
        self.wait_for([start(self.client, "KV/Put", rpc.pb.PutRequest(key=b"%d" % n, value=b"v" * 1_000_000)) for n in range(120)])

    def test_large_puts_of_many_clients(self):
        clients = [self.connect(self.port) for _ in range(200)]
        self.wait_for([start(client, "KV/Put", rpc.pb.PutRequest(key=b"k", value=b"v" * 1_000_000)) for client in clients])

    def test_compressed_answers(self):
        for n in range(4):
            self.client.Put(key=b"k%d" % n, value=b"%d" % n * 900_000)
        response = start(self.client, "KV/Range", rpc.pb.RangeRequest(key=b"k", range_end=b"l"), compression=rpc.grpc.Compression.Gzip)
        self.assertTrue([kv.value for kv in rpc.pb.RangeResponse.FromString(response.result()).kvs] == [b"%d" % n * 900_000 for n in range(4)])

    def test_nested_scans(self):
        scans = [{"request_range": {"key": b"%d/" % n, "range_end": b"%d0" % n}} for n in range(20)]
        self.client.Txn(success=[{"request_txn": {"success": scans}}] * 20)

    def test_nested_scans_of_the_same_keys(self):
        self.client.Txn(success=[{"request_put": {"key": b"k%d" % n}} for n in range(100)])
        count = {"request_range": {"key": b"k", "range_end": b"l", "count_only": True}}
        response = self.client.Txn(success=[{"request_txn": {"success": [count] * 64}}] * 64)
        self.assertEqual(response.responses[63].response_txn.responses[63].response_range.count, 100)

    def test_nested_puts_that_keep_their_values(self):
        for fields in {"value": b"v" * 100}, {"ignore_value": True}:
            self.client.Txn(success=[{"request_txn": {"success": [{"request_put": {"key": b"%d/%d" % (m, n), **fields}}
                                                                  for n in range(64)]}} for m in range(64)])

    def test_hashes_of_many_revisions(self):
        revisions = [self.client.Put(key=b"k", value=b"v" * 100_000).header.revision for _ in range(30)]
        self.wait_for([start(self.client, "Maintenance/HashKV", rpc.pb.HashKVRequest(revision=each)) for each in revisions])

    def test_puts_that_keep_their_values(self):
        for keep in False, True:
            self.wait_for([start(self.client, "KV/Txn", rpc.pb.TxnRequest(
                success=[{"request_put": {"key": b"%d/%d" % (txn, n), "ignore_value": keep}} for n in range(100)])) for txn in range(60)])

    def test_many_large_reads_at_once(self):
        self.client.Put(key=b"k", value=b"v" * 1_000_000)
        self.wait_for([start(self.client, "KV/Range", rpc.pb.RangeRequest(key=b"k")) for _ in range(150)])

    def test_keys_of_a_large_lease(self):
        lease = self.client.LeaseGrant(TTL=600).ID
        self.client.Txn(success=[{"request_put": {"key": b"%2000d" % n, "lease": lease}} for n in range(100)])
        self.assertEqual(len(self.client.LeaseTimeToLive(ID=lease, keys=True).keys), 100)

    def test_large_event_for_watchers_of_one_stream_after_a_compaction(self):
        stream = WatchStream(self.client)
        self.addCleanup(stream.close)
        for _ in range(40):
            stream.create(key=b"config")
        self.client.Put(key=b"other")
        self.client.Compact(revision=self.client.Put(key=b"other").header.revision)
        self.client.Put(key=b"config", value=b"v" * 900_000)
        self.assertEqual([len(stream.next().events) for _ in range(40)], [1] * 40)

    def test_paused_watcher_beside_a_compaction(self):
        stream = WatchStream(self.client)
        self.addCleanup(stream.close)
        stream.create(key=b"busy")
        revisions = [self.client.Put(key=b"busy", value=b"v" * 900_000).header.revision for _ in range(40)]
        self.client.Compact(revision=self.client.Put(key=b"other").header.revision, physical=True)
        self.assertEqual(stream.revisions_until(revisions[-1]), revisions)


class WithoutTheProxy(Loads):
    """etcd's proxy would end the streams of watchers(), because they are half closed."""

    def test_paused_list_beside_a_compaction(self):
        for n in range(20):
            self.client.Put(key=b"k%02d" % n, value=b"v" * 900_000)
        paused = http.client.HTTPConnection("127.0.0.1", self.port.client_port, timeout=TIMEOUT)
        self.addCleanup(paused.close)
        paused.request("POST", "/v3/kv/range", '{"key":"AA==","range_end":"AA=="}')
        response = paused.getresponse()
        self.client.Compact(revision=self.client.DeleteRange(key=b"k", range_end=b"l").header.revision, physical=True)
        self.assertEqual([len(pair["value"]) for pair in json.load(response)["kvs"]], [1_200_000] * 20)

    def test_paused_json_watcher_beside_a_compaction(self):
        paused = http.client.HTTPConnection("127.0.0.1", self.port.client_port, timeout=TIMEOUT)
        self.addCleanup(paused.close)
        paused.request("POST", "/v3/watch", '{"create_request":{"key":"YnVzeQ=="}}')
        responses = paused.getresponse()
        responses.readline()
        for _ in range(30):
            self.client.Put(key=b"busy", value=b"v" * 900_000)
        self.client.Compact(revision=self.client.Put(key=b"other").header.revision, physical=True)
        events = 0
        while events < 30:
            events += len(json.loads(responses.readline())["result"]["events"])

    def test_large_event_for_many_streams(self):
        streams = self.watchers(400, b"config")
        self.client.Put(key=b"config", value=b"v" * 900_000)
        self.assertEqual([len(next(stream).events) for stream in streams], [1] * 400)

    def test_large_read_beside_streams_that_are_not_read(self):
        for stream in self.watchers(100, b"busy"):
            self.addCleanup(stream.cancel)
        self.wait_for([start(self.client, "KV/Put", rpc.pb.PutRequest(key=b"busy", value=b"v" * 10_000)) for _ in range(100)])
        self.client.Put(key=b"large", value=b"v" * 900_000)
        self.assertEqual(len(self.client.Range(key=b"large").kvs[0].value), 900_000)

    def test_many_streams_are_cancelled_at_once(self):
        survivor, *others = self.watchers(1500, b"k")
        for stream in others:
            stream.cancel()
        self.client.Put(key=b"k")
        self.assertTrue(next(survivor).events)

    def test_backups_of_one_connection(self):
        backups = [open_stream(self.client, "Maintenance/Snapshot", rpc.pb.SnapshotRequest(), rpc.pb.SnapshotResponse) for _ in range(40)]
        self.assertTrue(all(list(backup) for backup in backups))


class AtAMember(WithoutTheProxy):
    def test_writes_whose_answers_are_large(self):
        self.client.Put(key=b"k", value=b"v" * 1_000_000)
        self.wait_for([start(self.client, "KV/Put", rpc.pb.PutRequest(key=b"k", ignore_value=True, prev_kv=True)) for _ in range(350)])

    def test_connections_of_one_host_with_few_descriptors(self):
        server = self.start_server(prefix=["prlimit", "--nofile=1024"])
        connections = [http.client.HTTPConnection("127.0.0.1", server.client_port, timeout=TIMEOUT) for _ in range(850)]
        for connection in connections:
            self.addCleanup(connection.close)
            connection.request("GET", "/version")
            self.assertIn(b"etcdserver", connection.getresponse().read())

    def test_burst_of_more_connections_than_descriptors(self):
        server = self.start_server(prefix=["prlimit", "--nofile=400"])
        connections = [socket.create_connection(("127.0.0.1", server.client_port), TIMEOUT) for _ in range(300)]
        for connection in connections:
            self.addCleanup(connection.close)
            connection.sendall(b"GET /version HTTP/1.0\r\n\r\n")
        for connection in connections:
            self.assertIn(b" 200 ", connection.recv(100))
            connection.close()


class ThroughTheProxy(Loads):
    def open_port(self, *flags):
        server = self.start_server()
        proxy = Proxy(server.url, f"--data-dir={server.folder}/proxy", *flags, binary=self.binary)
        self.addCleanup(proxy.output.close)
        self.addCleanup(proxy.process.wait)
        self.addCleanup(proxy.process.kill)
        harness_wait(lambda: harness.listens(proxy.client_port), TIMEOUT, proxy.log)
        return proxy


class AtAFarFollower(WithoutTheProxy):
    def open_port(self):
        # A request times out after 5 s plus two election timeouts, which 200 MB can exceed on a busy machine.
        patience = ["--election-timeout=20000"] * ("large_puts" in self._testMethodName)
        self.cluster = Cluster(*[self.binary] * 3, flags=FLAGS + patience)
        for member in self.cluster.members:
            port, = harness.free_ports(1)
            member.flags = [f"--listen-peer-urls=http://127.0.0.1:{port}"]
            self.addCleanup(Relay(member.peer_port, port, 0.05).close)
        self.addCleanup(self.cluster.close)
        return self.cluster.start().followers()[0]

    def test_many_leases_are_renewed_at_once(self):
        client, leases = self.client, range(1, 2401)
        self.wait_for([start(client, "Lease/LeaseGrant", rpc.pb.LeaseGrantRequest(ID=n, TTL=600)) for n in leases])
        streams = [open_stream(client, "Lease/LeaseKeepAlive", rpc.pb.LeaseKeepAliveRequest(ID=n), rpc.pb.LeaseKeepAliveResponse)
                   for n in leases]
        self.assertEqual({next(stream).TTL for stream in streams}, {600})

    def test_the_follower_allows_more_than_the_leader(self):
        self.port.stop()
        self.port.start("--max-txn-ops=10000", "--max-request-bytes=20000000").wait_ready()
        client = self.connect(self.port)
        client.Txn(success=[{"request_put": {"key": b"%d" % n}} for n in range(2000)])
        self.wait_for([start(client, "KV/Put", rpc.pb.PutRequest(key=b"k", value=b"v" * 18_000_000))])


class HoldfastWithLittleMemory(Case, unittest.TestCase):
    """The clients need several times the budget. etcd has none."""
    binary = harness.HOLDFAST
    FLAG = "--limit-client-memory=67108864"

    def test_large_puts_of_many_clients(self):
        server = self.start_server(self.FLAG)
        clients = [self.connect(server) for _ in range(200)]
        self.wait_for([start(client, "KV/Put", rpc.pb.PutRequest(key=b"k", value=b"v" * 1_400_000)) for client in clients])

    def test_interleaved_large_puts_of_many_clients(self):
        server = self.start_server(self.FLAG)
        clients = [self.connect(server) for _ in range(40)]
        self.wait_for([start(client, "KV/Put", rpc.pb.PutRequest(key=b"k", value=b"v" * 1_000_000)) for client in clients * 10])

    def test_large_puts_that_go_on(self):
        server = self.start_server(self.FLAG, "--quota-backend-bytes=8000000000")
        refused = rpc.pb.TxnRequest(compare=[{"key": b"k", "target": "VERSION", "version": 1}],
                                    success=[{"request_put": {"key": b"k", "value": b"v" * 1_000_000}}])
        end = time.monotonic() + 15  # longer than a connection may wait without progress

        def write(client):
            while time.monotonic() < end:
                self.wait_for([start(client, "KV/Txn", refused) for _ in range(6)])
        with concurrent.futures.ThreadPoolExecutor(60) as threads:
            list(threads.map(write, [self.connect(server) for _ in range(30)] * 2))

    def test_a_large_put_of_each_of_a_thousand_clients(self):
        server = self.start_server(self.FLAG)
        clients = [self.connect(server) for _ in range(1000)]
        self.wait_for([start(client, "KV/Put", rpc.pb.PutRequest(key=b"k", value=b"v" * 400_000)) for client in clients])

    def test_many_large_responses_of_each_kind(self):
        client = self.connect(self.start_server(self.FLAG, "--limit-connection-memory=134217728"))
        client.LeaseGrant(ID=7, TTL=600)
        for n in range(600):
            client.Put(key=b"old/%d" % n, value=b"v" * 400_000)
        client.Put(key=b"election/" + b"k" * 400_000, lease=7)
        get = {"request_range": {"key": b"old/0"}}
        swap = rpc.pb.TxnRequest(compare=[{"key": b"old/0"}], success=[{"request_put": {"key": b"k"}}], failure=[get])
        self.wait_for([start(client, "KV/Txn", swap) for _ in range(600)])
        self.wait_for([start(client, "Lease/LeaseTimeToLive", rpc.pb.LeaseTimeToLiveRequest(ID=7, keys=True)) for _ in range(600)])
        leader = client.channel.unary_unary("/v3electionpb.Election/Leader")
        self.wait_for([leader.future(b"\x0a\x08election", TIMEOUT) for _ in range(600)])
        chunks = [open_stream(client, "KV/RangeStream", rpc.pb.RangeRequest(key=b"old/0"), rpc.pb.RangeStreamResponse)
                  for _ in range(600)]
        with concurrent.futures.ThreadPoolExecutor(600) as threads:
            self.assertEqual(set(threads.map(lambda stream: len(list(stream)), chunks)), {1})
        self.wait_for([start(client, "KV/Put", rpc.pb.PutRequest(key=b"old/%d" % n, prev_kv=True)) for n in range(600)])

    def test_a_large_answer_for_each_of_many_clients_behind_a_long_link(self):
        server = self.start_server(self.FLAG)
        client = self.connect(server)
        client.LeaseGrant(ID=7, TTL=600)
        for n in range(3):
            client.Put(key=b"%d" % n * 1_000_000, lease=7)
        link = types.SimpleNamespace(client_port=harness.free_ports(1)[0])
        self.addCleanup(Relay(link.client_port, server.client_port, 0.6).close)
        clients = [self.connect(link) for _ in range(24)]
        request = rpc.pb.LeaseTimeToLiveRequest(ID=7, keys=True)
        self.wait_for([start(each, "Lease/LeaseTimeToLive", request) for each in clients])

    def test_streams_with_large_windows_that_are_read_one_after_the_other(self):
        self.test_streams_that_are_read_one_after_the_other(window=3 << 20)

    def test_streams_that_are_read_one_after_the_other(self, window=65535):
        server = self.start_server(self.FLAG)
        client = self.connect(server, **{"grpc.http2.lookahead_bytes": window})
        for n in range(6):
            client.Put(key=b"k%d" % n, value=b"v" * 1_000_000)
        request = rpc.pb.RangeRequest(key=b"k", range_end=b"l")
        self.addCleanup(server.process.send_signal, signal.SIGCONT)
        server.process.send_signal(signal.SIGSTOP)  # so that they arrive together
        streams = [open_stream(client, "KV/RangeStream", request, rpc.pb.RangeStreamResponse) for _ in range(100)]
        server.process.send_signal(signal.SIGCONT)
        for stream in streams:
            self.assertEqual(sum(len(chunk.range_response.kvs) for chunk in stream), 6)
            # Half of the budget and two chunks. From three quarters on, a client that pauses for a second is closed.
            self.assertLess(metric(server.url + "/metrics", 'holdfast_connections_memory_bytes{port="client"}'), 39 << 20)

    def test_large_lists_through_the_proxy(self):
        proxy = ThroughTheProxy.open_port(self, self.FLAG)
        clients = [self.connect(proxy) for _ in range(6)]
        for n, client in enumerate(clients * 5):
            client.Put(key=b"k%d" % n, value=b"v" * 1_000_000)
        self.wait_for([start(client, "KV/Range", rpc.pb.RangeRequest(key=b"k", range_end=b"l")) for client in clients])


for name, binary in ("Holdfast", harness.HOLDFAST), ("Etcd", harness.ETCD_37):
    for case in AtAMember, ThroughTheProxy, AtAFarFollower:
        globals()[name + case.__name__] = type(name + case.__name__, (case, unittest.TestCase), {"binary": binary})

"""Tests `holdfast grpc-proxy`, except for watches. PRX-03 PRX-04"""
import gzip
import hashlib
import json
import socket
import ssl
import subprocess
import tempfile
import urllib.request

import harness
import rpc
from authority import Authority
from proxy_harness import TIMEOUT, ProxyCase, Stream, metric, page

if rpc.available:
    import v3election_pb2
    import v3lock_pb2
    from rpc import grpc, pb


class ProxyTest(ProxyCase):
    def cached(self, metadata=None):
        return self.client.answer("Range", pb.RangeRequest(key=b"k", serializable=True), metadata)

    def server_requests(self, method):
        return metric(self.server.url + "/metrics", f'grpc_server_msg_received_total{{[^}}]*"{method}"[^}}]*}}')

    def is_answered_by_proxy(self, read):
        before = self.server_requests("Range") + self.server_requests("Txn")
        read()
        return self.server_requests("Range") + self.server_requests("Txn") == before

    def keep_alive(self, leases, metadata=None):
        stream = Stream(self.client, "/etcdserverpb.Lease/LeaseKeepAlive", pb.LeaseKeepAliveResponse, metadata)
        self.addCleanup(stream.close)
        for lease in leases:
            stream.requests.put(pb.LeaseKeepAliveRequest(ID=lease))
        return stream

    def test_cache(self):  # PRX-05
        self.start()
        self.client.LeaseGrant(ID=1, TTL=600)
        nested = {"request_txn": {"success": [{"request_put": {"key": b"k", "value": b"2", "lease": 1}}]}}
        for write in (lambda: self.client.Put(key=b"k", value=b"1"),
                      lambda: self.client.DeleteRange(key=b"a", range_end=b"\0"),
                      lambda: self.client.Txn(success=[nested]), lambda: self.client.LeaseRevoke(ID=1)):
            self.eventually(lambda: self.is_answered_by_proxy(self.cached))
            write()
            self.assertEqual(self.cached(), self.direct.answer("Range", pb.RangeRequest(key=b"k")))
        self.direct.Put(key=b"k", value=b"behind its back")
        self.assertEqual(self.client.Range(key=b"k").kvs[0].value, b"behind its back")
        self.assertGreaterEqual(self.proxy.metric("cache_hits"), 4)

    def test_users_do_not_share_the_cache_or_the_log(self):  # PRX-11
        self.start("--experimental-enable-grpc-logging")
        self.client.Put(key=b"k", value=b"secret")
        root, ann, bob = self.enable_auth()
        self.assertIn("secret", self.cached(ann))
        reads = self.server_requests("Range")
        self.eventually(lambda: "secret" in self.cached(ann) and self.proxy.metric("cache_hits") > 0)
        self.assertEqual(self.server_requests("Range") - reads, self.proxy.metric("cache_misses") - 1)
        self.assertIn("permission denied", self.cached(bob))
        self.assertIn("user name is empty", self.cached())
        self.direct.call("UserRevokeRole", pb.AuthUserRevokeRoleRequest(name="ann", role="k"), metadata=root)
        self.assertIn("permission denied", self.cached(ann))
        self.client.call("UserGrantRole", pb.AuthUserGrantRoleRequest(user="ann", role="k"), metadata=root)
        log = self.proxy.wait_for(r'{\"user\":\"ann\",\"role\":\"k\"}').wait_for("UserGrantRole").log()
        for secret in (r'\"pw\"', root[0][1]):
            self.assertNotIn(secret, log)
        self.eventually(lambda: page(self.proxy.url + "/proxy/health")[0] == 200)

    def test_anonymous_reads_end_when_a_member_enables_auth(self):  # PRX-05
        self.start("--namespace=ns/")
        self.direct.UserAdd(name="root", password="pw")
        self.direct.UserGrantRole(user="root", role="root")
        self.eventually(lambda: self.is_answered_by_proxy(self.cached))
        self.direct.AuthEnable()
        self.eventually(lambda: metric(self.server.url + "/metrics", "etcd_debugging_mvcc_watcher_total") == 0)
        self.assertIn("user name is empty", self.cached())

    def test_revocation_ends_waiting_calls_and_streams(self):  # ELC-06
        self.start()
        root, _, bob = self.enable_auth()

        def as_root(method, **fields):
            return self.direct.call(method, getattr(pb, rpc.REQUESTS[method])(**fields), metadata=root)

        def start(path, request):
            return self.direct.channel.unary_stream(path)(request.SerializeToString(), timeout=TIMEOUT, metadata=bob)
        as_root("RoleAdd", name="holdfast:backup")
        as_root("RoleGrantPermission", name="holdfast:backup", perm={"permType": "READWRITE", "key": b"e/", "range_end": b"e0"})
        as_root("UserGrantRole", user="bob", role="holdfast:backup")
        as_root("LeaseGrant", ID=1, TTL=600)
        as_root("Put", key=b"e/holder")
        for number in range(24):  # more than the connection's buffers take
            as_root("Put", key=b"%d" % number, value=bytes(1 << 20))
        lock = self.direct.channel.unary_unary("/v3lockpb.Lock/Lock").future(
            v3lock_pb2.LockRequest(name=b"e", lease=1).SerializeToString(), timeout=TIMEOUT, metadata=bob)
        streams = [start("/v3electionpb.Election/Observe", v3election_pb2.LeaderRequest(name=b"e")),
                   start("/etcdserverpb.Maintenance/Snapshot", pb.SnapshotRequest())]
        for stream in streams:
            next(stream)
        self.eventually(lambda: metric(self.server.url + "/metrics", "etcd_debugging_mvcc_watcher_total") == 2)
        as_root("UserRevokeRole", name="bob", role="holdfast:backup")
        self.assertRaisesRegex(grpc.RpcError, "permission denied", lock.result)
        for stream, code in zip(streams, ("UNKNOWN", "PERMISSION_DENIED"), strict=True):  # elections have no codes, as in etcd
            self.assertRaisesRegex(grpc.RpcError, f'{code}\\s+details = "etcdserver: permission denied"', list, stream)

    def test_namespace(self):  # PRX-11
        self.start("--namespace=ns/")
        everything = {"key": b"\0", "range_end": b"\0"}
        watch = self.watch_stream()
        watch.create(**everything)
        self.client.LeaseGrant(ID=1, TTL=600)
        self.direct.Put(key=b"outside", lease=1)
        self.client.Put(key=b"k", lease=1)
        self.assertEqual(set(self.server.pairs()), {"ns/k", "outside"})
        self.assertEqual(watch.next().events[0].kv.key, b"k")
        self.assertEqual(self.client.LeaseTimeToLive(ID=1, keys=True).keys, [b"k"])
        streamed = self.client.first("/etcdserverpb.KV/RangeStream", pb.RangeRequest(**everything),
                                     pb.RangeStreamResponse)
        for pairs in (self.client.Range(**everything).kvs, streamed.range_response.kvs,
                      self.client.Txn(success=[{"request_range": everything}]).responses[0].response_range.kvs,
                      self.client.DeleteRange(**everything, prev_kv=True).prev_kvs):
            self.assertEqual([kv.key for kv in pairs], [b"k"])
        self.assertIn("key is not provided", self.client.answer("Put", pb.PutRequest()))

    def test_keep_alives_are_merged_and_survive_a_restart(self):  # PRX-08
        self.start()
        self.client.LeaseGrant(ID=1, TTL=600)
        self.keep_alive([1]).next()
        self.server.kill()
        streams = [self.keep_alive([1, 2] * 10) for _ in range(10)]
        self.eventually(lambda: metric(self.proxy.url + "/proxy/metrics",
                                       r"grpc_server_msg_received\S*KeepAlive\S*") == 201)
        self.server.start()
        for stream in streams:
            stream.requests.put(None)
            self.assertEqual([(r.ID, r.TTL) for r in stream.call], [(1, 600), (2, 0)] * 10)
        self.assertLess(self.server_requests("LeaseKeepAlive"), 20)

    def test_a_refused_keep_alive_ends_only_its_stream(self):
        self.start()
        for lease, key in ((1, b"k"), (2, b"forbidden")):
            self.client.LeaseGrant(ID=lease, TTL=600)
            self.client.Put(key=key, lease=lease)
        _, ann, bob = self.enable_auth()
        allowed = self.keep_alive([1], ann)
        self.assertEqual(allowed.next().TTL, 600)
        for refused in (self.keep_alive([2], ann), self.keep_alive([1], bob)):
            self.assertRaisesRegex(grpc.RpcError, "permission denied", refused.next)
        allowed.requests.put(pb.LeaseKeepAliveRequest(ID=1))
        self.assertEqual(allowed.next().TTL, 600)

    def test_forwards_large_messages(self):
        self.start("--max-send-bytes=1100000")
        for _ in range(8):
            self.client.Put(key=b"k", value=b"x" * 1000000)
        self.assertIn("RESOURCE_EXHAUSTED", self.client.answer("Put", pb.PutRequest(key=b"k", value=b"x" * 1200000)))
        pieces = self.client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=TIMEOUT)
        snapshot = b"".join(pb.SnapshotResponse.FromString(piece).blob for piece in pieces)
        self.assertEqual(hashlib.sha256(snapshot[:-32]).digest(), snapshot[-32:])

    def test_cancellations_end_only_their_own_calls(self):
        def lock():
            request = v3lock_pb2.LockRequest(name=b"lock", lease=self.client.LeaseGrant(TTL=600).ID)
            return self.client.channel.unary_unary("/v3lockpb.Lock/Lock").future(request.SerializeToString())
        self.start()
        lock().result(TIMEOUT)
        waiting, watch = lock(), self.watch_stream()
        watch.create(key=b"k")
        self.eventually(lambda: self.direct.Range(key=b"lock/", range_end=b"lock0").count == 2)

        # The member responds to this many cancelled streams with GOAWAY.
        leaving = self.connect(self.proxy, **{"grpc.use_local_subchannel_pool": 1})
        start = leaving.channel.unary_stream("/etcdserverpb.Watch/Watch", pb.WatchRequest.SerializeToString)
        calls = [start(pb.WatchRequest(create_request={"key": b"%d" % i}), metadata=[("token", str(i))])
                 for i in range(1600)]
        for call in calls:
            next(call)
        leaving.close()
        self.eventually(lambda: metric(self.server.url + "/metrics", "etcd_debugging_mvcc_watcher_total") <= 2)

        revision = self.client.Put(key=b"k").header.revision
        self.assertEqual(watch.revisions_until(revision), [revision])
        self.assertTrue(waiting.cancel())
        self.eventually(lambda: self.direct.Range(key=b"lock/", range_end=b"lock0").count == 1)

    def test_lists_the_proxies_as_members(self):  # PRX-09
        flags = ["--resolver-prefix=proxies", "--resolver-ttl=600"]
        self.start(*flags)
        second, host = self.start_proxy(self.server.url, *flags), socket.gethostname()

        def members(proxy):
            return {(member.name, *member.clientURLs) for member in self.connect(proxy).MemberList().members}
        self.eventually(lambda: members(self.proxy) == {(host, self.proxy.address), (host, second.address)})
        self.assertEqual(json.loads(self.server.pairs()[f"proxies/{second.address}"]),
                         {"Op": 0, "Addr": second.address, "Metadata": f'{{"name":"{host}"}}'})
        second.stop()
        self.eventually(lambda: members(self.proxy) == {(host, self.proxy.address)})
        third = self.start_proxy(f"127.0.0.1:{self.server.client_port}", "--advertise-client-url=",
                                 "--endpoints-auto-sync-interval=50ms", until=f'"endpoints":["{self.server.url}"]')
        self.assertEqual(members(third), {("m", self.server.url)})

    def test_leasing(self):  # CNC-10
        flags = ["--experimental-leasing-prefix=claims/", "--namespace=ns/"]
        self.start(*flags)
        writer = self.connect(self.start_proxy(self.server.url, *flags))
        for key in (b"k", b"other"):
            writer.Put(key=key, value=b"old")
            self.eventually(lambda: self.is_answered_by_proxy(lambda: self.client.Range(key=key)))
        self.assertIn("ns/claims/k", self.server.pairs())
        writer.Put(key=b"k", value=b"new")
        self.assertEqual(self.client.Range(key=b"k").kvs[0].value, b"new")
        _, _, bob = self.enable_auth()
        self.assertIn("permission denied", self.client.answer("Range", pb.RangeRequest(key=b"other"), bob))
        self.eventually(lambda: "user name is empty" in self.client.answer("Range", pb.RangeRequest(key=b"other")))

    def test_ordering(self):  # CNC-08
        self.start()
        behind = harness.Server(harness.HOLDFAST)  # stands for a member that is cut off
        self.addCleanup(behind.close)
        self.direct.Put(key=b"k")
        endpoints, flag = f"{self.server.url},{behind.url}", "--experimental-serializable-ordering"
        self.start_proxy(behind.url, flag, until="waiting for linearized read").stop()
        self.client = self.connect(self.start_proxy(endpoints, flag))
        self.cached()
        self.client.Put(key=b"other")
        self.assertEqual(self.client.Range(key=b"k", serializable=True).header.revision, 3)
        behind.start()
        self.server.kill()
        self.assertIn("no cluster members have a revision higher",
                      self.client.answer("Range", pb.RangeRequest(key=b"other", serializable=True)))

    def test_pages(self):  # PRX-10
        extra = f"http://127.0.0.1:{harness.free_ports(1)[0]}"
        self.start(f"--metrics-addr={extra}")
        self.client.Put(key=b"/private/key")
        self.eventually(lambda: "/private/" in page(self.server.url + "/metrics")[1])
        for url in (self.proxy.url, extra):
            for path in ("/health", "/proxy/health"):
                self.eventually(lambda: page(url + path) == (200, '{"health":"true","reason":""}'))
            self.assertIn("etcd_server_has_leader 1", page(url + "/metrics")[1])
            self.assertNotRegex(page(url + "/metrics")[1], '/private/|client="')
            self.assertNotIn("etcd_server_has_leader", page(url + "/proxy/metrics")[1])
            self.assertEqual(page(url + "/debug/pprof/")[0], 404)
        profile = self.start_proxy(self.server.url, "--enable-pprof").url + "/debug/pprof/profile?seconds=1"
        with urllib.request.urlopen(profile, timeout=TIMEOUT) as response:
            self.assertIn(b"nanoseconds", gzip.decompress(response.read()))
        self.server.kill()
        self.assertEqual(page(extra + "/health"),
                         (503, '{"health":"false","reason":"GET ERROR:context deadline exceeded"}\n'))
        self.assertEqual(page(extra + "/metrics")[0], 500)

    def test_stops_with_open_calls(self):
        self.start()
        watch = self.watch_stream()
        watch.create(key=b"k")
        self.keep_alive([1]).next()
        self.server.kill()
        put = self.client.channel.unary_unary("/etcdserverpb.KV/Put").future(b"\n\1k")
        self.proxy.stop()
        self.assertRaises(grpc.RpcError, watch.next)
        self.assertRaises(grpc.RpcError, put.result, TIMEOUT)

    def test_tls_on_both_sides(self):
        ca = Authority()
        self.addCleanup(ca.folder.cleanup)
        (certificate, key), nameless = ca.issue("root"), ca.issue("proxy", subject="/O=proxy")
        serving = [f"--cert-file={certificate}", f"--key-file={key}", f"--trusted-ca-file={ca.certificate}"]
        server, secure = harness.Server(harness.HOLDFAST, *serving), f"127.0.0.1:{harness.free_ports(1)[0]}"
        self.addCleanup(server.close)
        server.listen_urls = f"{server.url},https://{secure}"
        server.start()
        dialling = [f"--cert={nameless[0]}", f"--key={nameless[1]}"]
        self.proxy = self.start_proxy(secure, *serving, *dialling, f"--cacert={ca.certificate}")
        url = f"https://{self.proxy.address}"
        subprocess.run(["etcdctl", f"--endpoints={url}", f"--cacert={ca.certificate}", *dialling,
                        *harness.etcdctl_timeout_flags(True), "put", "k", "v"], check=True, capture_output=True)
        self.assertEqual(server.pairs(), {"k": "v"})
        context = ssl.create_default_context(cafile=ca.certificate)
        self.assertRaises(OSError, page, url + "/metrics", context)
        context.load_cert_chain(certificate, key)
        self.assertEqual(page(url + "/metrics", context)[0], 200)
        self.assertEqual(page(self.start_proxy(secure, *dialling).url + "/health")[0], 503)

        directory = self.enterContext(tempfile.TemporaryDirectory())
        self.proxy = self.start_proxy(secure, *dialling, "--insecure-skip-tls-verify", "--auto-tls",
                                      f"--data-dir={directory}")
        context = ssl.create_default_context(cafile=f"{directory}/fixtures/proxy/cert.pem")
        self.eventually(lambda: page(f"https://{self.proxy.address}/health", context)[0] == 200)
        self.expect_refusal("cert has non empty Common Name (root)", f"--cert={certificate}", f"--key={key}")

    def expect_refusal(self, text, *flags):
        result = subprocess.run([harness.HOLDFAST, "grpc-proxy", "start", "--listen-addr=127.0.0.1:0", *flags],
                                capture_output=True, text=True, timeout=TIMEOUT)
        self.assertEqual(result.returncode, 1, result.stderr)
        self.assertIn(text, result.stderr)

    def test_refuses_what_cannot_work(self):
        self.expect_refusal("invalid resolver-ttl 0", "--resolver-prefix=p")
        self.expect_refusal("invalid resolver-prefix", "--resolver-ttl=1")
        self.expect_refusal("is greater than max version", "--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2")
        self.expect_refusal("need --cert-file", "--trusted-ca-file=ca.pem", "--auto-tls")
        self.expect_refusal("isn't host:port", "--endpoints=nothing")
        self.expect_refusal("missing.pem", "--cacert=missing.pem")
        self.expect_refusal("missing port", "--listen-addr=nothing")

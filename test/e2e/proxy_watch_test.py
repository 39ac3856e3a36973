"""Tests watches through `holdfast grpc-proxy`. PRX-06 MET-36"""
import concurrent.futures
import random

import harness
import rpc
from cluster_harness import Cluster
from proxy_harness import ProxyCase, metric

if rpc.available:
    from rpc import grpc, pb


class ProxyWatchTest(ProxyCase):
    def expect_server_watchers(self, count):
        self.eventually(lambda: metric(self.server.url + "/metrics", "etcd_debugging_mvcc_watcher_total") == count)

    def put(self, value=b"", metadata=None):
        return self.client.call("Put", pb.PutRequest(key=b"k", value=value), metadata=metadata).header.revision

    def test_ten_thousand_equal_watchers_cost_the_server_one(self):
        self.start()
        streams = [self.watch_stream() for _ in range(10)]
        for stream in streams * 1000:
            stream.send(create_request={"key": b"k"})
        for stream in streams:
            self.assertEqual([stream.next().watch_id for _ in range(1000)], list(range(1000)))
        self.expect_server_watchers(1)
        self.assertEqual(self.proxy.metric("watchers_coalescing"), 9999)
        self.put(b"v")
        for stream in streams:
            responses = [stream.next() for _ in range(1000)]
            self.assertEqual({(r.watch_id, r.events[0].kv.value) for r in responses}, {(i, b"v") for i in range(1000)})
            stream.close()
        self.expect_server_watchers(0)
        self.assertEqual(self.proxy.metric("watchers_coalescing"), 0)

    def test_answers_like_a_member(self):
        self.start()
        for value in (b"2", b"3", b"4"):
            self.put(value)
        self.client.DeleteRange(key=b"k")
        self.client.Compact(revision=3)
        member, proxy = self.watch_stream(client=self.direct), self.watch_stream()
        creations = [({}, 1), ({"watch_id": 1}, 1), ({"watch_id": 1}, 1), ({"range_end": b"a"}, 1),
                     ({"start_revision": -1}, 1), ({"start_revision": 3}, 2),
                     ({"start_revision": 4, "prev_kv": True}, 2),
                     ({"start_revision": 3, "filters": ["NOPUT"]}, 2), ({"start_revision": 2}, 2)]
        requests = [({"create_request": {"key": b"k", **fields}}, responses) for fields, responses in creations]
        requests += [({"cancel_request": {"watch_id": 99}}, 0), ({}, 0), ({"cancel_request": {"watch_id": 1}}, 1)]
        for request, responses in requests:
            for stream in (member, proxy):
                stream.send(**request)
            for _ in range(responses):
                self.assertEqual(proxy.next(), member.next(), request)
        self.assertIn("too large", proxy.create(key=b"k" * 1600000).cancel_reason)

    def test_watchers_that_join_during_writes_miss_nothing(self):
        self.start(server_flags=["--unsafe-no-fsync"])
        last, chance, watchers = 600, random.Random(1), []
        with concurrent.futures.ThreadPoolExecutor() as pool:
            writes = pool.submit(lambda: [self.put() for _ in range(2, last)])
            for _ in range(40):
                stream, start = self.watch_stream(), chance.choice([0, chance.randrange(2, last)])
                created = stream.create(key=b"k", start_revision=start)
                watchers.append((stream, start or created.header.revision + 1))
            writes.result()
        self.put()
        for stream, start in watchers:
            self.assertEqual(stream.revisions_until(last), list(range(start, last + 1)))
        self.expect_server_watchers(1)

    def test_a_client_that_does_not_read_catches_up_or_learns_of_the_compaction(self):
        self.start("--limit-client-memory=32000000", server_flags=["--unsafe-no-fsync"])
        small_window = self.connect(self.proxy, **{"grpc.http2.bdp_probe": 0})
        fast, slow, late = self.watch_stream(), *(self.watch_stream(client=small_window) for _ in range(2))
        for stream in (fast, slow, late):
            stream.create(key=b"k")
        for _ in range(40):
            last = self.put(b"x" * 500000)
            self.assertEqual(fast.revisions_until(last), [last])
        self.assertEqual(self.proxy.metric("watchers_coalescing"), 0)
        self.assertEqual(slow.revisions_until(last), list(range(2, last + 1)))
        self.client.Compact(revision=last)
        self.assertEqual(next(r for r in late.call if r.canceled).compact_revision, last)

    def test_fragments_only_for_those_who_ask(self):
        self.start()
        for key in (b"a", b"b", b"c"):
            self.client.Put(key=key, value=b"x" * 1000000)
        whole, split = self.watch_stream(), self.watch_stream()
        for stream in (whole, split):
            stream.create(key=b"a", range_end=b"z", prev_kv=True, fragment=stream is split)
        self.client.DeleteRange(key=b"a", range_end=b"z")
        self.assertEqual([(len(r.events), r.fragment) for r in (whole.next(), split.next(), split.next())],
                         [(3, False), (2, True), (1, False)])

    def test_progress_only_for_those_who_ask(self):
        self.start(server_flags=["--watch-progress-notify-interval=100ms"])
        future, periodic, asking, quiet = (self.watch_stream() for _ in range(4))
        future.create(key=b"f", start_revision=1000)
        for stream in (periodic, asking, quiet):
            stream.create(key=b"k", progress_notify=stream is periodic)
        revision = self.client.Put(key=b"other").header.revision
        self.eventually(lambda: periodic.next().header.revision == revision)
        asking.send(progress_request={})
        response = asking.next()
        self.assertEqual((response.watch_id, response.header.revision), (-1, revision))
        self.put()
        self.assertEqual(len(quiet.next().events), 1)

    def test_each_user_needs_the_permission(self):  # PRX-11 WAT-06
        self.start()
        anonymous = self.watch_stream()
        anonymous.create(key=b"k")
        root, ann, bob = self.enable_auth()
        self.assertRaisesRegex(rpc.grpc.RpcError, "UNAVAILABLE", anonymous.next)  # a client with a password logs in, and resumes
        other, *revoked = (self.watch_stream(metadata) for metadata in (root, ann, self.log_in("ann")))
        revoked.append(self.watch_stream(ann, self.direct))
        for stream in (other, *revoked):
            self.assertFalse(stream.create(key=b"k").canceled)
        self.expect_server_watchers(3)
        self.direct.call("UserRevokeRole", pb.AuthUserRevokeRoleRequest(name="ann", role="k"), metadata=root)
        self.put(b"secret", root)
        for stream in revoked:
            self.assertIn("permission denied", stream.next().cancel_reason)
        self.assertEqual(other.next().events[0].kv.value, b"secret")
        for metadata, reason in ((bob, "permission denied"), (ann, "permission denied"), (None, "user name is empty"),
                                 ([("token", "forged.1")], "invalid auth token")):
            self.assertIn(reason, self.watch_stream(metadata).create(key=b"k").cancel_reason)

    def test_a_watcher_does_not_live_on_the_token_of_its_group(self):  # PRX-07
        self.start()
        root, ann, _ = self.enable_auth()
        streams = [self.watch_stream(ann), self.watch_stream(self.log_in("ann"))]
        for stream in streams:
            stream.create(key=b"k")
        self.expect_server_watchers(1)
        self.direct.call("UserChangePassword", pb.AuthUserChangePasswordRequest(name="ann", password="new"), metadata=root)
        self.put(b"secret", root)
        for stream in streams:
            self.assertRaisesRegex(grpc.RpcError, "(?s)UNAVAILABLE.*invalid auth token", stream.next)

    def test_a_group_outlives_its_member(self):  # PRX-07
        cluster = Cluster(*[harness.HOLDFAST] * 3)
        self.addCleanup(cluster.close)
        cluster.flags = ["--bcrypt-cost=4"]
        members = list(cluster.start().members)
        self.proxy = self.start_proxy(",".join(member.url for member in members))
        self.client = self.connect(self.proxy)
        root, ann, _ = self.enable_auth()
        streams = self.watch_stream(ann), self.watch_stream(self.log_in("ann"))
        for stream in streams:
            stream.create(key=b"k")

        def watching():
            return [m for m in members if metric(m.url + "/metrics", "etcd_debugging_mvcc_watcher_total")]
        self.eventually(lambda: len(watching()) == 1 and self.proxy.metric("watchers_coalescing") == 1)
        members.pop(members.index(watching()[0])).kill()
        self.eventually(lambda: "header" in self.client.answer("Put", pb.PutRequest(key=b"k"), root))
        self.assertEqual([stream.next().events[0].kv.version for stream in streams], [1, 1])

        strict = self.watch_stream(root + [("hasleader", "true")])
        with self.assertRaisesRegex(grpc.RpcError, "no leader"):
            strict.create(key=b"unused")
            members[0].kill()
            strict.next()

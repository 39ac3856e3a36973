"""Tests that large responses arrive completely and add at most 10 MB to the member's memory.

HOLDFAST_KEYS sets the number of small keys. With HOLDFAST_BIN=etcd, the printed figures are etcd's."""
import base64
import contextlib
import json
import os
import sys
import threading
import unittest

import harness
import rpc
from gateway_test import Gateway, Stream, WebSocket, b64

KEYS = int(os.environ.get("HOLDFAST_KEYS", 30_000))
ALL = {"key": b"k", "range_end": b"l"}
TIMEOUT = 200
# Large values follow small ones, which makes RangeStream's chunks large.
PAIRS = [(b"k%07d" % i, b"%08d" % (i * 7919 % KEYS) * 64) for i in range(KEYS)]
PAIRS += [(b"kz%02d" % i, b"%02d" % i * 500_000) for i in range(15)]


def pairs_of(kvs):
    return [(kv.key, kv.value) for kv in kvs]


def pairs_of_json(kvs):
    return [(base64.b64decode(kv["key"]), base64.b64decode(kv["value"])) for kv in kvs]


@unittest.skipUnless(rpc.available, "protoc or grpcio is not installed")
class LargeAnswers(unittest.TestCase):
    """PAIRS exist at revision `full`, and are deleted by the next one."""

    @classmethod
    def setUpClass(cls):
        # Otherwise jemalloc keeps freed pages for some seconds, and the figures depend on the machine's speed.
        environment = {"MALLOC_CONF": os.environ.get("MALLOC_CONF", "dirty_decay_ms:0")}
        cls.server = harness.Server(harness.HOLDFAST, "--max-txn-ops=1000", "--snapshot-count=10",
                                    environment=environment).start()
        cls.addClassCleanup(cls.server.close)
        client = rpc.Client(f"127.0.0.1:{cls.server.client_port}")
        for batch in [PAIRS[i:min(i + 1000, KEYS)] for i in range(0, KEYS, 1000)] + [[pair] for pair in PAIRS[KEYS:]]:
            puts = [{"request_put": {"key": key, "value": value}} for key, value in batch]
            cls.full = client.call("Txn", rpc.pb.TxnRequest(success=puts), TIMEOUT).header.revision
        cls.deleted = client.call("DeleteRange", rpc.pb.DeleteRangeRequest(**ALL, prev_kv=True), TIMEOUT)
        client.close()

    def setUp(self):
        """Restarts the member, because memory that it has freed would hide what a response takes."""
        self.server.stop()
        self.server.start(TIMEOUT)
        self.client = rpc.Client(f"127.0.0.1:{self.server.client_port}", **{"grpc.use_local_subchannel_pool": 1})
        self.addCleanup(self.client.close)
        self.client.call("Put", rpc.pb.PutRequest(key=b"ready"), TIMEOUT)

    @contextlib.contextmanager
    def little_memory(self):
        samples, over = [self.server.memory()], threading.Event()

        def sample():
            while not over.wait(0.005):
                samples.append(self.server.memory())

        sampler = threading.Thread(target=sample)
        sampler.start()
        try:
            yield
        finally:
            over.set()
            sampler.join()
        added = (max(samples) - samples[0]) / 1e6
        print(f"+{added:.1f} MB ", end="", file=sys.stderr)
        self.assertLess(added, 10)

    def call(self, method, request):
        with self.little_memory():
            return self.client.call(method, request, TIMEOUT)

    def stream(self, path, request, response):
        responses = self.client.channel.stream_stream(path, type(request).SerializeToString, response.FromString)(
            iter([request]), timeout=TIMEOUT)
        self.addCleanup(responses.cancel)
        return responses

    def assert_pairs(self, pairs, expected=PAIRS):
        self.assertEqual(len(pairs), len(expected))
        self.assertTrue(pairs == expected)  # a difference would be too long to print

    def test_range(self):  # KV-04 KV-05
        response = self.call("Range", rpc.pb.RangeRequest(**ALL, revision=self.full, limit=len(PAIRS) - 1))
        self.assert_pairs(pairs_of(response.kvs), PAIRS[:-1])
        self.assertEqual((response.more, response.count), (True, len(PAIRS)))

    def test_sorted_range(self):  # KV-10
        request = rpc.pb.RangeRequest(**ALL, revision=self.full, sort_target="VALUE", sort_order="DESCEND")
        self.assert_pairs(pairs_of(self.call("Range", request).kvs), sorted(PAIRS, key=lambda p: p[1], reverse=True))

    def test_txn(self):
        read = {"request_range": {**ALL, "revision": self.full}}
        for operations in [read], [{"request_put": {"key": b"other"}}, read]:
            response = self.call("Txn", rpc.pb.TxnRequest(success=operations))
            self.assert_pairs(pairs_of(response.responses[-1].response_range.kvs))

    def test_deleted_pairs(self):  # KV-26
        self.assert_pairs(pairs_of(self.deleted.prev_kvs))
        self.assertEqual(self.deleted.deleted, len(PAIRS))

    def test_range_stream(self):  # RS-01
        with self.little_memory():
            chunks = list(self.stream("/etcdserverpb.KV/RangeStream", rpc.pb.RangeRequest(**ALL, revision=self.full),
                                      rpc.pb.RangeStreamResponse))
        self.assert_pairs(pairs_of(kv for chunk in chunks for kv in chunk.range_response.kvs))
        self.assertEqual(chunks[-1].range_response.count, len(PAIRS))

    def test_json(self):  # GW-01
        with self.little_memory():
            status, body, _ = Gateway(self.server).request(
                "/v3/kv/range", json.dumps({"key": b64("k"), "range_end": b64("l"), "revision": self.full}))
        self.assertEqual(status, 200)
        self.assert_pairs(pairs_of_json(json.loads(body)["kvs"]))

    def test_watch_of_the_past(self):  # WAT-09 WAT-13
        request = rpc.pb.WatchRequest(create_request={**ALL, "start_revision": 1, "prev_kv": True})
        events = []
        with self.little_memory():
            responses = self.stream("/etcdserverpb.Watch/Watch", request, rpc.pb.WatchResponse)
            while len(events) <= len(PAIRS):
                events += next(responses).events
        self.assert_pairs(pairs_of(event.kv for event in events[:len(PAIRS)]))
        self.assert_pairs(pairs_of(event.prev_kv for event in events[len(PAIRS):]))

    def check_json_watch(self, send, receive):
        with self.little_memory():
            send({"create_request": {"key": b64("k"), "range_end": b64("l"), "start_revision": self.full + 1,
                                     "prev_kv": True}})
            self.assertTrue(receive()["result"]["created"])
            events = receive()["result"]["events"]
        self.assertEqual({event["type"] for event in events}, {"DELETE"})
        self.assert_pairs(pairs_of_json(event["prev_kv"] for event in events))
        send({"cancel_request": {}})
        self.assertTrue(receive()["result"]["canceled"])

    def test_json_watch(self):
        with contextlib.closing(Stream(Gateway(self.server), "/v3/watch")) as stream:
            self.check_json_watch(stream.send, stream.line)

    def test_websocket_watch(self):  # GW-10
        with contextlib.closing(WebSocket(Gateway(self.server), "/v3/watch")) as s:
            self.check_json_watch(lambda message: s.send(json.dumps(message)), lambda: json.loads(s.receive()[1]))

    def test_snapshot(self):  # MNT-08
        with self.little_memory():
            size = sum(len(response.blob) for response in self.stream(
                "/etcdserverpb.Maintenance/Snapshot", rpc.pb.SnapshotRequest(), rpc.pb.SnapshotResponse))
        self.assertGreater(size, sum(len(value) for _, value in PAIRS))

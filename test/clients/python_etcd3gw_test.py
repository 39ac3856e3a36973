"""Runs OpenStack's etcd3gw, which uses the JSON gateway and takes each HTTP chunk of a watch for one message. WAT-01 KV-20"""
import base64
import os
import queue
import sys
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "e2e"))
import harness  # noqa: E402

try:
    import etcd3gw.watch
except ImportError:
    etcd3gw = None


@unittest.skipUnless(etcd3gw and harness.have("etcdctl"), "etcd3gw or etcdctl is not installed")
class Etcd3Gateway(unittest.TestCase):
    def setUp(self):
        self.server = harness.Server(harness.HOLDFAST).start()
        self.addCleanup(self.server.close)
        self.client = etcd3gw.Etcd3Client(host="127.0.0.1", port=self.server.client_port, api_path="/v3/")

    def watch(self):
        events = queue.Queue()
        self.addCleanup(etcd3gw.watch.Watcher(self.client, "k/", events.put, range_end="k0", prev_kv=True, start_revision=1).stop)
        return events

    def test_messages_above_each_size_threshold(self):
        live, expected = self.watch(), []
        for count, size in (1, 100), (2, 70_000), (2, 600_000), (4, 1_400_000), (1100, 1200):
            pairs = [(b"k/%04d" % n, os.urandom(size)) for n in range(count)]
            for key, value in pairs:
                self.client.put(key, value)
            self.assertTrue([(pair["key"], value) for value, pair in self.client.get_prefix("k/")] == pairs, size)
            self.client.delete_prefix("k/")
            expected += pairs * 2  # the puts, and the previous values of the deletes
        for events in live, self.watch():
            for key, value in expected:
                event = events.get(timeout=60)
                found = base64.b64decode(event["prev_kv"]["value"]) if "prev_kv" in event else event["kv"]["value"]
                self.assertTrue((event["kv"]["key"], found) == (key, value), (key, len(value)))

    def test_leases_and_locks(self):
        lease = self.client.lease(1000)
        self.assertTrue(self.client.create("a", "1", lease=lease))
        self.assertEqual((lease.refresh(), lease.keys()), (1000, [b"a"]))
        lease.revoke()
        self.assertEqual(self.client.get("a"), [])
        with self.client.lock("lock", ttl=1000):
            self.assertFalse(self.client.lock("lock", ttl=1000).acquire())

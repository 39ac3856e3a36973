"""Tests --learner-serves-clients. GEN-08"""
import queue
import unittest

import harness
import rpc
from cluster_harness import Cluster, Member, harness_wait


@unittest.skipUnless(harness.have("etcdctl") and rpc.available, "etcdctl or gRPC for Python is not installed")
class ServingLearner(unittest.TestCase):
    def setUp(self):
        cluster = Cluster(harness.HOLDFAST)
        self.addCleanup(cluster.close)
        self.voter, = cluster.start().members
        self.learner = Member(cluster, "m2", harness.HOLDFAST)
        cluster.members.append(self.learner)
        self.voter.etcdctl("member", "add", "m2", "--learner", f"--peer-urls={self.learner.peer_url}")
        self.learner.start("--learner-serves-clients", state="existing").wait_ready()

    def test_reads_writes_and_keeps_leases(self):
        self.voter.put("k", "from the voter")
        self.assertEqual(self.learner.get("k"), "from the voter")
        lease = f"{self.learner.json('lease', 'grant', '600')['ID']:x}"
        self.learner.etcdctl("put", "k", "from the learner", f"--lease={lease}")
        self.learner.etcdctl("lease", "keep-alive", "--once", lease)
        self.assertEqual(self.voter.get("k"), "from the learner")
        self.assertTrue(self.learner.status()["isLearner"])

    def test_a_watch_that_requires_a_leader_ends_without_one(self):
        pb, requests = rpc.pb, queue.SimpleQueue()
        self.addCleanup(requests.put, None)
        requests.put(pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b"k")).SerializeToString())
        with rpc.grpc.insecure_channel(f"127.0.0.1:{self.learner.client_port}", [("grpc.enable_http_proxy", 0)]) as channel:
            watch = channel.stream_stream("/etcdserverpb.Watch/Watch", response_deserializer=pb.WatchResponse.FromString)(
                iter(requests.get, None), metadata=[("hasleader", "true")], timeout=60)
            self.assertTrue(next(watch).created)
            self.voter.put("k", "v")
            self.assertEqual(next(watch).events[0].kv.value, b"v")
            self.voter.pause()
            self.assertRaisesRegex(rpc.grpc.RpcError, "no leader", next, watch)
        self.voter.resume()
        harness_wait(lambda: self.learner.etcdctl("get", "k", check=False).returncode == 0, 30, self.learner.log)

"""Checks the relations between metrics on which etcd's standard alerts and dashboard rely. etcd runs the same cases."""
import contextlib
import queue
import unittest

import harness
import metrics_test
import rpc
from cluster_harness import Cluster
from monitor_case import TIMEOUT, MonitorCase

FAULTS = {"DataLoss", "DeadlineExceeded", "FailedPrecondition", "Internal", "ResourceExhausted", "Unavailable", "Unknown"}
FAILED_PROPOSALS = "etcd_server_proposals_failed_total"
NEEDS_LEADER = [("hasleader", "true")]


def by_label(member, series, label, **wanted):
    """Returns the values that aren't 0."""
    return {dict(labels)[label]: value for (name, labels), value in metrics_test.scrape(member.url).values.items()
            if name == series and value and wanted.items() <= set(labels)}


def codes(member, method):
    return by_label(member, "grpc_server_handled_total", "grpc_code", grpc_method=method)


def active(member, method):
    started = by_label(member, "grpc_server_started_total", "grpc_method").get(method, 0)
    return started - sum(codes(member, method).values())


@unittest.skipUnless(rpc.available, "needs grpcio and protoc")
class StandardAlerts(MonitorCase):
    binary = harness.HOLDFAST

    def start(self, size, *flags):
        cluster = Cluster(*[self.binary] * size, flags=flags)
        self.addCleanup(cluster.close)
        self.addCleanup(lambda: [member.kill() for member in cluster.members if member.running()])
        return cluster.start()

    def client(self, member):
        return self.enterContext(contextlib.closing(rpc.Client(f"127.0.0.1:{member.client_port}")))

    def streams(self, client, metadata=None):
        """Opens a stream of each kind that the dashboard shows."""
        calls = []
        for path, request in (("Watch/Watch", rpc.pb.WatchRequest(create_request={"key": b"k"})),
                              ("Lease/LeaseKeepAlive", rpc.pb.LeaseKeepAliveRequest(ID=client.LeaseGrant(TTL=600).ID))):
            requests = queue.Queue()
            requests.put(request.SerializeToString())
            self.addCleanup(requests.put, None)
            calls.append(client.channel.stream_stream("/etcdserverpb." + path)(iter(requests.get, None), TIMEOUT, metadata))
            next(calls[-1])
        return calls

    def test_streams_that_the_client_ends_are_no_failures(self):
        member, = self.start(1).members
        client = self.client(member)
        cancelled, _disconnected = self.streams(client), self.streams(client)

        def expect_active(count):
            self.eventually(lambda: {active(member, "Watch"), active(member, "LeaseKeepAlive")}, {count}.__eq__)
        expect_active(2)
        for call in cancelled:
            call.cancel()
        expect_active(1)
        client.close()
        expect_active(0)
        for method in "Watch", "LeaseKeepAlive":
            self.assertEqual(codes(member, method), {"Canceled": 2}, method)

    def test_members_down_then_no_leader(self):
        cluster = self.start(3)
        leader, (first, second) = cluster.leader(), cluster.followers()
        lost, client = first.hex_id(), self.client(leader)
        _streams = self.streams(client, NEEDS_LEADER)

        def failures():
            return by_label(leader, "etcd_network_peer_sent_failures_total", "To").get(lost, 0)
        before = failures()
        first.kill()
        self.eventually(failures, lambda count: count > before + 20)  # the alert needs a rate, not a single failure
        changes = leader.metric("etcd_server_leader_changes_seen_total")
        second.kill()
        self.eventually(lambda: leader.metric("etcd_server_has_leader"), lambda value: value == 0)
        for method in "Watch", "LeaseKeepAlive":
            self.assertEqual(self.eventually(lambda: codes(leader, method), bool), {"Unavailable": 1}, method)
        before = leader.metric(FAILED_PROPOSALS)
        self.assertRaises(rpc.grpc.RpcError, client.call, "Put", rpc.pb.PutRequest(key=b"k"), TIMEOUT)
        self.assertLessEqual(set(self.eventually(lambda: codes(leader, "Put"), bool)), FAULTS)
        self.assertGreater(leader.metric(FAILED_PROPOSALS), before)
        second.start()
        self.eventually(lambda: leader.metric("etcd_server_has_leader"), bool)
        self.eventually(lambda: leader.metric("etcd_server_leader_changes_seen_total"), lambda count: count > changes)

    def test_growth_and_fragmentation(self):
        # By default, free pages don't count, and the fragmentation alert never fires (docs/differences.md).
        member, = self.start(1, *["--quota-like-etcd"] * (self.binary in harness.OURS)).members
        client = self.client(member)

        def expect(accept):
            def sizes():
                client.Put(key=b"other")  # etcd frees pages at a later commit
                client.Hash()  # commits
                return [member.metric(f"etcd_mvcc_db_total_size_in_{name}") for name in ("use_in_bytes", "bytes")]
            self.eventually(sizes, lambda pair: accept(*pair))
        for number in range(200):
            revision = client.Put(key=b"%d" % (number % 40), value=bytes(50_000)).header.revision
        expect(lambda used, total: 10e6 < used <= total < 15e6)
        client.Compact(revision=revision, physical=True)
        expect(lambda used, total: used < total / 2)
        client.Defragment()
        expect(lambda used, total: total / 2 < used <= total < 3e6)


@unittest.skipUnless(harness.ETCD_37, harness.NO_ETCD)
class StandardAlertsOfEtcd(StandardAlerts):
    binary = harness.ETCD_37

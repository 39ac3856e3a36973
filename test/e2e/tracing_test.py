"""Runs members with distributed tracing and a collector. TLS-15 F-090..094"""
import concurrent.futures
import os
import unittest
import urllib.request

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

import harness
import rpc
from cluster_harness import Cluster, harness_wait
from proxy_harness import WatchStream, metric

if rpc.available:
    import otlp_pb2
    from rpc import grpc, pb

CALLER = "00f067aa0ba902b7"


class Collector:
    """Keeps all export requests as bytes."""

    def __init__(self):
        self.requests = []
        self.address = f"127.0.0.1:{harness.free_ports(1)[0]}"
        self.flags = ["--enable-distributed-tracing", f"--distributed-tracing-address={self.address}"]

    def start(self):
        export = grpc.unary_unary_rpc_method_handler(lambda request, _: self.requests.append(request) or b"")
        self.server = grpc.server(concurrent.futures.ThreadPoolExecutor(1), [grpc.method_handlers_generic_handler(
            "opentelemetry.proto.collector.trace.v1.TraceService", {"Export": export})])
        self.server.add_insecure_port(self.address)
        self.server.start()

    def spans(self):
        requests = map(otlp_pb2.ExportTraceServiceRequest.FromString, list(self.requests))
        return [span for request in requests for span in request.resource_spans[0].scope_spans[0].spans]

    def trace(self, trace_id):
        """Waits for the call's span, which is the last. Returns the trace's spans by name."""
        def found():
            return {span.name: span for span in self.spans() if span.trace_id == trace_id}
        harness_wait(lambda: any("/" in name for name in found()), 60, lambda: f"only {list(found())}")
        return found()


def new_trace(flags="01"):
    trace_id = os.urandom(16)
    return trace_id, [("traceparent", f"00-{trace_id.hex()}-{CALLER}-{flags}"), ("tracestate", "vendor=1")]


def attributes(message):
    return {a.key: getattr(a.value, a.value.WhichOneof("value")) for a in message.attributes}


@unittest.skipUnless(rpc.available, "needs protoc and grpcio")
class TracingTest(unittest.TestCase):
    def setUp(self):
        self.collector = Collector()

    def start_collector(self):
        self.collector.start()
        self.addCleanup(self.collector.server.stop, 0)

    def connect(self, member):
        client = rpc.Client(f"127.0.0.1:{member.client_port}")
        self.addCleanup(client.close)
        return client

    def start(self, *flags):
        self.server = harness.Server(harness.HOLDFAST, *self.collector.flags, *flags)
        self.addCleanup(self.server.close)
        return self.connect(self.server.start())

    def test_watchers_of_a_traced_stream_count_towards_the_memory(self):
        stream = WatchStream(self.start(), new_trace()[1])
        self.addCleanup(stream.close)
        for n in range(400):
            stream.create(key=b"%d" % n + b"k" * 10_000)
        self.assertGreater(metric(self.server.url + "/metrics", 'holdfast_connections_memory_bytes{port="client"}'), 3_000_000)

    def traced(self, client, method, request):
        trace_id, metadata = new_trace()
        client.answer(method, request, metadata)
        return self.collector.trace(trace_id)

    def test_a_put_shows_its_steps_on_every_member(self):
        self.start_collector()
        cluster = Cluster(*[harness.HOLDFAST] * 3)
        self.addCleanup(cluster.close)
        cluster.flags = [*self.collector.flags, "--election-timeout=2000"]
        for member in cluster.start().members:
            spans = self.traced(self.connect(member), "Put", pb.PutRequest(key=b"k", value=b"secret"))
            call, put = spans["etcdserverpb.KV/Put"], spans["put"]
            self.assertEqual((call.parent_span_id.hex(), call.trace_state), (CALLER, "vendor=1"))
            self.assertEqual(attributes(call)["rpc.response.status_code"], "OK")
            self.assertEqual((put.parent_span_id, attributes(put)), (call.span_id, {"key": "k"}))
            self.assertEqual([e.name for e in put.events], ["Send raft proposal", "Receive raft result"])
            steps = [spans[name] for name in ("wait", "log", "apply", "answer")]
            self.assertEqual({step.parent_span_id for step in steps}, {put.span_id})
            times = [call.start_time_unix_nano, put.start_time_unix_nano,
                     *(t for step in steps for t in (step.start_time_unix_nano, step.end_time_unix_nano)),
                     put.end_time_unix_nano, call.end_time_unix_nano]
            self.assertEqual(times, sorted(times))
        self.assertNotIn(b"secret", b"".join(self.collector.requests))

        for member in cluster.members[1:]:
            member.kill()
        client, (trace_id, metadata) = self.connect(cluster.members[0]), new_trace()
        client.Status()
        with self.assertRaises(grpc.RpcError):
            client.call("Put", pb.PutRequest(key=b"k"), timeout=2, metadata=metadata)
        spans = self.collector.trace(trace_id)
        self.assertIn("wait", spans)
        self.assertNotIn("apply", spans)

    def test_other_requests(self):
        self.start_collector()
        client = self.start()
        spans = self.traced(client, "Range", pb.RangeRequest(key=b"\xff", range_end=b"z" * 9999, revision=99))
        self.assertEqual(attributes(spans["range"]), {"range_begin": r'"\xff"', "range_end": "z" * 512, "rev": 99,
                                                      "limit": 0, "count_only": False, "keys_only": False})
        self.assertEqual(attributes(spans["etcdserverpb.KV/Range"])["rpc.response.status_code"], "OUT_OF_RANGE")
        self.assertIn("apply", self.traced(client, "LeaseGrant", pb.LeaseGrantRequest(ID=7, TTL=600)))
        spans = self.traced(client, "Txn", pb.TxnRequest(success=[{"request_put": {"key": b"t", "lease": 7}}]))
        self.assertEqual(attributes(spans["txn"])["success_first_lease"], 7)
        self.assertIn("apply", spans)
        trace_id, metadata = new_trace()
        client.first("/etcdserverpb.Watch/Watch", pb.WatchRequest(create_request={"key": b"w"}), pb.WatchResponse,
                     metadata)
        self.assertEqual(attributes(self.collector.trace(trace_id)["watch"])["key"], "w")

    def sampled_keys(self, rate, headers):
        """Puts each key with its traceparent, stops the server, and returns the keys that have a span."""
        self.collector.requests.clear()
        client = self.start(f"--distributed-tracing-sampling-rate={rate}", "--unsafe-no-fsync")
        for key, header in headers.items():
            client.call("Put", pb.PutRequest(key=key.encode()), metadata=[("traceparent", header)] if header else [])
        self.traced(client, "Status", pb.StatusRequest())
        client.close()
        self.server.close()
        return {attributes(span)["key"] for span in self.collector.spans() if span.name == "put"}

    def test_sampling(self):
        self.start_collector()
        ids = f"{'ab' * 16}-{CALLER}"
        headers = {"none": None, "yes": f"00-{ids}-01", "no": f"00-{ids}-00", "later version": f"01-{ids}-03-more",
                   "short": f"00-{ids}-1", "long": f"00-{ids}-01-", "upper": f"00-{ids.upper()}-01",
                   "version": f"ff-{ids}-01", "zero": f"00-{'0' * 32}-{CALLER}-01"}
        self.assertEqual(self.sampled_keys(0, headers), {"yes", "later version"})
        self.assertEqual(self.sampled_keys(1000000, headers), set(headers) - {"no"})
        # Seven standard deviations.
        self.assertAlmostEqual(len(self.sampled_keys(250000, {str(i): None for i in range(400)})), 100, delta=61)

    def test_a_missing_collector_costs_only_spans(self):
        client = self.start("--distributed-tracing-sampling-rate=1000000", "--unsafe-no-fsync")
        for _ in range(1600):
            client.Put(key=b"k")
        with urllib.request.urlopen(self.server.url + "/metrics") as page:
            self.assertRegex(page.read().decode(), r"\nholdfast_tracing_spans_dropped_total [1-9]")
        self.start_collector()
        harness_wait(lambda: self.collector.requests, 60, self.server.log)

    def test_refuses_an_unusable_address(self):
        with self.assertRaisesRegex(RuntimeError, "--distributed-tracing-address: endpoint"):
            self.start("--distributed-tracing-address=nowhere")

    def test_opentelemetry_reads_the_messages(self):
        self.start_collector()
        client = self.start("--distributed-tracing-service-name=store", "--distributed-tracing-instance-id=one")
        self.traced(client, "Txn", pb.TxnRequest(success=[{"request_put": {"key": b"k"}}]))
        trace_id, metadata = new_trace()
        with self.assertRaises(grpc.RpcError):
            client.channel.unary_unary("/etcdserverpb.KV/Put")(b"\xff", metadata=metadata)
        self.assertEqual(self.collector.trace(trace_id)["etcdserverpb.KV/Put"].status.code, 2)
        for request in self.collector.requests:
            theirs = ExportTraceServiceRequest.FromString(request)
            self.assertEqual(str(theirs), str(otlp_pb2.ExportTraceServiceRequest.FromString(request)))
            self.assertEqual(attributes(theirs.resource_spans[0].resource),
                             {"service.name": "store", "service.instance.id": "one"})

"""A restarted member catches up from the leader's log files, or by a snapshot. Neither it nor the sender may hold more
than a few pieces of that in memory. (For 2 GB: tools/benchmarks/bench --only catch-up-large.) RAFT-17 RAFT-18 RAFT-21"""
import concurrent.futures
import contextlib
import json
import re
import signal
import subprocess
import threading
import time
import unittest
import urllib.request

import harness
import rpc
from cluster_harness import Cluster, harness_wait

VALUE_BYTES, KEYS = 1_000_000, 150
BESIDES_BYTES_MAX = 64 << 20


def setUpModule():
    harness.require(rpc.available, "protoc or grpcio is not installed")


def anonymous_bytes(member):
    """Returns the process's memory without file pages."""
    with open(f"/proc/{member.process.pid}/status") as f:
        return int(re.search(r"^RssAnon:\s+(\d+) kB", f.read(), re.MULTILINE).group(1)) << 10


class Peak:
    """Measures the peak of a member's anonymous memory during the block."""

    def __init__(self, *members):
        self.members, self.over, self.bytes = members, threading.Event(), {m.name: 0 for m in members}

    def __enter__(self):
        self.thread = threading.Thread(target=self.run)
        self.thread.start()
        return self

    def run(self):
        while not self.over.wait(0.005):
            for member in self.members:
                with contextlib.suppress(OSError, AttributeError):
                    self.bytes[member.name] = max(self.bytes[member.name], anonymous_bytes(member))

    def __exit__(self, *_):
        self.over.set()
        self.thread.join()


@unittest.skipUnless(harness.have("etcdctl"), "etcdctl is not installed")
class CatchUp(unittest.TestCase):
    def catch_up_from_files(self, binary):
        cluster = Cluster(*[harness.HOLDFAST] * 3, flags=["--snapshot-count=1000"])
        self.addCleanup(cluster.close)
        behind = cluster.members[2]
        behind.binary = binary
        cluster.start()
        behind.stop()
        leader = cluster.leader()
        subprocess.run([harness.BENCH, "put", f"--endpoint={leader.host}:{leader.client_port}", "--requests=20000"],
                       check=True, capture_output=True)
        behind.start().wait_ready(60)
        cluster.assert_equal_hashes(self)
        self.assertGreater(leader.metric("holdfast_server_entries_sent_from_files_total"), 10_000)
        self.assertFalse(behind.has_said("applied snapshot"))

    def test_entries_come_from_the_files(self):
        self.catch_up_from_files(harness.HOLDFAST)

    def test_entries_come_from_the_files_for_etcd(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        self.catch_up_from_files(harness.ETCD_37)

    def test_endurance_a_minute_of_absence_under_load(self):
        """Prints the figures for docs/notes/experiments.md."""
        cluster = Cluster(*[harness.HOLDFAST] * 3, flags=["--election-timeout=3000"]).start()
        self.addCleanup(cluster.close)
        leader, behind = cluster.leader(), cluster.followers()[0]
        load = [harness.BENCH, "put", f"--endpoint={leader.host}:{leader.client_port}", "--rate=5000", "--value-size=1000", "--json"]
        subprocess.run([*load, "--requests=50000"], check=True, capture_output=True)
        before = anonymous_bytes(leader)
        behind.kill()
        with Peak(leader) as peak:
            outcome = json.loads(subprocess.run([*load, "--requests=300000"], check=True, capture_output=True).stdout)
            with subprocess.Popen([*load, "--duration=5m"], stdout=subprocess.DEVNULL) as more:
                began = time.monotonic()
                try:
                    behind.start().wait_ready(120)
                finally:
                    more.terminate()
        growth = peak.bytes[leader.name] - before
        print(f"{outcome['rate']:.0f} puts/s; ready after {time.monotonic() - began:.1f} s; the leader grew by {growth >> 20} MiB")
        cluster.assert_equal_hashes(self)
        self.assertFalse(behind.has_said("applied snapshot"))
        self.assertLess(growth, BESIDES_BYTES_MAX)

    def test_an_unread_answer_survives_a_snapshot(self):
        cluster = Cluster(*[harness.HOLDFAST] * 3, flags=["--snapshot-count=20", "--snapshot-catchup-entries=5"]).start()
        self.addCleanup(cluster.close)
        leader, behind = cluster.leader(), cluster.followers()[0]
        client = rpc.Client(f"{leader.host}:{leader.client_port}")
        self.addCleanup(client.close)
        for number in range(30):
            client.Put(key=b"big%d" % number, value=b"v" * VALUE_BYTES)
        everything = json.dumps({"key": "AA==", "range_end": "AA=="}).encode()
        with urllib.request.urlopen(f"http://{behind.host}:{behind.client_port}/v3/kv/range", everything, 60) as response:
            behind.process.send_signal(signal.SIGSTOP)
            for _ in range(1500):  # more than Raft keeps in flight
                client.Put(key=b"later", value=b"v" * 10_000)
            behind.process.send_signal(signal.SIGCONT)
            harness_wait(lambda: behind.has_said("applied snapshot"), 60, behind.log, behind)
            self.assertEqual(len(json.load(response)["kvs"]), 30)

    def test_memory_stays_small(self):
        cluster = Cluster(*[harness.HOLDFAST] * 3,
                          flags=["--snapshot-count=20", "--snapshot-catchup-entries=5", "--election-timeout=3000"]).start()
        self.addCleanup(cluster.close)
        leader, behind = cluster.leader(), cluster.followers()[0]
        behind.kill()
        client = rpc.Client(f"{leader.host}:{leader.client_port}")
        self.addCleanup(client.close)
        for number in range(KEYS):
            client.Put(key=b"big%d" % number, value=b"%06d" % number * (VALUE_BYTES // 6))
        client.Put(key=b"last", value=b"")
        others = [m for m in cluster.members if m is not behind]
        # The next snapshots release the Raft log entries that were kept for the stopped member.
        for _ in range(50):
            client.Put(key=b"last", value=b"here")
        before = {m.name: anonymous_bytes(m) for m in others}
        with Peak(*cluster.members) as peak:
            behind.start().wait_ready()
            harness_wait(lambda: behind.get("last") == "here", 30, behind.log, behind)
        harness_wait(lambda: behind.has_said("applied snapshot"), 20, behind.log)
        settled = anonymous_bytes(behind)
        print({m.name: (peak.bytes[m.name] - before[m.name]) >> 20 for m in others}, (peak.bytes[behind.name] - settled) >> 20,
              settled >> 20)
        self.assertLess(settled, BESIDES_BYTES_MAX)
        self.assertLess(peak.bytes[behind.name] - settled, BESIDES_BYTES_MAX)
        for member in others:
            self.assertLess(peak.bytes[member.name] - before[member.name], BESIDES_BYTES_MAX)
        cluster.assert_equal_hashes(self)


def test_a_resumed_follower_forwards_the_puts_that_waited():
    with contextlib.closing(Cluster(*[harness.HOLDFAST] * 3)) as cluster, concurrent.futures.ThreadPoolExecutor(8) as pool:
        follower = cluster.start().followers()[0]
        with contextlib.closing(rpc.Client(f"{follower.host}:{follower.client_port}")) as client:
            client.Put(key=b"connected")
            follower.pause()
            puts = [pool.submit(client.call, "Put", rpc.pb.PutRequest(key=b"k"), timeout=60) for _ in range(8)]
            time.sleep(6)  # the leader closes a stream after 5 s of silence
            follower.resume()
            assert len({put.result().header.revision for put in puts}) == 8

"""Tests that holdfast-bench measures what it claims to measure."""
import json
import os
import signal
import subprocess
import time
import xml.etree.ElementTree as ET

from bench_case import BenchCase


class LoadGenerator(BenchCase):
    def test_a_stall_shows_in_all_calls_that_were_due(self):
        plot = os.path.join(self.server.folder, "plot.svg")
        command = self.command("put", "--connections=1", "--streams=1", "--rate=200", "--duration=500ms",
                               "--timeout=60s", f"--svg={plot}")
        self.server.process.send_signal(signal.SIGSTOP)
        with subprocess.Popen(command, stdout=subprocess.PIPE) as load:
            try:
                while load.poll() is None and not self.is_connected():
                    time.sleep(0.02)
                time.sleep(1)
            finally:
                self.server.process.send_signal(signal.SIGCONT)
            result = json.loads(load.communicate()[0])
        self.assertEqual(result["calls"], 100)
        self.assertGreater(result["latency"]["p50"], 500_000)  # a slower machine only makes it longer
        lines = ET.parse(plot).findall("{*}polyline")
        self.assertEqual([len(line.get("points").split()) for line in lines], [5, 5])

    def is_connected(self):
        with open("/proc/net/tcp") as table:
            return any(row.split()[2:4] == [f"0100007F:{self.server.client_port:04X}", "01"] for row in table)

    def test_cluster_load_counts_its_writes_and_compacts(self):
        result = self.bench("cluster", "--nodes=500", "--duration=3s", "--compaction-interval=1s", "--timeout=60s")
        found = self.server.json("get", "bench/cluster/", "--prefix", "--limit=1")
        self.assertEqual(found["count"], 1100)
        self.assertEqual(found["header"]["revision"], 1 + 1100 + result["calls"])
        self.assertIn("compacted", self.server.etcdctl("get", "x", "--rev=2", check=False).stderr)

    def test_kubernetes_load_continues_with_existing_objects(self):
        for _ in range(2):
            before = self.server.json("get", "x")["header"]["revision"]
            self.bench("kubernetes", "--connections=4", "--streams=1", "--key-space=200", "--requests=3000")
            self.assertGreater(self.server.json("get", "x")["header"]["revision"] - before, 900)
        self.assertTrue(any("lease" in pair for pair in self.server.everything()))

"""tools/benchmarks/bench parses its tools' output and computes its table correctly."""
import argparse
import importlib.machinery
import importlib.util
import json
import pathlib
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]


def load(name):
    loader = importlib.machinery.SourceFileLoader(name.replace("-", "_"), str(ROOT / "tools" / "benchmarks" / name))
    spec = importlib.util.spec_from_loader(loader.name, loader)
    module = importlib.util.module_from_spec(spec)
    loader.exec_module(module)
    return module


bench = load("bench")
bench_server = importlib.import_module("bench_server")
count_instructions = load("count-instructions")

H2LOAD = """
finished in 2.35s, 42553.19 req/s, 2.17MB/s
requests: 100000 total, 100000 started, 100000 done, {} succeeded, {} failed, 0 errored, 0 timeout
"""


class Parsing(unittest.TestCase):
    def test_h2load(self):
        self.assertEqual(bench.parse_h2load(H2LOAD.format(100000, 0)), (42553.19, 100000))
        with self.assertRaises(bench.Failure):
            bench.parse_h2load(H2LOAD.format(99999, 1))
        with self.assertRaises(bench.Failure):
            bench.parse_h2load("could not connect")

    def test_metric(self):
        text = ('h{grpc_code="OK",grpc_method="Put"} 7\nh{grpc_code="OK",grpc_method="Range"} 9\n'
                'h{grpc_code="Aborted",grpc_method="Put"} 2\nh_other{grpc_code="OK",grpc_method="Put"} 1\n')
        self.assertEqual(bench_server.parse_metric(text, "h", {"grpc_code": "OK", "grpc_method": "Put"}), 7)
        self.assertEqual(bench_server.parse_metric(text, "h", {"grpc_method": "Put"}), 9)

    def test_proc(self):
        stat = "42 (a (b) c) S 1 42 42 0 -1 4194304 100 0 0 0 250 50 0 0 20 0 7 0 100 1 2"
        self.assertEqual(bench_server.parse_cpu_ticks(stat), 300)
        self.assertEqual(bench_server.parse_memory("VmPeak:\t9 kB\nVmRSS:\t  10 kB\nRssAnon:\t4 kB\nRssFile:\t6 kB\n"),
                         {"VmRSS": 10240, "RssAnon": 4096, "RssFile": 6144})

    def test_messages(self):
        self.assertEqual(bench.varint(300), b"\xac\x02")
        body = bench.put_body()
        self.assertEqual(body[:5], b"\0" + (len(body) - 5).to_bytes(4, "big"))
        self.assertEqual(bench.range_body(True)[-2:], b"\x38\x01")


class Callgrind(unittest.TestCase):
    def test_self_costs(self):
        text = ("fl=(1) a.cc\nfn=(1) outer\n5 10\n+2 7\ncfn=(2) inner\ncalls=3 1\n* 900\n- 1\n"
                "fn=(2)\n9 300\n\ntotals: 318\n")
        self.assertEqual(count_instructions.self_costs(text), {"outer": 18, "inner": 300})


class Page(unittest.TestCase):
    def test_matches_the_saved_results(self):
        page = bench.bench_page.Page(json.loads(bench.bench_page.RESULTS.read_text()))
        for path, text in page.files(ROOT / "docs").items():
            self.assertEqual(path.read_text(), text, "run tools/benchmarks/bench_page.py")

    def test_lists_losses(self):
        samples = [{"measurement": "put", "figure": figure, "server": server, "values": values}
                   for figure in ("rate", "cpu") for server, values in (("etcd", [10, 10, 10]), ("holdfast", [4, 5, 20]))]
        losses = bench.bench_page.Page({"etcd": "etcd", "conditions": [], "samples": samples}).blocks()["losses"]
        self.assertEqual(losses.splitlines()[2:], ["| Writes, pipelined | 10/s | 5/s | 0.50×\N{NO-BREAK SPACE}(0.40–2.0) |"])


class Table(unittest.TestCase):
    def rows(self, samples):
        with tempfile.TemporaryDirectory() as directory:
            args = argparse.Namespace(folder=directory, bin=directory, etcd="etcd", keys=1000, growth_keys=10, rounds=1,
                                      smoke=False, watchers=1000)
            b = bench.Bench(args)
            for (measurement, figure, server), values in samples.items():
                for value in values:
                    b.add(measurement, figure, server, value)
            return {row[0]: row[1:] for row in b.rows()}

    def test_cost_per_watcher(self):
        rows = self.rows({("watch-put", "synced", "holdfast"): [10.9], ("watch-put", "more synced", "holdfast"): [0.4, 0.09, 0],
                          ("watch-put", "stuck", "holdfast"): [10.3], ("watch-put", "more stuck", "holdfast"): [0.03],
                          ("watch-put", "synced", "etcd"): [60.0], ("watch-put", "more synced", "etcd"): [0.2]})
        self.assertEqual(rows["CPU time a Put with one synced watcher"],
                         ("60.0 us, +20%", "10.9 us, +9%", "-", "at most +10%", True))
        self.assertEqual(rows["CPU time a Put with one stuck watcher"], ("-", "10.3 us, +3%", "-", "at most +2%", False))

    def test_medians_and_ratios(self):
        rows = self.rows({("put", "rate", "etcd"): [1000, 900, 5000], ("put", "rate", "holdfast"): [8000, 6000, 7000],
                          ("put", "cpu", "etcd"): [40], ("put", "cpu", "holdfast"): [10]})
        self.assertEqual(rows["Put, 10 x 50"], ("1,000/s", "7,000/s", "7.00 x", "5 x", True))
        self.assertEqual(rows["CPU time a Put, 10 x 50"], ("40.0 us", "10.0 us", "4.00 x", "5 x", False))

    def test_one_at_a_time(self):
        rows = self.rows({("put-1", f, "holdfast"): [v]
                          for f, v in (("sync", 100), ("empty", 50), ("p50", 165), ("rate", 6000), ("ratio", 1.1))})
        self.assertEqual(rows["Put, 1 x 1, p50 / (fdatasync 100.0 us + empty call 50.0 us)"][1:],
                         ("1.10", "-", "at most 1.3", True))

    def test_growth(self):
        rows = self.rows({("growth", "rate small", "holdfast"): [100], ("growth", "rate large", "holdfast"): [70],
                          ("growth", "cpu small", "holdfast"): [5], ("growth", "cpu large", "holdfast"): [7],
                          ("growth", "share", "holdfast"): [0.9, 0.7, 0.6]})
        (row,) = rows.values()
        self.assertEqual(row[2:], ("70%", "80%", False))

    def test_workloads_count_at_their_worse_size(self):
        figures = {("a {}", "size", "holdfast"): ([1], [4]), ("b {}", "size", "holdfast"): ([1], [4]),
                   ("a {}", "CPU time", "etcd"): ([0.2], [0.4]), ("a {}", "CPU time", "holdfast"): ([0.1], [0.8]),
                   ("a {}", "cancelled watchers", "holdfast"): ([0, 0, 0], [0, 3, 0]),
                   ("b {}", "wall time", "etcd"): ([9], [20]), ("b {}", "wall time", "holdfast"): ([1], [2]),
                   ("b {}", "CPU time", "etcd"): ([1], [1]), ("b {}", "CPU time", "holdfast"): ([2], [2])}
        rows = self.rows({(f"workload {name}", f"{figure} {factor}x", server): values
                          for (name, figure, server), sizes in figures.items() for factor, values in zip((1, 4), sizes)})
        self.assertEqual(rows["a 1 / 4: CPU time"][1:], ("100.0 ms / 800.0 ms (grows 8.0 x)", "2.00 / 0.50 x", "1 x", False))
        self.assertEqual(rows["  cancelled watchers"], ("-", "0 / 3", "-", "0", False))
        self.assertEqual(rows["Workloads below 1.0 at either size"][1], "1 of 2")
        self.assertEqual(rows["Median of the workloads, each at its worse size"][2:], ("4.75 x", "4 x", True))

    def test_nothing_measured_nothing_shown(self):
        self.assertEqual(self.rows({("put", "rate", "etcd"): [5]}), {})

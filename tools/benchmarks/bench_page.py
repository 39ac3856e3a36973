#!/usr/bin/env -S python3 -I
"""Regenerates the tables and charts of docs/benchmarks.md from the results that `make bench ARGS=--publish` has saved.

    tools/benchmarks/bench_page.py [RESULTS.json [DOCS]]
"""
import dataclasses
import html
import json
import math
import pathlib
import re
import statistics
import sys

DOCS = pathlib.Path(__file__).resolve().parents[2] / "docs"
RESULTS = DOCS / "notes/benchmark-results.json"
LOADS = {
    "control-plane": "Kubernetes control plane, 3 members, mutual TLS",
    "cluster-put-100": "Writes, 3 members, 100 clients",
    "cluster-put": "Writes, 3 members, pipelined",
    "put-1": "Writes, 1 client",
    "put-100": "Writes, 100 clients",
    "put-100-tls": "Writes, 100 clients, TLS",
    "put": "Writes, pipelined",
    "put-keys": "Writes to 10,000 keys, pipelined",
    "put-tls": "Writes, pipelined, TLS",
    "lists": "Writes, pipelined, while 2 clients count keys",
    "range-100": "Reads, 100 clients",
    "range-100-tls": "Reads, 100 clients, TLS",
    "range": "Reads, pipelined",
    "range-tls": "Reads, pipelined, TLS",
    "serializable": "Serializable reads, pipelined",
    "kubernetes": "Simulated Kubernetes requests, 200 clients",
    "lease-grant": "Lease grants, pipelined",
    "lease-keep-alive": "Lease renewals, pipelined",
    "watch-one-key": "Watch events, all watchers on one key",
    "watch-keys": "Watch events, one watcher per key",
    "compaction": "Revisions compacted",
}
CHARTED = [LOADS[name] for name in ("control-plane", "cluster-put-100", "cluster-put", "put-1", "put-100", "range-100")]
# The heading of each table, and its rows: label, measurement, figure and unit.
TABLES = {
    "cpu": ("CPU time per operation", [(label, name, "cpu", " µs") for name, label in LOADS.items()] + [
        ("Writes, pipelined, 1 watcher that keeps up, data on tmpfs", "watch-put", "synced", " µs"),
        ("Writes, pipelined, 1 stalled watcher, data on tmpfs", "watch-put", "stuck", " µs")]),
    "throughput": ("Throughput", [(label, name, "rate", "/s") for name, label in LOADS.items()]),
    "latency": ("Elapsed time", [
        ("The whole Kubernetes workload", "control-plane", "seconds", " s"),
        ("Write, 1 client, median", "put-1", "p50", " µs"),
        ("Write, 3 members, 1 client, median", "cluster-put-1", "p50", " µs"),
        ("Write, 3 members, 1 client, p99", "cluster-put-1", "p99", " µs"),
        ("Write to a random key, pipelined, median", "put-keys", "p50", " µs"),
        ("Write to a random key, pipelined, p99", "put-keys", "p99", " µs"),
        ("Write at 2,000/s, p99", "compaction", "quiet", " µs"),
        ("Write at 2,000/s during a compaction, p99", "compaction", "busy", " µs"),
        ("Read from the leader, mean, in round trips between 3 members", "read-trips", "leader", ""),
        ("Read from a follower, mean, in round trips between 3 members", "read-trips", "follower", ""),
        ("First write after kill -9 of the leader, 3 members", "cluster-failover", "seconds", " s"),
        ("Restart with a million keys", "memory", "restart", " s"),
        ("Adding a member with a million keys", "catch-up", "seconds", " s")]),
    "footprint": ("Resource use", [
        ("Resident memory with a million keys", "memory", "VmRSS", " MiB"),
        ("Anonymous memory with a million keys", "memory", "RssAnon", " MiB"),
        ("Resident memory after a restart", "memory", "after restart", " MiB"),
        ("Peak anonymous memory of a joining member", "catch-up", "receiver peak", " MiB"),
        ("Extra anonymous memory of a leader that sends a snapshot", "catch-up", "sender", " MiB"),
        ("Memory per watcher, all on one key", "watch-memory", "bytes", " B"),
        ("Empty data directory", "small", "empty", " MiB"),
        ("Wake-ups per second when idle", "small", "wakes", ""),
        ("Disk writes per put, at 5 puts/s", "small", "bytes", " kB"),
        ("fsyncs per put, at 5 puts/s", "small", "syncs", "")]),
}
WORKLOAD_UNITS = {"wall time": (1, " s"), "CPU time": (1e3, " ms"), "database": (1e-6, " MB")}


@dataclasses.dataclass
class Row:
    label: str
    unit: str
    etcd: list  # a value for each round
    holdfast: list

    def medians(self):
        return statistics.median(self.etcd), statistics.median(self.holdfast)

    def ratio_of(self, etcd, holdfast):
        dividend, divisor = (holdfast, etcd) if self.unit == "/s" else (etcd, holdfast)
        return dividend / divisor if divisor else math.inf

    def ratio(self):
        return self.ratio_of(*self.medians())

    def text(self, value):
        return (f"{value:,.0f}" if value >= 100 else f"{value:.3g}") + self.unit

    def markdown(self):
        def short(ratio):
            return f"{ratio:,.{2 if ratio < 1.1 else 1 if ratio < 10 else 0}f}"
        ratios = list(map(self.ratio_of, self.etcd, self.holdfast))
        spread = f" ({short(min(ratios))}–{short(max(ratios))})" if len(ratios) > 1 else ""
        cells = *map(self.text, self.medians()), f"{short(self.ratio())}×{spread}"
        return f"| {self.label} | " + " | ".join(cell.replace(" ", "\N{NO-BREAK SPACE}") for cell in cells) + " |"


class Page:
    def __init__(self, results):
        self.results = results
        self.samples = {(each["measurement"], each["figure"], each["server"]): each["values"] for each in results["samples"]}
        self.tables = {name: [row for each in rows if (row := self.row(*each))] for name, (_, rows) in TABLES.items()}

    def row(self, label, measurement, figure, unit, scale=1):
        values = [[value * scale for value in self.samples.get((measurement, figure, server), [])] for server in ("etcd", "holdfast")]
        return Row(label, unit, *values) if all(values) else None

    def workload(self, name):
        """Yields a row for each figure, at the size that is worse for Holdfast. The main figure comes first."""
        for figure, (scale, unit) in WORKLOAD_UNITS.items():
            rows = []
            for factor in "1x", "4x":
                size = self.samples.get((name, f"size {factor}", "holdfast"), [0])[0]
                label = name.removeprefix("workload ").format(f"{size:,.0f}").replace("100 x 1", "100 clients")
                if figure == "database":
                    label = "database size: " + re.sub("(puts and )?gets of", "puts of", label)
                label = label[0].upper() + label[1:] + ": elapsed time" * (figure == "wall time")
                rows.append(self.row(label, name, f"{figure} {factor}", unit, scale))
            if all(rows):
                yield min(rows, key=Row.ratio)

    def table(self, heading, rows):
        return "\n".join([f"| {heading} | {self.results['etcd']} | Holdfast | Ratio |", "|---|--:|--:|--:|", *map(Row.markdown, rows)])

    def blocks(self):
        names = dict.fromkeys(name for name, _, _ in self.samples if name.startswith("workload "))
        workloads = [rows for name in names if (rows := list(self.workload(name)))]
        main = sorted((rows[0] for rows in workloads), key=Row.ratio)
        losses = sorted((row for rows in [*self.tables.values(), *workloads] for row in rows if round(row.ratio(), 2) < 1), key=Row.ratio)
        losses = [dataclasses.replace(row, label=row.label + ": CPU time") if row.unit == " ms" else row for row in losses]
        median = f"The median ratio of these {len(main)} workloads is {statistics.median(map(Row.ratio, main)):.1f}.\n\n" if main else ""
        cancelled = dict.fromkeys(f"{server} cancelled watchers in this {name.format('N')}, and so did less work."
                                  for (name, figure, server), values in self.samples.items() if figure.startswith("cancelled") and any(values))
        return {"conditions": "\n".join(f"- {each}" for each in [*self.results["conditions"], *cancelled]),
                "workloads": median + self.table("Workload", main),
                "losses": self.table("Measurement", losses) if losses else "etcd won none of the comparisons in this page's tables.",
                **{name: self.table(TABLES[name][0], rows) for name, rows in self.tables.items()}}

    def chart(self, table, title):
        """Each label has a line of its own above its bars, so that a wider font can't clip it."""
        rows = [row for row in self.tables[table] if row.label in CHARTED]
        height = 48 + 68 * len(rows)
        lines = [f'<svg xmlns="http://www.w3.org/2000/svg" width="560" height="{height}" viewBox="0 0 560 {height}" '
                 'font-family="sans-serif" font-size="13" fill="#24292f">', f'<rect width="560" height="{height}" rx="6" fill="#fff"/>',
                 f'<text x="16" y="26" font-size="15" font-weight="bold">{title}</text>']
        for top, row in zip(range(56, height, 68), rows):
            lines.append(f'<text x="16" y="{top}" font-weight="bold">{html.escape(row.label)}</text>')
            for y, name, colour, value in zip((top + 8, top + 26), (self.results["etcd"], "Holdfast"), ("#b6bec7", "#0b6e99"), row.medians()):
                width = round(350 * value / max(row.medians()))
                lines += [f'<text x="16" y="{y + 12}">{name}</text><rect x="104" y="{y}" width="{width}" height="15" fill="{colour}"/>',
                          f'<text x="{110 + width}" y="{y + 12}">{row.text(value)}</text>']
        return "\n".join([*lines, "</svg>\n"])

    def files(self, docs):
        """Returns the new content of each file."""
        blocks, page = self.blocks(), docs / "benchmarks.md"
        return {page: re.sub(r"(?s)(<!-- generated: (\w+) -->).*?(<!-- end -->)",
                             lambda block: f"{block[1]}\n\n{blocks[block[2]]}\n\n{block[3]}", page.read_text()),
                docs / "images/benchmark-cpu.svg": self.chart("cpu", "Server CPU time per operation (lower is better)"),
                docs / "images/benchmark-throughput.svg": self.chart("throughput", "Throughput (higher is better)")}


def generate(results=RESULTS, docs=DOCS):
    for path, text in Page(json.loads(results.read_text())).files(docs).items():
        path.write_text(text)


if __name__ == "__main__":
    if len(sys.argv) > 3 or any(word.startswith("-") for word in sys.argv):
        sys.exit(__doc__)
    generate(*map(pathlib.Path, sys.argv[1:]))

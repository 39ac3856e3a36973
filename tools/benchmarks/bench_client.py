#!/usr/bin/env python3
"""Compares the client library with Go's clientv3, and holdfastctl with etcdctl. Prints a table.

    tools/build release client-bench holdfastctl && tools/reference_etcd.py
    tools/benchmarks/bench_client.py ENDPOINT

It overwrites the key "key" on that server, and needs GNU time. The binaries run in turns; all figures are medians.
"""
import collections
import os
import statistics
import subprocess
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))
import reference_etcd  # noqa: E402

BIN = reference_etcd.ROOT / "build" / "release" / "bin"
Cost = collections.namedtuple("Cost", "seconds cpu")


def cost_of(command):
    began = time.perf_counter()
    process = os.posix_spawn(command[0], command, os.environ,
                             file_actions=[(os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0)])
    _, status, usage = os.wait4(process, 0)
    if status != 0:
        sys.exit(f"{command} failed")
    return Cost(time.perf_counter() - began, usage.ru_utime + usage.ru_stime)


def costs(programs, rounds, *arguments):
    runs = [[cost_of([program, *map(str, arguments)]) for program in programs] for _ in range(rounds)]
    return [Cost(*map(statistics.median, zip(*of_program))) for of_program in zip(*runs)]


def memory(program, *arguments):
    """Returns the peak of resident memory. A child of this process would inherit Python's peak."""
    result = subprocess.run(["time", "-f", "%M", program, *arguments], check=True, capture_output=True, text=True)
    return f"{int(result.stderr.split()[-1]) / 1024:,.1f} MiB"


def row(name, cells):
    print(f"| {name} | {' | '.join(cells)} |", flush=True)


def main(endpoint):
    libraries = [reference_etcd.find_program("clientv3-bench"), str(BIN / "client-bench")]
    commands = [reference_etcd.find_program("etcdctl"), str(BIN / "holdfastctl")]
    if not all(map(os.path.exists, libraries + commands)):
        sys.exit(__doc__)
    cost_of([commands[1], "--endpoints", endpoint, "put", "key", "v" * 256])
    print("| what | Go | Holdfast |\n|---|---|---|")
    for name, mode, count, concurrency in (("1 blocking call", "blocking-get", 10_000, 1), ("1 call", "get", 10_000, 1),
                                           ("64 calls", "get", 64_000, 64), ("1,000 calls", "get", 64_000, 1000)):
        measured = costs(libraries, 3, endpoint, mode, count, concurrency)
        row(f"{name} in progress: calls a second, CPU time a call",
            (f"{count / cost.seconds:,.0f}, {cost.cpu / count * 1e6:.1f} µs" for cost in measured))
    row("100,000 watches: memory", (memory(program, endpoint, "watch", "100000", "1") for program in libraries))
    get = ["--endpoints", endpoint, "get", "key"]
    row("`get` as a process: time, CPU time",
        (f"{cost.seconds * 1e3:.1f} ms, {cost.cpu * 1e3:.1f} ms" for cost in costs(commands, 51, *get)))
    row("`get` as a process: memory", (memory(program, *get) for program in commands))


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    main(sys.argv[1])

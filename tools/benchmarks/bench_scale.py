"""Part of tools/benchmarks/bench: measures members that are nearly idle, far apart, or serve a very large Kubernetes."""
import collections
import concurrent.futures
import contextlib
import json
import os
import pathlib
import queue
import re
import socket
import subprocess
import threading
import time

from bench_cluster import ask, leader_of

NAMES = ["small", "read-trips", "compaction", "lists", "idle-clusters", "nodes"]
LONG = {"idle-clusters", "nodes"}
ROUND_TRIP_SECONDS = 0.02


def threads_of(server):
    return list(pathlib.Path(f"/proc/{server.process.pid}/task").iterdir())


def number(text, name):
    return int(re.search(rf"^{name}:\s+(\d+)", text, re.MULTILINE)[1])


def cpu_by_thread(server):
    """Returns the seconds for each name of a thread, without its number."""
    seconds = collections.Counter()
    for thread in threads_of(server):
        seconds[(thread / "comm").read_text().rstrip("-0123456789\n")] += int((thread / "schedstat").read_text().split()[0]) / 1e9
    return seconds


def cpu_of_machine(servers, load):
    """Returns the seconds that the members and the load have run, that the cores were idle, and that the host has taken."""
    ticks = lambda path, *fields: sum(int(pathlib.Path(path).read_text().split()[i]) for i in fields) / os.sysconf("SC_CLK_TCK")
    return collections.Counter(members=sum(s.cpu_seconds() for s in servers), load=ticks(f"/proc/{load.pid}/stat", 13, 14),
                               idle=ticks("/proc/stat", 4, 5), host=ticks("/proc/stat", 8))


def in_background(function, *arguments):
    def run():
        with contextlib.suppress(OSError):
            function(*arguments)
    threading.Thread(target=run, daemon=True).start()


def delay(source, target):
    """Copies bytes between two sockets, half a round trip late."""
    pieces = queue.SimpleQueue()

    def send():
        for due, piece in iter(pieces.get, None):
            time.sleep(max(0, due - time.monotonic()))
            target.sendall(piece)
        target.shutdown(socket.SHUT_RDWR)
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    in_background(send)
    try:
        while piece := source.recv(1 << 16):
            pieces.put((time.monotonic() + ROUND_TRIP_SECONDS / 2, piece))
    finally:
        pieces.put(None)


def serve_delayed(listener, port):
    while True:
        near = listener.accept()[0]
        try:
            far = socket.create_connection(("127.0.0.1", port))
        except OSError:
            near.close()
            continue
        in_background(delay, near, far)
        in_background(delay, far, near)


class ScaleMeasurements:
    """Mixin of Bench."""

    def measure_small(self, label):
        with self.server(label) as server:
            time.sleep(self.args.seconds * 3)
            files = pathlib.Path(server.folder, "data").rglob("*")
            self.add("small", "empty", label, sum(file.stat().st_blocks for file in files) * 512 / 2**20)

            def sleeps():
                return sum(number((thread / "status").read_text(), "voluntary_ctxt_switches") for thread in threads_of(server))
            before = sleeps()
            time.sleep(self.args.seconds * 2)
            self.add("small", "wakes", label, (sleeps() - before) / (self.args.seconds * 2))

            def costs():
                # LMDB and bbolt both sync twice for a commit.
                return number(server.proc("io"), "write_bytes") / 1000, (
                    server.value("etcd_disk_wal_fsync_duration_seconds_count") +
                    2 * server.value("etcd_disk_backend_commit_duration_seconds_count"))
            before, puts = costs(), int(self.args.seconds * (10 if self.args.quick else 75)) + 1
            self.holdfast_bench("small", server, "put", "--connections=1", "--streams=1", "--rate=5", f"--requests={puts}")
            for figure, now, then in zip(("bytes", "syncs"), costs(), before):
                self.add("small", figure, label, (now - then) / puts)

    def measure_idle_clusters(self, label):
        with contextlib.ExitStack() as running:
            servers = [s for _ in range(1 if self.args.smoke else 100) for s in running.enter_context(self.cluster(label))]
            time.sleep(self.args.seconds * 3)
            before, began = sum(s.cpu_nanoseconds() for s in servers), time.monotonic()
            time.sleep(self.args.seconds * 5)
            seconds = time.monotonic() - began
            self.add("idle-clusters", "cores", label, (sum(s.cpu_nanoseconds() for s in servers) - before) / 1e9 / seconds)
            self.add("idle-clusters", "memory", label, sum(number(s.proc("smaps_rollup"), "Pss") for s in servers) * 1024 / 1e9)
            for server in servers:
                server.kill()

    def measure_read_trips(self, label):
        with contextlib.ExitStack() as running:
            def move_away(server):
                listener = running.enter_context(socket.create_server(("127.0.0.1", 0)))
                in_background(serve_delayed, listener, server.peer_port)
                server.peer_url = f"http://127.0.0.1:{listener.getsockname()[1]}"
            servers = running.enter_context(self.cluster_of([label] * 3, configure=move_away))
            leader = leader_of(servers)
            for role, server in (("leader", leader), ("follower", next(s for s in servers if s is not leader))):
                reads = self.holdfast_bench("read-trips", server, "range", "--rate=2000", "--warm-up=200ms",
                                            f"--duration={self.args.seconds}s")
                self.add("read-trips", role, label, reads["latency"]["mean"] / 1e6 / ROUND_TRIP_SECONDS)

    def put_p99(self, measurement, server, seconds):
        return self.holdfast_bench(measurement, server, "put", "--rate=2000", f"--duration={seconds:.2f}s")["latency"]["p99"]

    def measure_compaction(self, label):
        with self.server(label) as server, concurrent.futures.ThreadPoolExecutor() as pool:
            written = self.holdfast_bench("compaction (before)", server, "put", f"--duration={self.args.seconds * 4}s")
            time.sleep(self.args.settle * 4)
            self.add("compaction", "quiet", label, self.put_p99("compaction", server, self.args.seconds))
            # These puts end before a compaction at four times the rate of the writes does.
            busy, began = pool.submit(self.put_p99, "compaction", server, self.args.seconds), time.monotonic()
            ask(server, "/v3/kv/compaction", {"revision": written["calls"], "physical": True}, 600)
            rate = written["calls"] / (time.monotonic() - began)
            for figure, value in (("rate", rate), ("lead", rate / written["rate"]), ("busy", busy.result())):
                self.add("compaction", figure, label, value)

    def measure_lists(self, label):
        keys, duration = f"--key-space={self.args.keys // 5}", f"--duration={self.args.seconds}s"
        with self.server(label) as server, concurrent.futures.ThreadPoolExecutor() as pool:
            self.holdfast_bench("lists (before)", server, "put", "--sequential", keys, f"--requests={self.args.keys // 5}")
            puts = pool.submit(self.holdfast_bench, "lists", server, "put", keys, duration)

            def count_keys():
                while not puts.done():
                    ask(server, "/v3/kv/range", {"key": "AA==", "range_end": "AA==", "limit": 1})
            for lister in [pool.submit(count_keys) for _ in range(2)]:
                lister.result()
            self.add("lists", "rate", label, puts.result()["rate"])

    def measure_nodes(self, label):
        """Measures the threads in the first half of the time, and restarts each member in the second."""
        seconds = self.args.nodes_seconds
        with self.cluster(label) as servers:
            command = [self.load, "cluster", f"--nodes={self.args.nodes}", f"--duration={seconds}s", "--json",
                       "--endpoint=" + ",".join(s.url() for s in servers)]
            with subprocess.Popen(command, stdout=subprocess.PIPE) as load, contextlib.ExitStack() as cleanup:
                cleanup.callback(load.kill)

                def runs_for(time_span):
                    with contextlib.suppress(subprocess.TimeoutExpired):
                        load.wait(time_span)
                    return load.poll() is None
                while runs_for(0.1) and not any(s.value("etcd_debugging_mvcc_watcher_total") for s in servers):
                    pass
                leader = leader_of(servers)
                before, machine_before = cpu_by_thread(leader), cpu_of_machine(servers, load)
                if runs_for(seconds / 2):
                    used = cpu_by_thread(leader) - before
                    for whose, parts in ("the leader's threads", used), ("the machine", cpu_of_machine(servers, load) - machine_before):
                        self.say(f"{whose}, % of a core: " +
                                 ", ".join(f"{name} {time_used / seconds * 200:.1f}" for name, time_used in parts.most_common()))
                    self.add("nodes", "cores", label, sum(used.values()) / seconds * 2)
                    self.add("nodes", "memory", label, leader.memory()["RssAnon"] / 2**20)
                for server in servers:
                    if runs_for(seconds / 10):
                        server.stop()
                        server.start()
                outcome = json.loads(load.communicate()[0])
            self.say(json.dumps(outcome))
            self.add("nodes", "failures", label, outcome["failures"])
            if outcome["seconds"] < seconds:
                return self.say(f"{label} doesn't hold {self.args.nodes:,} nodes")
            if len(sizes := outcome.get("dbMegabytes", [])[2:]) > 1:  # the history is complete after two compactions
                self.add("nodes", "growth", label, sizes[-1] / sizes[0] - 1)
            self.add("nodes", "p99", label, outcome["latency"]["p99"] / 1000)
            self.add("nodes", "events", label, outcome["eventP99Milliseconds"][0])

    def scale_rows(self, rows):
        def row(what, measurement, figure, form, most=None, least=None):
            etcd, ours = (self.median(measurement, figure, server) for server in ("etcd", "holdfast"))
            if ours is None:
                return
            aim, met = None, None
            if most is not None:
                aim, met = "at most " + form.format(most), ours <= most
            if least is not None:
                aim, met = form.format(least), ours >= least
            rows.append((what, "-" if etcd is None else form.format(etcd), form.format(ours), "-", aim, met))
        row("An empty data directory", "small", "empty", "{:.1f} MiB", 8)
        row("Wake-ups of an idle member", "small", "wakes", "{:.1f}/s", 15)
        row("5 puts a second: written for each", "small", "bytes", "{:.1f} kB", 6)
        row("  syncs for each", "small", "syncs", "{:.2f}", 1.1)
        row("100 idle clusters of three: cores", "idle-clusters", "cores", "{:.2f}", 0.5)
        row("  memory (PSS)", "idle-clusters", "memory", "{:.1f} GB", 3)
        row("Round trips of a read at the leader", "read-trips", "leader", "{:.2f}", 1.2)
        row("  at a follower", "read-trips", "follower", "{:.2f}", 2.2)
        row("Compaction, revisions", "compaction", "rate", "{:,.0f}/s")
        row("  against the highest rate of puts", "compaction", "lead", "{:.1f} x", least=3)
        row("  p99 of 2,000 puts a second before", "compaction", "quiet", "{:,.0f} us")
        row("  and meanwhile", "compaction", "busy", "{:,.0f} us", 2 * (self.median("compaction", "quiet", "holdfast") or 0))
        row("Put, 10 x 50, while two clients count all keys", "lists", "rate", "{:,.0f}/s")
        row("Many nodes, with a rolling restart: p99 of writes", "nodes", "p99", "{:,.1f} ms", 50)
        row("  p99 of events", "nodes", "events", "{:,.1f} ms")
        row("  errors", "nodes", "failures", "{:,.0f}", 0)
        row("  growth of the database from the third minute on", "nodes", "growth", "{:.0%}", 0.1)
        row("  cores of the leader", "nodes", "cores", "{:.2f}")
        row("  its anonymous memory", "nodes", "memory", "{:,.0f} MiB")

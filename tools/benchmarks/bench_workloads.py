"""Part of tools/benchmarks/bench: gives both servers the same fixed work at two sizes, and compares their CPU time.

To add a workload, write a function that prepares a Run and does the work in `with run.measure(name)`, and list it in
GROUPS. Check the results with expect(), so that a server can't win by doing nothing."""
import concurrent.futures
import contextlib
import functools
import pathlib
import queue
import random
import shutil
import statistics
import time

import rpc
from bench_cluster import ask, text
from bench_scale import number
from bench_server import Failure, limited_reads, slow_fsync

FACTORS = (1, 4)
REQUEST_SECONDS_MAX = 300
# Background work has ended when the servers use less than QUIET_CORES for longer than their commit interval.
QUIET_SECONDS, QUIET_CORES, QUIET_ATTEMPTS = 0.2, 0.03, 100
# Holdfast extends its index snapshot up to five seconds after a write. After a bulk write, that cost is worth waiting for.
DEFERRED_SECONDS, BULK_OPERATIONS = 5, 1000
PAGE_KEYS, READ_IOPS, FSYNC_SECONDS = 500, 500, 0.002
ALL = {"key": b"/k/", "range_end": b"/k0"}
NOISE = random.Random(1).randbytes(8 << 20)


def key(index, prefix=b"/k/"):
    return b"%s%08d" % (prefix, index)


def value(index, size):
    """Returns incompressible bytes."""
    start = index * 1_000_003 % (len(NOISE) - size)
    return NOISE[start:start + size]


def scattered(count, total):
    return random.Random(count).sample(range(total), count)


def expect(what, found, wanted):
    if found != wanted:
        raise Failure(f"{what}: expected {wanted}, got {found}")


def in_parallel(clients, function, items):
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        return list(pool.map(function, items))


class Run(contextlib.ExitStack):
    """One group of workloads, at one size, on one server."""

    def __init__(self, bench, label, factor, size):
        super().__init__()
        self.bench, self.label, self.factor, self.size, self.servers = bench, label, factor, size, []
        self.server, self.busy_until = self.new_server(), 0

    def new_server(self):
        self.servers.append(self.bench.new_server(self.label, f"m{len(self.servers) + 1}"))
        self.callback(self.servers[-1].close)
        return self.servers[-1]

    def start(self, *flags):
        self.server.flags += flags
        self.server.start()
        self.client = rpc.Client(f"127.0.0.1:{self.server.port}", **{"grpc.use_local_subchannel_pool": 1})
        self.callback(self.client.close)

    def stop(self):
        self.client.close()
        self.server.stop()

    def call(self, method, **fields):
        return self.client.call(method, getattr(rpc.pb, rpc.REQUESTS[method])(**fields), REQUEST_SECONDS_MAX)

    def batch(self, operation, items, per_txn=100):
        """Sends operation(item) for all items in transactions, and returns the responses."""
        send = lambda at: self.call("Txn", success=[operation(item) for item in items[at:at + per_txn]]).responses
        txns = in_parallel(4, send, range(0, len(items), per_txn))
        self.note_writes(len(items))
        return [response for txn in txns for response in txn]

    def note_writes(self, count):
        if self.label == "holdfast" and count >= BULK_OPERATIONS and not self.bench.args.quick:
            self.busy_until = time.monotonic() + DEFERRED_SECONDS

    def fill(self, numbers, size, key_of=key, per_txn=100):
        self.batch(lambda i: {"request_put": {"key": key_of(i), "value": value(i, size)}}, numbers, per_txn)

    def count(self):
        return self.call("Range", **ALL, count_only=True).count

    def new_revision(self):
        return self.call("Put", key=b"revision").header.revision

    def compact(self):
        self.call("Compact", revision=self.new_revision(), physical=True)

    def list_pages(self, keys, after_page=lambda listed: None):
        """Lists all keys at one revision, as Kubernetes does."""
        start, revision, listed, more = ALL["key"], 0, 0, True
        while more:
            page = self.call("Range", key=start, range_end=ALL["range_end"], limit=PAGE_KEYS, revision=revision)
            expect("remaining keys", page.count, keys - listed)
            start, revision, more = page.kvs[-1].key + b"\0", revision or page.header.revision, page.more
            listed += len(page.kvs)
            after_page(listed)
        expect("listed keys", listed, keys)

    def cpu_when_quiet(self):
        """Waits for the end of background work, and returns the CPU seconds of all running servers."""
        spent = lambda: sum(s.cpu_nanoseconds() for s in self.servers if s.process and s.process.poll() is None) / 1e9
        time.sleep(max(self.busy_until - time.monotonic(), 0))
        for _ in range(0 if self.bench.args.smoke else QUIET_ATTEMPTS):
            before = spent()
            time.sleep(QUIET_SECONDS)
            if spent() - before < QUIET_SECONDS * QUIET_CORES:
                break
        return spent()

    @contextlib.contextmanager
    def measure(self, name, wall_time=False):
        self.workload = f"workload {name}"
        before, began = self.cpu_when_quiet(), time.monotonic()
        yield
        if wall_time:
            self.record("wall time", time.monotonic() - began)
        self.record("CPU time", self.cpu_when_quiet() - before)
        expect("exit codes of the servers", {server.process.poll() for server in self.servers}, {None})
        self.record("size", self.size)

    def record(self, figure, amount):
        self.bench.add(self.workload, f"{figure} {self.factor}x", self.label, amount)

    def record_database(self):
        """Restarts the server first, so that the size includes all deferred writes."""
        self.stop()
        self.start()
        self.record("database", self.call("Status").dbSize)


class WatchStream:
    """Creates its watchers one after the other, as clientv3 does. Each of them must receive `events` events."""

    def __init__(self, run, watchers, events):
        requests, self.events, self.missing, self.cancelled = queue.SimpleQueue(), events, {}, 0
        run.callback(requests.put, None)
        watch = run.client.channel.stream_stream("/etcdserverpb.Watch/Watch", rpc.pb.WatchRequest.SerializeToString,
                                                 rpc.pb.WatchResponse.FromString)
        self.responses = watch(iter(requests.get, None), timeout=REQUEST_SECONDS_MAX)
        self.prev_kv = any(watcher.get("prev_kv") for watcher in watchers)
        for watcher in watchers:
            requests.put(rpc.pb.WatchRequest(create_request=watcher))
            while not self.read().created:
                pass

    def read(self):
        response = next(self.responses)
        missing = self.missing.get(response.watch_id, self.events) - len(response.events)
        expect("surplus events", max(-missing, 0), 0)
        if response.events:
            expect("an event has prev_kv", response.events[-1].HasField("prev_kv"), self.prev_kv)
        self.cancelled += response.canceled
        self.missing[response.watch_id] = 0 if response.canceled else missing
        return response

    def finish(self):
        """Reads all events, and returns the number of watchers that the server cancelled."""
        while any(self.missing.values()):
            self.read()
        self.responses.cancel()
        return self.cancelled


def late_watchers(run, n):
    run.start()
    first, watchers = run.new_revision(), min(n, 300)
    resume = lambda prefix, events: WatchStream(
        run, [{"key": key(i, prefix), "start_revision": first} for i in range(watchers)], events)
    run.fill(range(n - n % watchers), 1000, lambda i: key(i % watchers, b"/busy/"), per_txn=10)
    with run.measure("watchers of quiet keys reconnect after {} puts"):
        stream = resume(b"/k/", 1)
        run.fill(range(watchers), 10)
        expect("cancelled watchers", stream.finish(), 0)
    with run.measure("watchers with one event each, {} puts behind"):
        expect("cancelled watchers", resume(b"/k/", 1).finish(), 0)
    with run.measure("watchers catch up on {} events"):
        expect("cancelled watchers", resume(b"/busy/", n // watchers).finish(), 0)


def watched_delete(run, n):
    run.start()
    run.fill(range(n * 1000), 1100)
    watchers = [{"key": key(i * 1000), "range_end": key(i * 1000 + 1000), "prev_kv": True} for i in range(n)]
    streams = [WatchStream(run, watchers[i::4], 1000) for i in range(4)]
    pool = run.enter_context(concurrent.futures.ThreadPoolExecutor(len(streams)))
    run.callback(run.client.close)  # ends the pool's threads after a failure
    with run.measure("delete and compaction, {} watchers with prev_kv"):
        cancelled = pool.map(WatchStream.finish, streams)
        expect("deleted keys", run.call("DeleteRange", **ALL).deleted, n * 1000)
        time.sleep(1)
        run.compact()
        run.record("cancelled watchers", sum(cancelled))


def paged_list(run, n, name="paged list"):
    run.start()
    run.fill(scattered(n, n), 100)
    with run.measure(name + " of {} keys, one put per page"):
        run.list_pages(n, lambda listed: run.call("Put", key=key(listed * 7919 % (n - 1)), value=value(listed, 100)))


def ranges(run, n):
    run.start()
    run.fill(scattered(n, n), 100)
    first = lambda **order: [kv.key for kv in run.call("Range", **ALL, limit=1, **order).kvs]
    for name, times, read, wanted in (("counts", 30, run.count, n), ("reads of the first", 30, first, [key(0)]),
                                      ("reads of the last", 4, lambda: first(sort_order="DESCEND"), [key(n - 1)])):
        with run.measure(f"{times} {name} of {{}} keys"):
            for _ in range(times):
                expect(name, read(), wanted)
    expect("deleted keys", run.call("DeleteRange", **ALL).deleted, n)
    run.note_writes(n)
    with run.measure("64 queue jobs behind {} tombstones"):
        for job in map(key, range(n, n + 64)):
            run.call("Put", key=job, value=b"job")
            expect("head of the queue", first(sort_order="ASCEND"), [job])
            run.call("DeleteRange", key=job)


def compaction(run, n, name="compaction"):
    run.start()
    run.fill(scattered(n, n), 1000)
    run.compact()  # measures a periodic compaction, not the first
    run.fill(scattered(n // 100, n), 1000)
    with run.measure(name + " of {} keys of 1 kB, 1 % obsolete"):
        run.compact()
    removed = run.server.value("etcd_debugging_mvcc_db_compaction_keys_total")
    expect("the obsolete revisions were removed", removed >= n // 100, True)
    expect("keys", run.count(), n)


def maintenance(run, n):
    run.start("--snapshot-count=500")
    run.fill(scattered(n, n), 3500)
    # The Raft log keeps 5,000 entries. After more than that, a new member needs a snapshot.
    run.bench.holdfast_bench("workload-maintenance (before)", run.server, "put", "--requests=7000", "--value-size=1")
    run.note_writes(7000)
    with run.measure("5 HashKV requests on {} keys of 3.5 kB"):
        hashes = {run.call("HashKV", revision=run.new_revision()).hash for _ in range(5)}
        expect("different hashes of five revisions", len(hashes), 5)
    snapshot = run.client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot", None, rpc.pb.SnapshotResponse.FromString)
    with run.measure("snapshot of {} keys of 3.5 kB"):
        received = sum(len(piece.blob) for piece in snapshot(b"", timeout=REQUEST_SECONDS_MAX))
        expect("the snapshot is larger than its values", received > n * 3500, True)
    with run.measure("idle with {} keys of 3.5 kB"):
        time.sleep(run.bench.args.seconds * 2)
    new = run.new_server()
    new.initial_cluster, new.state = f"{run.server.initial_cluster},{new.initial_cluster}", "existing"
    with run.measure("adding a member with {} keys of 3.5 kB"):
        run.call("MemberAdd", peerURLs=[new.peer_url], isLearner=True)
        new.launch()
        run.bench.wait_applied(new, run.call("Status").raftAppliedIndex, run.server)
    expect("the new member has all keys", new.value("etcd_debugging_mvcc_keys_total") > n, True)
    expect("it received a snapshot", b"saved database snapshot" in pathlib.Path(new.folder, "log").read_bytes(), True)


def json_puts(run, n):
    run.start()
    with run.measure("{} JSON puts of 500 kB"):
        in_parallel(2, lambda i: ask(run.server, "/v3/kv/put", {"key": text(key(i)), "value": text(value(i, 500_000))}), range(n))
    expect("keys", run.count(), n)


def fragmentation(run, n):
    run.start()
    run.fill(range(3 * n), 3000)
    run.batch(lambda i: {"request_delete_range": {"key": key(i * 5 // 2)}}, range(n * 6 // 5))
    run.compact()
    with run.measure("{} puts of 9 kB after scattered deletes"):
        run.fill(range(3 * n, 4 * n), 9000)
    expect("keys", run.count(), 4 * n - n * 6 // 5)
    run.record_database()


def values(run, n, size):
    run.start()
    with run.measure(f"{{}} puts of {size / 1000:,g} kB"):
        in_parallel(16, lambda i: run.call("Put", key=key(i), value=value(i, size)), range(n))
    with run.measure(f"{{}} gets of {size / 1000:,g} kB"):
        correct = lambda i: [kv.value for kv in run.call("Range", key=key(i)).kvs] == [value(i, size)]
        expect("correct values", sum(in_parallel(4, correct, range(n))), n)
    run.record_database()


def long_keys(run, n):
    run.start()
    long_key = lambda i: key(i, value(i, 396).hex().encode())
    with run.measure("puts and gets of {} keys of 800 bytes"):
        run.fill(range(n), 1, long_key)
        responses = run.batch(lambda i: {"request_range": {"key": long_key(i)}}, range(n))
        expect("keys", sum(len(response.response_range.kvs) for response in responses), n)
    run.record_database()


def cold_start(run, n):
    run.start("--snapshot-count=100")
    run.fill(scattered(n, n), 1200)
    run.stop()
    run.server.evict_from_page_cache()
    run.server.wrapper = run.enter_context(limited_reads(run.server.folder, READ_IOPS))
    run.callback(run.stop)  # only an empty cgroup can be removed
    disk = f"{READ_IOPS} IOPS" if run.server.wrapper else "unthrottled"
    with run.measure("cold start and list of {} keys, " + disk, wall_time=True):
        run.start()
        run.list_pages(n)
    if run.server.wrapper:
        expect("the values came from the disk", number(run.server.proc("io"), "read_bytes") > n * 1200, True)


def slow_fsync_puts(run, n):
    if run.bench.args.smoke and not shutil.which("strace"):
        return  # the tests don't install strace
    run.server.wrapper = slow_fsync(FSYNC_SECONDS)
    run.start()
    with run.measure(f"{{}} puts, 100 x 1, {FSYNC_SECONDS * 1000:g} ms fsync", wall_time=True):
        puts = run.bench.holdfast_bench("workload-slow-fsync", run.server, "put", "--connections=100", "--streams=1",
                                        f"--requests={n}")
    expect("puts", puts["calls"], n)
    expect("the puts waited for fsync", puts["latency"]["p50"] > FSYNC_SECONDS * 1e6, True)


# The function of each measurement, and its `n` at the smaller size.
GROUPS = {
    "workload-watchers": (late_watchers, 18_000),
    "workload-watched-delete": (watched_delete, 15),
    "workload-list": (paged_list, 25_000),
    "workload-list-large": (functools.partial(paged_list, name="large paged list"), 250_000),
    "workload-ranges": (ranges, 25_000),
    "workload-compaction": (compaction, 25_000),
    "workload-compaction-large": (functools.partial(compaction, name="large compaction"), 250_000),
    "workload-maintenance": (maintenance, 7000),
    "workload-json": (json_puts, 20),
    "workload-fragmentation": (fragmentation, 4000),
    **{f"workload-values-{size}": (functools.partial(values, size=size), min(1500, 20_000_000 // size))
       for size in (1000, 4200, 10_000, 100_000, 1_000_000)},
    "workload-long-keys": (long_keys, 10_000),
    "workload-cold-start": (cold_start, 15_000),
    "workload-slow-fsync": (slow_fsync_puts, 5000),
}
NAMES = list(GROUPS)
LONG = {name for name in NAMES if name.endswith("-large")}
ROUNDS_MAX = {name: 1 if name in LONG else 3 for name in NAMES}
ALIASES = {"workloads": [name for name in NAMES if name not in LONG],
           "workload-values": [name for name in NAMES if "-values-" in name]}
# The first of these figures that a workload has counts for the summary.
FORMS = {"wall time": lambda v: f"{v:,.2f} s", "CPU time": lambda v: f"{v * 1e3:,.1f} ms",
         "database": lambda v: f"{v / 1e6:,.1f} MB", "cancelled watchers": lambda v: f"{v:g}"}


class WorkloadMeasurements:
    """Mixin of Bench."""

    def measure_workloads(self, group, label):
        if not rpc.available:
            raise Failure("protoc or grpcio is missing; run `tools/install-deps build bench`")
        function, n = GROUPS[group]
        n = max(n // (200 if self.args.smoke else 20 if self.args.quick else 1), 1)
        for factor in FACTORS:
            try:
                with Run(self, label, factor, n * factor) as run:
                    function(run, run.size)
            except (Failure, OSError, rpc.grpc.RpcError) as error:
                raise Failure(f"{label}, size {n * factor:,}: {error}") from error

    def workload_figure(self, workload, figure, label):
        """Returns the figure at both sizes, or [] if one is missing. No median may hide a cancelled watcher."""
        samples = [self.samples.get((workload, f"{figure} {factor}x", label)) for factor in FACTORS]
        return list(map(max if figure == "cancelled watchers" else statistics.median, samples)) if all(samples) else []

    def workload_rows(self, rows):
        def cell(figure, amounts):
            growth = f" (grows {amounts[1] / amounts[0]:.1f} x)" if amounts and figure.endswith("time") else ""
            return " / ".join(map(FORMS[figure], amounts)) + growth or "-"

        scores = []
        for workload in dict.fromkeys(name for name, _, _ in self.samples if name.startswith("workload ")):
            sizes = " / ".join(f"{size:,.0f}" for size in self.workload_figure(workload, "size", "holdfast"))
            figures = [figure for figure in FORMS if sizes and self.workload_figure(workload, figure, "holdfast")]
            for figure in figures:
                etcd, ours = (self.workload_figure(workload, figure, label) for label in ("etcd", "holdfast"))
                what, verdict = "  " + figure, ("-", None, None)
                if figure == figures[0]:
                    what = f"{workload.removeprefix('workload ').format(sizes)}: {figure}"
                if figure == "cancelled watchers":
                    verdict = ("-", "0", not any(ours))
                elif ratios := [theirs / own for theirs, own in zip(etcd, ours)]:
                    verdict = (" / ".join(f"{ratio:.2f}" for ratio in ratios) + " x", "1 x", min(ratios) >= 1)
                    if figure == figures[0]:
                        scores.append(min(ratios))
                rows.append((what, cell(figure, etcd), cell(figure, ours), *verdict))
        if scores:
            losses, median = sum(score < 1 for score in scores), statistics.median(scores)
            rows.append(("Workloads below 1.0 at either size", "-", f"{losses} of {len(scores)}", "-", "0", losses == 0))
            rows.append(("Median of the workloads, each at its worse size", "-", "-", f"{median:.2f} x", "4 x", median >= 4))

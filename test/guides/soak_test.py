"""Runs the reference deployment under a Kubernetes control plane and recurring faults, for HOLDFAST_SOAK_MINUTES (default 120).

No acknowledged write or watch event may be lost, each fault must heal without an operator, and memory and disk use must stay within LIMITS.
The samples and logs go to build/soak. HOLDFAST_SEED repeats an order of faults."""
import collections
import concurrent.futures
import contextlib
import csv
import ctypes
import hashlib
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import statistics
import subprocess
import sys
import threading
import time
import unittest

from guide import Guide
from machines import MEMBERS, ROOT, Machines, harness

sys.path.insert(0, str(ROOT / "tools/benchmarks"))
import rpc  # noqa: E402
from bench_kubernetes import PROGRAMS, ControlPlane, Failure, run  # noqa: E402

MINUTES = float(os.environ.get("HOLDFAST_SOAK_MINUTES", "120"))
SEED = int(os.environ.get("HOLDFAST_SEED") or time.time())
OUTPUT = ROOT / "build/soak"
WARM_UP_MINUTES = 40
WAL_SEGMENTS_MAX = 5  # --max-wals. They are counted instead of measured, because one is larger than the tolerance.
SURVIVOR, *RESTARTED = MEMBERS  # a restart would hide a leak, so one process lasts for the whole run
ADDRESSES = {member: f"10.0.0.{member[1:]}" for member in MEMBERS}
# The data directory consists of the database file (file_mb), the WAL segments, and other files (other_mb).
# in_use_mb is the size of the database's used pages after the last compaction.
Sample = collections.namedtuple("Sample", "seconds member anonymous_mb resident_mb file_mb in_use_mb other_mb backup_mb descriptors writes")


def p90(values):
    return statistics.quantiles(values, n=10)[-1]


# For each figure: its summary statistic, and the growth that is allowed in addition to 10%. The faults make Kubernetes miss some
# compactions. The extra history then enlarges the database file, by up to 80 MiB in our runs, until the next automatic defragmentation.
LIMITS = {"anonymous_mb": (p90, 8), "file_mb": (statistics.median, 80), "in_use_mb": (statistics.median, 30), "other_mb": (p90, 20),
          "descriptors": (p90, 8)}


def find_growth(samples):
    """Compares the two halves of the time after warm-up, and yields each figure and member that has grown too much."""
    samples = [each for each in samples if each.seconds >= WARM_UP_MINUTES * 60]
    halves = samples[:len(samples) // 2], samples[len(samples) // 2:]
    for figure, (summary, tolerance) in LIMITS.items():
        early, late = ({member: summary([getattr(each, figure) for each in half if each.member == member])
                        for member in MEMBERS} for half in halves)
        for member in MEMBERS:
            print(f"{figure} of {member}: {early[member]:.0f}, then {late[member]:.0f}")
            before = early[member] if member == SURVIVOR else max(early.values())  # the others keep starting from zero
            if late[member] > 1.1 * before + tolerance:
                yield figure, member


class Ledger:
    """Writes a numbered sequence of values to a ring of keys. Each write requires the previous version of its key, so it takes effect
    exactly once, and fails if an earlier one is lost."""
    KEYS = 500

    def __init__(self, ca, certificate, key):
        credentials = rpc.grpc.ssl_channel_credentials(ca.read_bytes(), key.read_bytes(), certificate.read_bytes())
        options = {"grpc.enable_http_proxy": 0, "grpc.max_reconnect_backoff_ms": 1000}
        self.clients = [rpc.Client(f"{address}:2379", credentials, **options) for address in ADDRESSES.values()]
        self.watch_targets = itertools.cycle(self.clients)
        self.written = self.watched = self.retries = 0
        self.watched_revision = self.call("Range", rpc.pb.RangeRequest(key=b"greeting")).header.revision

    def pair(self, n):
        return b"/ledger/%d" % (n % self.KEYS), hashlib.sha256(b"%d" % n).digest() * 512

    def call(self, method, request):
        for attempt in itertools.count():
            try:
                return random.choice(self.clients).call(method, request, timeout=2)
            except rpc.grpc.RpcError as error:
                assert attempt < 300, error
                self.retries += 1
                time.sleep(0.2)

    def write(self):
        pb, (key, value), version = rpc.pb, self.pair(self.written), self.written // self.KEYS
        self.call("Txn", pb.TxnRequest(compare=[pb.Compare(key=key, target=pb.Compare.VERSION, version=version)],
                                       success=[pb.RequestOp(request_put=pb.PutRequest(key=key, value=value))]))
        self.verify(self.written)
        self.verify(max(0, self.written - random.randrange(self.KEYS)))
        self.written += 1

    def verify(self, n):
        key, value = self.pair(n)
        response = self.call("Range", rpc.pb.RangeRequest(key=key))
        assert [(kv.version, kv.value == value) for kv in response.kvs] == [(n // self.KEYS + 1, True)], f"write {n}: {response.header}"

    def watch(self):
        """Resumes the watch on the next member, for ten seconds."""
        pb = rpc.pb
        stream = next(self.watch_targets).channel.stream_stream("/etcdserverpb.Watch/Watch", pb.WatchRequest.SerializeToString,
                                                                pb.WatchResponse.FromString)
        create = pb.WatchCreateRequest(key=b"/ledger/", range_end=b"/ledger0", start_revision=self.watched_revision + 1)
        with contextlib.suppress(rpc.grpc.RpcError):
            for response in stream(iter([pb.WatchRequest(create_request=create)]), timeout=10):
                assert not response.compact_revision, response
                for event in response.events:
                    assert (event.kv.key, event.kv.value) == self.pair(self.watched), f"event {self.watched}: {response.header}"
                    self.watched, self.watched_revision = self.watched + 1, event.kv.mod_revision


class Churn:
    """Replaces the pods of a Deployment over and over. Kubernetes creates, schedules and deletes them; this class marks them as running."""
    NODES, REPLICAS = 5, 20
    DEPLOYMENTS, PODS = "/apis/apps/v1/namespaces/default/deployments", "/api/v1/namespaces/default/pods"

    def __init__(self, plane):
        self.plane, self.rollouts = plane, 0
        for n in range(self.NODES):
            plane.call("POST", "/api/v1/nodes", {"metadata": {"name": f"n{n}"}, "status": {"capacity": {"pods": "110"}}})
        pod = {"containers": [{"name": "c", "image": "none"}], "tolerations": [{"operator": "Exists"}], "terminationGracePeriodSeconds": 0}
        plane.call("POST", self.DEPLOYMENTS, {"metadata": {"name": "churn"}, "spec": {
            "replicas": self.REPLICAS, "strategy": {"type": "Recreate"}, "selector": {"matchLabels": {"app": "churn"}},
            "template": {"metadata": {"labels": {"app": "churn"}}, "spec": pod}}})

    def describe(self):
        return run(PROGRAMS / "kubectl", f"--kubeconfig={self.plane.kubeconfig}", f"--cache-dir={self.plane.folder}/cache", "get",
                   "deployments,replicasets,pods,nodes", "--show-labels", "--output=wide", no_proxy="*", NO_PROXY="*")

    def finish_deletions(self):
        """The API server marks a pod and then deletes it. If a fault comes in between, it relies on the kubelet to delete the pod again."""
        for pod in json.loads(self.plane.call("GET", self.PODS))["items"]:
            if "deletionTimestamp" in pod["metadata"]:
                self.plane.call("DELETE", f"{self.PODS}/{pod['metadata']['name']}")

    def step(self):
        assert all(process.poll() is None for process in self.plane.processes), (self.plane.folder / "log").read_text()[-3000:]
        call, labels = self.plane.call, {"rollout": str(self.rollouts)}
        with contextlib.suppress(Failure):  # requests may fail during a fault, but the rollouts must continue afterwards
            call("PATCH", f"{self.DEPLOYMENTS}/churn", {"spec": {"template": {"metadata": {"labels": labels}}}})
            pods = json.loads(call("GET", f"{self.PODS}?labelSelector=rollout={self.rollouts}&fieldSelector=spec.nodeName!="))["items"]
            if len(pods) == self.REPLICAS:
                for pod in pods:
                    call("PATCH", f"{self.PODS}/{pod['metadata']['name']}/status", {"status": {"phase": "Running"}})
                self.rollouts += 1
            else:
                self.finish_deletions()


class Soak(unittest.TestCase):
    def setUp(self):
        harness.require(PROGRAMS.exists(), "no Kubernetes: micromamba is not installed")
        OUTPUT.mkdir(exist_ok=True)
        self.enterContext(contextlib.redirect_stdout(self.enterContext(open(OUTPUT / "soak.log", "w", buffering=1))))
        print(f"HOLDFAST_SEED={SEED}")
        self.random, self.samples, self.workers, self.stopping = random.Random(SEED), [], [], threading.Event()
        self.machines = self.enterContext(contextlib.closing(Machines(storage="disk")))
        self.addCleanup(self.save_logs)
        Guide("cluster.md").follow(self.machines, self.random)
        admin, self.proc = self.machines.directory / "admin", pathlib.Path(f"/proc/{self.machines.namespaces.pid}/root/proc")
        with open(self.proc / (admin / "pid").read_text().strip() / "ns/net") as network:  # all clients run on the admin host
            self.assertEqual(ctypes.CDLL(None).setns(network.fileno(), 0), 0)
        tls = [admin / "root/holdfast/certs/clients/root" / name for name in ("ca.crt", "client.crt", "client.key")]
        self.plane = self.enterContext(contextlib.closing(ControlPlane(admin / "tmp")))
        self.plane.start([f"https://{address}:2379" for address in ADDRESSES.values()], tls, "--etcd-compaction-interval=2m", "--event-ttl=2m")
        self.churn, self.ledger = Churn(self.plane), Ledger(*tls)
        self.csv = csv.writer(self.enterContext(open(OUTPUT / "samples.csv", "w", buffering=1, newline="")))
        self.csv.writerow(Sample._fields)
        self.began = time.monotonic()
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(4))
        self.addCleanup(self.stopping.set)
        for step, pause in (self.ledger.write, 0.02), (self.ledger.watch, 0.1), (self.churn.step, 1), (self.sample, 10):
            self.workers.append(pool.submit(self.repeat, step, pause))

    def save_logs(self):
        for pattern in "m?/run/units/*.log", "admin/tmp/log":
            for log in self.machines.directory.glob(pattern):
                shutil.copy(log, OUTPUT / (log.name if log.suffix else "kubernetes.log"))

    def repeat(self, step, pause):
        while not self.stopping.wait(pause):
            step()

    def wait_for(self, what, condition, details=str):
        deadline = time.monotonic() + 300
        while True:
            for worker in self.workers:
                if worker.done():
                    worker.result()  # raises its failure
            if condition():
                return
            assert time.monotonic() < deadline, f"waiting for {what}\n{details()}"
            time.sleep(1)

    def retry(self, member, commands):
        self.wait_for(commands, lambda: self.machines.paste(member, commands).wait(), lambda: self.machines.run(member, commands))

    def pid(self, member):
        return (self.machines.directory / member / f"run/units/holdfast@{member}.service.pid").read_text()

    def data_dir(self, member):
        return self.machines.directory / member / "var/lib/holdfast" / member

    def in_use_mb(self, member):
        """Reads the log, because the metric is a logical size that wouldn't show leaked pages."""
        log = (self.machines.directory / member / f"run/units/holdfast@{member}.service.log").read_text(errors="replace")
        sizes = re.findall(r'"finished scheduled compaction".*"current-db-size-in-use-bytes":(\d+)}', log)
        return int(sizes[-1]) >> 20 if sizes else 0

    def sample(self):
        def megabytes(*arguments):
            return int(subprocess.run(["du", "-sm", "--exclude=*.wal", *arguments], capture_output=True).stdout.split()[0])
        backup = megabytes(self.machines.directory / "mnt")  # it grows, because the retention period is a week
        for member in MEMBERS:
            with contextlib.suppress(OSError, LookupError):  # the member is down
                process, data = self.proc / self.pid(member), self.data_dir(member)
                memory = {name: int(size) // 1024 for name, size in re.findall(r"(\w+):\s+(\d+) kB", (process / "status").read_text())}
                self.samples.append(Sample(round(time.monotonic() - self.began), member, memory["RssAnon"], memory["VmRSS"],
                                           megabytes(data / "member/snap/db"), self.in_use_mb(member),
                                           megabytes("--exclude=member/snap/db", data.parent), backup, len(os.listdir(process / "fd")),
                                           self.ledger.written))
                self.csv.writerow(self.samples[-1])

    def keep_serving(self, seconds):
        """Waits at least that long, and until new writes have reached the watcher."""
        end, goal = time.monotonic() + seconds * min(1, MINUTES / 20), self.ledger.written + 3
        self.wait_for("writes and their events", lambda: time.monotonic() > end and self.ledger.watched >= goal)

    def outage(self, member, begin, end, seconds=20):
        self.machines.run(member, begin)
        self.keep_serving(seconds)
        self.machines.run(member, end)

    def kill(self, member):
        before = self.pid(member)
        self.machines.run(member, "systemctl kill --signal=SIGKILL holdfast@$NAME")
        self.wait_for("the restart", lambda: self.pid(member) not in (before, "0", ""))

    def pause(self, member):
        self.outage(member, *(f"systemctl kill --signal={signal} holdfast@$NAME" for signal in ("SIGSTOP", "SIGCONT")))

    def partition(self, member):
        """Clients still reach the member, so they would notice a stale read."""
        self.outage(member, *("\n".join(f"ip route {verb} blackhole {ADDRESSES[peer]}" for peer in MEMBERS if peer != member)
                              for verb in ("add", "delete")))

    def wipe(self, member):
        self.outage(member, "systemctl stop holdfast@$NAME && rm -r /var/lib/holdfast/${NAME:?}", "systemctl start --no-block holdfast@$NAME")

    def corrupt(self, member):
        value, database = self.random.randbytes(20_000), self.data_dir(member) / "member/snap/db"  # LMDB doesn't move so large a value
        self.ledger.call("Put", rpc.pb.PutRequest(key=b"/victim", value=value))
        self.wait_for("the value to reach the disk", lambda: value in database.read_bytes())
        metric = "curl -s 127.0.0.1:2381/metrics | grep ^holdfast_backend_repairs_total"
        repairs = self.machines.run(member, metric)
        with open(database, "r+b") as file:
            for match in re.finditer(re.escape(value[:32]), file.read()):
                os.pwrite(file.fileno(), b"GARBAGE", match.start())
        self.retry(member, "ETCDCTL_ENDPOINTS=https://$ADDRESS:2379 holdfastctl scrub")
        self.wait_for("the repair", lambda: self.machines.run(member, metric) != repairs and value in database.read_bytes())

    def backup_outage(self, member):
        self.outage(member, "chmod 0 /mnt/holdfast", "chmod 700 /mnt/holdfast", seconds=60)

    def inject(self, fault):
        member = self.random.choice(RESTARTED if fault in (self.kill, self.wipe) else MEMBERS)
        print(f"{time.monotonic() - self.began:5.0f} s: {fault.__name__} on {member}", flush=True)
        others = {each: self.pid(each) for each in MEMBERS if each != member or fault not in (self.kill, self.wipe)}
        fault(member)
        self.retry(SURVIVOR, "holdfastctl endpoint health && test $(holdfastctl member list | grep -c ', started, .*false$') = 3")
        rollouts = self.churn.rollouts
        self.keep_serving(60)
        self.wait_for("a rollout", lambda: self.churn.rollouts > rollouts, self.churn.describe)
        self.assertEqual({each: self.pid(each) for each in others}, others, "a member has crashed")

    def unexpected_findings(self):
        report = json.loads(self.machines.run(SURVIVOR, "holdfastctl doctor -w json 2>/dev/null || true"))
        return [each for each in report["findings"] if each["severity"] in ("critical", "warning")
                and each["id"] not in ("repaired-database", "peer-restarts", "slow-disk")]

    def test_soak(self):
        faults, injected = [self.kill, self.pause, self.partition, self.wipe, self.corrupt, self.backup_outage], 0
        while time.monotonic() < self.began + MINUTES * 60:
            for fault in self.random.sample(faults, len(faults)):
                self.inject(fault)
                injected += 1
        self.stopping.set()
        concurrent.futures.wait(self.workers)
        checks = set(re.findall(r'apiserver_storage_consistency_checks_total.*status="(\w+)"', self.plane.call("GET", "/metrics")))
        self.assertNotIn("failure", checks, "the API server's watch cache has differed from the database")
        print(f"results of the API server's consistency checks: {sorted(checks)}")
        self.plane.close()
        ledger = self.ledger
        self.wait_for("the last events", lambda: ledger.watched == ledger.written or ledger.watch())
        for n in range(ledger.written)[-ledger.KEYS:]:
            ledger.verify(n)
        hashes = {client.HashKV(revision=ledger.watched_revision).hash for client in ledger.clients}
        self.assertEqual(len(hashes), 1, "the members have diverged")
        self.retry(SURVIVOR, "holdfastctl scrub && holdfastctl backup verify $BACKUP")
        print(f"{injected} faults, {ledger.written} verified writes, {ledger.retries} retries, {self.churn.rollouts} rollouts, "
              f"{ledger.watched_revision} revisions", flush=True)
        self.wait_for("doctor", lambda: not self.unexpected_findings(), self.unexpected_findings)
        self.wait_for("the WAL purge", lambda: all(len(list(self.data_dir(m).glob("member/wal/*.wal"))) <= WAL_SEGMENTS_MAX for m in MEMBERS))
        if MINUTES >= 8:  # by then, Kubernetes has compacted
            self.assertEqual({each.member for each in self.samples if each.in_use_mb}, set(MEMBERS), "samples are missing")
        harness.require(MINUTES >= 2 * WARM_UP_MINUTES, "the run is too short to show flat memory and disk use; the other checks passed")
        self.assertIn("success", checks)
        for member in MEMBERS:  # otherwise in_use_mb would repeat an old value, and couldn't show growth
            recent = {each.in_use_mb for each in self.samples if each.member == member and each.seconds > (MINUTES - 20) * 60}
            self.assertGreater(len(recent), 1, f"{member} has stopped compacting")
        self.assertEqual(list(find_growth(self.samples)), [], "see build/soak/samples.csv")


class Growth(unittest.TestCase):
    def growth(self, of=SURVIVOR, **curves):
        """Replaces figures of one member with these functions of the time in seconds. All other figures are flat or a sawtooth."""
        steady = [Sample(t, member, 50, 0, 170 + t % 600 / 10, 80, 70, t, 40, t) for t in range(0, 7200, 10) for member in MEMBERS]
        samples = [each._replace(**{figure: curve(each.seconds) for figure, curve in curves.items()}) if each.member == of else each
                   for each in steady]
        with contextlib.redirect_stdout(None):
            return list(find_growth(samples))

    def test_accepts_a_missed_compaction(self):
        self.assertEqual(self.growth(file_mb=lambda t: 290 if t > 6600 else 200, in_use_mb=lambda t: 190 if 6600 < t < 6900 else 80), [])

    def test_tells_a_leak_from_a_sawtooth(self):
        self.assertEqual(self.growth(anonymous_mb=lambda t: 50 + t / 120), [("anonymous_mb", SURVIVOR)])

    def test_finds_leaked_pages(self):
        self.assertEqual(self.growth(in_use_mb=lambda t: 80 + t / 40), [("in_use_mb", SURVIVOR)])

    def test_finds_leaked_descriptors(self):
        self.assertEqual(self.growth(descriptors=lambda t: 40 + t / 100), [("descriptors", SURVIVOR)])

    def test_finds_growth_on_a_restarted_member(self):
        self.assertEqual(self.growth(of=RESTARTED[0], other_mb=lambda t: 130 if t > 6600 else 70), [("other_mb", RESTARTED[0])])

    def test_finds_a_leftover_file(self):
        self.assertEqual(self.growth(other_mb=lambda t: 130 if t > 6600 else 70), [("other_mb", SURVIVOR)])

    def test_finds_free_pages_that_are_never_reused(self):
        self.assertEqual(self.growth(file_mb=lambda t: 200 + t / 15), [("file_mb", SURVIVOR)])

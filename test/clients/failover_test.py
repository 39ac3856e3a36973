"""Runs real clients with all endpoints against Holdfast and against etcd while one member fails, and compares their errors.
`pytest -s` prints the longest stalls. `make test-long failover` installs Patroni and Kubernetes.

A worker is a program with the arguments ENDPOINTS USER PASSWORD. For each line of input, it writes that key and reads it,
and prints a line that is empty or has the error."""
import base64
import concurrent.futures
import contextlib
import functools
import importlib.util
import itertools
import json
import os
import pathlib
import shutil
import subprocess
import sys
import threading
import time
import types

import pytest

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "e2e"))
import harness
import kubernetes_release
import network
from cluster_harness import Cluster, harness_wait
from control_plane import ControlPlane

REQUESTS = 6  # before and after the fault; enough to use each endpoint twice


@pytest.fixture(scope="module", autouse=True)
def go_worker(tmp_path_factory):
    """Builds it before the process loses its network."""
    harness.require(harness.ETCD_37, harness.NO_ETCD)
    harness.require(harness.have("go"), "go is not installed")
    path = tmp_path_factory.mktemp("go") / "failover"
    subprocess.run(["go", "build", "-o", path, "./failover"], cwd=HERE / "go", check=True)
    network.enter()
    return path


class Scene:
    """Three members, of which `victim` will fail. Each fault returns when the cluster has noticed it."""

    def __init__(self, binary, fault, cleanups):
        self.cluster = Cluster(*[binary] * 3, flags=["--bcrypt-cost=4"])
        self.victim, *self.others = self.cluster.members
        self.router = network.Router(self.cluster.members)
        cleanups.callback(self.router.close)
        cleanups.callback(self.router.heal)
        cleanups.callback(self.cluster.close)
        if fault == "full":
            os.mkdir(self.victim.data_dir)
            network.sh(f"mount -t tmpfs -o size=512m,mode=700 none {self.victim.data_dir}")
            cleanups.callback(network.sh, f"umount --lazy {self.victim.data_dir}")
        self.cluster.start()
        self.endpoints = ",".join(member.url for member in self.cluster.members)
        self.login = ["", ""]
        if fault == "restored":
            self.enable_auth()

    def etcdctl(self, *arguments, **more):
        return self.others[0].etcdctl(*[f"--user={':'.join(self.login)}"] * all(self.login), *arguments, **more).stdout

    def enable_auth(self):
        for _ in range(100):  # so that the tokens name entries that the restored cluster won't reach soon
            self.etcdctl("put", "filler", "")
        for command in ["user", "add", "root:pw"], ["user", "grant-role", "root", "root"], ["auth", "enable"]:
            self.etcdctl(*command)
        self.login = ["root", "pw"]

    def elect(self, member):
        if (leader := self.cluster.leader()) is not member:
            leader.etcdctl("move-leader", member.hex_id())

    def isolate(self):
        self.router.cut(self.victim, self.others)
        harness_wait(lambda: not self.victim.metric("etcd_server_has_leader"), 60)
        self.cluster.leader(self.others)

    def pause(self):
        self.victim.pause()
        self.cluster.leader(self.others)
        self.victim.resume()
        harness_wait(lambda: harness.serves(self.victim), 60)

    def stop(self):
        self.victim.stop()
        self.cluster.leader(self.others)

    def roll_back(self):
        """etcd exits when it notices, and Holdfast fences itself."""
        self.victim.stop()
        old = shutil.copytree(self.victim.data_dir, self.victim.data_dir + ".old")
        self.victim.start().wait_ready().put("lost", "")
        self.victim.stop()
        self.victim.roll_back(old).start()
        harness_wait(lambda: not self.victim.running() or self.victim.has_said("lacks entries"), 60, self.victim.log)

    def fill(self):
        network.sh(f"cat /dev/zero >{self.victim.data_dir}/filler", check=False)
        for _ in range(300):
            if not self.victim.running():
                return
            self.etcdctl("put", "large", stdin=base64.b64encode(os.urandom(750_000)).decode())

    def restore(self):
        snapshot = os.path.join(self.cluster.folder, "snapshot")
        self.etcdctl("snapshot", "save", snapshot)
        for member in self.cluster.members:
            member.kill()
        for member in self.cluster.members:
            shutil.rmtree(member.data_dir)
            subprocess.run([harness.UTL if member.binary == harness.HOLDFAST else harness.ETCDUTL_37, "snapshot", "restore", snapshot,
                            f"--name={member.name}", f"--data-dir={member.data_dir}", "--initial-cluster-token=restored",
                            f"--initial-cluster={self.cluster.initial_cluster()}", f"--initial-advertise-peer-urls={member.peer_url}"],
                           check=True, capture_output=True)
            member.start()
        for member in self.cluster.members:
            harness_wait(lambda m=member: m.etcdctl("--user=root:pw", "get", "filler", check=False).returncode == 0, 120, member.log)

    def repeated_keys(self):
        pairs = json.loads(self.etcdctl("get", "--prefix", "key-", "-w", "json")).get("kvs", [])
        return [base64.b64decode(pair["key"]) for pair in pairs if pair["version"] > 1]


# The fault, and whether its victim leads.
FAULTS = {"isolated follower": (Scene.isolate, False), "isolated leader": (Scene.isolate, True), "paused": (Scene.pause, True),
          "stopping": (Scene.stop, True), "rolled back": (Scene.roll_back, False), "full": (Scene.fill, False),
          "restored": (Scene.restore, False)}


class Client:
    """Makes one request at a time. `request` takes a new key, and returns an error or an empty string."""

    def __init__(self, name, request):
        self.request, self.keys = request, (f"key-{name}-{number}" for number in itertools.count())
        self.errors, self.stalls = {"before": [], "during": [], "after": []}, {}

    def run(self, phase, turns):
        for _ in turns:
            began = time.monotonic()
            if error := self.request(next(self.keys)):
                self.errors[phase].append(error)
            self.stalls[phase] = max(self.stalls.get(phase, 0), time.monotonic() - began)


def start_workers(commands, scene, cleanups):
    def request(worker, key):
        print(key, file=worker.stdin, flush=True)
        line = worker.stdout.readline()
        assert line, "the worker has exited"
        return line.strip()

    requests = {}
    for name, command in commands.items():
        worker = cleanups.enter_context(subprocess.Popen([*command, scene.endpoints, *scene.login], text=True, stdin=subprocess.PIPE,
                                                         stdout=subprocess.PIPE))
        cleanups.callback(worker.kill)
        requests[name] = functools.partial(request, worker)
    return requests


def start_kubernetes(scene, cleanups):
    api = ControlPlane(kubernetes_release.PROGRAMS, pathlib.Path(scene.cluster.folder))
    api.store.close()
    api.store = types.SimpleNamespace(url=scene.endpoints, start=lambda: None, close=lambda: None)
    cleanups.callback(api.close)
    api.start(controller_flags=["--leader-elect=true"])

    def create(key):
        return "" if api.call("POST", "configmaps", {"metadata": {"name": key}}) else "can't create a ConfigMap"

    def renewal():
        # From the watch cache, so that the test's own reads don't stall.
        lease = api.call("GET", "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager?resourceVersion=0")
        return lease and lease["spec"]["renewTime"]

    def await_renewal(_):
        last, manager = renewal(), api.processes[1]
        while manager.poll() is None and renewal() in (last, None):
            time.sleep(0.5)
        return "" if manager.poll() is None else "it has exited"

    return {"kube-apiserver": create, "kube-controller-manager": await_renewal}


def turns_until(noticed):
    while not noticed.wait(0.1):
        yield
    yield  # a client may learn of the fault only from its next request


def measure(binary, fault, start_clients):
    inject, victim_leads = FAULTS[fault]
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as cleanups:
        scene = Scene(binary, fault, cleanups)
        clients = {name: Client(name, request) for name, request in start_clients(scene, cleanups).items()}
        list(pool.map(lambda client: client.run("before", range(REQUESTS)), clients.values()))
        if fault == "restored":
            inject(scene)
        else:
            scene.elect(scene.victim if victim_leads else scene.others[0])
            noticed = threading.Event()
            cleanups.callback(noticed.set)
            runs = [pool.submit(client.run, "during", turns_until(noticed)) for client in clients.values()]
            inject(scene)
            noticed.set()
            for run in runs:
                run.result()
        list(pool.map(lambda client: client.run("after", range(REQUESTS)), clients.values()))
        if binary == harness.HOLDFAST:
            assert scene.repeated_keys() == []
    for name, client in clients.items():
        figures = (f"{len(client.errors[phase])} errors and {client.stalls.get(phase, 0):.1f} s {phase}" for phase in ("during", "after"))
        print(f"{fault}, {name}, {os.path.basename(binary)}:", "; ".join(figures))
    return {name: client.errors for name, client in clients.items()}


def compare(fault, start_clients):
    ours, theirs = (measure(binary, fault, start_clients) for binary in (harness.HOLDFAST, harness.ETCD_37))
    for name, errors in ours.items():
        assert errors["after"] == [], name
        # With either server, chance decides whether the fault hits the client's one open request.
        assert len(errors["during"]) <= max(1, len(theirs[name]["during"])), (name, errors, theirs[name])


@pytest.mark.parametrize("fault", FAULTS)
def test_libraries(fault, go_worker):
    harness.require(importlib.util.find_spec("patroni"), "Patroni is not installed")
    commands = {"clientv3": [go_worker], "cpp": [f"{harness.PROGRAMS}/failover-client"],
                "patroni": [sys.executable, HERE / "failover_patroni.py"]}
    compare(fault, functools.partial(start_workers, commands))


# kube-apiserver has no password, and so no token that a restore could make invalid.
@pytest.mark.parametrize("fault", [fault for fault in FAULTS if fault != "restored"])
def test_kubernetes(fault):
    harness.require(kubernetes_release.PROGRAMS.exists(), "no Kubernetes: micromamba is not installed")
    compare(fault, start_kubernetes)

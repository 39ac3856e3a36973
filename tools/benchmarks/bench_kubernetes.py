"""Part of tools/benchmarks/bench: measures the CPU time of three members under a real Kubernetes control plane, with kubeadm's
flags and mutual TLS. kwok plays the nodes. Kubernetes comes from conda-forge, and kwok from its Go module."""
import base64
import contextlib
import http.client
import json
import os
import pathlib
import re
import shutil
import ssl
import subprocess
import tempfile
import time

from bench_server import Failure
from free_ports import free_ports
from kubernetes_release import BUILD, OVERRIDE, PROGRAMS, SERIES

KWOK_MODULE, KWOK_VERSION = "sigs.k8s.io/kwok", "v0.8.0"
KWOK = BUILD / f"kwok-{KWOK_VERSION}"
NODES, DEPLOYMENTS, REPLICAS = 200, 20, 100
STEP_SECONDS_MAX = 300


def run(*command, **environment):
    done = subprocess.run(command, capture_output=True, text=True, env=os.environ | environment)
    if done.returncode != 0:
        raise Failure(f"{command[0]}: {done.stderr[-1000:]}")
    return done.stdout


def install():
    """Returns False if that needs a binary that is missing."""
    if not (PROGRAMS / "kubeadm").exists():
        if OVERRIDE or not shutil.which("micromamba"):
            return False
        run("micromamba", "create", "-q", "-y", "-p", PROGRAMS.parent, "--override-channels", "-c", "conda-forge",
            f"kubernetes-server={SERIES}", f"kubernetes-client={SERIES}")
    if not (KWOK / "stages.yaml").exists():
        if not shutil.which("go"):
            return False
        run("go", "install", f"{KWOK_MODULE}/cmd/kwok@{KWOK_VERSION}", GOBIN=str(KWOK), CGO_ENABLED="0")
        stages = pathlib.Path(run("go", "env", "GOMODCACHE").strip(), f"{KWOK_MODULE}@{KWOK_VERSION}", "kustomize/stage")
        files = [file for pattern in ("node/fast/node-*", "node/heartbeat-with-lease/node-*", "pod/fast/pod-*")
                 for file in stages.glob(pattern + ".yaml")]
        (KWOK / "stages.yaml").write_text("\n---\n".join(file.read_text() for file in files))
    return True


def version():
    return re.search(r"\d+\.\d+\.\d+", run(PROGRAMS / "kubeadm", "version", "-o", "short"))[0]


class ControlPlane:
    def __init__(self, folder):
        self.folder, self.pki, self.processes = folder, folder / "pki", []
        self.port, = free_ports(1)
        self.kubeconfig, settings = folder / "super-admin.conf", folder / "kubeadm.yaml"
        settings.write_text("\n---\n".join(json.dumps({"apiVersion": "kubeadm.k8s.io/v1beta4", **part}) for part in (
            {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": "192.0.2.1"},
             "nodeRegistration": {"name": "node", "criSocket": "unix:///none.sock"}},
            {"kind": "ClusterConfiguration", "kubernetesVersion": "v" + version(), "encryptionAlgorithm": "ECDSA-P256",
             "certificatesDir": str(self.pki), "controlPlaneEndpoint": f"127.0.0.1:{self.port}"})))
        phase = PROGRAMS / "kubeadm", "init", "phase"
        run(*phase, "certs", "all", "--config", settings)
        run(*phase, "kubeconfig", "super-admin", "--config", settings, "--kubeconfig-dir", folder)
        (folder / "admin.pem").write_bytes(b"".join(map(base64.b64decode, re.findall(r"client-\w+-data: (\S+)",
                                                                                     self.kubeconfig.read_text()))))
        tls = ssl.create_default_context(cafile=self.pki / "ca.crt")
        tls.load_cert_chain(folder / "admin.pem")
        self.api = http.client.HTTPSConnection("127.0.0.1", self.port, context=tls, timeout=60)

    def configure(self, server):
        etcd = self.pki / "etcd"
        server.tls, server.client_certificate = True, (etcd / "peer.crt", etcd / "peer.key")
        server.peer_url = server.listen_peer_url = server.peer_url.replace("http:", "https:")
        server.flags += ["--snapshot-count=10000"]
        for side, name in (("", "server"), ("peer-", "peer")):
            server.flags += [f"--{side}cert-file={etcd}/{name}.crt", f"--{side}key-file={etcd}/{name}.key",
                             f"--{side}trusted-ca-file={etcd}/ca.crt", f"--{side}client-cert-auth"]

    def launch(self, *command):
        with open(self.folder / "log", "ab") as log:
            self.processes.append(subprocess.Popen(command, stdout=log, stderr=log, env={"HOME": str(self.folder)}))

    def start(self, endpoints, etcd_tls, *api_flags):
        pki, (ca, certificate, key) = self.pki, etcd_tls
        self.launch(PROGRAMS / "kube-apiserver", "--bind-address=127.0.0.1", f"--secure-port={self.port}",
                    "--advertise-address=192.0.2.1", "--etcd-servers=" + ",".join(endpoints),
                    f"--etcd-cafile={ca}", f"--etcd-certfile={certificate}", f"--etcd-keyfile={key}", f"--client-ca-file={pki}/ca.crt",
                    f"--tls-cert-file={pki}/apiserver.crt", f"--tls-private-key-file={pki}/apiserver.key",
                    "--service-account-issuer=https://bench", f"--service-account-key-file={pki}/sa.pub",
                    f"--service-account-signing-key-file={pki}/sa.key", "--service-cluster-ip-range=10.96.0.0/16",
                    "--authorization-mode=RBAC", *api_flags)
        self.wait("/readyz")
        common = (f"--kubeconfig={self.kubeconfig}", "--kube-api-qps=500", "--kube-api-burst=500", "--leader-elect=false",
                  "--secure-port=0")
        self.launch(PROGRAMS / "kube-controller-manager", *common, f"--service-account-private-key-file={pki}/sa.key",
                    f"--root-ca-file={pki}/ca.crt", "--node-monitor-grace-period=10m")
        self.launch(PROGRAMS / "kube-scheduler", *common)
        self.wait("/api/v1/namespaces/default/serviceaccounts/default")

    def start_kwok(self):
        self.launch(KWOK / "kwok", f"--kubeconfig={self.kubeconfig}", "--manage-all-nodes=true",
                    "--node-lease-duration-seconds=40", "--cidr=10.200.0.0/16", f"--config={KWOK}/stages.yaml")

    def call(self, method, path, body=None):
        try:
            self.api.request(method, path, body and json.dumps(body),
                             {"Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"})
            response = self.api.getresponse()
            text = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            self.api.close()
            raise Failure(f"{method} {path}: {error}") from error
        if response.status >= 300:
            raise Failure(f"{method} {path}: {text[:500]}")
        return text

    def wait(self, path, is_done=bool):
        end = time.monotonic() + STEP_SECONDS_MAX
        while time.monotonic() < end and all(process.poll() is None for process in self.processes):
            with contextlib.suppress(Failure):
                if is_done(self.call("GET", path)):
                    return
            time.sleep(1)
        raise Failure(f"waiting for {path}:\n" + (self.folder / "log").read_text(errors="replace")[-2000:])

    def play(self, deployments):
        """Adds nodes. Pods are then created, scheduled, made ready and deleted."""
        size, path = {"cpu": "32", "memory": "256Gi", "pods": "110"}, "/apis/apps/v1/namespaces/default/deployments"
        for n in range(NODES):
            self.call("POST", "/api/v1/nodes", {"metadata": {"name": f"n{n}"}, "status": {"allocatable": size, "capacity": size}})
        self.wait("/api/v1/nodes", lambda text: "not-ready" not in text)
        names = [f"d{n}" for n in range(deployments)]
        for name in names:
            pod = {"metadata": {"labels": {"d": name}}, "spec": {"containers": [{"name": "c", "image": "none"}]}}
            self.call("POST", path, {"metadata": {"name": name},
                                     "spec": {"replicas": REPLICAS, "selector": {"matchLabels": {"d": name}}, "template": pod}})
        self.wait(path, lambda text: all(d["status"].get("readyReplicas") == REPLICAS for d in json.loads(text)["items"]))
        for name in names:
            self.call("PATCH", f"{path}/{name}", {"spec": {"replicas": 0}})
        self.wait("/api/v1/namespaces/default/pods?limit=1", lambda text: not json.loads(text)["items"])

    def close(self):
        for process in self.processes:
            process.kill()
            process.wait()


class KubernetesMeasurements:
    """Mixin of Bench."""

    def measure_control_plane(self, label):
        if not install():
            return self.say("control-plane is skipped: it needs micromamba and Go")
        plane = ControlPlane(pathlib.Path(tempfile.mkdtemp(dir=self.folder)))
        with self.cluster_of([label] * 3, configure=plane.configure) as servers, contextlib.closing(plane):
            tls = [plane.pki / name for name in ("etcd/ca.crt", "apiserver-etcd-client.crt", "apiserver-etcd-client.key")]
            plane.start([s.url() for s in servers], tls, "--etcd-compaction-interval=30s")
            plane.start_kwok()

            def counts():
                return (sum(s.cpu_seconds() for s in servers), servers[0].value("etcd_debugging_mvcc_current_revision"),
                        time.monotonic())
            before = counts()
            plane.play(2 if self.args.quick else DEPLOYMENTS)
            cpu, revisions, seconds = (now - then for now, then in zip(counts(), before))
            self.add("control-plane", "cpu", label, cpu / revisions * 1e6)
            self.add("control-plane", "seconds", label, seconds)

    def kubernetes_rows(self, compare):
        compare("Real control plane: CPU time a revision, all members", "control-plane", "cpu", "{:,.0f} us".format, 3.5, False)
        compare("  time of the whole workload", "control-plane", "seconds", "{:.0f} s".format, None, False)

"""Runs docs/kubeadm.md with the real kubeadm and kube-apiserver on one node. `make test-long kubeadm` installs them."""
import functools
import hashlib
import json
import os
import pathlib
import re
import subprocess
import tempfile
import threading
import unittest

import harness
import kubernetes_release
import network
import reference_etcd
from cluster_harness import harness_wait

BUILD = reference_etcd.ROOT / "build"
OLD, NEW = kubernetes_release.PREVIOUS_PROGRAMS, kubernetes_release.PROGRAMS
MANIFESTS = pathlib.Path("/etc/kubernetes/manifests")
GUIDE = (reference_etcd.ROOT / "docs" / "kubeadm.md").read_text()
NEW_CLUSTER, MOVED_CLUSTER = re.findall(r"(?ms)^```yaml\n(.*?)^```", GUIDE)
_, PREPARE, FETCH, UPLOAD, MOVE, COMPARE, UPGRADE, RETURN = re.findall(r"(?ms)^```sh\n(.*?)^```", GUIDE)
NODE, ADDRESS = "node1", "10.0.0.1"


def setUpModule():
    harness.require((OLD / "kubeadm").exists() and (NEW / "kubeadm").exists(), "no kubeadm: micromamba is not installed")
    harness.require(etcd().exists(), f"no {etcd().parent.name}: tools/reference_etcd.py builds it")
    network.enter()
    network.sh(f"ip link add eth0 type veth peer name other && ip addr add {ADDRESS}/24 dev eth0 && ip link set eth0 up"
               " && ip link set other up && ip route add default via 10.0.0.254")


@functools.cache
def version_of(folder):
    return subprocess.run([folder / "kubeadm", "version", "-o", "short"], check=True, capture_output=True,
                          text=True).stdout.strip().split("+")[0].split("-")[0]


@functools.cache
def etcd_series():
    """Returns the minor version of the etcd that the older kubeadm installs, such as "3.5"."""
    images = subprocess.run([OLD / "kubeadm", "config", "images", "list", f"--kubernetes-version={version_of(OLD)}"],
                            check=True, capture_output=True, text=True).stdout
    return re.search(r"/etcd:(3\.\d+)", images)[1]


def etcd():
    releases = [reference_etcd.REFERENCE, *reference_etcd.other_releases()]
    return BUILD / f"etcd-{next(each for each in releases if each.startswith(etcd_series() + '.'))}" / "etcd"


def kubectl(*arguments, stdin=None, check=True):
    return subprocess.run([OLD / "kubectl", "--kubeconfig=/etc/kubernetes/super-admin.conf", "--request-timeout=10s", *arguments],
                          input=stdin, capture_output=True, text=True, check=check)


class Kubelet(threading.Thread):
    """Runs etcd and kube-apiserver from their manifests, and reports all static pods to the API as a kubelet does."""

    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.stopping = threading.Event()
        self.pods, self.processes, self.reported = {}, {}, {}

    def run(self):
        while not self.stopping.wait(0.2):
            for name in ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"):
                self.sync(name)
        for name in ("kube-apiserver", "etcd"):
            self.end(name)

    def sync(self, name):
        try:
            text = (MANIFESTS / f"{name}.yaml").read_text()
        except FileNotFoundError:
            self.pods.pop(name, None)
            return self.end(name)
        digest = hashlib.md5(text.encode()).hexdigest()
        if name not in self.pods or self.pods[name]["metadata"]["annotations"]["kubernetes.io/config.hash"] != digest:
            self.end(name)
            parsed = kubectl("annotate", "--local", "-f", "-", "-o", "json", f"kubernetes.io/config.hash={digest}",
                             stdin=text, check=False)
            if not parsed.stdout:
                return None  # half written
            self.pods[name] = json.loads(parsed.stdout)
        container, = self.pods[name]["spec"]["containers"]
        program = self.program_of(container["image"])
        if program and (name not in self.processes or self.processes[name].poll() is not None):
            with open(self.folder / f"{name}.log", "ab") as log:
                self.processes[name] = subprocess.Popen([program, *container["command"][1:]], stdout=log, stderr=log)
        if self.reported.get(name) != digest and self.report(name):
            self.reported[name] = digest
        return None

    @staticmethod
    def program_of(image):
        if "/kube-apiserver:" in image:
            return (OLD if image.endswith(version_of(OLD)) else NEW) / "kube-apiserver"
        if "/etcd:" in image:
            return harness.HOLDFAST if "holdfast" in image else etcd()
        return None

    def report(self, name):
        if not harness.listens(6443):
            return False
        pod = json.loads(json.dumps(self.pods[name]))
        pod["metadata"]["name"], pod["spec"]["nodeName"] = f"{name}-{NODE}", NODE
        pod["metadata"]["annotations"]["kubernetes.io/config.mirror"] = "mirror"
        steps = (["delete", "--force", "--ignore-not-found", "-f", "-"], ["create", "-f", "-"],
                 ["patch", "-f", "-", "--subresource=status", "-p", '{"status":{"phase":"Running"}}'])
        return all(kubectl(*step, stdin=json.dumps(pod), check=False).returncode == 0 for step in steps)

    def end(self, name):
        if process := self.processes.pop(name, None):
            process.terminate() if name == "etcd" else process.kill()
            process.wait()


class Kubeadm(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory(prefix="holdfast-kubeadm-")
        self.addCleanup(directory.cleanup)
        self.folder = pathlib.Path(directory.name)
        network.sh(f"cp -a /etc {self.folder}/etc && rm -rf {self.folder}/etc/kubernetes && mount --bind {self.folder}/etc /etc"
                   f" && mkdir {self.folder}/lib && mount --bind {self.folder}/lib /var/lib")
        self.addCleanup(network.sh, "umount -l /etc /var/lib")
        self.kubelet = Kubelet(self.folder)

    def logs(self):
        return "".join(f"\n--- {log.name}\n{log.read_text()[-2500:]}" for log in self.folder.glob("*.log"))

    def sh(self, script, programs=OLD):
        environment = {**os.environ, "KUBECONFIG": "/etc/kubernetes/admin.conf", "HOME": str(self.folder),
                       "PATH": f"{programs}:{harness.PROGRAMS}:{os.environ['PATH']}"}
        result = subprocess.run(["bash", "-ec", script], cwd=self.folder, env=environment, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True, timeout=400)
        self.assertEqual(result.returncode, 0, script + result.stdout[-3000:] + self.logs())
        return result.stdout

    def create_cluster(self, etcd_section=""):
        """Does what `kubeadm init` does, without the steps that need a container engine."""
        (self.folder / "init.yaml").write_text(
            "apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\n"
            f"nodeRegistration: {{name: {NODE}, criSocket: 'unix:///run/none.sock'}}\n"
            f"localAPIEndpoint: {{advertiseAddress: {ADDRESS}}}\n---\n"
            "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nencryptionAlgorithm: ECDSA-P256\n"
            f"kubernetesVersion: {version_of(OLD)}\n{etcd_section}")
        self.sh("for phase in 'certs all' 'kubeconfig all' 'etcd local' 'control-plane all'; do\n"
                "  kubeadm init phase $phase --config init.yaml; done")
        self.kubelet.start()
        self.addCleanup(self.kubelet.join)
        self.addCleanup(self.kubelet.stopping.set)
        self.wait_for_api()
        node = {"apiVersion": "v1", "kind": "Node", "status": {"conditions": [{"type": "Ready", "status": "True"}],
                                                               "nodeInfo": {"kubeletVersion": version_of(OLD)}},
                "metadata": {"name": NODE, "labels": {"node-role.kubernetes.io/control-plane": ""},
                             "annotations": {"kubeadm.alpha.kubernetes.io/cri-socket": "unix:///run/none.sock"}}}
        kubectl("create", "-f", "-", stdin=json.dumps(node))
        self.sh("mkdir -p /var/lib/kubelet; kubeadm init phase upload-config all --config init.yaml\n"
                "echo '{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration,"
                " containerRuntimeEndpoint: \"unix:///run/none.sock\"}' >/var/lib/kubelet/instance-config.yaml")
        harness_wait(lambda: len(self.kubelet.reported) == 4, 120, self.logs)
        self.secrets = []

    def wait_for_api(self):
        harness_wait(lambda: kubectl("get", "--raw=/readyz", check=False).returncode == 0, 180, self.logs)

    def assert_runs(self, program):
        """Checks the member's binary, that the API has all earlier writes, and that it takes another."""
        harness_wait(lambda: "etcd" in self.kubelet.processes and harness.listens(2379), 60, self.logs)
        self.assertEqual(str(self.kubelet.processes["etcd"].args[0]), str(program))
        self.wait_for_api()
        self.secrets.append(f"secret/s{len(self.secrets)}")
        kubectl("create", "secret", "generic", self.secrets[-1].split("/")[1])
        self.assertEqual(kubectl("get", "secrets", "-o", "name").stdout.split(), self.secrets)

    def upgrade(self):
        command = re.sub(r"v1\.\d+\S+", version_of(NEW), UPGRADE.rstrip())
        self.sh(f"{command} --force --yes --skip-phases=preflight,kubelet-config,addon,post-upgrade", NEW)
        self.assertEqual(self.kubelet.processes["kube-apiserver"].args[0], NEW / "kube-apiserver")

    def test_new_cluster_and_upgrade(self):
        self.create_cluster(NEW_CLUSTER)
        self.assert_runs(harness.HOLDFAST)
        self.upgrade()
        self.assert_runs(harness.HOLDFAST)

    def test_move_and_return(self):
        moved_cluster, roll_back = (block.replace("3.5", etcd_series()) for block in (MOVED_CLUSTER, RETURN))
        self.create_cluster()
        self.assert_runs(etcd())
        self.sh(FETCH)
        configuration = self.folder / "cluster.yaml"
        original = configuration.read_text()
        configuration.write_text(re.sub(r"(?m)^etcd:\n( .*\n)+", moved_cluster, original))
        self.sh(UPLOAD)
        for block in "", MOVE, COMPARE:
            print(self.sh(PREPARE + block))
        self.assert_runs(harness.HOLDFAST)
        self.assertIn("rollback failed", self.sh(PREPARE + roll_back.replace("--timeout", "--wal-dir /missing --timeout")))
        self.assert_runs(harness.HOLDFAST)
        print(self.sh(PREPARE + roll_back))
        self.assert_runs(etcd())
        configuration.write_text(original)
        self.sh(UPLOAD)

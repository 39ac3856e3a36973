"""Installs contrib/helm/holdfast with the real Helm and control plane. `make test-long helm` installs them."""
import base64
import itertools
import json
import os
import pathlib
import subprocess
import tempfile
import threading
import unittest

import container
import harness
import image_test
import network
import reference_etcd
from authority import Authority
from cluster_harness import harness_wait
from small_kubernetes import DOMAIN, ControlPlane, Node

KUBERNETES = reference_etcd.ROOT / "build" / "kubernetes-1.34" / "bin"
HELM = reference_etcd.ROOT / "build" / "helm" / "bin" / "helm"
CHART = reference_etcd.ROOT / "contrib" / "helm" / "holdfast"
TIMEOUT = 240  # seconds; only a limit


def setUpModule():
    harness.require(HELM.exists() and (KUBERNETES / "kube-apiserver").exists(), "no helm: micromamba is not installed")
    harness.require(container.why_not() is None, container.why_not())
    network.enter()


def settings(*values):
    return [f"--set={value}" for value in values]


class Templates(unittest.TestCase):
    def render(self, *values):
        return subprocess.run([HELM, "template", "db", CHART, *settings(*values)], capture_output=True, text=True)

    def test_lint(self):
        subprocess.run([HELM, "lint", "--strict", CHART], check=True)

    def test_cert_manager_and_prometheus(self):
        text = self.render(*(f"auth.{kind}.{value}" for kind in ("client", "peer")
                             for value in ("secureTransport=true", f"issuerRef.name={kind}s")),
                           "metrics.serviceMonitor.enabled=true", "autoCompactionRetention=1000000").stdout
        for expected in ("kind: ServiceMonitor", "secretName: db-holdfast-peer-tls", f'"*.db-holdfast-headless.{DOMAIN}"',
                         "--cacert=/etc/holdfast/client/ca.crt", 'ETCD_PEER_TRUSTED_CA_FILE, value: "/etc/holdfast/peer/ca.crt"',
                         'RETENTION, value: "1000000"'):
            self.assertIn(expected, text)
        self.assertNotIn("ETCD_TRUSTED_CA_FILE", text)

    def test_backup(self):
        text = self.render("backup.url=s3://b/p", "backup.keySecret=k", "backup.credentialsSecret=c", "backup.restore=latest").stdout
        for expected in 'URL, value: "s3://b/p"', 'secretName: "k"', 'secretRef: {name: "c"}', 'BACKUP, value: "latest"':
            self.assertIn(expected, text)
        self.assertIn("backup.unencrypted", self.render("backup.url=s3://b/p").stderr)
        drill = self.render("backup.restoreSource=s3://b/p", "backup.restoreKeySecret=k", "backup.restore=2026-12-25T10:00:00Z").stdout
        self.assertIn('BACKUP, value: "2026-12-25T10:00:00Z"', drill)
        self.assertNotIn("BACKUP_URL", drill)
        self.assertNotIn("BACKUP", self.render().stdout)
        self.assertIn("backup.url is missing", self.render("backup.restore=latest").stderr)

    def test_incomplete_tls_is_refused(self):
        for values in (["auth.client.secureTransport=true"], ["auth.peer.existingSecret=s"],
                       ["auth.peer.secureTransport=true", "auth.peer.useAutoTLS=true", "auth.peer.enableAuthentication=true"]):
            self.assertNotEqual(self.render(*values).returncode, 0, values)


class Cluster(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory(prefix="holdfast-helm-")
        self.addCleanup(directory.cleanup)
        self.folder = pathlib.Path(directory.name)
        image_test.make_image(self.folder / "image.tar")
        image = container.Image(self.folder / "image.tar")
        self.addCleanup(image.close)
        self.api = ControlPlane(KUBERNETES, self.folder)
        self.addCleanup(self.api.close)
        self.api.start()
        self.node = Node(self.api, image, self.folder)
        self.node.start()
        self.addCleanup(self.node.close)
        self.flags = []

    def helm(self, *arguments, check=True):
        result = subprocess.run([HELM, f"--kubeconfig={self.api.kubeconfig}", *arguments], capture_output=True, text=True,
                                env={**os.environ, "HOME": str(self.folder)})
        self.assertEqual(result.returncode == 0, check, result.stderr + self.node.logs() + self.api.logs())
        return result

    def upgrade(self, *values, check=True):
        return self.helm("upgrade", "holdfast", CHART, "--reuse-values", *settings(*values), check=check)

    def ctl(self, *arguments):
        return subprocess.run([harness.CTL, *self.flags, *arguments], capture_output=True, text=True)

    def members(self):
        """Returns the IDs of the voters by name."""
        members = json.loads(self.ctl("member", "list", "-w", "json").stdout or "{}").get("members", [])
        return {} if any(member.get("isLearner") for member in members) else {member.get("name"): member["ID"] for member in members}

    def ready_pods(self):
        return {uid for uid, pod in list(self.node.pods.items()) if pod.is_ready()}

    def wait(self, condition):
        harness_wait(lambda: self.node.failure or condition(), TIMEOUT, lambda: self.node.logs() + self.ctl("doctor").stdout)
        self.assertIsNone(self.node.failure)

    def wait_for_members(self, count):
        self.wait(lambda: len(self.ready_pods()) == count and set(self.members()) == {f"holdfast-{n}" for n in range(count)})

    def add_tls_secret(self, kind):
        authority = Authority(kind)
        self.addCleanup(authority.folder.cleanup)
        paths = (*authority.issue(kind, f"DNS:*.holdfast-headless.{DOMAIN},DNS:holdfast.{DOMAIN}"), authority.certificate)
        data = {name: base64.b64encode(pathlib.Path(path).read_bytes()).decode()
                for name, path in zip(("cert.pem", "key.pem", "ca.pem"), paths)}
        self.api.call("POST", "secrets", {"metadata": {"name": kind}, "data": data})
        return paths, [f"auth.{kind}.{value}" for value in ("secureTransport=true", f"existingSecret={kind}", "caFilename=ca.pem",
                                                            "enableAuthentication=true")]

    def start_load(self):
        """Returns a function that stops the load and returns the acknowledged keys."""
        stopping, acknowledged = threading.Event(), set()

        def write():
            for number in itertools.takewhile(lambda _: not stopping.wait(0.02), itertools.count()):
                if self.ctl("put", f"key{number}", "value", "--command-timeout=3s").returncode == 0:
                    acknowledged.add(f"key{number}")
        thread = threading.Thread(target=write)
        thread.start()

        def stop():
            stopping.set()
            thread.join()
            return acknowledged
        self.addCleanup(stop)
        return stop

    def test_life_of_a_cluster(self):
        (certificate, key, ca), client_values = self.add_tls_secret("client")
        _, peer_values = self.add_tls_secret("peer")
        self.helm("install", "holdfast", CHART, *settings("replicaCount=1", *client_values, *peer_values))
        password = base64.b64decode(self.api.call("GET", "secrets/holdfast")["data"]["etcd-root-password"]).decode()
        self.flags = [f"--endpoints=https://holdfast.{DOMAIN}:2379", f"--cacert={ca}", f"--cert={certificate}", f"--key={key}"]
        self.assertIn("permission denied", self.ctl("put", "key", "value").stderr)
        self.flags.append(f"--user=root:{password}")
        stop_load = self.start_load()

        first = self.ready_pods()
        for count in (3, 5, 3):
            self.upgrade(f"replicaCount={count}")
            self.wait_for_members(count)
        self.assertLess(first, self.ready_pods(), "scaling restarts no pod")
        self.assertIn("no majority", self.upgrade("replicaCount=1", check=False).stderr)

        for name in ("holdfast-0", "holdfast-1"):
            before = self.members()
            self.api.call("DELETE", f"persistentvolumeclaims/data-{name}")
            self.api.call("DELETE", f"pods/{name}")
            self.wait(lambda: self.members().get(name, before[name]) != before[name] and len(self.ready_pods()) == 3)

        before, old_pods = self.members(), self.ready_pods()
        self.upgrade("logLevel=warn")
        self.wait(lambda: len(self.ready_pods() - old_pods) == 3)
        self.assertEqual(self.members(), before)

        self.upgrade("replicaCount=4")  # with the volume of a removed member
        self.wait_for_members(4)
        self.upgrade("memberCount=1")
        self.wait_for_members(1)
        self.upgrade("replicaCount=1", "memberCount=0")
        self.wait(lambda: self.api.call("GET", "pods/holdfast-1") is None)
        self.upgrade("replicaCount=2")
        self.wait_for_members(2)

        acknowledged = stop_load()
        self.assertGreater(len(acknowledged), 50)
        self.assertLessEqual(acknowledged, set(self.ctl("get", "key", "--prefix", "--keys-only").stdout.split()))

    def test_backup_and_quotas(self):
        (self.folder / "backup").mkdir()
        self.api.call("POST", "secrets", {"metadata": {"name": "key"}, "stringData": {"key": "k" * 32}})
        self.helm("install", "holdfast", CHART, *settings(
            "auth.rbac.create=false", "backup.url=/backup,backup.interval=1s,backup.keySecret=key,backup.restore=if-any", "prefixQuotas=full/ limit=0B",
            f"extraVolumes[0].name=b,extraVolumes[0].hostPath.path={self.folder}/backup", "extraVolumeMounts[0].name=b,extraVolumeMounts[0].mountPath=/backup"))
        self.flags = [f"--endpoints=http://holdfast.{DOMAIN}:2379"]
        self.wait_for_members(3)
        self.assertIn("space exceeded", self.ctl("put", "full/k", "saved").stderr)
        pods = self.ready_pods()
        self.upgrade("prefixQuotas=full/ limit=1MB")
        self.wait(lambda: self.ctl("put", "full/k", "saved").returncode == 0)
        self.assertEqual(self.ready_pods(), pods)
        self.upgrade("replicaCount=0")
        self.wait(lambda: not self.node.pods)
        for number in range(3):
            self.api.call("DELETE", f"persistentvolumeclaims/data-holdfast-{number}")
        self.wait(lambda: not self.api.call("GET", "persistentvolumeclaims")["items"])
        self.upgrade("replicaCount=3")
        self.wait_for_members(3)
        self.assertIn("saved", self.ctl("get", "full/k").stdout)

"""Installs contrib/helm/holdfast with the real Helm and control plane. `make test-long helm` installs them."""
import base64
import contextlib
import functools
import http.client
import itertools
import json
import os
import pathlib
import shutil
import ssl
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
RELEASE_0_1_0 = "fc9137d8"
PLAIN_PEERS = "auth.peer.secureTransport=false,auth.peer.allowInsecure=true"
TIMEOUT = 240  # seconds; only a limit


def setUpModule():
    harness.require(HELM.exists() and (KUBERNETES / "kube-apiserver").exists(), "no helm: micromamba is not installed")
    harness.require(container.why_not() is None, container.why_not())
    network.enter()


def settings(*values):
    return [f"--set={value}" for value in values]


class Templates(unittest.TestCase):
    def render(self, *values, chart=CHART):
        return subprocess.run([HELM, "template", "db", chart, *settings(*values)], capture_output=True, text=True)

    def test_lint(self):
        subprocess.run([HELM, "lint", "--strict", CHART], check=True)

    def test_cert_manager_and_prometheus(self):
        text = self.render(*(f"auth.{kind}.{value}" for kind in ("client", "peer")
                             for value in ("secureTransport=true", f"issuerRef.name={kind}s")),
                           "metrics.serviceMonitor.enabled=true", "autoCompactionRetention=1000000").stdout
        for expected in ("kind: ServiceMonitor", "secretName: db-holdfast-peer-tls", f'"*.db-holdfast-headless.{DOMAIN}"',
                         'ETCD_PEER_TRUSTED_CA_FILE, value: "/etc/holdfast/peer/ca.crt"',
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
        self.assertNotIn("BACKUP", self.render().stdout or self.fail("nothing was rendered"))
        self.assertIn("backup.url is missing", self.render("backup.restore=latest").stderr)

    def test_incomplete_tls_is_refused(self):
        for values in (["auth.client.secureTransport=true"], ["auth.peer.existingSecret=s"],
                       ["auth.peer.secureTransport=true", "auth.peer.useAutoTLS=true", "auth.peer.enableAuthentication=true"]):
            self.assertNotEqual(self.render(*values).returncode, 0, values)

    def test_unknown_and_unsafe_values_are_refused(self):
        for value in ("disasterRecovery=1", "persistence.claim=old", "backup.uri=s3://b/p", "auth.peer.secureTranport=true",
                      "auth.peer.allowInsecure=no", "replicaCount=-1", "podAntiAffinityPreset=Hard", "containerSecurityContext.privileged=true"):
            self.assertRegex(self.render(value).stderr, "(?s)schema.*" + value.split("=")[0].split(".")[-1])
        for value in ("networkPolicy.extraIngress[0].from[0].ipBlock.cidr=::/0", "networkPolicy.extraIngress[0].ports[0].protocol=TCP",
                      "containerSecurityContext.capabilities.add={SYS_ADMIN}"):
            self.assertIn("schema", self.render(value).stderr, value)
        self.assertIn("port: 9000", self.render("networkPolicy.extraIngress[0].ports[0].port=9000").stdout)
        self.assertIn("lose data", self.render("extraEnvVars[0].name=ETCD_FORCE_NEW_CLUSTER").stderr)
        self.assertIn("no effect", self.render("networkPolicy.enabled=false,networkPolicy.allowExternal=false").stderr)

    def test_open_peer_port_needs_consent(self):
        for value in ("auth.peer.secureTransport=false", "auth.peer.useAutoTLS=true", "auth.peer.existingSecret=s",
                      "extraEnvVars[0].name=HOLDFAST_PEER_TRUSTED_CA_FILE",
                      "auth.client.secureTransport=true,auth.client.issuerRef.name=i,auth.peer.issuerRef.name=i,auth.peer.issuerRef.kind=Issuer",
                      "auth.client.secureTransport=true,auth.client.existingSecret=s,auth.peer.existingSecret=s,auth.peer.caFilename=ca"):
            self.assertIn("allowInsecure=true", self.render(value).stderr, value)
            self.assertEqual(self.render(value, "auth.peer.allowInsecure=true").returncode, 0, value)

    def test_own_secrets_make_the_output_reproducible(self):
        first, second = (self.render("auth.rbac.existingSecret=s,auth.peer.issuerRef.name=i").stdout for _ in range(2))
        self.assertIn("kind: StatefulSet", first)
        self.assertEqual(first, second)

    def test_subchart(self):
        with tempfile.TemporaryDirectory() as parent:
            shutil.copytree(CHART, f"{parent}/charts/holdfast")
            pathlib.Path(parent, "Chart.yaml").write_text(
                "{apiVersion: v2, name: app, version: 1.0.0, dependencies: [{name: holdfast, version: '*', condition: holdfast.enabled}]}")
            values = "global.region=x,holdfast.enabled=true"
            self.assertIn("kind: NetworkPolicy", self.render(values, chart=parent).stdout)
            self.assertIn("schema", self.render(values, "holdfast.replicas=1", chart=parent).stderr)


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
        if (result.returncode == 0) != check:
            self.fail(result.stderr + self.node.logs() + self.api.logs())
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

    def add_tls_secret(self, kind, authority=None):
        authority = authority or Authority(kind)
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

    def secret(self, name):
        return {key: base64.b64decode(text).decode() for key, text in self.api.call("GET", f"secrets/{name}")["data"].items()}

    def log_in(self):
        self.flags = [f"--endpoints=http://holdfast.{DOMAIN}:2379", f"--user=root:{self.secret('holdfast')['etcd-root-password']}"]

    def uninstall(self):
        self.helm("uninstall", "holdfast")
        self.wait(lambda: not self.api.call("GET", "pods")["items"])

    def peer_status(self, ca, *identity, tls=True):
        context = ssl.create_default_context(cadata=ca)
        if identity:
            context.load_cert_chain(*identity)
        address = f"holdfast-0.holdfast-headless.{DOMAIN}:2380"
        connection = http.client.HTTPSConnection(address, context=context) if tls else http.client.HTTPConnection(address)
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
            connection.request("GET", "/members")
            return connection.getresponse().status

    def assert_only_peers_get_in(self):
        secret, stranger = self.secret("holdfast-peer-tls"), Authority("holdfast-peer-ca")
        self.addCleanup(stranger.folder.cleanup)
        status = functools.partial(self.peer_status, secret["ca.crt"])
        (self.folder / "peer.pem").write_text(secret["tls.crt"] + secret["tls.key"])
        self.wait(lambda: status(self.folder / "peer.pem") == 200)
        self.assertIsNone(status())
        self.assertIsNone(status(*stranger.issue("holdfast-peer", f"DNS:*.holdfast-headless.{DOMAIN}")))
        self.assertIn(status(tls=False), (None, 400))

    def allowed_labels(self, port):
        """Returns the labels of the pods that the NetworkPolicy admits, or None if it admits everyone."""
        policy = self.api.call("GET", "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies/holdfast")["spec"]
        self.assertLessEqual(policy["podSelector"]["matchLabels"].items(), self.api.call("GET", "pods/holdfast-0")["metadata"]["labels"].items())
        rule, = (rule for rule in policy["ingress"] if {"port": port, "protocol": "TCP"} in rule["ports"])
        return rule.get("from") and [source["podSelector"]["matchLabels"] for source in rule["from"]]

    def test_defaults_close_the_peer_port(self):
        self.helm("install", "holdfast", CHART)
        self.log_in()
        self.wait_for_members(3)
        self.assertEqual(self.ctl("put", "key", "saved").returncode, 0)
        self.assert_only_peers_get_in()
        self.assertEqual(self.allowed_labels(2380), [self.api.call("GET", "services/holdfast")["spec"]["selector"]])
        self.assertIsNone(self.allowed_labels(2379))

        secret, pods = self.secret("holdfast-peer-tls"), self.ready_pods()
        self.upgrade("replicaCount=4,networkPolicy.allowExternal=false")
        self.wait_for_members(4)
        self.assertEqual(self.secret("holdfast-peer-tls"), secret)
        self.assertLess(pods, self.ready_pods())
        self.assertIn({"holdfast-client": "true"}, self.allowed_labels(2379))
        parents_pod = {"app.kubernetes.io/name": "shop", "app.kubernetes.io/instance": "holdfast", "app.kubernetes.io/component": "auth"}
        self.assertFalse([labels for labels in self.allowed_labels(2379) if labels.items() <= parents_pod.items()])
        self.assertIn("use https peer URLs", self.upgrade(PLAIN_PEERS, check=False).stderr)

        # A new CA during a rolling update, as with `helm template`.
        members, pods = self.members(), self.ready_pods()
        self.api.call("DELETE", "secrets/holdfast-peer-tls")
        self.upgrade("logLevel=warn")
        self.assertNotEqual(self.secret("holdfast-peer-tls"), secret)
        self.wait(lambda: len(self.ready_pods() - pods) == 4)
        self.assert_only_peers_get_in()

        self.uninstall()
        self.assertIn("stores https", self.helm("install", "holdfast", CHART, *settings(PLAIN_PEERS), check=False).stderr)
        self.helm("install", "holdfast", CHART, *settings("replicaCount=4"))
        self.wait(lambda: self.members() == members and "saved" in self.ctl("get", "key").stdout)

    def test_auth_survives_the_loss_of_all_volumes(self):
        self.helm("install", "holdfast", CHART, "--set=replicaCount=1")
        self.log_in()
        self.wait_for_members(1)
        self.assertEqual(self.ctl("put", "key", "lost").returncode, 0)
        self.api.call("DELETE", "persistentvolumeclaims/data-holdfast-0")
        self.api.call("DELETE", "pods/holdfast-0")
        self.wait(lambda: (result := self.ctl("get", "key")).returncode == 0 and not result.stdout)
        self.flags.pop()
        self.assertIn("user name is empty", self.ctl("get", "key").stderr)

        # "Change the root password" in docs/helm.md
        self.api.call("DELETE", "secrets/holdfast")
        self.upgrade("auth.rbac.rootPassword=new")
        self.assertEqual(self.secret("holdfast"), {"etcd-root-password": "new"})

    def sync(self, *flags, values=()):
        """Applies the output of `helm template`, as Argo CD does."""
        return subprocess.run([KUBERNETES / "kubectl", f"--kubeconfig={self.api.kubeconfig}", f"--cache-dir={self.folder}/cache", "apply", *flags,
                               "-f-"], input=self.helm("template", "holdfast", CHART, *settings(*values)).stdout, capture_output=True, text=True)

    def test_a_sync_keeps_the_generated_password(self):
        for install in lambda: self.helm("install", "holdfast", CHART, "--set=replicaCount=0"), lambda: self.sync(values=["replicaCount=0"]):
            self.api.call("DELETE", "secrets/holdfast")
            install().check_returncode()
            password = self.secret("holdfast")
            self.assertIn("field is immutable", self.sync(values=["replicaCount=0"]).stderr)
            self.assertIn("user passwd", self.upgrade("auth.rbac.rootPassword=other", check=False).stderr)
            self.assertEqual(self.secret("holdfast"), password)

    def test_replacing_the_peer_ca(self):
        self.api.call("POST", "secrets", {"metadata": {"name": "holdfast-peer-tls"}})
        self.assertIn("didn't generate", self.helm("install", "holdfast", CHART, check=False).stderr)
        self.api.call("DELETE", "secrets/holdfast-peer-tls")
        self.helm("install", "holdfast", CHART, "--namespace=missing", "--dry-run=server")
        self.helm("install", "holdfast", CHART, *settings("auth.rbac.create=false"))
        self.flags = [f"--endpoints=http://holdfast.{DOMAIN}:2379"]
        self.wait_for_members(3)
        members, stolen = self.members(), self.secret("holdfast-peer-tls")
        self.api.call("DELETE", "secrets/holdfast-peer-tls")
        self.upgrade()
        self.helm("rollback", "holdfast", "1")
        self.assertNotEqual(self.secret("holdfast-peer-tls"), stolen)

        company = Authority("company")
        (certificate, key, _), values = self.add_tls_secret("peer", company)
        self.assertIn("would not trust", self.upgrade(*values, check=False).stderr)
        self.upgrade("replicaCount=0")
        self.wait(lambda: not self.node.pods)
        self.upgrade("replicaCount=3", *values)
        self.wait_for_members(3)
        self.assertEqual(self.members(), members)
        ca = self.secret("peer")["ca.pem"]
        self.assertEqual(self.peer_status(ca, certificate, key), 200)
        self.assertIsNone(self.peer_status(ca, *company.issue("app", "DNS:app")))
        self.assertIn("share a CA", self.upgrade(*self.add_tls_secret("client", company)[1], check=False).stderr)
        self.upgrade("auth.peer.existingSecret=client")  # another Secret with the same CA

    def test_release_of_the_first_chart(self):
        archive = subprocess.run(["git", "-C", reference_etcd.ROOT, "archive", "--prefix=holdfast/", f"--output={self.folder}/old.tgz",
                                  f"{RELEASE_0_1_0}:contrib/helm/holdfast"])
        harness.require(archive.returncode == 0, "the Git history doesn't contain release 0.1.0")
        self.helm("install", "holdfast", self.folder / "old.tgz")
        self.log_in()
        self.wait_for_members(3)
        self.assertEqual(self.ctl("put", "key", "saved").returncode, 0)
        self.uninstall()
        self.assertIn(PLAIN_PEERS, self.helm("install", "holdfast", CHART, check=False).stderr)
        self.helm("install", "holdfast", self.folder / "old.tgz")
        self.wait_for_members(3)

        members, pods = self.members(), self.ready_pods()
        self.assertIn("--reset-then-reuse-values", self.upgrade(check=False).stderr)
        self.assertIn(PLAIN_PEERS, self.helm("upgrade", "holdfast", CHART, check=False).stderr)
        self.assertEqual(len(json.loads(self.helm("history", "holdfast", "--output=json").stdout)), 1)
        self.assertIn("updates to statefulset spec", self.sync("--dry-run=server").stderr)
        self.helm("upgrade", "holdfast", CHART, "--reset-then-reuse-values", *settings(PLAIN_PEERS))
        self.wait(lambda: len(self.ready_pods() - pods) == 3 and self.members() == members)

        # "Turn on peer TLS in an existing cluster" in docs/helm.md
        self.upgrade("memberCount=1")
        self.wait_for_members(1)
        self.upgrade("replicaCount=1,memberCount=0")
        self.upgrade("auth.peer.secureTransport=true,auth.peer.allowInsecure=false")
        self.wait(lambda: "https://" in self.ctl("member", "list").stdout)
        self.upgrade("replicaCount=3")
        self.wait_for_members(3)
        self.assertIn("saved", self.ctl("get", "key").stdout)
        self.assert_only_peers_get_in()

    def test_life_of_a_cluster(self):
        (certificate, key, ca), client_values = self.add_tls_secret("client")
        _, peer_values = self.add_tls_secret("peer")
        self.helm("install", "holdfast", CHART, *settings("replicaCount=1", *client_values, *peer_values))
        password = self.secret("holdfast")["etcd-root-password"]
        self.flags = [f"--endpoints=https://holdfast.{DOMAIN}:2379", f"--cacert={ca}", f"--cert={certificate}", f"--key={key}"]
        self.wait(self.ready_pods)
        self.wait(lambda: self.ctl("member", "list").returncode == 0)
        self.assertIn("permission denied", self.ctl("put", "key", "value").stderr)
        self.flags.append(f"--user=root:{password}")
        stop_load = self.start_load()

        first = self.ready_pods()
        for count in (3, 5, 3):
            self.upgrade(f"replicaCount={count}")
            self.wait_for_members(count)
        self.assertLess(first, self.ready_pods(), "scaling restarts no pod")
        self.assertIn("no majority", self.upgrade("replicaCount=1", check=False).stderr)
        self.assertIn("would not trust", self.upgrade("auth.peer.existingSecret=", check=False).stderr)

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

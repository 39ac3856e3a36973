"""Checks the chart and contrib/kubernetes with Helm and a real API server, without a node. `make test-long helm` installs them.

test/guest/kubelet_test.py runs the pods."""
import base64
import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest

import harness
import kubernetes_release
import network
import reference_etcd
from authority import Authority
from cluster_harness import harness_wait
from control_plane import DOMAIN, ControlPlane

KUBERNETES = kubernetes_release.PROGRAMS
HELM = reference_etcd.ROOT / "build" / "helm" / "bin" / "helm"
CHART = reference_etcd.ROOT / "contrib" / "helm" / "holdfast"
MANIFESTS = reference_etcd.ROOT / "contrib" / "kubernetes"
RELEASE_0_1_0 = "fc9137d8"
PLAIN_PEERS = "auth.peer.secureTransport=false,auth.peer.allowInsecure=true"
TIMEOUT = 240  # seconds; only a limit


def setUpModule():
    harness.require(HELM.exists() and (KUBERNETES / "kube-apiserver").exists(), "no helm: micromamba is not installed")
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
        azure = self.render("backup.url=azure://a/c", "backup.keySecret=k", "backup.caSecret=ca").stdout
        self.assertIn('URL, value: "azure://a/c?ca-file=/etc/holdfast/backup-ca/ca.crt"', azure)
        self.assertIn("backup.unencrypted", self.render("backup.url=s3://b/p").stderr)
        drill = self.render("backup.restoreSource=s3://b/p", "backup.restoreKeySecret=k", "backup.restore=2026-12-25T10:00:00Z").stdout
        self.assertIn('BACKUP, value: "2026-12-25T10:00:00Z"', drill)
        self.assertNotIn("BACKUP_URL", drill)
        self.assertNotIn("BACKUP", self.render().stdout or self.fail("nothing was rendered"))
        self.assertIn("backup.url is missing", self.render("backup.restore=latest").stderr)

    def test_incomplete_tls_is_refused(self):
        for values in (["auth.client.enableAuthentication=true"], ["auth.client.existingSecret=s"], ["auth.peer.existingSecret=s"],
                       ["auth.peer.secureTransport=true", "auth.peer.useAutoTLS=true", "auth.peer.enableAuthentication=true"]):
            self.assertNotEqual(self.render(*values).returncode, 0, values)

    def test_only_new_releases_with_passwords_get_client_tls(self):
        for values, scheme in (((), "https"), (("auth.rbac.rootPassword=s3cret",), "https"), (("auth.rbac.create=false",), "http"),
                               (("auth.client.secureTransport=false",), "http"), (("auth.rbac.create=false,auth.client.secureTransport=true",), "https")):
            text = self.render(*values).stdout
            self.assertIn(f'ETCD_LISTEN_CLIENT_URLS, value: "{scheme}://', text, values)
            self.assertNotIn("s3cret", text)
        self.assertIn('ETCD_LISTEN_CLIENT_URLS, value: "http://', subprocess.check_output([HELM, "template", "db", CHART, "--is-upgrade"], text=True))

    def test_revision_mode_needs_a_number(self):
        self.assertIn("autoCompactionRetention=10000", self.render("autoCompactionMode=revision").stderr)
        self.assertIn('RETENTION, value: "500"', self.render("autoCompactionMode=revision,autoCompactionRetention=500").stdout)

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
        first, second = (self.render("auth.rbac.existingSecret=s,auth.peer.issuerRef.name=i",
                                     "auth.client.secureTransport=true,auth.client.existingSecret=c").stdout for _ in range(2))
        self.assertIn("kind: StatefulSet", first)
        self.assertEqual(first, second)

    def test_subchart(self):
        with tempfile.TemporaryDirectory() as parent:
            shutil.copytree(CHART, f"{parent}/charts/holdfast")
            pathlib.Path(parent, "Chart.yaml").write_text(
                "{apiVersion: v2, name: app, version: 1.0.0, dependencies: [{name: holdfast, version: '*', condition: holdfast.enabled}]}")
            values = "global.region=x,holdfast.enabled=true"
            self.assertIn('ETCD_LISTEN_CLIENT_URLS, value: "http://', self.render(values, chart=parent).stdout)
            self.assertIn("schema", self.render(values, "holdfast.replicas=1", chart=parent).stderr)


class ChartCase(unittest.TestCase):
    """Manages the release "holdfast". Subclasses set `api` to a running ControlPlane."""

    def helm(self, *arguments, check=True):
        result = subprocess.run([HELM, f"--kubeconfig={self.api.kubeconfig}", *arguments], capture_output=True, text=True,
                                env={**os.environ, "HOME": str(self.api.folder)})
        self.assertEqual(result.returncode == 0, check, result.stderr)
        return result

    def install(self, *values, chart=CHART, check=True):
        return self.helm("install", "holdfast", chart, *settings(*values), check=check)

    def upgrade(self, *values, check=True):
        return self.helm("upgrade", "holdfast", CHART, "--reuse-values", *settings(*values), check=check)

    def kubectl(self, *arguments):
        result = self.api.kubectl(*arguments)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        return result.stdout

    def first_chart(self):
        path = self.api.folder / "old.tgz"
        archive = subprocess.run(["git", "-C", reference_etcd.ROOT, "archive", "--prefix=holdfast/", f"--output={path}",
                                  f"{RELEASE_0_1_0}:contrib/helm/holdfast"])
        harness.require(archive.returncode == 0, "the Git history doesn't contain release 0.1.0")
        return path

    def secret(self, name):
        return {key: base64.b64decode(text).decode() for key, text in self.api.call("GET", f"secrets/{name}")["data"].items()}

    def add_secret(self, name, entries):
        self.assertTrue(self.api.call("POST", "secrets", {"metadata": {"name": name}, "stringData": entries}))

    def authority(self, name):
        authority = Authority(name)
        self.addCleanup(authority.folder.cleanup)
        return authority

    def add_tls_secret(self, kind, authority=None):
        """Returns the paths of the certificate, its key and the CA, and the values that use them."""
        authority = authority or self.authority(kind)
        paths = (*authority.issue(kind, f"DNS:*.holdfast-headless.{DOMAIN},DNS:holdfast.{DOMAIN}"), authority.certificate)
        self.add_secret(kind, {name: pathlib.Path(path).read_text() for name, path in zip(("cert.pem", "key.pem", "ca.pem"), paths)})
        return paths, [f"auth.{kind}.{value}" for value in ("secureTransport=true", f"existingSecret={kind}", "caFilename=ca.pem",
                                                            "enableAuthentication=true")]


class WithoutNode(ChartCase):
    def setUp(self):
        self.api = ControlPlane(KUBERNETES, pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="holdfast-helm-"))))
        self.addCleanup(self.api.close)
        self.api.start()

    def sync(self, *flags, values=()):
        """Applies the output of `helm template`, as Argo CD does."""
        return self.api.kubectl("apply", *flags, "-f-", stdin=self.helm("template", "holdfast", CHART, *settings(*values)).stdout)

    def spec(self, name):
        return json.loads(self.kubectl("get", name, "--output=json"))["spec"]

    def first_pod(self):
        """Waits for the pod, which Kubernetes creates after its claim."""
        harness_wait(lambda: self.api.call("GET", "pods/holdfast-0"), TIMEOUT, self.api.logs)
        return self.api.call("GET", "pods/holdfast-0")

    def allowed_labels(self, port):
        """Returns the labels of the pods that the NetworkPolicy admits, or None if it admits everyone."""
        policy = self.spec("networkpolicy/holdfast")
        self.assertLessEqual(policy["podSelector"]["matchLabels"].items(), self.first_pod()["metadata"]["labels"].items())
        rule, = (rule for rule in policy["ingress"] if {"port": port, "protocol": "TCP"} in rule["ports"])
        return rule.get("from") and [source["podSelector"]["matchLabels"] for source in rule["from"]]

    def test_defaults_close_the_peer_port(self):
        self.install()
        self.assertEqual(self.allowed_labels(2380), [self.spec("service/holdfast")["selector"]])
        self.assertIsNone(self.allowed_labels(2379))

        secret, template = self.secret("holdfast-peer-tls"), self.spec("statefulset/holdfast")["template"]
        self.upgrade("replicaCount=4,networkPolicy.allowExternal=false")
        self.assertEqual(self.secret("holdfast-peer-tls"), secret)
        self.assertEqual(self.spec("statefulset/holdfast")["template"], template)
        self.assertIn({"holdfast-client": "true"}, self.allowed_labels(2379))
        parents_pod = {"app.kubernetes.io/name": "shop", "app.kubernetes.io/instance": "holdfast", "app.kubernetes.io/component": "auth"}
        self.assertFalse([labels for labels in self.allowed_labels(2379) if labels.items() <= parents_pod.items()])
        self.assertIn("use https peer URLs", self.upgrade(PLAIN_PEERS, check=False).stderr)
        self.assertIn("no majority", self.upgrade("replicaCount=2", check=False).stderr)

        self.helm("uninstall", "holdfast")
        self.assertIn("stores https", self.install(PLAIN_PEERS, check=False).stderr)
        self.install("replicaCount=4")

    def test_a_sync_keeps_the_generated_password(self):
        for install in lambda: self.helm("install", "holdfast", CHART, "--set=replicaCount=0"), lambda: self.sync(values=["replicaCount=0"]):
            self.api.call("DELETE", "secrets/holdfast")
            self.api.call("DELETE", "secrets/holdfast-client-cert")
            install().check_returncode()
            password = self.secret("holdfast")
            self.assertIn("field is immutable", self.sync(values=["replicaCount=0"]).stderr)
            self.assertIn("user passwd", self.upgrade("auth.rbac.rootPassword=other", check=False).stderr)
            self.assertEqual(self.secret("holdfast"), password)

    def test_a_release_keeps_its_client_scheme_and_ca(self):
        def state():
            return self.spec("statefulset/holdfast"), (self.api.call("GET", "secrets/holdfast-client-cert") or {}).get("data")
        for values in ["auth.client.secureTransport=false"], []:
            self.assertIn("http://" if values else "https://", self.install(*values).stdout)
            before = state()
            self.helm("upgrade", "holdfast", CHART, "--reset-values")
            self.assertRegex(self.sync("--dry-run=server").stderr, "(?s)StatefulSet.*(updates to statefulset spec|field is immutable)" if values
                             else '(?s)"holdfast-client-cert" is invalid.*field is immutable')
            self.assertEqual(state(), before)
            self.first_pod()
            self.helm("uninstall", "holdfast")
            if values:  # the claim's clients already have a URL
                self.assertIn("http://", self.install().stdout)
                self.helm("uninstall", "holdfast")
                self.kubectl("delete", "pvc", "--all", "--wait=false")
                harness_wait(lambda: not self.api.call("GET", "persistentvolumeclaims/data-holdfast-0"), TIMEOUT, self.api.logs)
        self.install()
        self.assertEqual(state()[1], before[1])

        files = self.secret("holdfast-client-cert")
        for name, text in files.items():
            (self.api.folder / name).write_text(text)
        for name in f"holdfast.{DOMAIN}", f"holdfast-4.holdfast-headless.{DOMAIN}":
            subprocess.run(["openssl", "verify", "-CAfile", "ca.crt", "-purpose", "sslserver", "-verify_hostname", name, "-verify_ip", "127.0.0.1",
                            "tls.crt"], cwd=self.api.folder, check=True)
        self.api.call("DELETE", "secrets/holdfast-client-cert")
        self.upgrade()
        self.assertNotEqual(self.secret("holdfast-client-cert")["ca.crt"], files["ca.crt"])

    def test_changing_the_root_password(self):
        self.install()
        self.api.call("DELETE", "secrets/holdfast")
        self.upgrade("auth.rbac.rootPassword=new")
        self.assertEqual(self.secret("holdfast"), {"etcd-root-password": "new"})

    def test_replacing_the_peer_ca(self):
        self.add_secret("holdfast-peer-tls", {})
        self.assertIn("didn't generate", self.install(check=False).stderr)
        self.api.call("DELETE", "secrets/holdfast-peer-tls")
        self.helm("install", "holdfast", CHART, "--namespace=missing", "--dry-run=server")
        self.install()
        stolen = self.secret("holdfast-peer-tls")
        self.api.call("DELETE", "secrets/holdfast-peer-tls")
        self.upgrade()
        self.helm("rollback", "holdfast", "1")
        self.assertNotEqual(self.secret("holdfast-peer-tls"), stolen)

        company = self.authority("company")
        _, values = self.add_tls_secret("peer", company)
        self.assertIn("would not trust", self.upgrade(*values, check=False).stderr)
        self.upgrade("replicaCount=0")
        self.upgrade("replicaCount=3", *values)
        self.assertIn("would not trust", self.upgrade("auth.peer.existingSecret=", check=False).stderr)
        self.assertIn("share a CA", self.upgrade(*self.add_tls_secret("client", company)[1], check=False).stderr)
        self.upgrade("auth.peer.existingSecret=client")  # another Secret with the same CA

    def test_release_of_the_first_chart(self):
        self.helm("install", "holdfast", self.first_chart(), "--no-hooks")  # its hook needs a node
        self.first_pod()
        self.assertIn("--reset-then-reuse-values", self.upgrade(check=False).stderr)
        self.assertIn(PLAIN_PEERS, self.helm("upgrade", "holdfast", CHART, check=False).stderr)
        self.assertEqual(len(json.loads(self.helm("history", "holdfast", "--output=json").stdout)), 1)
        self.assertRegex(self.sync("--dry-run=server").stderr, "updates to statefulset spec|spec.volumeClaimTemplates: .*field is immutable")
        self.helm("uninstall", "holdfast")
        self.assertIn(PLAIN_PEERS, self.install(check=False).stderr)

    def test_manifests(self):
        self.kubectl("apply", "--validate=strict", "--dry-run=server", "-k", MANIFESTS / "cluster-peer-tls")
        self.kubectl("apply", "--validate=strict", "-k", MANIFESTS / "cluster")
        selector = self.spec("statefulset/holdfast")["selector"]["matchLabels"]
        self.assertEqual(self.spec("poddisruptionbudget/holdfast")["selector"]["matchLabels"], selector)
        self.assertEqual(self.allowed_labels(2380), [selector])
        harness_wait(lambda: self.api.kubectl("get", "priorityclass/system-node-critical").returncode == 0, TIMEOUT)
        self.kubectl("apply", "--validate=strict", "--dry-run=server", "-f", MANIFESTS / "static-pod.yaml")

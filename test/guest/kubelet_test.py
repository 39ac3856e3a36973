"""Runs the chart and contrib/kubernetes under a real kubelet. The tests share one node. `make test-long kubelet` installs what they need."""
import contextlib
import http.client
import itertools
import json
import pathlib
import re
import secrets
import ssl
import subprocess
import tempfile
import time

import guest  # first, because it extends the import path
import harness
import node
import seaweedfs
from control_plane import DOMAIN
from helm_test import CHART, MANIFESTS, PLAIN_PEERS, ChartCase, settings
from image_test import TAG

TIMEOUTS = "--dial-timeout=10s", "--command-timeout=30s"
SLOW_CPU = {"ETCD_HEARTBEAT_INTERVAL": "500", "ETCD_ELECTION_TIMEOUT": "5000", "ETCD_BCRYPT_COST": "4"}
NODE = None


def setUpModule():
    global NODE
    NODE = node.Node()
    NODE.api.kubectl("label", "namespace/default", "pod-security.kubernetes.io/enforce=restricted").check_returncode()


def tearDownModule():
    NODE.close()


def extra_environment(**variables):
    return "--set-json=extraEnvVars=" + json.dumps([{"name": name, "value": value} for name, value in (SLOW_CPU | variables).items()])


class NodeCase(ChartCase):
    name = "holdfast"  # of the StatefulSet and its Service
    last = None  # result of holdfastctl

    def setUp(self):
        self.api, self.acknowledged, self.numbers = NODE.api, set(), itertools.count()
        self.endpoint, self.flags = f"http://{self.name}.{DOMAIN}:2379", []
        self.addCleanup(self.kubectl, "delete", "statefulsets,jobs,pods,pvc,services,pdb,networkpolicies,secrets,configmaps,serviceaccounts",
                        "--field-selector=metadata.name!=kubernetes")

    def install(self, *values, chart=CHART, **variables):
        self.helm("install", "holdfast", chart, f"--timeout={guest.TIMEOUT}s", extra_environment(**variables), *settings(*values))

    def wait(self, condition):
        """Returns the first true result. Polls slowly, because each request costs emulated CPU time."""
        deadline = time.monotonic() + guest.TIMEOUT
        while not (result := condition()):
            if time.monotonic() > deadline:
                self.fail(f"{NODE.logs()}\nThe last command: {self.last}")
            time.sleep(2)
        return result

    def ctl(self, *arguments, endpoint=None):
        self.last = result = subprocess.run([harness.CTL, f"--endpoints={endpoint or self.endpoint}", *TIMEOUTS, *self.flags, *arguments],
                                            capture_output=True, text=True, env=seaweedfs.CREDENTIALS)
        return result

    def query(self, *arguments, endpoint=None):
        """Retries a command until it succeeds, and returns the response."""
        return json.loads(self.wait(lambda: self.ctl(*arguments, "--write-out=json", endpoint=endpoint).stdout))

    def log_in(self):
        self.flags.append(f"--user=root:{self.secret('holdfast')['etcd-root-password']}")

    def trust_generated_ca(self):
        ca = NODE.folder / "client-ca.crt"
        ca.write_text(self.secret("holdfast-client-cert")["ca.crt"])
        self.endpoint, self.flags = f"https://{self.name}.{DOMAIN}:2379", [f"--cacert={ca}"]

    def pods(self):
        return self.api.call("GET", "pods")["items"]

    def ready_pods(self):
        """Returns their UIDs. Fails if the kubelet has had to restart a member."""
        ready = set()
        for pod in self.pods():
            for container in pod["status"].get("containerStatuses", []):
                if container["restartCount"] and pod["spec"]["restartPolicy"] == "Always":
                    self.fail(f"{container}\n" + self.api.kubectl("logs", "--previous", "--tail=20", pod["metadata"]["name"]).stdout)
                if container["ready"] and "deletionTimestamp" not in pod["metadata"]:
                    ready.add(pod["metadata"]["uid"])
        return ready

    def wait_for_members(self, count, replaced=frozenset()):
        """Waits for `count` voters in ready pods whose UIDs aren't in `replaced`. Returns the member IDs by name."""
        def members():
            if len(self.ready_pods() - replaced) == count:
                found = self.query("member", "list")["members"]
                ids = {each.get("name"): each["ID"] for each in found if not each.get("isLearner")}
                return len(found) == count and set(ids) == {f"{self.name}-{number}" for number in range(count)} and ids
        return self.wait(members)

    @contextlib.contextmanager
    def replacing_pods(self, count):
        """The block must cause all pods to be replaced, and the members must keep their IDs."""
        members, pods = self.wait_for_members(count), self.ready_pods()
        yield
        self.assertEqual(self.wait_for_members(count, replaced=pods), members)

    def lose_volumes(self, *numbers):
        self.kubectl("delete", *(f"{kind}{self.name}-{number}" for kind in ("pvc/data-", "pod/") for number in numbers))

    def heal_a_lost_volume(self):
        before = self.wait_for_members(3)
        self.lose_volumes(0)
        after = self.wait_for_members(3)
        self.assertEqual([name for name in before if before[name] != after[name]], [f"{self.name}-0"])

    def uninstall(self):
        self.helm("uninstall", "holdfast")
        self.wait(lambda: not self.pods())

    def write(self):
        key = f"key{next(self.numbers)}"
        if succeeded := self.ctl("put", key, key.upper()).returncode == 0:
            self.acknowledged.add(key)
        return succeeded

    def verify(self):
        """Checks that each member has every acknowledged write."""
        for member in self.query("member", "list")["members"]:
            lines = self.wait(lambda: self.ctl("get", "--prefix", "key", endpoint=member["clientURLs"][0]).stdout).split()
            self.assertEqual({(key, key.upper()) for key in self.acknowledged} - set(zip(lines[::2], lines[1::2])), set(), member)

    @contextlib.contextmanager
    def writing(self):
        """Writes through the Service before, during and after the block, and then verifies the writes."""
        self.wait(self.write)
        with node.repeating(self.write, seconds=2):
            yield
        self.wait(self.write)
        self.verify()


class Chart(NodeCase):
    def test_life_of_a_cluster(self):
        self.install_with_tls_and_backup()
        with self.writing(), self.replacing_pods(3):
            self.upgrade("podLabels.rolled=once")
        with self.writing():
            self.heal_a_lost_volume()
        self.restore_after_losing_all_volumes()
        self.use_tools_in_the_pod()
        with self.writing():
            self.scale_and_change_quotas()
        self.uninstall()
        self.assertEqual(len(self.api.call("GET", "persistentvolumeclaims")["items"]), 5)

    def install_with_tls_and_backup(self):
        harness.require(seaweedfs.WEED.exists(), seaweedfs.MISSING)
        store = self.enterContext(seaweedfs.SeaweedFS(self.enterContext(tempfile.TemporaryDirectory()), guest.HOST_ADDRESS))
        url = f"s3://bucket/chart?endpoint=http://{node.HOST_NAME}:{store.port}"
        self.backup_url, self.backup_key = url, NODE.folder / "backup.key"
        self.backup_key.write_text(secrets.token_hex(32))
        self.add_secret("s3", seaweedfs.CREDENTIALS)
        self.add_secret("key", {"key": self.backup_key.read_text()})
        (certificate, key, ca), client_values = self.add_tls_secret("client")
        company = self.authority("company")
        peer, peer_values = self.add_tls_secret("peer", company)
        self.install(*client_values, *peer_values, f"backup.url={url},backup.keySecret=key,backup.credentialsSecret=s3,backup.restore=if-any",
                     "backup.interval=2s,prefixQuotas=full/ limit=0B,resources.limits.memory=256Mi", ETCD_AUDIT_LOG="/var/lib/etcd/audit.log")
        self.endpoint, self.flags = f"https://holdfast.{DOMAIN}:2379", [f"--cacert={ca}", f"--cert={certificate}", f"--key={key}"]
        self.wait(self.ready_pods)
        self.assert_refused("permission denied", "put", "key", "value")
        self.log_in()
        self.wait_for_members(3)
        self.assert_only_peers_get_in(self.secret("peer")["ca.pem"], peer[:2], company.issue("app", "DNS:app"))

    def assert_refused(self, reason, *arguments):
        def is_refused():
            result = self.ctl(*arguments)
            self.assertNotEqual(result.returncode, 0)
            return reason in result.stderr
        self.wait(is_refused)

    def ctl_in_pod(self, *arguments):
        tls = (f"--{flag}=/etc/holdfast/client/{file}.pem" for flag, file in (("cacert", "ca"), ("cert", "cert"), ("key", "key")))
        result = self.api.kubectl("exec", "holdfast-0", "--", "holdfastctl", f"--endpoints=https://holdfast-0.holdfast-headless.{DOMAIN}:2379",
                                  *self.flags, *tls, "--dial-timeout=2m", "--command-timeout=5m", *arguments)
        return result.stdout + result.stderr

    def wait_for_backup(self):
        """Waits until a trial restore gives the cluster's current revision and hash."""
        self.wait(lambda: self.ctl("backup", "verify", f"--backup-url={self.backup_url}", f"--backup-key-file={self.backup_key}").returncode == 0)

    def restore_after_losing_all_volumes(self):
        self.wait_for_backup()
        revision = self.query("get", "key")["header"]["revision"]
        self.lose_volumes(0, 1, 2)
        self.wait_for_members(3)
        self.assertGreater(self.query("get", "key")["header"]["revision"], revision, "a restore raises the revision")
        self.verify()
        self.wait_for_backup()  # the restored cluster takes the backup over

    def use_tools_in_the_pod(self):
        revision = self.query("put", "/mistake", "precious")["header"]["revision"]
        self.query("del", "/mistake")
        self.assertIn("compacted revision", self.ctl_in_pod("compaction", str(self.query("put", "/later", "1")["header"]["revision"])))
        self.wait(self.write)  # `backup verify` needs a write after the compaction
        self.wait_for_backup()
        backup = f"--backup-url={self.backup_url} --backup-key-file=/etc/holdfast/backup-key/key"
        for command, expected in {f"undo --prefix=/mistake --to-revision={revision} --yes {backup}": "Keys to restore: 1",
                                  f"backup verify {backup}": "has the cluster's hash",
                                  "snapshot save /tmp/snapshot.db": "Snapshot saved",
                                  "defrag --cluster": "(?s)(Finished defragmenting.*){3}",
                                  "scrub": "no corruption found",
                                  "du": r"\(total\)",
                                  "doctor --bundle=/tmp/bundle.tar.gz": r"(?s)Security \((holdfast-\d\W+){3}.*Backup +encrypted"}.items():
            self.assertRegex(self.ctl_in_pod(*command.split()), expected)
        self.assertEqual(self.query("get", "/mistake").get("count"), 1)
        NODE.guest.run("tar -tf /var/lib/kubelet/pods/*/volumes/*empty-dir/*/bundle.tar.gz")
        self.kubectl("exec", "holdfast-0", "--", "holdfastutl", "snapshot", "restore", "/tmp/snapshot.db", "--data-dir=/tmp/restored")
        self.assertIn("backup: can write", self.api.kubectl("exec", "holdfast-0", "--", "holdfast", "check").stdout)
        volume = self.api.call("GET", "persistentvolumeclaims/data-holdfast-0")["spec"]["volumeName"]
        self.wait(lambda: "Defragment" in NODE.guest.run(f"cat /volumes/{volume}/audit.log"))

    def scale_and_change_quotas(self):
        pods = self.ready_pods()
        self.assert_refused("space exceeded", "put", "full/key", "value")
        self.upgrade("prefixQuotas=full/ limit=1MB")
        for count in 5, 3:
            self.upgrade(f"replicaCount={count}")
            self.wait_for_members(count)
        self.query("put", "full/key", "value")
        self.assertEqual(pods, self.ready_pods(), "no pod was replaced")

    def peer_status(self, ca=None, *identity):
        address = f"holdfast-0.holdfast-headless.{DOMAIN}:2380"
        context = ssl.create_default_context(cadata=ca)
        if identity:
            context.load_cert_chain(*identity)
        connection = http.client.HTTPSConnection(address, timeout=60, context=context) if ca else http.client.HTTPConnection(address, timeout=60)
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
            connection.request("GET", "/members")
            return connection.getresponse().status

    def assert_only_peers_get_in(self, ca, peer, stranger):
        self.wait(lambda: self.peer_status(ca, *peer) == 200)
        self.assertIsNone(self.peer_status(ca))
        self.assertIsNone(self.peer_status(ca, *stranger))
        self.assertIn(self.peer_status(), (None, 400))

    def assert_generated_certificate_is_required(self):
        secret, peer = self.secret("holdfast-peer-tls"), NODE.folder / "peer.pem"
        peer.write_text(secret["tls.crt"] + secret["tls.key"])
        forged = self.authority("holdfast-peer-ca").issue("holdfast-peer", f"DNS:*.holdfast-headless.{DOMAIN}")
        self.assert_only_peers_get_in(secret["ca.crt"], [peer], forged)

    def test_replacing_the_peer_ca_on_ipv6(self):
        self.install("service.ipFamilies={IPv6}")
        self.trust_generated_ca()
        self.log_in()
        self.wait_for_members(3)
        self.assertEqual(self.api.call("GET", "services/holdfast-headless")["spec"]["ipFamilies"], ["IPv6"])
        self.assert_generated_certificate_is_required()
        with self.writing(), self.replacing_pods(3):  # a new CA during a rolling update, as with `helm template`
            self.kubectl("delete", "secret/holdfast-peer-tls")
            self.upgrade("podLabels.rolled=once")
        self.assert_generated_certificate_is_required()
        with self.writing(), self.replacing_pods(3):
            self.upgrade("replicaCount=0")
            self.wait(lambda: not self.pods())
            self.upgrade("replicaCount=3", *self.add_tls_secret("peer")[1])

    def test_single_member_with_an_arbitrary_user(self):
        values = "replicaCount=1,containerSecurityContext.runAsUser=1000650000,podSecurityContext.fsGroup=1000650000"
        self.install(values)
        self.trust_generated_ca()
        self.log_in()
        with self.writing(), self.replacing_pods(1):
            self.uninstall()
            self.install(values)

        # Without a backup, the member starts empty, but still requires a login.
        self.lose_volumes(0)
        self.wait_for_members(1)
        self.assertNotIn("kvs", self.query("get", "--prefix", "key"))
        self.kubectl("exec", "holdfast-0", "--", "holdfastctl", self.flags.pop(), *TIMEOUTS, "get", "key")
        self.assert_refused("user name is empty", "get", "key")

    def test_upgrade_from_the_first_chart(self):
        self.install(f"image.tag={TAG}", chart=self.first_chart())
        self.log_in()
        with self.writing(), self.replacing_pods(3):
            self.helm("upgrade", "holdfast", CHART, "--reset-then-reuse-values", *settings(PLAIN_PEERS))
        with self.writing():  # "Turn on peer TLS in an existing cluster" in docs/helm.md
            self.upgrade("memberCount=1")
            self.wait_for_members(1)
            self.upgrade("replicaCount=1,memberCount=0")
            self.upgrade("auth.peer.secureTransport=true,auth.peer.allowInsecure=false")
            self.wait(lambda: "https://" in self.ctl("member", "list").stdout)
            self.upgrade("replicaCount=3")  # with the volumes of removed members
            self.wait_for_members(3)
        self.assert_generated_certificate_is_required()


class FromBitnami(NodeCase):
    name = "db-etcd"

    def test_upgrade_in_place(self):
        """The old pods run etcd with the names, labels and paths of Bitnami's chart, but without its scripts."""
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        NODE.add_image("bitnami/etcd", "3.7.5", {"/bin/etcd": pathlib.Path(harness.ETCD_37).read_bytes()}, ["etcd"])
        self.helm("install", "db", guest.ROOT / "test/e2e/charts/etcd", "--set=image=docker.io/library/bitnami/etcd:3.7.5",
                  f"--set-json=env={json.dumps(SLOW_CPU)}")
        upgrade = "upgrade", "db", CHART, "--reset-values", extra_environment()
        with self.writing(), self.replacing_pods(3):
            advice = self.helm(*upgrade, check=False).stderr
            self.wait(self.write)
            self.helm(*upgrade, *re.search(r"(?m)^  (--set) (\S+)$", advice).groups())
        self.assertEqual({pod["spec"]["containers"][0]["image"] for pod in self.pods()}, {f"holdfast:{TAG}"})
        with self.writing():
            self.heal_a_lost_volume()


class Manifests(NodeCase):
    def test_plain_cluster(self):
        # A member that waits for the others must pass its startup probe, but not be ready.
        manifest = self.kubectl("kustomize", MANIFESTS / "cluster")
        self.api.kubectl("apply", "-f-", stdin=manifest.replace("replicas: 3", "replicas: 1")).check_returncode()
        self.wait(lambda: any(each.get("started") for pod in self.pods() for each in pod["status"].get("containerStatuses", [])))
        self.assertFalse(self.ready_pods())
        self.kubectl("apply", "-k", MANIFESTS / "cluster")
        self.wait_for_members(3)
        self.wait(self.write)
        self.verify()

    def test_cluster_with_peer_tls(self):
        ca = self.authority("peers")
        paths = *ca.issue("peers", ",".join(f"DNS:holdfast-{number}.holdfast-peers" for number in range(3))), ca.certificate
        self.add_secret("holdfast-peer-tls", {name: pathlib.Path(path).read_text() for name, path in zip(("tls.crt", "tls.key", "ca.crt"), paths)})
        self.kubectl("apply", "-k", MANIFESTS / "cluster-peer-tls")
        with self.writing(), self.replacing_pods(3):
            self.kubectl("rollout", "restart", "statefulset/holdfast")

    def test_static_pod(self):
        ca, pki, manifest = self.authority("etcd"), "/etc/kubernetes/pki/etcd", "/etc/kubernetes/manifests/etcd.yaml"
        for name in "server", "peer":
            ca.issue(name, f"IP:127.0.0.1,IP:{guest.ADDRESS}")
        for name in "ca", "server", "peer":  # with kubeadm's names and modes
            NODE.guest.write(f"{pki}/{name}.crt", pathlib.Path(ca.file(f"{name}.pem")).read_text())
            NODE.guest.write(f"{pki}/{name}.key", pathlib.Path(ca.file(f"{name}.key")).read_text(), 0o600)
        NODE.guest.write(manifest, (MANIFESTS / "static-pod.yaml").read_text().replace("10.0.0.1", guest.ADDRESS))
        self.addCleanup(NODE.guest.run, f"rm {manifest}")
        pod = self.wait(lambda: self.api.call("GET", "/api/v1/namespaces/kube-system/pods/etcd-node"))
        self.kubectl("wait", "--namespace=kube-system", "pod/etcd-node", "--for=condition=Ready", f"--timeout={guest.TIMEOUT}s")
        self.endpoint = pod["metadata"]["annotations"]["kubeadm.kubernetes.io/etcd.advertise-client-urls"]
        self.flags = [f"--cacert={ca.certificate}", f"--cert={ca.file('server.pem')}", f"--key={ca.file('server.key')}"]
        self.wait(self.write)
        self.verify()
        self.assertEqual(NODE.guest.run(f"ls /proc/$(pgrep -f '^etcd --name=node1')/root{pki}").split(),
                         ["ca.crt", "peer.crt", "peer.key", "server.crt", "server.key"], "the CA's key stays outside")

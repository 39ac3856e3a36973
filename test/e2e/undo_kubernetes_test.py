"""Deletes namespaces under a real control plane, and restores them with `undo --namespace`. `make test-long helm` installs it."""
import json
import pathlib
import tempfile

import harness
import kubernetes_release
import network
from cluster_harness import harness_wait
from control_plane import ControlPlane
from monitor_case import MonitorCase, ctl

KUBERNETES = kubernetes_release.PROGRAMS
SHOP, APPS, CAKES = "/api/v1/namespaces/shop", "/apis/apps/v1/namespaces/shop", "/apis/example.com/v1/namespaces/shop/cakes"
VOLUMES, CLAIMS = "/api/v1/persistentvolumes", SHOP + "/persistentvolumeclaims"
KEPT = [CLAIMS, CAKES, SHOP + "/secrets", SHOP + "/services", SHOP + "/serviceaccounts", APPS + "/statefulsets", APPS + "/deployments",
        APPS + "/replicasets"]
NODE_PORT = {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]}


def setUpModule():
    harness.require(KUBERNETES.exists(), "no Kubernetes: micromamba is not installed")
    network.enter()


def workload(name, **more):
    return {"replicas": 3, "selector": {"matchLabels": {"app": name}}, **more,
            "template": {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": "c", "image": "none"}]}}}


class DeletedNamespace(MonitorCase):
    def setUp(self):
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (directory / "encryption").write_text(json.dumps({
            "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
            "resources": [{"resources": ["secrets"], "providers": [{"aesgcm": {"keys": [{"name": "key", "secret": "A" * 43 + "="}]}}]}]}))
        self.api = ControlPlane(KUBERNETES, directory)
        self.addCleanup(self.api.close)
        self.api.start("--etcd-compaction-interval=1h", f"--encryption-provider-config={directory}/encryption", controller_flags=[
            "--controllers=namespace,serviceaccount,persistentvolume-binder,pv-protection,deployment,replicaset,endpoint,endpointslice",
            "--kube-api-qps=200", "--kube-api-burst=200"])

    def wait(self, condition):
        harness_wait(condition, 90, self.api.logs)

    def create(self, path, name, owner=None, **fields):
        owners = [{"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["metadata"]["name"],
                   "uid": owner["metadata"]["uid"]}] if owner else []
        return self.eventually(lambda: self.api.call("POST", path, {"metadata": {"name": name, "ownerReferences": owners}, **fields}), bool)

    def items(self, path):
        return [each for each in self.api.call("GET", path)["items"] if "deletionTimestamp" not in each["metadata"]]

    def phases(self, path):
        return [each["status"]["phase"] for each in self.items(path)]

    def identities(self):
        return {(path, each["metadata"]["name"], each["metadata"]["uid"], str(each["metadata"].get("ownerReferences")))
                for path in KEPT for each in self.items(path)}

    def fill_shop(self):
        self.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "cakes.example.com", spec={
            "group": "example.com", "scope": "Namespaced", "names": {"plural": "cakes", "kind": "Cake"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}]})
        self.create("/api/v1/namespaces", "shop")
        size, modes = {"storage": "1Gi"}, ["ReadWriteOnce"]
        for number in range(3):
            self.create(VOLUMES, f"v{number}", spec={"capacity": size, "accessModes": modes, "hostPath": {"path": f"/none/{number}"}})
        cake = self.create(CAKES, "plum", apiVersion="example.com/v1", kind="Cake")
        self.create(APPS + "/statefulsets", "db", cake, spec=workload(
            "db", podManagementPolicy="Parallel", persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"},
            volumeClaimTemplates=[{"metadata": {"name": "d"}, "spec": {"accessModes": modes, "resources": {"requests": size}}}]))
        self.create(APPS + "/deployments", "web", spec=workload("web"))
        for number in range(40):  # several transactions
            self.create(SHOP + "/secrets", f"s{number}", cake, stringData={"a": "x" * 50_000})
        self.service = self.create(SHOP + "/services", "web", spec={**NODE_PORT, "selector": {"app": "web"}})
        self.wait(lambda: self.phases(CLAIMS) == ["Bound"] * 3 and len(self.items(SHOP + "/pods")) == 6)

    def delete_shop(self):
        self.revision = self.api.store.json("get", "none")["header"]["revision"]
        self.api.call("DELETE", SHOP)
        self.assertIn("still Terminating", self.undo(1))
        self.wait(lambda: not self.api.call("GET", SHOP) and self.phases(VOLUMES) == ["Released"] * 3)

    def undo(self, status):
        result = ctl(self.api.store, "undo", "--namespace=shop", f"--to-revision={self.revision}", "--yes")
        print(result.stdout + result.stderr)
        self.assertEqual(result.returncode, status)
        return result.stdout + result.stderr

    def test_complete_and_then_partial_restore(self):
        self.fill_shop()
        before = self.identities()
        self.delete_shop()
        self.create("/api/v1/namespaces", "shop-eu")
        self.assertIn("Verified", self.undo(0))
        self.assertEqual(self.identities(), before)
        self.assertEqual(self.phases(VOLUMES) + self.phases(CLAIMS), ["Bound"] * 6)
        self.wait(lambda: len(self.items(SHOP + "/pods")) == 6)
        for taken in NODE_PORT, {"clusterIP": self.service["spec"]["clusterIP"], "ports": [{"port": 80}]}:
            self.assertIsNone(self.api.call("POST", SHOP + "-eu/services", {"metadata": {"name": "rival"}, "spec": taken}))
        # A controller may have replaced the restored endpoint slice in the meantime.
        self.assertRegex(self.undo(0), r'(?s)Nothing to change|restore "/registry/endpointslices/.*Keys changed: 1\n')

        self.delete_shop()
        self.create(SHOP + "-eu/services", "rival", spec=NODE_PORT)
        self.api.call("PATCH", VOLUMES + "/v1", {"spec": {"claimRef": {"name": "other", "uid": "other"}}})
        self.api.call("DELETE", VOLUMES + "/v0")
        self.wait(lambda: not self.api.call("GET", VOLUMES + "/v0"))
        output = self.undo(1)
        for problem in "v0 was deleted", "v1 now belongs to another claim", "node port 30080 now belongs to services/specs/shop-eu/rival":
            self.assertIn(problem, output)
        self.assertEqual(self.identities(), {each for each in before if each[0] != SHOP + "/services"})
        self.assertEqual(sorted(self.phases(CLAIMS)), ["Bound", "Lost", "Lost"])

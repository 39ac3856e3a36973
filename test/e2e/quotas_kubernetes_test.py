"""Fills quotas through a real control plane, and then deletes pods and namespaces. `make test-long helm` installs it."""
import json
import pathlib
import tempfile

import harness
import kubernetes_release
import network
from control_plane import ControlPlane
from monitor_case import MonitorCase

KUBERNETES = kubernetes_release.PROGRAMS
TENANT = "/api/v1/namespaces/tenant"
LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager"


def setUpModule():
    harness.require(KUBERNETES.exists(), "no Kubernetes: micromamba is not installed")
    network.enter()


def repeat_until_refused(write):
    """Returns the number of successful writes."""
    return next(number for number in range(3000) if not write(number))


class KubernetesAtALimit(MonitorCase):
    def start(self, rules, *store_flags, api_flags=()):
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (directory / "rules").write_text(rules)
        self.api = ControlPlane(KUBERNETES, directory, f"--prefix-quotas-file={directory}/rules", *store_flags)
        self.addCleanup(self.api.close)
        # The test ends before the first compaction.
        self.api.start("--etcd-compaction-interval=1h", *api_flags, controller_flags=["--leader-elect=true", "--controllers=namespace"])
        self.eventually(lambda: self.api.call("GET", LEASE), bool)
        self.assertTrue(self.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": "tenant"}}))

    def create_pod(self, number, note_bytes=4000):
        return self.api.call("POST", TENANT + "/pods", {"metadata": {"name": f"p{number}", "annotations": {"note": "x" * note_bytes}},
                                                        "spec": {"containers": [{"name": "c", "image": "i"}]}})

    def update_pod(self, number):
        return self.api.call("PATCH", TENANT + "/pods/p0", {"metadata": {"annotations": {"count": str(number)}}})

    def expect_way_out(self):
        before = self.api.call("GET", LEASE)["spec"]
        self.assertTrue(self.api.call("POST", TENANT + "/pods/p0/eviction", {
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p0"}}))
        self.assertTrue(self.api.call("DELETE", TENANT))
        self.eventually(lambda: self.api.call("GET", "/api/v1/namespaces")["items"],
                        lambda namespaces: all(each["metadata"]["name"] != "tenant" for each in namespaces))
        self.eventually(lambda: self.api.call("GET", LEASE)["spec"]["renewTime"], lambda time: time != before["renewTime"])
        self.assertIsNone(self.api.processes[-1].poll(), self.api.logs())

    def fill_prefix(self, rule, *api_flags):
        self.start(f"preset kubernetes\n{rule}", api_flags=api_flags)
        self.assertGreater(repeat_until_refused(self.create_pod), 5)
        self.assertGreater(repeat_until_refused(self.update_pod), 1)

    def test_limit_of_a_namespace(self):
        self.fill_prefix("/registry/pods/*/ limit=100kB")
        self.expect_way_out()

    def test_limit_of_all_objects(self):
        self.fill_prefix("/registry/ limit=500kB")
        self.expect_way_out()

    def test_encrypted_pods(self):
        provider = {"aesgcm": {"keys": [{"name": "key", "secret": "A" * 43 + "="}]}}
        file = self.enterContext(tempfile.NamedTemporaryFile("w"))
        json.dump({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
                   "resources": [{"resources": ["pods"], "providers": [provider]}]}, file)
        file.flush()
        self.fill_prefix("/registry/pods/*/ limit=100kB", f"--encryption-provider-config={file.name}")
        self.expect_way_out()

    def test_custom_resources_with_finalizers(self):
        self.start("/registry/example.com/ limit=10kB", api_flags=["--feature-gates=CBORServingAndStorage=true"])
        self.api.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {"metadata": {"name": "cakes.example.com"}, "spec": {
            "group": "example.com", "scope": "Cluster", "names": {"plural": "cakes", "kind": "Cake"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}]}})
        cakes = "/apis/example.com/v1/cakes"
        self.eventually(lambda: self.api.call("POST", cakes, {
            "apiVersion": "example.com/v1", "kind": "Cake", "metadata": {"name": "plum", "finalizers": ["example.com/eat"]}}), bool)
        repeat_until_refused(lambda number: self.api.call("PATCH", cakes + "/plum", {"metadata": {"labels": {"count": str(number)}}}))
        self.assertTrue(self.api.call("DELETE", cakes + "/plum"))

    def test_database_full_of_history(self):
        self.start("", "--quota-backend-bytes=10000000")
        self.assertTrue(self.create_pod(0, 200_000))
        repeat_until_refused(self.update_pod)
        self.eventually(lambda: self.update_pod(-1), bool)
        self.assertIn("compacting, because history fills the database", self.api.store.log())
        self.expect_way_out()

    def test_database_full_of_pods(self):
        self.start("", "--quota-backend-bytes=20000000")
        self.assertGreater(repeat_until_refused(lambda number: self.create_pod(number, 200_000)), 70)
        self.expect_way_out()
        self.eventually(lambda: self.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": "next"}}), bool)

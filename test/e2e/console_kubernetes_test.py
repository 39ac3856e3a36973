"""Uses the console and `get --decode` on what a real control plane has stored. `make test-long helm` installs that."""
import pathlib
import tempfile

import harness
import kubernetes_release
import network
from browser_case import BrowserCase
from control_plane import ControlPlane
from monitor_case import ctl

KUBERNETES = kubernetes_release.PROGRAMS
POD = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": "nginx:1", "args": ["-g"]}]}}


def setUpModule():
    harness.require(KUBERNETES.exists(), "no Kubernetes: micromamba is not installed")
    network.enter()


class RealData(BrowserCase):
    def test_objects_are_readable(self):
        api = ControlPlane(KUBERNETES, pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())))
        self.addCleanup(api.close)
        self.addCleanup(lambda: print(api.logs()))  # shown after a failure
        api.start("--feature-gates=CBORServingAndStorage=true", "--authorization-mode=RBAC")
        api.call("POST", "/apis/apps/v1/namespaces/default/statefulsets", {"metadata": {"name": "web"}, "spec": {
            "replicas": 20, "podManagementPolicy": "Parallel", "selector": {"matchLabels": {"app": "web"}}, "template": POD}})
        api.call("POST", "secrets", {"metadata": {"name": "bank"}, "stringData": {"pin": "sesame"}})
        api.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {"metadata": {"name": "cakes.example.com"}, "spec": {
            "group": "example.com", "scope": "Cluster", "names": {"plural": "cakes", "kind": "Cake"}, "versions": [{
                "name": "v1", "served": True, "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}})
        self.eventually(lambda: api.call("POST", "/apis/example.com/v1/cakes", {
            "apiVersion": "example.com/v1", "kind": "Cake", "metadata": {"name": "plum"}, "spec": {"kilograms": 1.5}}), bool)
        for number in range(30):
            self.eventually(lambda: api.call("PATCH", "pods/web-0", {"metadata": {"labels": {"round": str(number)}}}), bool)

        everything = ctl(api.store, "get", "/registry/", "--prefix", "--decode").stdout
        for unwanted in "sesame", "k8s\\x00":
            self.assertNotIn(unwanted, everything)
        console = self.local_console(f"--endpoints={api.store.url}")
        self.open(console, "space", "/registry/pods/", "/registry/pods/default/web-0")
        self.check_layout("kubernetes-space")
        self.open(console, "keys?prefix=/registry/&key=/registry/pods/default/web-0", "v1 Pod", "kind: StatefulSet", "image: nginx:1", "phase: Pending")
        self.click("Compare with 30")
        self.see("- round: 28 + round: 29")
        self.check_layout("kubernetes-pod")
        self.open(console, "keys?key=/registry/example.com/cakes/plum", "example.com/v1 Cake CBOR", "kilograms: 1.5")
        self.assertNotIn("sesame", self.open(console, "keys?key=/registry/secrets/default/bank", "v1 Secret"))
        self.click("Show secret")
        self.see("pin: sesame")
        self.open(console, "watch?prefix=/registry/pods/&revision=1", "web-0 Pod, ")

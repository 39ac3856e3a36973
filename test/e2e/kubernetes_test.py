"""Tests contrib/kubernetes. The manifests must be valid for the Kubernetes API. The pods' containers are started
from the image with the users, files and names of the manifests, and must become ready, serve and stop."""
import json
import os
import re
import shutil
import subprocess
import tempfile
import unittest
import urllib.error
import urllib.request

import authority
import container
import harness
import image_test
import network
from cluster_harness import harness_wait

HERE = os.path.dirname(os.path.abspath(__file__))
MANIFESTS = os.path.join(HERE, "..", "..", "contrib", "kubernetes")
CHECKER = os.path.join(image_test.BUILD, "check-manifests")
NODE = "10.0.0.1"  # in the static pod


def setUpModule():
    harness.require(harness.have("go"), "Go is not installed")
    # Before the network namespace, because Go may download modules.
    subprocess.run(["go", "build", "-mod=readonly", "-buildvcs=false", "-o", CHECKER, "."], cwd=os.path.join(HERE, "manifests"),
                   check=True)
    network.enter()


def etcdctl(url, *arguments):
    return subprocess.run(["etcdctl", "--endpoints", url, "--dial-timeout=20s", "--command-timeout=20s", *arguments],
                          check=True, capture_output=True, text=True, env={**os.environ, "ETCDCTL_API": "3"}).stdout


class Pod:
    """A pod's only container, started as Kubernetes would start it on its own node. `address` is the pod's."""

    def __init__(self, image, name, spec, hosts=""):
        self.spec, self.description = spec, spec["containers"][0]
        self.container = container.Container(image)
        self.address = None
        security = spec["securityContext"]
        self.container.user, self.container.group = security["runAsUser"], security["runAsGroup"]
        own = self.description["securityContext"]
        self.container.unprivileged = own["capabilities"]["drop"] == ["ALL"] and not own["allowPrivilegeEscalation"]
        with open(self.container.path("/etc/hosts"), "w") as f:
            f.write("127.0.0.1 localhost\n" + hosts)
        variables = self.container.environment
        for variable in self.description.get("env", []):
            if variable.get("valueFrom") == {"fieldRef": {"fieldPath": "metadata.name"}}:
                variables[variable["name"]] = name
            else:
                variables[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda match: variables[match[1]], variable["value"])

    def mount(self, volume, source=None):
        """Copies the files of a volume to its mount points, with owner and permissions. Without a source, creates an
        empty directory."""
        mounts = [mount for mount in self.description["volumeMounts"] if mount["name"] == volume]
        assert mounts, f"nothing mounts {volume}"
        for mount in mounts:
            target = self.container.path(mount["mountPath"])
            os.makedirs(os.path.dirname(target), exist_ok=True)
            if source is None:
                os.makedirs(target, exist_ok=True)
                os.chown(target, 0, self.spec["securityContext"].get("fsGroup", 0))
                os.chmod(target, 0o2775)
            else:
                subprocess.run(["cp", "-a", os.path.join(source, mount.get("subPath", "")), target], check=True)

    def start(self):
        self.container.start(*self.description.get("command", []))

    def passes(self, probe):
        """Returns whether the container passes its livenessProbe, readinessProbe or startupProbe now."""
        get = self.description[probe]["httpGet"]
        port = next(port["containerPort"] for port in self.description["ports"] if port["name"] == get["port"])
        try:
            with urllib.request.urlopen(f"http://{get.get('host', self.address)}:{port}{get['path']}", timeout=15) as response:
                return response.status == 200
        except (urllib.error.URLError, OSError):
            return False

    def wait_for(self, probe, seconds=60):
        harness_wait(lambda: self.passes(probe), seconds, self.container.log, self.container)


class Manifests(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        harness.require(container.why_not() is None, container.why_not())
        directory = tempfile.TemporaryDirectory(prefix="holdfast-archive-")
        cls.addClassCleanup(directory.cleanup)
        archive = os.path.join(directory.name, "image.tar")
        image_test.make_image(archive)
        cls.image = container.Image(archive)
        cls.addClassCleanup(cls.image.close)

    def check(self, path):
        return subprocess.run([CHECKER, path], capture_output=True, text=True)

    def objects(self, name):
        """Returns the objects of a manifest or a kustomization by kind and name."""
        result = self.check(os.path.join(MANIFESTS, name))
        self.assertEqual(result.returncode, 0, result.stderr)
        return {(each["kind"], each["metadata"]["name"]): each for each in json.loads(result.stdout)}

    def pod(self, *arguments, **more):
        pod = Pod(self.image, *arguments, **more)
        self.addCleanup(pod.container.close)
        return pod

    def test_errors_are_found(self):
        with open(os.path.join(MANIFESTS, "static-pod.yaml")) as f:
            right = f.read()
        for change in (("hostNetwork: true", "hostNetwork: maybe"), ("hostNetwork", "hostNetwrok"), ("v1", "v7")):
            with tempfile.NamedTemporaryFile("w", suffix=".yaml") as wrong:
                wrong.write(right.replace(*change, 1))
                wrong.flush()
                self.assertNotEqual(self.check(wrong.name).returncode, 0, change)

    def test_static_pod(self):
        description = self.objects("static-pod.yaml")["Pod", "etcd"]
        pod = self.pod("etcd", description["spec"])
        network.sh(f"ip link set lo up; ip addr replace {NODE}/32 dev lo")
        ca = authority.Authority()
        self.addCleanup(ca.folder.cleanup)
        for name in ("server", "peer"):
            certificate, key = ca.issue(name, f"DNS:localhost,IP:127.0.0.1,IP:{NODE}")
            os.rename(certificate, ca.file(f"{name}.crt"))
            os.chmod(key, 0o600)  # as kubeadm leaves it
        shutil.copy(ca.certificate, ca.file("ca.crt"))
        pod.mount("etcd-certs", ca.folder.name)
        pod.mount("etcd-data")
        # The pod must not contain the CA's key.
        self.assertEqual(set(os.listdir(pod.container.path("/etc/kubernetes/pki/etcd"))),
                         {"ca.crt", "server.crt", "server.key", "peer.crt", "peer.key"})
        pod.start()
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            pod.wait_for(probe)
        tls = ["--cacert", ca.certificate, "--cert", ca.file("server.crt"), "--key", ca.file("server.key")]
        url = description["metadata"]["annotations"]["kubeadm.kubernetes.io/etcd.advertise-client-urls"]
        etcdctl(url, *tls, "put", "k", "v")
        self.assertEqual(etcdctl(url, *tls, "get", "k"), "k\nv\n")
        self.assertEqual(pod.container.stop(), 0, pod.container.log()[-3000:])

    def start_members(self, objects, prepare=lambda pod: None):
        """Starts the StatefulSet's pods. Returns when all run and the first is ready."""
        members = objects["StatefulSet", "holdfast"]["spec"]
        self.assertIn(("Service", members["serviceName"]), objects)
        names = [f"holdfast-{number}" for number in range(members["replicas"])]
        hosts = "".join(f"10.9.{number}.2 {name}.{members['serviceName']}\n" for number, name in enumerate(names, 1))
        pods = [self.pod(name, members["template"]["spec"], hosts=hosts) for name in names]
        self.addCleanup(network.Router([pod.container for pod in pods]).close)
        for pod in pods:
            pod.address = pod.container.host
            pod.mount("data")
            prepare(pod)
        pods[0].start()
        pods[0].wait_for("startupProbe")  # a member that waits for others must not be restarted
        pods[0].wait_for("livenessProbe")
        self.assertFalse(pods[0].passes("readinessProbe"))
        for pod in pods[1:]:
            pod.start()
        for pod in pods:
            pod.wait_for("readinessProbe")
        return pods

    def put_and_stop(self, pods):
        urls = [f"http://{pod.address}:2379" for pod in pods]
        etcdctl(urls[0], "put", "k", "v")
        # As in a rolling update: stops one pod after the other, while the others serve.
        for pod, other in zip(pods, urls[1:] + urls[:1]):
            self.assertEqual(pod.container.stop(), 0, pod.container.log()[-3000:])
            self.assertEqual(etcdctl(other, "get", "k"), "k\nv\n")
            pod.start()
            pod.wait_for("readinessProbe")

    def test_cluster(self):
        objects = self.objects("cluster")
        selector = objects["StatefulSet", "holdfast"]["spec"]["selector"]["matchLabels"]
        self.assertEqual(objects["PodDisruptionBudget", "holdfast"]["spec"]["selector"]["matchLabels"], selector)
        for name in ("holdfast", "holdfast-peers"):
            self.assertEqual(objects["Service", name]["spec"]["selector"], selector)
        policy = objects["NetworkPolicy", "holdfast"]["spec"]
        self.assertEqual(policy["podSelector"]["matchLabels"], selector)
        self.assertEqual([rule.get("from") for rule in policy["ingress"] if {"port": 2380} in rule["ports"]],
                         [[{"podSelector": {"matchLabels": selector}}]])
        self.put_and_stop(self.start_members(objects))

    def test_cluster_with_peer_tls(self):
        ca = authority.Authority()
        self.addCleanup(ca.folder.cleanup)
        certificate, key = ca.issue("peers", ",".join(f"DNS:holdfast-{number}.holdfast-peers" for number in range(3)))
        secret = tempfile.TemporaryDirectory(prefix="holdfast-secret-")
        self.addCleanup(secret.cleanup)
        for source, name in ((certificate, "tls.crt"), (key, "tls.key"), (ca.certificate, "ca.crt")):
            shutil.copy(source, os.path.join(secret.name, name))

        def mount_secret(pod):
            volume = next(volume for volume in pod.spec["volumes"] if volume["name"] == "peer-tls")
            for name in os.listdir(secret.name):
                os.chown(os.path.join(secret.name, name), 0, pod.spec["securityContext"]["fsGroup"])
                os.chmod(os.path.join(secret.name, name), volume["secret"]["defaultMode"])
            os.chmod(secret.name, 0o755)
            pod.mount("peer-tls", secret.name)

        self.put_and_stop(self.start_members(self.objects("cluster-peer-tls"), mount_secret))

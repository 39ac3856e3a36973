"""Runs a real kube-apiserver and kube-controller-manager, and a small stand-in for the node.

The stand-in does the work of scheduler, kubelet, DNS and storage: it starts each pod's container from the image, in a network
namespace with a new IPv6 address, mounts its volumes, follows its ConfigMap, and reports its readiness. Needs network.enter().
"""
import base64
import contextlib
import http.client
import json
import os
import pathlib
import re
import secrets
import shutil
import ssl
import subprocess
import threading
import time
import traceback

import container
import harness
from authority import Authority
from cluster_harness import harness_wait
from network import sh

NAMESPACE = "default"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"


class ControlPlane:
    def __init__(self, programs, folder, *store_flags):
        self.programs, self.folder, self.token, self.processes = programs, folder, secrets.token_hex(16), []
        self.store, self.authority = harness.Server(harness.HOLDFAST, "--unsafe-no-fsync", *store_flags), Authority()

    def start(self, *flags, controller_flags=()):
        programs, directory = self.programs, self.folder
        self.store.start()
        certificate, key = self.authority.issue("api")
        self.tls = ssl.create_default_context(cafile=self.authority.certificate)
        (directory / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.kubeconfig = directory / "kubeconfig"
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": "https://127.0.0.1:6443",
                                                      "certificate-authority": self.authority.certificate}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        self.kubeconfig.chmod(0o600)
        self.run(programs / "kube-apiserver", f"--etcd-servers={self.store.url}", "--bind-address=127.0.0.1",
                 "--advertise-address=fd00::1", "--service-cluster-ip-range=fd01::/112", "--endpoint-reconciler-type=none",
                 f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--token-auth-file={directory}/tokens",
                 f"--service-account-key-file={certificate}", f"--service-account-signing-key-file={key}",
                 "--service-account-issuer=test", "--disable-admission-plugins=ServiceAccount", *flags)

        def is_ready():
            assert self.processes[0].poll() is None, self.logs()
            with contextlib.suppress(OSError):
                return self.call("GET", f"/api/v1/namespaces/{NAMESPACE}")
        harness_wait(is_ready, 120, self.logs)
        self.run(programs / "kube-controller-manager", f"--kubeconfig={self.kubeconfig}", "--leader-elect=false",
                 "--secure-port=0", "--controllers=statefulset,job,disruption,garbagecollector,pvc-protection", *controller_flags)

    def run(self, program, *flags):
        with open(self.folder / f"{program.name}.log", "ab") as log:
            self.processes.append(subprocess.Popen([program, *flags], stdout=log, stderr=log))

    def logs(self):
        return "".join(f"\n--- {log.name}\n{log.read_text()[-2000:]}" for log in self.folder.glob("kube-*.log"))

    def call(self, method, path, body=None):
        """Returns the response, or None after an error. A path without a slash in front is in the namespace."""
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", 6443, timeout=60, context=self.tls)) as connection:
            connection.request(method, path if path.startswith("/") else f"/api/v1/namespaces/{NAMESPACE}/{path}",
                               body and json.dumps(body),
                               {"Authorization": f"Bearer {self.token}",
                                "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"})
            response = connection.getresponse()
            return json.load(response) if response.status < 300 else None

    def close(self):
        for process in self.processes:
            process.kill()
            process.wait()
        self.store.close()
        self.authority.folder.cleanup()


class Pod:
    def __init__(self, node, description, number):
        self.node, self.name, self.spec = node, description["metadata"]["name"], description["spec"]
        self.labels = description["metadata"]["labels"]
        self.own, = self.spec["containers"]
        self.namespace, self.address = f"pod{number}", f"fd00::{number + 1:x}"
        self.container, self.mounts, self.reported, self.is_ending, self.restart_at = container.Container(node.image), [], None, False, 0
        sh(f"ip netns add {self.namespace} && ip link add {self.namespace} type veth peer name eth0 netns {self.namespace}"
           f" && ip link set {self.namespace} master pods up && ip -n {self.namespace} link set lo up"
           f" && ip -n {self.namespace} addr add {self.address}/64 dev eth0 nodad && ip -n {self.namespace} link set eth0 up")
        security = self.own["securityContext"]
        self.container.prefix = ["ip", "netns", "exec", self.namespace]
        self.container.user, self.container.group = security["runAsUser"], security["runAsGroup"]
        self.container.unprivileged = security["capabilities"]["drop"] == ["ALL"]
        variables = self.container.environment
        for variable in self.own.get("env", []):
            variables[variable["name"]] = self.name if "valueFrom" in variable else re.sub(
                r"\$\((\w+)\)", lambda match: variables[match[1]], variable["value"])
        pathlib.Path(self.container.path("/etc/hosts")).touch()
        self.bind(node.hosts, "/etc/hosts")
        for volume, target in self.volumes():
            os.makedirs(target, exist_ok=True)
            if claim := volume.get("persistentVolumeClaim"):
                found = node.api.call("GET", f"persistentvolumeclaims/{claim['claimName']}")
                source = node.folder / "volumes" / found["metadata"]["uid"]
                (source / "lost+found").mkdir(parents=True, exist_ok=True)
                self.bind(source, target.removeprefix(self.container.root))
            elif host := volume.get("hostPath"):
                self.bind(host["path"], target.removeprefix(self.container.root))
            os.chown(target, 0, self.spec["securityContext"]["fsGroup"])
            os.chmod(target, 0o2775)
        self.write_files()

    def bind(self, source, inside):
        self.mounts.append(self.container.path(inside))
        sh(f"mount --bind {source} {self.mounts[-1]}")

    def volumes(self):
        by_name = {volume["name"]: volume for volume in self.spec["volumes"]}
        return [(by_name[mount["name"]], self.container.path(mount["mountPath"])) for mount in self.own["volumeMounts"]]

    def write_files(self):
        for volume, target in self.volumes():
            # A pod keeps the files of a deleted object.
            if (source := volume.get("configMap")) and (found := self.node.api.call("GET", f"configmaps/{source['name']}")):
                files = {name: text.encode() for name, text in found["data"].items()}
            elif (source := volume.get("secret")) and (found := self.node.api.call("GET", f"secrets/{source['secretName']}")):
                files = {name: base64.b64decode(text) for name, text in found["data"].items()}
            else:
                continue
            if "items" in source:
                files = {item["path"]: files[item["key"]] for item in source["items"]}
            for name, content in files.items():
                path = pathlib.Path(target, "new")
                path.write_bytes(content)
                os.chown(path, 0, self.spec["securityContext"]["fsGroup"])
                path.chmod(source["defaultMode"])
                path.rename(f"{target}/{name}")
        # A kubelet notices a change at its next pass, which is another time for each pod.
        self.next_pass = time.monotonic() + 1 + secrets.randbelow(5)

    def passes(self, probe):
        get = self.own[probe]["httpGet"]
        port = next(port["containerPort"] for port in self.own["ports"] if port["name"] == get["port"])
        with contextlib.suppress(OSError, http.client.HTTPException), \
                contextlib.closing(http.client.HTTPConnection(self.address, port, timeout=0.5)) as connection:
            connection.request("GET", get["path"])
            return connection.getresponse().status == 200
        return False

    def sync(self):
        if time.monotonic() > self.next_pass:
            self.write_files()
        process = self.container.process
        is_done = process is not None and process.poll() == 0 and self.spec["restartPolicy"] == "OnFailure"
        if not is_done and not self.container.running() and time.monotonic() > self.restart_at:
            self.restart_at = time.monotonic() + 1
            self.container.start(*self.own["command"])
        is_ready = "readinessProbe" in self.own and self.passes("readinessProbe")
        status = {"phase": "Succeeded" if is_done else "Running", "podIP": self.address,
                  "conditions": [{"type": "Ready", "status": str(is_ready)}]}
        if status != self.reported and self.node.api.call("PATCH", f"pods/{self.name}/status", {"status": status}):
            self.reported = status

    def is_ready(self):
        return not self.is_ending and self.reported is not None and self.reported["conditions"][0]["status"] == "True"

    def close(self):
        if self.container.running():
            self.container.process.kill()
            self.container.process.wait()
        if self.container.process is not None:
            with open(self.node.folder / f"{self.name}.log", "a") as log:
                log.write(self.container.log())
        for path in self.mounts:
            sh(f"umount {path}")
        self.container.close()
        sh(f"ip link del {self.namespace}; ip netns del {self.namespace}")


class Node(threading.Thread):
    """`pods` maps the IDs of the pods to them. This process resolves their names as they do."""

    def __init__(self, api, image, folder):
        super().__init__()
        self.api, self.image, self.folder = api, image, folder
        self.pods, self.started, self.failure, self.stopping = {}, 0, None, threading.Event()
        self.hosts = folder / "hosts"
        self.write_hosts([])
        sh("ip link add name pods type bridge && ip addr add fd00::1/64 dev pods nodad && ip link set pods up"
           f" && mount --bind {self.hosts} /etc/hosts")

    def write_hosts(self, services):
        lines = ["127.0.0.1 localhost"]
        for service in sorted(services, key=lambda each: each["spec"]["clusterIP"] != "None"):
            name, spec = service["metadata"]["name"], service["spec"]
            for pod in self.pods.values():
                if "selector" not in spec or not spec["selector"].items() <= pod.labels.items():
                    continue
                if spec["clusterIP"] != "None":
                    lines += [f"{pod.address} {name}.{DOMAIN}"] * pod.is_ready()
                elif pod.spec.get("subdomain") == name and (spec.get("publishNotReadyAddresses") or pod.is_ready()):
                    lines.append(f"{pod.address} {pod.spec['hostname']}.{name}.{DOMAIN}")
        with open(self.hosts, "r+" if self.hosts.exists() else "w") as file:  # in place, because it is mounted
            file.write("\n".join(lines).ljust(4000, "\n"))

    def sync(self):
        for description in self.api.call("GET", "pods")["items"]:
            metadata = description["metadata"]
            pod = self.pods.get(metadata["uid"])
            if "deletionTimestamp" in metadata:
                if pod is not None and pod.container.running():
                    if not pod.is_ending:
                        pod.container.process.terminate()
                    pod.is_ending = True
                    continue
                self.api.call("DELETE", f"pods/{metadata['name']}",
                              {"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}})
                if pod is not None:
                    self.pods.pop(metadata["uid"]).close()
            elif pod is not None:
                pod.sync()
            elif self.has_claims(description):
                self.api.call("POST", f"pods/{metadata['name']}/binding",
                              {"metadata": {"name": metadata["name"]}, "target": {"kind": "Node", "name": "node"}})
                self.started += 1
                self.pods[metadata["uid"]] = Pod(self, description, self.started)
        self.write_hosts(self.api.call("GET", "services")["items"])

    def has_claims(self, description):
        claims = [self.api.call("GET", f"persistentvolumeclaims/{volume['persistentVolumeClaim']['claimName']}")
                  for volume in description["spec"]["volumes"] if "persistentVolumeClaim" in volume]
        return all(claim and "deletionTimestamp" not in claim["metadata"] for claim in claims)

    def run(self):
        try:
            while not self.stopping.wait(0.3):
                self.sync()
        except Exception:  # the test reports it
            self.failure = traceback.format_exc()

    def logs(self):
        return (self.failure or "") + "".join(f"\n--- {pod.name}\n{pod.container.log()[-2500:]}"
                                              for pod in list(self.pods.values()) if pod.container.process)

    def close(self):
        self.stopping.set()
        self.join()
        for pod in self.pods.values():
            pod.close()
        sh("umount /etc/hosts; ip link del pods")
        shutil.rmtree(self.folder / "volumes", ignore_errors=True)

"""Runs a real kube-apiserver and kube-controller-manager on Holdfast. Needs network.enter(). test/guest/node.py adds a node."""
import contextlib
import http.client
import json
import secrets
import ssl
import subprocess

import harness
from authority import Authority
from cluster_harness import harness_wait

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
        # The controller manager exits unless this check passes within ten seconds.
        harness_wait(lambda: self.kubectl("get", "--raw=/healthz").returncode == 0, 120, self.logs)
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

    def kubectl(self, *arguments, stdin=""):
        return subprocess.run([self.programs / "kubectl", f"--kubeconfig={self.kubeconfig}", f"--cache-dir={self.folder}/cache", *arguments],
                              input=stdin, capture_output=True, text=True)

    def close(self):
        for process in self.processes:
            process.kill()
            process.wait()
        self.store.close()
        self.authority.folder.cleanup()

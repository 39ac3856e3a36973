"""Runs a dual-stack Kubernetes cluster whose only node is the guest.

The guest runs containerd, the kubelet and kube-proxy. Emulation is slow, so the control plane and CoreDNS run outside it. This process
resolves names through CoreDNS, and reaches pods and Services at their addresses.
"""
import base64
import contextlib
import gzip
import hashlib
import json
import pathlib
import tempfile
import threading
import time

import guest  # first, because it extends the import path
import harness
import image_test
import network
from cluster_harness import harness_wait
from control_plane import DOMAIN, ControlPlane
from helm_test import HELM, KUBERNETES
from release_parts import image
from release_parts.build import Files

COREDNS = guest.ROOT / "build/coredns/bin/coredns"
ADDRESS_6, HOST_ADDRESS_6 = "fd00::15", "fd00::2"
PODS, SERVICES = ("10.244.0.0/24", "fd02::/64"), ("10.96.0.0/16", "fd01::/112")
HOST_NAME = "host.example"  # resolves to guest.HOST_ADDRESS
VOLUMES = 50  # for all tests together, because a volume is never reused

CONTAINERD = """version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:1"
disable_apparmor = true
cni.bin_dir = "/usr/lib/cni"
"""
CNI = {"cniVersion": "1.0.0", "name": "pods", "plugins": [
    {"type": "bridge", "isDefaultGateway": True, "ipam": {"type": "host-local", "ranges": [[{"subnet": each}] for each in PODS]}}]}
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "staticPodPath": "/etc/kubernetes/manifests",
    "clusterDNS": [guest.HOST_ADDRESS], "clusterDomain": "cluster.local",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
    "tlsCertFile": "/etc/kubernetes/kubelet.pem", "tlsPrivateKeyFile": "/etc/kubernetes/kubelet.key",
    "syncFrequency": "20s",  # how soon a pod sees a changed ConfigMap or Secret
    # These suit a slow CPU.
    "runtimeRequestTimeout": "10m", "localStorageCapacityIsolation": False, "makeIPTablesUtilChains": False,
    "nodeStatusUpdateFrequency": "60s", "nodeLeaseDurationSeconds": 240, "containerLogMonitorInterval": "5m"}
# The TTL and the cache are kubeadm's defaults.
COREFILE = """. {{
  bind {address}
  errors
  cache 30
  kubernetes cluster.local in-addr.arpa ip6.arpa {{
    kubeconfig {kubeconfig} test
    ttl 30
  }}
  hosts /dev/null example {{
    {address} {name}
  }}
}}
"""


@contextlib.contextmanager
def repeating(action, seconds):
    """Calls `action` in a thread until the block ends, with pauses of `seconds`."""
    stopping = threading.Event()

    def repeat():
        while not stopping.wait(seconds):
            action()
    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stopping.set()
        thread.join()


class Node:
    """Starts the cluster with Holdfast's image and empty volumes, or skips the tests.

    Create it before there are other threads, and call close() at the end."""

    def __init__(self):
        harness.require(all(path.exists() for path in (KUBERNETES, HELM, COREDNS)), "no Kubernetes: micromamba is not installed")
        with contextlib.ExitStack() as stack:
            self.guest = stack.enter_context(contextlib.closing(guest.Guest(megabytes=3072, qemu_options=guest.VIRTUAL_TIME)))
            self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="holdfast-node-")))
            self.api = stack.enter_context(contextlib.closing(ControlPlane(KUBERNETES, self.folder)))
            self.add_routes()
            stack.enter_context(repeating(self.set_clock, seconds=20))
            self.start_containerd()
            self.start_control_plane()
            self.start_dns()
            self.add_volumes()
            self.start_kubelet()
            self.close = stack.pop_all().close

    def set_clock(self):
        """Virtual time falls behind. The guest must stay a little ahead, or new certificates aren't valid yet."""
        self.guest.run(f"date --set=@{time.time() + 240}")

    def add_routes(self):
        network.sh(f"ip addr add {HOST_ADDRESS_6}/64 dev guest nodad")
        for subnet in PODS + SERVICES:
            network.sh(f"ip route add {subnet} via {ADDRESS_6 if ':' in subnet else guest.ADDRESS}")
        self.guest.run(f"ip addr add {ADDRESS_6}/64 dev eth0 nodad; ip route add default via {HOST_ADDRESS_6}")

    def start_containerd(self):
        self.guest.write("/etc/containerd/config.toml", CONTAINERD)
        self.guest.write("/etc/cni/net.d/pods.conflist", json.dumps(CNI))
        self.guest.run("systemctl start containerd")
        image_test.make_image(self.folder / "image.tar")
        self.load_image((self.folder / "image.tar").read_bytes())
        self.add_image("pause", "1", {"/bin/sleep": base64.b64decode(self.guest.run("base64 /usr/bin/busybox"))}, ["/bin/sleep", "1000d"])

    def load_image(self, archive):
        self.guest.run("ctr --timeout=0 --connect-timeout=5m --namespace=k8s.io images import -", archive)

    def add_image(self, name, tag, executables, command):
        """Loads an image that consists of `executables`, which maps paths to contents."""
        files, archive = Files(), image.Archive()
        for path, content in executables.items():
            files.add(path, content, mode=0o755)
        layer = files.tar()
        archive.add_image([(name, tag)], {"architecture": "amd64", "os": "linux", "config": {"Cmd": command}, "rootfs": {
            "type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}}, gzip.compress(layer, 0))
        self.load_image(archive.tar())

    def start_control_plane(self):
        self.api.start("--bind-address=0.0.0.0", f"--advertise-address={guest.HOST_ADDRESS}", f"--service-cluster-ip-range={','.join(SERVICES)}",
                       "--kubelet-preferred-address-types=InternalIP", "--disable-admission-plugins=TaintNodesByCondition",
                       controller_flags=["--controllers=endpointslice,persistentvolume-binder"])
        self.api.run(KUBERNETES / "kube-scheduler", f"--kubeconfig={self.api.kubeconfig}", "--leader-elect=false", "--secure-port=0")

    def start_dns(self):
        (self.folder / "Corefile").write_text(COREFILE.format(address=guest.HOST_ADDRESS, name=HOST_NAME, kubeconfig=self.api.kubeconfig))
        self.api.run(COREDNS, "-conf", self.folder / "Corefile")
        (self.folder / "resolv.conf").write_text(f"search {DOMAIN}\nnameserver {guest.HOST_ADDRESS}\noptions ndots:2\n")
        # The file may be a link into /run, which is empty in this mount namespace.
        network.sh("[ -e /etc/resolv.conf ] || install -D /dev/null $(realpath -m /etc/resolv.conf)")
        network.sh(f"mount --bind {self.folder}/resolv.conf /etc/resolv.conf")

    def add_volumes(self):
        self.guest.run(f"mkdir -p /volumes/{{0..{VOLUMES - 1}}}/lost+found")
        affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}
        for number in range(VOLUMES):
            assert self.api.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": str(number)}, "spec": {
                "capacity": {"storage": "8Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": f"/volumes/{number}"},
                "nodeAffinity": affinity}})

    def start_kubelet(self):
        kubeconfig = json.loads(self.api.kubeconfig.read_text())
        kubeconfig["clusters"][0]["cluster"] = {"server": f"https://{guest.HOST_ADDRESS}:6443", "tls-server-name": "localhost",
                                                "certificate-authority": "/etc/kubernetes/ca.pem"}
        self.guest.write("/etc/kubernetes/kubeconfig", json.dumps(kubeconfig))
        self.guest.write("/etc/kubernetes/kubelet.json", json.dumps(KUBELET))
        self.guest.copy(self.api.authority.certificate, *self.api.authority.issue("kubelet"), to="/etc/kubernetes")
        self.guest.copy(KUBERNETES / "kubelet", KUBERNETES / "kube-proxy", to="/usr/local/bin")
        start = "systemd-run --same-dir --setenv=GOGC=400"
        self.guest.run(f"""
            cd /etc/kubernetes
            mkdir manifests
            modprobe -a nf_conntrack br_netfilter
            {start} --unit=kubelet kubelet --kubeconfig=kubeconfig --config=kubelet.json --node-ip={guest.ADDRESS},{ADDRESS_6} \
                --housekeeping-interval=5m
            {start} --unit=kube-proxy kube-proxy --kubeconfig=kubeconfig --conntrack-max-per-core=0 --iptables-sync-period=10m""")
        harness_wait(lambda: self.api.call("GET", "/api/v1/nodes/node"), guest.TIMEOUT, self.logs)

    def logs(self):
        """Returns what helps to explain a failure."""
        pods = [(pod["metadata"]["namespace"], pod["metadata"]["name"]) for pod in self.api.call("GET", "/api/v1/pods")["items"]]
        return "\n".join([self.guest.run("journalctl --unit=kubelet --unit=kube-proxy --output=cat | grep -v /dev/root | tail"),
                          self.api.kubectl("events").stdout[-3000:], self.api.kubectl("get", "pods,pvc", "--output=wide").stdout,
                          *(f"--- {name}\n" + self.api.kubectl("logs", "--tail=15", "-n", namespace, name).stdout for namespace, name in pods)])

"""Starts `holdfast grpc-proxy` for tests, and talks to it over streams."""
import queue
import re
import subprocess
import tempfile
import unittest
import urllib.error
import urllib.request

import harness
import rpc
from cluster_harness import harness_wait

TIMEOUT = 60  # seconds


def page(url, context=None):
    """Returns the status and the text."""
    try:
        with urllib.request.urlopen(url, timeout=TIMEOUT, context=context) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def metric(url, pattern):
    return float(re.search(rf"^{pattern} (\S+)$", page(url)[1], re.MULTILINE)[1])


class Proxy:
    def __init__(self, endpoints, *flags, binary=harness.HOLDFAST):
        self.client_port, = harness.free_ports(1)
        self.address = f"127.0.0.1:{self.client_port}"
        self.url = f"http://{self.address}"
        self.output = tempfile.NamedTemporaryFile()
        self.process = subprocess.Popen(
            [binary, "grpc-proxy", "start", f"--endpoints={endpoints}", f"--listen-addr={self.address}",
             f"--advertise-client-url={self.address}", *flags], stderr=self.output)

    def log(self):
        with open(self.output.name) as log:
            return log.read()

    def wait_for(self, text):
        harness_wait(lambda: text in self.log(), TIMEOUT, self.log)
        return self

    def metric(self, name):
        return metric(self.url + "/proxy/metrics", f"etcd_grpc_proxy_{name}_total")

    def stop(self):
        self.process.terminate()
        try:
            assert self.process.wait(TIMEOUT) == 0, self.log()[-5000:]
        finally:
            self.process.kill()


class Stream:
    """A call with streams in both directions. It reads only in next()."""

    def __init__(self, client, path, response, metadata=None):
        self.requests = queue.Queue()
        self.call = client.channel.stream_stream(path, lambda m: m.SerializeToString(), response.FromString)(
            iter(self.requests.get, None), timeout=2 * TIMEOUT, metadata=metadata)

    def next(self):
        return next(self.call)

    def close(self):
        self.requests.put(None)
        self.call.cancel()


class WatchStream(Stream):
    def __init__(self, client, metadata=None):
        super().__init__(client, "/etcdserverpb.Watch/Watch", rpc.pb.WatchResponse, metadata)

    def send(self, **request):
        self.requests.put(rpc.pb.WatchRequest(**request))

    def create(self, **fields):
        self.send(create_request=fields)
        return self.next()

    def revisions_until(self, last):
        revisions = []
        while not revisions or revisions[-1] < last:
            revisions += [event.kv.mod_revision for event in self.next().events]
        return revisions


@unittest.skipUnless(rpc.available, "needs protoc and grpcio")
class ProxyCase(unittest.TestCase):
    def start(self, *flags, server_flags=()):
        """Starts `server` and `proxy`, with the clients `direct` and `client`."""
        self.server = harness.Server(harness.HOLDFAST, "--bcrypt-cost=4", *server_flags)
        self.addCleanup(self.server.close)
        self.direct = self.connect(self.server.start())
        self.proxy = self.start_proxy(self.server.url, *flags)
        self.client = self.connect(self.proxy)

    def start_proxy(self, endpoints, *flags, until="started gRPC proxy"):
        proxy = Proxy(endpoints, *flags)
        self.addCleanup(proxy.output.close)
        self.addCleanup(proxy.stop)
        return proxy.wait_for(until)

    def connect(self, to, **options):
        client = rpc.Client(f"127.0.0.1:{to.client_port}", **options)
        self.addCleanup(client.close)
        return client

    def watch_stream(self, metadata=None, client=None):
        stream = WatchStream(client or self.client, metadata)
        self.addCleanup(stream.close)
        return stream

    def eventually(self, condition):
        harness_wait(condition, TIMEOUT, self.proxy.log)

    def enable_auth(self):
        """Returns the metadata of root, of ann, who may use the key "k", and of bob, who may use nothing."""
        for name in ("root", "ann", "bob"):
            self.client.UserAdd(name=name, password="pw")
        self.client.RoleAdd(name="k")
        self.client.RoleGrantPermission(name="k", perm={"permType": "READWRITE", "key": b"k"})
        self.client.UserGrantRole(user="ann", role="k")
        self.client.UserGrantRole(user="root", role="root")
        self.client.AuthEnable()
        return [self.log_in(name) for name in ("root", "ann", "bob")]

    def log_in(self, name):
        return [("token", self.client.Authenticate(name=name, password="pw").token)]

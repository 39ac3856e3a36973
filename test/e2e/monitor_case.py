"""Base class and small clients for the tests of `holdfastctl doctor`, `holdfastctl top` and the web console."""
import base64
import contextlib
import http.client
import json
import subprocess
import unittest

import harness
from cluster_harness import Cluster, harness_wait

CTL = harness.CTL
TIMEOUT = 90  # seconds; only a limit


def encoded(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def connect(member, source=""):
    return http.client.HTTPConnection(getattr(member, "host", "127.0.0.1"), member.client_port, TIMEOUT, (source, 0))


def post(member, method, source="", token="", **request):
    """Calls the JSON gateway from the address `source`, and returns its response or error."""
    with contextlib.closing(connect(member, source)) as connection:
        connection.request("POST", "/v3/" + method, json.dumps(request), {"Authorization": token} if token else {})
        return json.load(connection.getresponse())


def put(member, key, value="v", **more):
    return int(post(member, "kv/put", key=encoded(key), value=encoded(value), **more)["header"]["revision"])


def ctl(member, *arguments):
    return subprocess.run([CTL, f"--endpoints={member.url}", "--command-timeout=20s", *arguments],
                          capture_output=True, text=True, timeout=2 * TIMEOUT)


def enable_auth(member):
    """Creates root, and alice who may use the keys under /alice/. Both have the password "pw"."""
    for command in ("role add root", "user add root:pw", "user grant-role root root", "role add app",
                    "role grant-permission app readwrite /alice/ --prefix", "user add alice:pw",
                    "user grant-role alice app", "auth enable"):
        member.etcdctl(*command.split())


@unittest.skipUnless(harness.have("etcdctl"), "etcdctl is not installed")
class MonitorCase(unittest.TestCase):
    def new_cluster(self, size, *flags):
        """Returns a cluster that isn't started yet."""
        cluster = Cluster(*[harness.HOLDFAST] * size, flags=["--bcrypt-cost=4", *flags])
        self.addCleanup(cluster.close)
        self.addCleanup(lambda: [member.kill() for member in cluster.members if member.running()])  # it may be stuck
        return cluster

    def single(self, *flags):
        return self.new_cluster(1, *flags).start().members[0]

    def watch(self, member, key, source="127.0.0.1", token=""):
        """Creates a watcher that never reads its events. Returns its connection."""
        connection = connect(member, source)
        self.addCleanup(connection.close)
        connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": encoded(key)}}),
                           {"Authorization": token} if token else {})
        self.assertIn(b'"created":true', connection.getresponse().readline())
        return connection

    def eventually(self, get, accept):
        """Returns the first result of get() that is accepted."""
        last = [None]

        def look():
            last[0] = get()
            return accept(last[0])
        harness_wait(look, TIMEOUT, lambda: f"the last result was: {last[0]}")
        return last[0]

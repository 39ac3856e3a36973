"""A stand-in for an etcd member, for tests that send their own requests to a peer port."""
import contextlib
import http.server
import json
import threading
import urllib.error
import urllib.request

from cluster_harness import harness_wait


class NotFound(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_error(404)

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def etcd_url(handler=NotFound):
    """Yields a peer URL that leads to a server without Holdfast's routes."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def status_of(url, body=None):
    """Returns the HTTP status and the body."""
    try:
        with urllib.request.urlopen(url, body, timeout=30) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read()


def admits_strangers(member):
    return status_of(f"http://127.0.0.1:{member.peer_port}/leases")[0] != 409


@contextlib.contextmanager
def etcd_learner(member):
    """Adds a learner that looks like etcd, so that `member` admits requests without a proof. Yields its ID."""
    with etcd_url() as url:
        responses = []

        def add():
            request = json.dumps({"peerURLs": [url], "isLearner": True}).encode()
            responses.append(status_of(member.url + "/v3/cluster/member/add", request))
            return responses[-1][0] == 200
        harness_wait(add, 40, lambda: responses[-1])
        harness_wait(lambda: admits_strangers(member))
        yield int(json.loads(responses[-1][1])["member"]["ID"])


def remove(member, member_id):
    status, body = status_of(member.url + "/v3/cluster/member/remove", json.dumps({"ID": member_id}).encode())
    assert status == 200, body

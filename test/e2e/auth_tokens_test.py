"""Tests how clients identify themselves: simple tokens in a cluster with etcd, JSON web tokens beside etcd, and client
certificates. Also the audit log, and that no log contains a password or token. AUT-06 AUT-07 AUT-09 GEN-11 GEN-16 GW-09
GW-11 TLS-14 TRP-29 TRP-31"""
import base64
import concurrent.futures
import json
import pathlib
import subprocess
import time
import unittest
import urllib.error
import urllib.request

import harness
import rpc
from authority import Authority
from cluster_harness import Cluster, harness_wait

USERS = [["user", "add", "root:root-secret"], ["user", "grant-role", "root", "root"], ["user", "add", "ann:ann-secret"],
         ["role", "add", "r"], ["role", "grant-permission", "r", "readwrite", "a"], ["user", "grant-role", "ann", "r"],
         ["auth", "enable"]]


def post(url, path, fields, token=None):
    """Returns the gateway's response, or the HTTP status and message of an error."""
    request = urllib.request.Request(url + path, json.dumps(fields).encode(), {"Authorization": token} if token else {})
    try:
        with urllib.request.urlopen(request, timeout=20) as answer:
            return json.loads(answer.readline())  # of a stream, the first one
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)["message"]


def log_in(url, user="ann"):
    return post(url, "/v3/auth/authenticate", {"name": user, "password": f"{user}-secret"})["token"]


def reads(url, token, key=b"a"):
    answer = post(url, "/v3/kv/range", {"key": base64.b64encode(key).decode()}, token)
    return "header" in answer or answer


@unittest.skipUnless(harness.have("etcdctl", "openssl", "curl"), "etcdctl, openssl or curl is not installed")
class Tokens(unittest.TestCase):
    def start(self, binary, *flags):
        server = harness.Server(binary, "--bcrypt-cost=4", *flags)
        self.addCleanup(server.close)
        server.start()
        for command in USERS:
            server.etcdctl(*command)
        return server

    def start_cluster(self, first):
        cluster = Cluster(first, harness.HOLDFAST, harness.HOLDFAST, flags=["--bcrypt-cost=4"])
        self.addCleanup(cluster.close)
        cluster.start()
        for command in USERS:
            cluster.members[0].etcdctl(*command)
        harness_wait(lambda: all(post(m.url, "/v3/auth/status", {}).get("enabled") for m in cluster.members), 20, str)
        return cluster

    @unittest.skipUnless(rpc.available, "protoc or python3-grpcio is not installed")
    def test_streams_wait_for_the_login_of_their_token(self):
        pb, cluster = rpc.pb, self.start_cluster(harness.HOLDFAST)
        root = log_in(cluster.members[0].url, "root")

        def follows(member):
            status = post(member.url, "/v3/maintenance/status", {}, root)
            return status.get("leader") != status["header"]["member_id"]

        leader, _, late = sorted(cluster.members, key=follows)
        client = rpc.Client(late.url[7:])
        self.addCleanup(client.close)
        client.AuthStatus()  # connects
        streams = [("KV/RangeStream", pb.RangeRequest(key=b"a", serializable=True), pb.RangeStreamResponse),
                   ("Lease/LeaseKeepAlive", pb.LeaseKeepAliveRequest(ID=1), pb.LeaseKeepAliveResponse),
                   ("Maintenance/Snapshot", pb.SnapshotRequest(), pb.SnapshotResponse),
                   ("Watch/Watch", pb.WatchRequest(create_request={"key": b"a"}), pb.WatchResponse)]
        with concurrent.futures.ThreadPoolExecutor(len(streams)) as pool:
            late.pause()
            try:
                token = [("token", log_in(leader.url, "root"))]
                calls = [pool.submit(client.first, "/etcdserverpb." + path, *rest, token) for path, *rest in streams]
                time.sleep(0.2)  # so that the calls usually reach the member before it has applied the login
            finally:
                late.resume()
            responses = [call.result() for call in calls]
        self.assertEqual(responses[-1].cancel_reason, "")

    # AUT-12. A power cut can undo the deletion of the file.
    def test_saved_tokens_do_not_outlive_a_password(self):
        server = self.start(harness.HOLDFAST)
        server.etcdctl = lambda *command, **more: subprocess.CompletedProcess(command, 0)  # start() has no password
        token, file = log_in(server.url), pathlib.Path(server.folder, "data/member/tokens")
        server.stop()
        saved = file.read_bytes()
        server.start()
        self.assertIs(reads(server.url, token), True)
        post(server.url, "/v3/auth/user/changepw", {"name": "ann", "password": "new"}, log_in(server.url, "root"))
        server.stop()
        file.write_bytes(saved)
        server.start()
        self.assertEqual(reads(server.url, token), (401, "etcdserver: invalid auth token"))

    def test_a_token_is_valid_on_all_members(self):
        cluster = self.start_cluster(harness.ETCD_37 or harness.HOLDFAST)
        for _ in range(3):
            for first in cluster.members:
                token = log_in(first.url)
                for member in cluster.members[1:]:  # at once, even if it hasn't applied the login yet
                    self.assertIs(reads(member.url, token), True, f"token of {first.name} on {member.name}")
                # etcd refuses the token until then (TRP-29).
                harness_wait(lambda: reads(cluster.members[0].url, token) is True, 30, lambda: f"token of {first.name} on etcd")
        for member in cluster.members:
            self.assertEqual(reads(member.url, token, b"b"), (403, "etcdserver: permission denied"))
            self.assertEqual(reads(member.url, token[:-1] + "x"), (401, "etcdserver: invalid auth token"))
            self.assertEqual(reads(member.url, None), (400, "etcdserver: user name is empty"))
        restarted = cluster.members[1]
        restarted.stop()
        restarted.start()
        harness_wait(lambda: harness.listens(restarted.client_port), 30, restarted.log)
        self.assertIs(reads(restarted.url, token), True, "after a restart")
        cluster.members[1].etcdctl("--user", "root:root-secret", "user", "passwd", "ann", "--interactive=false",
                                   stdin="new\n")
        harness_wait(lambda: all(reads(m.url, token) == (401, "etcdserver: invalid auth token")
                                 for m in cluster.members), 20, lambda: "the token is still valid")

    def test_json_web_tokens_beside_etcd(self):
        ca = Authority()
        self.addCleanup(ca.folder.cleanup)
        ca.sh("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", ca.file("private"))
        ca.sh("pkey", "-in", ca.file("private"), "-pubout", "-out", ca.file("public"))
        keys = f"sign-method=ES256,pub-key={ca.file('public')},ttl=10m"
        etcd, holdfast = (self.start(binary, f"--auth-token=jwt,{keys},priv-key={ca.file('private')}")
                          for binary in (harness.ETCD_37 or "/usr/bin/etcd", harness.HOLDFAST))
        for signer in (etcd, holdfast):
            for verifier in (etcd, holdfast):
                self.assertIs(reads(verifier.url, log_in(signer.url)), True)
        holdfast.etcdctl("--user", "ann:ann-secret", "put", "a", "1")
        # Each change of users makes older tokens invalid.
        token = log_in(holdfast.url)
        holdfast.etcdctl("--user", "root:root-secret", "user", "add", "bob:bob-secret")
        self.assertEqual(reads(holdfast.url, token), (400, "etcdserver: revision of auth store is old"))
        # With the public key alone, a server verifies tokens but creates none.
        holdfast.flags = ["--auth-token=jwt," + keys]
        holdfast.stop()
        holdfast.etcdctl = lambda *command, **more: subprocess.CompletedProcess(command, 0)  # nobody can log in
        holdfast.start()
        answer = post(holdfast.url, "/v3/auth/authenticate", {"name": "ann", "password": "ann-secret"})
        self.assertEqual(answer, (500, "auth: token signing attempted with verify-only key"))

    def test_common_name_of_a_certificate(self):
        ca = Authority()
        self.addCleanup(ca.folder.cleanup)
        for name in ("server", "ann", "stranger"):
            ca.issue(name)

        def files(name):
            return ["--cacert", ca.certificate, "--cert", ca.file(name + ".pem"), "--key", ca.file(name + ".key")]

        server = harness.Server(harness.HOLDFAST, "--bcrypt-cost=4", "--client-cert-auth", "--trusted-ca-file",
                                ca.certificate, "--cert-file", ca.file("server.pem"), "--key-file", ca.file("server.key"))
        self.addCleanup(server.close)
        server.url = server.url.replace("http://", "https://")
        plain = server.etcdctl
        server.etcdctl = lambda *command, **more: plain(*files("ann"), *command, **more)
        server.start()
        for command in USERS:
            server.etcdctl(*command)
        server.etcdctl("put", "a", "1")
        self.assertIn("permission denied", server.etcdctl("put", "b", "1", check=False).stderr)
        server.etcdctl("--user", "root:root-secret", "put", "b", "1")  # the token wins
        self.assertIn("permission denied", plain(*files("stranger"), "get", "a", check=False).stderr)
        answer = subprocess.run(["curl", "-s", "-m", "20", *files("ann"), server.url + "/v3/kv/range", "-d", "{}"],
                                capture_output=True, text=True).stdout
        self.assertIn("CommonName of client", answer)

    def test_audit_log_without_secrets(self):
        path = None
        server = harness.Server(harness.HOLDFAST, "--bcrypt-cost=4", "--log-level=debug")
        self.addCleanup(server.close)
        path = server.folder + "/audit"
        server.flags.append("--audit-log=" + path)
        server.start()
        for command in USERS:
            server.etcdctl(*command)
        token = log_in(server.url)
        self.assertEqual(reads(server.url, token, b"b"), (403, "etcdserver: permission denied"))
        self.assertEqual(reads(server.url, None), (400, "etcdserver: user name is empty"))
        self.assertTrue(post(server.url, "/v3/watch", {"create_request": {"key": "Yg=="}}, token)["result"]["canceled"])
        wrong = post(server.url, "/v3/auth/authenticate", {"name": "ann", "password": "wrong-secret"})
        self.assertEqual(wrong, (400, "etcdserver: authentication failed, invalid user ID or password"))
        server.etcdctl("--user", "root:root-secret", "user", "delete", "root", check=False)
        post(server.url, "/v3/maintenance/alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE", "memberID": "1"},
             log_in(server.url, "root"))
        with urllib.request.urlopen(server.url + "/metrics", timeout=20) as answer:
            metrics = answer.read().decode()
        self.assertRegex(metrics, r"(?m)^holdfast_auth_simple_tokens [1-9]")
        self.assertRegex(metrics, r"(?m)^holdfast_auth_failed_logins_total 1$")
        server.stop()
        with open(path) as file:
            text = file.read()
        lines = [json.loads(line) for line in text.splitlines()]
        seen = [(line["user"], line["method"].split("/")[-1], line["code"], line.get("request", {}).get("name"))
                for line in lines]
        for expected in (("", "UserAdd", "OK", "ann"), ("", "AuthEnable", "OK", None),
                         ("ann", "Range", "PERMISSION_DENIED", None), ("", "Authenticate", "INVALID_ARGUMENT", "ann"),
                         ("ann", "Watch", "PERMISSION_DENIED", None), ("", "Range", "INVALID_ARGUMENT", None),
                         ("root", "UserDelete", "INVALID_ARGUMENT", "root"), ("root", "Alarm", "OK", None)):
            self.assertIn(expected, seen)
        self.assertTrue(all(line["ts"] and line["remote"].startswith("127.0.0.1:") for line in lines))
        log = server.log()
        self.assertIn('"invalid authentication was requested"', log)
        for secret in ("-secret", token, token.split(".")[0], "$2a$"):
            for where, content in (("log", log), ("audit log", text), ("metrics", metrics)):
                self.assertNotIn(secret, content, where)

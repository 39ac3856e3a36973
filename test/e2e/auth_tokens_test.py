"""Tests how clients identify themselves: simple tokens in a cluster with etcd, JSON web tokens compared with etcd, and
client certificates. AUT-06 AUT-07 AUT-09 GEN-11 GEN-16 GW-09 GW-11 TLS-14 TRP-29 TRP-31"""
import base64
import concurrent.futures
import functools
import json
import pathlib
import shutil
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
        with urllib.request.urlopen(request, timeout=20) as response:
            return json.loads(response.readline())  # of a stream, the first one
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)["message"]


def log_in(url, user="ann"):
    return post(url, "/v3/auth/authenticate", {"name": user, "password": f"{user}-secret"})["token"]


def reads(url, token, key=b"a"):
    response = post(url, "/v3/kv/range", {"key": base64.b64encode(key).decode()}, token)
    return "header" in response or response


@unittest.skipUnless(harness.have("etcdctl", "openssl", "curl"), "etcdctl, openssl or curl is not installed")
class Tokens(unittest.TestCase):
    def start(self, binary, *flags):
        server = harness.Server(binary, "--bcrypt-cost=4", *flags)
        self.addCleanup(server.close)
        server.start()
        for command in USERS:
            server.etcdctl(*command)
        return server

    def start_cluster(self, first, *flags):
        cluster = Cluster(first, harness.HOLDFAST, harness.HOLDFAST, flags=["--bcrypt-cost=4", *flags])
        self.addCleanup(cluster.close)
        cluster.start()
        for command in USERS:
            cluster.members[0].etcdctl(*command)
        harness_wait(lambda: all(post(m.url, "/v3/auth/status", {}).get("enabled") for m in cluster.members), 20, str)
        return cluster

    @unittest.skipUnless(rpc.available, "protoc or grpcio is not installed")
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
        response = post(holdfast.url, "/v3/auth/authenticate", {"name": "ann", "password": "ann-secret"})
        self.assertEqual(response, (500, "auth: token signing attempted with verify-only key"))

    def test_a_restore_ends_json_web_tokens(self):
        ca = Authority()
        self.addCleanup(ca.folder.cleanup)
        ca.sh("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", ca.file("private"))
        server = self.start(harness.HOLDFAST, f"--auth-token=jwt,sign-method=ES256,priv-key={ca.file('private')}")
        server.etcdctl = functools.partial(server.etcdctl, "--user", "root:root-secret")
        server.etcdctl("snapshot", "save", ca.file("snapshot"))
        server.etcdctl("user", "add", "bob:bob-secret")
        tokens = {user: log_in(server.url, user) for user in ("ann", "root")}
        server.stop()
        data = pathlib.Path(server.folder, "data")
        original = data.rename(data.with_name("original"))
        subprocess.run([harness.UTL, "snapshot", "restore", ca.file("snapshot"), "--data-dir", data, "--name=m",
                        f"--initial-cluster=m=http://127.0.0.1:{server.peer_port}",
                        f"--initial-advertise-peer-urls=http://127.0.0.1:{server.peer_port}"], check=True)
        server.start()
        refusal = 401, "etcdserver: invalid auth token"
        self.assertEqual(reads(server.url, tokens["ann"]), refusal)
        self.assertEqual(post(server.url, "/v3/auth/user/list", {}, tokens["root"]), refusal)
        later = log_in(server.url)
        self.assertIs(reads(server.url, later), True)
        server.stop()
        shutil.rmtree(data)
        original.rename(data)
        server.start()
        self.assertEqual(post(server.url, "/v3/kv/put", {"key": "YQ=="}, later), refusal, "after rolling the restore back")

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
        response = subprocess.run(["curl", "-s", "-m", "20", *files("ann"), server.url + "/v3/kv/range", "-d", "{}"],
                                capture_output=True, text=True).stdout
        self.assertIn("CommonName of client", response)

    def test_a_snapshot_does_not_bring_a_revoked_token_back(self):  # AUT-02
        cluster = self.start_cluster(harness.HOLDFAST, "--snapshot-count=10", "--snapshot-catchup-entries=5")
        other, _, late = cluster.members
        token = log_in(late.url)
        late.stop()
        other.etcdctl("--user=root:root-secret", "auth", "disable")
        other.etcdctl("auth", "enable")
        for _ in range(40):
            log_in(other.url)
        late.start()
        harness_wait(lambda: late.has_said("applied snapshot") and reads(late.url, log_in(other.url)) is True, 60, late.log)
        self.assertEqual(reads(late.url, token), (401, "etcdserver: invalid auth token"))

    def test_an_unauthenticated_client_writes_nothing_to_the_log(self):
        server = self.start(harness.HOLDFAST)
        token = log_in(server.url, "root")
        before = post(server.url, "/v3/maintenance/status", {}, token)["raftIndex"]
        for path, fields in (("kv/put", {"key": "YQ=="}), ("kv/deleterange", {"key": "YQ=="}), ("auth/disable", {}),
                             ("kv/txn", {"success": [{"request_put": {"key": "YQ=="}}]}), ("auth/role/get", {"role": "r"})):
            self.assertEqual(post(server.url, "/v3/" + path, fields), (400, "etcdserver: user name is empty"))
        self.assertTrue(post(server.url, "/v3/auth/status", {})["enabled"])
        self.assertEqual(post(server.url, "/v3/maintenance/status", {}, token)["raftIndex"], before)

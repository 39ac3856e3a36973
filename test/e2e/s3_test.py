"""Tests the continuous backup with SeaweedFS as its S3. A proxy in front of it injects faults, and imitates the services of AWS
that hand out credentials."""
import contextlib
import http.client
import http.server
import itertools
import json
import os
import ssl
import tempfile
import threading
from unittest import mock

import harness
import seaweedfs
from authority import Authority
from backup_case import BackupCase
from cluster_harness import harness_wait

KEY = dict(zip(("AccessKeyId", "SecretAccessKey"), seaweedfs.CREDENTIALS.values()))


class Proxy(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self, status, body, fields=()):
        self.send_response(status)
        for name, value in [*fields, ("Content-Length", len(body))]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == "/sts" and b"WebIdentityToken=token" in body:
            text = "".join(f"<{name}>{value}</{name}>" for name, value in KEY.items())
            for name in "Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse":
                text = f"<{name}>{text}</{name}>"
            return self.answer(200, text.encode())
        if self.path.endswith(("/api/token", "/security-credentials/")):
            return self.answer(200, b"token")
        if "token" in (self.headers["Authorization"], self.headers["x-aws-ec2-metadata-token"]):
            return self.answer(200, json.dumps(KEY).encode())
        self.server.requests.append(f"{self.command} {self.path}")
        fault = next(self.server.faults)
        if fault == "parts hang" and "partNumber" in self.path:
            self.close_connection = True
            return self.rfile.read()
        if fault == "busy":
            return self.answer(503, b"<Error><Code>SlowDown</Code></Error>")
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server.upstream)) as upstream:
            upstream.request(self.command, self.path, body, dict(self.headers))
            response = upstream.getresponse()
            self.close_connection = fault == "lost"
            if fault != "lost":
                self.answer(response.status, response.read(), [("ETag", response.getheader("ETag", ""))])

    do_PUT = do_POST = do_DELETE = do_GET

    def log_message(self, *_):
        pass


class S3(BackupCase):
    @classmethod
    def setUpClass(cls):
        harness.require(seaweedfs.WEED.exists(), seaweedfs.MISSING)
        cls.weed = cls.enterClassContext(seaweedfs.SeaweedFS(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="holdfast-s3-"))))

    def setUp(self):
        super().setUp()
        authority = Authority()
        self.addCleanup(authority.folder.cleanup)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(*authority.issue("s3", "IP:127.0.0.1,DNS:bucket.localhost"))
        self.proxy = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy))
        self.proxy.socket = tls.wrap_socket(self.proxy.socket, server_side=True)
        self.proxy.upstream, self.proxy.faults, self.proxy.requests = self.weed.port, itertools.repeat(None), []
        threading.Thread(target=self.proxy.serve_forever).start()
        self.addCleanup(self.proxy.shutdown)
        self.endpoint, self.prefix = f"https://127.0.0.1:{self.proxy.server_port}", self._testMethodName
        self.access[0] = f"--backup-url=s3://bucket/{self.prefix}/a b+c?endpoint={self.endpoint}"
        clean = {name: value for name, value in os.environ.items() if not name.upper().startswith(("AWS_", "HTTPS_PROXY"))}
        self.enterContext(mock.patch.dict(os.environ, clean, clear=True, HOME=str(self.folder), AWS_CA_BUNDLE=authority.certificate,
                                          AWS_EC2_METADATA_SERVICE_ENDPOINT=self.endpoint, **seaweedfs.CREDENTIALS))

    def test_large_objects_through_an_outage_and_lost_answers(self):
        self.proxy.faults = itertools.repeat("busy")
        cluster = self.cluster(*[harness.HOLDFAST] * 3).start()
        for faults in [None] * 4 + ["busy", "lost", None], [None] * 4 + ["lost"]:
            self.proxy.faults = itertools.repeat("busy")
            leader = cluster.leader()
            client = self.client(leader)
            for number in range(40):
                client.Put(key=b"%d" % number, value=os.urandom(10**6))
            harness_wait(lambda: leader.has_said("SlowDown"), 60, leader.log)
            expected = leader.hash_kv()
            leader.kill()
            self.proxy.faults = itertools.cycle(faults)
            self.wait_for_backup(leader.start().wait_ready())
            self.assertEqual(self.restored_hash(), expected)
        self.assertTrue(any("partNumber=3" in request for request in self.proxy.requests))
        self.assertEqual(len(self.histories()), 1)
        self.backup("verify")

    def test_an_upload_that_hangs_stops_no_write_and_is_aborted_at_a_stop(self):
        member, = self.cluster().members
        flags, member.flags = member.flags, []
        client = self.client(member.start().wait_ready())
        for number in range(20):
            client.Put(key=b"%d" % number, value=os.urandom(10**6))
        member.stop()
        self.proxy.faults = itertools.repeat("parts hang")
        member.start(*flags, "--quota-like-etcd", "--quota-backend-bytes=200000000")
        harness_wait(lambda: any("partNumber" in request for request in self.proxy.requests), 60, member.log)
        client = self.client(member)
        for _ in range(300):  # the open snapshot would keep all their pages
            client.Compact(revision=client.Put(key=b"0", value=bytes(10**6)).header.revision, physical=True)
        member.stop()
        self.assertRegex(self.proxy.requests[-1], "^DELETE .*uploadId")

    def test_a_restore_at_the_start_ends_if_another_member_disappears(self):
        cluster = self.cluster(harness.HOLDFAST, harness.HOLDFAST)
        first, second = cluster.members
        self.proxy.faults = itertools.chain((second.kill() and None for _ in range(1)), itertools.repeat(None))
        for member in cluster.members:
            member.start("--restore-from-backup=if-any", state="auto")
        harness_wait(lambda: not first.running(), 60, first.log)
        self.assertIn("the other members have changed", first.log())

    def test_a_replaced_access_key_is_audited(self):
        shared, audit = self.folder / "shared", self.folder / "audit"
        shared.write_text("[default]\naws_access_key_id=revoked\naws_secret_access_key=x\n")
        with mock.patch.dict(os.environ, AWS_SHARED_CREDENTIALS_FILE=str(shared), AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY=""):
            member, = self.cluster(flags=[f"--audit-log={audit}"]).start().members
        harness_wait(lambda: self.proxy.requests, 60, member.log)
        shared.write_text("[default]\naws_access_key_id=id\naws_secret_access_key=secret/+\n")
        harness_wait(lambda: '"access-key-id":"id"' in audit.read_text(), 60, member.log)
        self.assertNotIn("secret/+", audit.read_text())

    def test_credentials_styles_and_pages(self):
        member, = self.cluster().start().members
        self.wait_for_backup(member)
        member.stop()
        self.backup("verify", self.access[0].replace("127.0.0.1", "localhost") + "&style=host")
        for wrong, text in ({"AWS_SECRET_ACCESS_KEY": "x"}, "SignatureDoesNotMatch"), ({"AWS_CA_BUNDLE": ""}, "certificate"):
            with mock.patch.dict(os.environ, wrong):
                self.assertIn(text, self.backup("list", status=1))
        self.assertIn("NoSuchBucket", self.backup("list", self.access[0].replace("bucket", "absent"), status=1))
        token, shared = self.folder / "token", self.folder / "shared"
        token.write_text("token\n")
        shared.write_text("[default]\naws_access_key_id=x\n[p]\naws_access_key_id = id\r\naws_secret_access_key = secret/+\n")
        for source in ({"AWS_SHARED_CREDENTIALS_FILE": str(shared), "AWS_PROFILE": "p"},
                       {"AWS_WEB_IDENTITY_TOKEN_FILE": str(token), "AWS_ENDPOINT_URL_STS": self.endpoint + "/sts"},
                       {"AWS_CONTAINER_CREDENTIALS_FULL_URI": self.endpoint, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(token)},
                       {"AWS_EC2_METADATA_DISABLED": "false"}):
            with mock.patch.dict(os.environ, {"AWS_EC2_METADATA_DISABLED": "true", **source}, AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY=""):
                is_implicit = not source.keys() & {"AWS_PROFILE", "AWS_ENDPOINT_URL_STS"}
                self.backup("list", status=int(is_implicit))
                self.backup("list", self.access[0] + "&provider=aws")
        self.proxy.requests.clear()
        for role in ({"AWS_WEB_IDENTITY_TOKEN_FILE": str(token), "AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""},
                     {"AWS_ACCESS_KEY_ID": "ASIAEXAMPLE", "AWS_SESSION_TOKEN": "session"}):
            with mock.patch.dict(os.environ, role):
                self.assertIn("provider=aws", self.backup("list", status=1))
        self.assertEqual(self.proxy.requests, [])
        for number in range(1100):
            self.weed.plant(f"{self.prefix}/a%20b+c/manifest/0{number}")
        self.assertEqual(len(self.histories()), 1)
        self.assertTrue(any("continuation-token" in request for request in self.proxy.requests))

"""Tests the continuous backup with four independent S3 servers, and with Azurite (docs/object-stores.md). A proxy records the requests."""
import collections
import contextlib
import datetime
import http.client
import http.server
import os
import re
import socket
import tempfile
import threading
import time
import urllib.parse
from unittest import mock

import harness
import object_stores
from backup_case import BackupCase
from cluster_harness import harness_wait
from free_ports import free_ports

READER = os.environ.get("HOLDFAST_PREFETCH_READER")


class Proxy(http.server.BaseHTTPRequestHandler):
    """Forwards a request, unless the server's hook returns a status and a body for it."""
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_GET(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append(f"{self.command} {self.path}")
        status, body, *fields = self.server.hook(self) or self.forward()
        self.send_response(status)
        for name, value in [*fields, ("Content-Length", len(body))]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_POST = do_DELETE = do_GET

    def forward(self):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server.upstream)) as upstream:
            upstream.request(self.command, self.path, self.body, dict(self.headers))
            response = upstream.getresponse()
            fields = [field for field in response.getheaders() if field[0].lower() not in ("content-length", "transfer-encoding")]
            return response.status, response.read(), *fields

    def log_message(self, *_):
        pass


class ProxyServer(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *_):
        pass  # a restore drops the connections that have read ahead


class AnyStore:
    @classmethod
    def setUpClass(cls):
        cls.bucket = cls.enterClassContext(cls.serve(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="holdfast-store-"))))

    def setUp(self):
        super().setUp()
        self.proxy = self.enterContext(ProxyServer(("127.0.0.1", 0), Proxy))
        self.proxy.upstream, self.proxy.hook, self.proxy.requests = self.bucket.port, lambda _: None, []
        threading.Thread(target=self.proxy.serve_forever).start()
        self.addCleanup(self.proxy.shutdown)
        self.prefix, self.endpoint = self._testMethodName, f"http://127.0.0.1:{self.proxy.server_port}"
        self.url = self.bucket.url(self.prefix + "/a b+c", self.proxy.server_port)
        self.access[0] = f"--backup-url={self.url}"
        clean = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "AZURE_"))}
        self.enterContext(mock.patch.dict(os.environ, clean, clear=True, HOME=str(self.folder), **self.bucket.credentials))

    def check(self, *flags, status=0):
        ports = [f"--listen-{kind}-urls=http://127.0.0.1:{port}" for kind, port in zip(("client", "peer"), free_ports(2))]
        return self.run_tool(harness.HOLDFAST, "check", f"--data-dir={self.folder}/data", *ports, "--advertise-client-urls=http://127.0.0.1:1",
                             *self.access, *flags, status=status)

    def requests(self, pattern):
        return [request for request in self.proxy.requests if re.search(pattern, request)]

    def stored(self, part=""):
        listing = self.bucket.listing(self.prefix)
        self.assertTrue(listing)
        return {key for key in re.findall(f"<(?:Key|Name)>({self.prefix}/[^<]*[^</])<", listing) if part in key}

    def test_check(self):
        self.assertIn("can write, list, read and delete", self.check())
        self.assertEqual(self.stored(), set())
        self.assertEqual(self.requests("^DELETE .*/check/"), [])  # the batch was enough
        self.assertRegex(self.backup("list", self.access[0].replace("bucket", "absent"), status=1), "NoSuchBucket|ContainerNotFound")

    def test_large_snapshot_and_log(self):
        member, = self.cluster().members
        flags, member.flags = member.flags, []
        client = self.client(member.start().wait_ready())
        for number in range(20):
            client.Put(key=b"%d" % number, value=os.urandom(10**6))
        client.channel.close()
        member.stop()
        self.wait_for_backup(member.start(*flags).wait_ready())
        client = self.client(member)
        for number in range(12):
            client.Put(key=b"%d" % number, value=os.urandom(10**6))
        self.wait_for_backup(member)
        self.assertTrue(self.requests("partNumber=2|comp=blocklist"))
        self.assertEqual(self.restored_hash(), member.hash_kv())
        self.backup("verify")

    def test_retention(self):
        member, = self.cluster(flags=["--backup-retention=5s"]).start().members
        client = self.client(member)
        for _ in range(3):
            client.Put(key=b"k")
            self.wait_for_backup(member)
        old = self.stored("/log/") | self.stored("/snapshots/")
        self.assertGreater(len(old), 2)

        def has_expired():
            client.Put(key=b"k")
            time.sleep(1)
            return not old & self.stored()

        harness_wait(has_expired, 120, member.log, member)
        self.wait_for_backup(member)
        expected = member.hash_kv()
        member.stop()
        self.assertEqual(self.restored_hash(), expected)


class WithVersions:
    def enable_versions(self):
        self.assertTrue(self.bucket.request("PUT", "?versioning=", '<VersioningConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">'
                                                                   "<Status>Enabled</Status></VersioningConfiguration>"))

    def test_a_deleted_backup_without_a_manifest_is_not_taken_for_none(self):
        self.enable_versions()
        self.check()  # it deletes its own objects
        self.assertIn("there is no backup", self.backup("list", status=1))
        for method in "PUT", "DELETE":
            self.assertTrue(self.bucket.request(method, urllib.parse.quote(f"/{self.prefix}/a b+c/abc-1/snapshots/000000000000")))
        self.assertIn("as-of", self.backup("list", status=1))

    def test_versions_outlive_an_overwrite_and_a_deletion(self):
        self.enable_versions()
        member, = self.cluster().start().members
        for _ in range(2):
            self.client(member).Put(key=b"k")
            self.wait_for_backup(member)
        expected = member.hash_kv()
        member.stop()
        past = f"{self.access[0]}&as-of={datetime.datetime.now(datetime.timezone.utc).isoformat()}"
        time.sleep(1.1)
        for key in self.stored():
            for method in "PUT", "DELETE":
                self.assertTrue(self.bucket.request(method, "/" + urllib.parse.quote(key)))
        self.assertEqual(self.restored_hash(past), expected)
        self.assertIn("read-only", self.check(past, status=1))
        with self.subTest("the error points to the versions"):
            self.assertIn("as-of", self.backup("list", status=1))
        with self.subTest("even after an outage"):
            failures = iter([(503, b"")] * 4)
            self.proxy.hook = lambda request: "&versions" in request.path and next(failures, None)
            self.assertIn("as-of", self.backup("list", status=1))
            self.assertIsNone(next(failures, None))
        with self.subTest("a member restores from them"):
            clone, = self.cluster().members
            clone.flags = [past.replace("backup-url", "restore-source"), self.access[1], "--restore-from-backup=latest"]
            self.assertEqual(self.client(clone.start(state="auto").wait_ready()).Range(key=b"k").count, 1)


class WithEncryption:
    def test_server_side_encryption(self):
        def inspect(request):
            if request.command == "GET" and "/check/" in request.path:
                seen.append({name.lower(): value for name, value in request.forward()[2:]})

        self.proxy.hook = inspect
        for kind, key in ("AES256", ""), ("aws:kms", "backups"):
            seen = []
            self.access[0] = f"--backup-url={self.url}&sse={kind}" + (key and f"&sse-kms-key-id={key}")
            self.check()
            self.assertEqual({fields.get("x-amz-server-side-encryption") for fields in seen}, {kind})
            self.assertTrue(all(key in fields.get("x-amz-server-side-encryption-aws-kms-key-id", "") for fields in seen))


class Seaweed(AnyStore, WithVersions, BackupCase):
    serve = object_stores.seaweed


class Rclone(AnyStore, BackupCase):
    serve = object_stores.rclone


class Moto(AnyStore, WithVersions, WithEncryption, BackupCase):
    serve = object_stores.moto


class Minio(AnyStore, WithVersions, WithEncryption, BackupCase):
    serve = object_stores.minio

    def test_versions_outlive_an_overwrite_and_a_deletion(self):
        def shorten(request):
            if "&versions" in request.path:
                query = request.path[request.path.index("?"):].replace("&prefix=", "&max-keys=2&prefix=")
                return 200, self.bucket.request("GET", query).partition("\r\n\r\n")[2].encode()

        self.proxy.hook = shorten
        super().test_versions_outlive_an_overwrite_and_a_deletion()
        self.assertTrue(self.requests("version-id-marker="))

    def test_refused_batches(self):
        self.proxy.hook = lambda request: "?delete" in request.path and (501, b"")
        self.check()
        error = b"<Error><Code>AccessDenied</Code></Error>"
        self.proxy.hook = lambda request: ((200, b"<DeleteResult>%s</DeleteResult>" % error) if "?delete" in request.path
                                           else request.command == "DELETE" and (403, error))
        self.assertRegex(self.check(status=1), "can't delete.*AccessDenied")

    def test_a_response_may_take_long_while_it_makes_progress(self):
        def trickle(request):
            if self.requests("list-type") == [f"GET {request.path}"]:
                request.wfile.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
                for _ in range(12):
                    request.wfile.write(b" ")
                    time.sleep(1)
                request.wfile.write(request.forward()[1])
                raise ConnectionError  # closes the connection

        self.proxy.hook = trickle
        self.check()
        first = self.proxy.requests.index(self.requests("list-type")[0])
        self.assertNotIn("list-type", self.proxy.requests[first + 1])

    def test_three_members_send_at_most_three_requests_per_interval(self):
        leader = self.cluster(*[harness.HOLDFAST] * 3).start().leader()
        client, intervals = self.client(leader), 70
        self.wait_for_backup(leader)
        for seconds in 5, intervals:
            self.proxy.requests.clear()
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                client.Put(key=b"k")
                time.sleep(0.2)
        counts = collections.Counter("LIST" if "list-type" in each else each.split()[0] for each in self.proxy.requests)
        print(f"in {intervals} intervals: {counts}")
        self.assertGreater(counts["PUT"], intervals / 2)
        self.assertLessEqual(counts.total(), 3 * intervals, counts)

    def test_a_restore_outlasts_an_outage_but_not_a_silent_endpoint(self):
        member, = self.cluster().start().members
        for _ in range(3):
            self.client(member).Put(key=b"k")
            self.wait_for_backup(member)
        expected = member.hash_kv()
        member.stop()
        end = time.monotonic() + 8
        self.proxy.hook = lambda request: "/log/" in request.path and time.monotonic() < end and (503, b"")
        self.assertEqual(self.restored_hash(), expected)
        with socket.create_server(("127.0.0.1", 0)) as silent:
            began = time.monotonic()
            self.backup("list", "--backup-url=" + self.bucket.url("p", silent.getsockname()[1]), status=1)
            self.assertLess(time.monotonic() - began, 15)

    def test_prefetch_of_a_day_at_30_ms(self):
        harness.require(READER, "needs HOLDFAST_PREFETCH_READER")
        self.proxy.hook = lambda request: time.sleep(0.03) or (206, request.path.rpartition("/")[2].encode().ljust(2000))
        began = time.monotonic()
        self.run_tool(READER, self.url, 8640)
        print(f"8,640 objects in {time.monotonic() - began:.1f} s")
        self.assertLess(time.monotonic() - began, 30)
        self.assertEqual(len(self.proxy.requests), 8640)


class Azurite(AnyStore, BackupCase):
    serve = object_stores.azurite

    def test_keys_and_signatures(self):
        os.environ["AZURE_STORAGE_KEY"] = "AAAA"
        self.assertIn("HTTP 403", self.check(status=1))
        os.environ.update(AZURE_STORAGE_KEY="", AZURE_STORAGE_SAS_TOKEN="?" + self.bucket.sas)
        self.check()
        os.environ["AZURE_STORAGE_ACCOUNT"] = "other"
        self.assertIn("for the account", self.check(status=1))
        os.environ["AZURE_STORAGE_CONNECTION_STRING"] = f"AccountName=holdfast;AccountKey={object_stores.KEY};BlobEndpoint={self.bucket.endpoint}"
        self.access[0] = "--backup-url=azure://holdfast/bucket"
        self.check()

    def test_listing_in_pages(self):
        os.environ.update(AZURE_STORAGE_KEY="", AZURE_STORAGE_SAS_TOKEN=self.bucket.sas)  # which doesn't sign the query
        self.proxy.hook = lambda request: setattr(request, "path", request.path.replace("maxresults=1000", "maxresults=1"))
        member, = self.cluster().start().members
        for _ in range(3):
            self.client(member).Put(key=b"k")
            self.wait_for_backup(member)
        self.assertEqual(self.restored_hash(), member.hash_kv())
        self.assertTrue(self.requests("marker="))

    def test_identity_errors(self):
        responses = iter([(404, b""), (410, b"")])
        self.proxy.hook = lambda _: next(responses, (400, b'{"error_description":"Identity not found"}'))
        os.environ.update(AZURE_STORAGE_KEY="", AZURE_POD_IDENTITY_AUTHORITY_HOST=self.endpoint)
        self.assertIn("Identity not found", self.backup("list", self.access[0] + "&provider=azure", status=1))

    def test_identities(self):
        def imitate(request):
            if request.headers["metadata"] or request.path == "/tenant/oauth2/v2.0/token" and b"client_assertion=jwt&" in request.body:
                return 200, b'{"expires_in":3599,"access_token":"issued"}'
            return 403, f"<Error><Code>{request.headers['authorization']}</Code></Error>".encode()

        self.proxy.hook = imitate
        (self.folder / "token").write_text("jwt\n")
        for source in ({"AZURE_POD_IDENTITY_AUTHORITY_HOST": self.endpoint},
                       {"AZURE_AUTHORITY_HOST": self.endpoint, "AZURE_TENANT_ID": "tenant", "AZURE_FEDERATED_TOKEN_FILE": f"{self.folder}/token"}):
            with mock.patch.dict(os.environ, source, AZURE_STORAGE_KEY=""):
                self.assertIn("provider=azure", self.backup("list", status=128))
                self.assertIn("Bearer issued", self.backup("list", self.access[0] + "&provider=azure", status=1))

"""Tests the audit log, and that no log contains a password or token or can be read by other users."""
import contextlib
import json
import os
import pathlib
import re
import tempfile
import unittest
import urllib.request

import harness
import rpc
from auth_tokens_test import USERS, log_in, post, reads
from cluster_harness import Cluster, harness_wait
from monitor_case import encoded
from proxy_harness import metric

SECRET = "c2VjcmV0"  # a key that ann may not use


def lines_of(path):
    lines = [json.loads(line) for line in path.read_text().splitlines(keepends=True) if line.endswith("\n")]
    return [line for line in lines if line["event"] not in ("start", "stop", "login")]


def summary(lines):
    return [(line["event"], line["user"], line.get("method", "").split("/")[-1], line.get("code")) for line in lines]


@unittest.skipUnless(harness.have("etcdctl"), "etcdctl is not installed")
class AuditLog(unittest.TestCase):
    def start(self, *flags):
        server = harness.Server(harness.HOLDFAST, "--bcrypt-cost=4", *flags)
        self.addCleanup(server.close)
        self.path = pathlib.Path(server.folder, "audit.log")
        self.path.write_text("")
        self.path.chmod(0o644)
        server.flags.insert(0, f"--audit-log={self.path}")
        server.start()
        for command in USERS:
            server.etcdctl(*command)
        return server

    def test_each_kind_of_event_without_secrets(self):
        server = self.start("--log-level=debug")
        ann, root = log_in(server.url), log_in(server.url, "root")
        post(server.url, "/v3/kv/put", {"key": SECRET}, root)
        denied = "PERMISSION_DENIED"
        cases = [("kv/range", {"key": SECRET}, ann, ("refusal", "ann", "Range", denied)),
                 ("kv/put", {"key": SECRET}, None, ("refusal", "", "Put", "INVALID_ARGUMENT")),
                 ("kv/put", {"key": SECRET}, ann, ("refusal", "ann", "Put", denied)),
                 ("watch", {"create_request": {"key": SECRET}}, ann, ("refusal", "ann", "Watch", denied)),
                 ("lock/lock", {"name": SECRET}, ann, ("refusal", "ann", "Lock", denied)),
                 ("lock/unlock", {"key": SECRET}, "aaaaaaaaaaaaaaaa.1", ("refusal", "", "Unlock", "UNAUTHENTICATED")),
                 ("election/leader", {"name": SECRET}, ann, ("refusal", "ann", "Leader", denied)),
                 ("election/observe", {"name": SECRET}, ann, ("refusal", "ann", "Observe", denied)),
                 ("maintenance/snapshot", {}, ann, ("refusal", "ann", "Snapshot", denied)),
                 ("auth/role/add", {"name": "x"}, ann, ("refusal", "ann", "RoleAdd", denied)),
                 ("auth/authenticate", {"name": "ann", "password": "wrong-secret"}, None, ("refusal", "", "Authenticate", "INVALID_ARGUMENT")),
                 ("maintenance/snapshot", {}, root, ("action", "root", "Snapshot", "OK")),
                 ("maintenance/defragment", {}, root, ("action", "root", "Defragment", "OK")),
                 ("auth/user/delete", {"name": "nobody"}, root, ("change", "root", "UserDelete", "FAILED_PRECONDITION")),
                 ("auth/user/changepw", {"name": "ann", "password": "new-secret"}, root, ("change", "root", "UserChangePassword", "OK")),
                 ("maintenance/alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE"}, root, ("change", "root", "Alarm", "OK")),
                 ("cluster/member/add", {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True}, root, ("change", "root", "MemberAdd", "OK"))]
        for path, fields, token, expected in cases:
            with contextlib.suppress(ValueError, KeyError):  # streams report errors in another form
                post(server.url, "/v3/" + path, fields, token)
            harness_wait(lambda: expected in summary(lines_of(self.path)), 20, lambda: f"{expected}\n{self.path.read_text()}")
        with urllib.request.urlopen(server.url + "/metrics", timeout=20) as response:
            metrics = response.read().decode()
        self.assertRegex(metrics, r"(?m)^holdfast_auth_failed_logins_total 1$")
        server.stop()
        self.assertEqual(summary(lines_of(self.path))[len(USERS):], [case[-1] for case in cases])
        self.assertTrue(all(line["ts"] and line["remote"].startswith("127.0.0.1:") for line in lines_of(self.path)))
        self.assertEqual(self.path.stat().st_mode & 0o777, 0o600)
        self.assertRegex(self.path.read_text(), '(?s)^[^\\n]*"start".*"stop"[^\\n]*$')
        self.assertIn('"invalid authentication was requested"', server.log())
        for secret in ("-secret", ann.split(".")[0], "$2a$", "JDJh"):
            for where, content in (("log", server.log()), ("audit log", self.path.read_text()), ("metrics", metrics)):
                self.assertNotIn(secret, content, where)

    @unittest.skipUnless(rpc.available, "protoc or grpcio is not installed")
    def test_an_odd_encoding_does_not_hide_the_name_in_a_failed_login(self):
        only_go_parses = b"\x7b\x88" + b"\x80" * 8 + b"\x00\x01\x7c"
        with contextlib.closing(rpc.Client(f"127.0.0.1:{self.start().client_port}")) as client:
            login = client.channel.unary_unary("/etcdserverpb.Auth/Authenticate")
            self.assertRaisesRegex(rpc.grpc.RpcError, "authentication failed", login, b"\x0a\x06victim" + only_go_parses, 60)
        harness_wait(lambda: "victim" in self.path.read_text(), 20, self.path.read_text)

    def test_each_member_records_the_changes_of_clients_that_gave_up(self):
        cluster = Cluster(*[harness.HOLDFAST] * 3, flags=["--heartbeat-interval=500", "--election-timeout=5000"])
        self.addCleanup(cluster.close)
        paths = [pathlib.Path(member.log_path + ".audit") for member in cluster.members]
        for member, path in zip(cluster.members, paths):
            member.flags = [f"--audit-log={path}"]
        url = cluster.start().leader().url
        for follower in cluster.followers():
            follower.pause()
            os.waitid(os.P_PID, follower.process.pid, os.WSTOPPED)
        request = urllib.request.Request(url + "/v3/auth/role/add", b'{"name": "given up"}', {"Grpc-Timeout": "500m"})
        self.assertRaises(OSError, urllib.request.urlopen, request)
        for member in cluster.members:
            member.resume()
        post(url, "/v3/auth/role/add", {"name": "last"})
        made = ["given up", "last"]
        for path in paths:
            harness_wait(lambda: sorted(line["request"]["name"] for line in lines_of(path)) == made, 20, path.read_text)
            self.assertEqual({line["code"] for line in lines_of(path)}, {"OK"})

    def test_an_unauthenticated_client_writes_little_and_the_file_is_rotated(self):
        server = self.start("--limit-audit-refusals=5", '--audit-log-rotation-json={"maxsize": 1, "compress": true}')
        for _ in range(20):
            post(server.url, "/v3/auth/authenticate", {"name": "n" * 1_000_000})
        server.stop()
        self.assertLess(self.path.stat().st_size + len(server.log()), 100_000)
        self.assertEqual([line["count"] for line in lines_of(self.path) if line["event"] == "suppressed"], [15])
        with self.path.open("a") as file:
            file.write("x" * (1 << 20))
        server.etcdctl = lambda *command, run=server.etcdctl, **more: run("--user=root:root-secret", *command, **more)
        server.start().etcdctl("role", "add", "after")
        server.stop()
        self.assertEqual(summary(lines_of(self.path)), [("change", "root", "RoleAdd", "OK")])
        self.assertEqual([path.stat().st_mode & 0o777 for path in self.path.parent.glob("audit-*.log.gz")], [0o600])

    def test_keys_under_prefixes_without_values(self):
        key_log = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "keys")
        server = self.start(f"--audit-key-log={key_log}", "--audit-read-prefixes=/r/", "--audit-write-prefixes=/w/,/x/")
        root = log_in(server.url, "root")
        keys = lambda key, end="", **more: {"key": encoded(key), "range_end": encoded(end), **more}
        write = lambda key, **more: {"key": encoded(key), "value": encoded("hidden"), **more}
        nested = {"failure": [{"request_txn": {"compare": [keys("/r/a")], "success": [{"request_put": write("/x/a")}]}}]}
        cases = [("kv/range", keys("/r/a"), "read /r/a"), ("kv/range", keys("/w/a"), ""), ("kv/range", keys("/", "/r/"), ""),
                 ("kv/range", keys("/", "0"), "read / 0"), ("kv/range", keys("/", "\0"), "read / \0"), ("kv/range", keys("/r0", "\0"), ""),
                 ("kv/put", write("/r/a"), ""), ("kv/put", write("/r/a", prev_kv=True), "read /r/a"),
                 ("kv/put", write(b"/w/\xff"), "write L3cv/w=="), ("kv/txn", nested, "read /r/a write /x/a"),
                 ("kv/deleterange", keys("/", "0"), "write / 0"), ("lease/grant", {"ID": 1, "TTL": 600}, ""),
                 ("kv/put", write("/w/leased", lease=1), "write /w/leased"), ("lease/revoke", {"ID": 1}, "write /w/leased")]
        for path, fields, _ in cases:
            post(server.url, "/v3/" + path, fields, root)
        server.stop()
        lines = lines_of(key_log)
        self.assertEqual([" ".join(text for each in line["keys"] for text in each.values()) for line in lines],
                         [expected for _, _, expected in cases if expected])
        self.assertEqual({line["user"] for line in lines}, {"root"})
        self.assertNotRegex(key_log.read_text(), "hidden|" + encoded("hidden"))

    def test_automatic_actions_and_reloads_at_any_log_level(self):
        rules = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "rules")
        rules.write_text("/a/ limit=1MB")
        server = self.start("--log-level=fatal", "--auto-compaction-retention=1s", f"--prefix-quotas-file={rules}")
        rules.write_text("")
        for pattern in (r'"action":"compaction","reason":"starting auto periodic compaction","details":\{"revision":',
                        '"automatic":true,"method":"/etcdserverpb.KV/Compact".*"revision"', '"action":"setting".*"rules":0'):
            harness_wait(lambda: re.search(pattern, self.path.read_text()), 60, self.path.read_text)
        server.stop()
        self.assertTrue(lines_of(self.path))  # all are valid JSON

    def test_a_file_that_others_can_read_becomes_private(self):
        server = self.start()
        server.stop()
        self.path.chmod(0o644)
        server.etcdctl = lambda *command, run=server.etcdctl, **more: run("--user=root:root-secret", *command, **more)
        server.start()
        self.assertEqual(self.path.stat().st_mode & 0o777, 0o600)

    def test_a_pipe_that_nobody_reads_stops_nothing(self):
        pipe = os.path.join(self.enterContext(tempfile.TemporaryDirectory()), "pipe")
        os.mkfifo(pipe)
        server = self.start(f"--audit-log={pipe}")
        root = log_in(server.url, "root")
        for i in range(100):
            post(server.url, "/v3/auth/role/add", {"name": f"{i:01000}"}, root)
        server.stop()
        self.assertIn("last lines of its audit log are lost", server.log())

    def test_a_full_disk_is_reported(self):
        server = self.start("--audit-log=/dev/full")
        harness_wait(lambda: metric(server.url + "/metrics", "holdfast_audit_write_errors_total") > 0, 20, server.log)
        self.assertIs(reads(server.url, log_in(server.url)), True)
        server.stop()
        self.assertIn("failed to write the audit log", server.log())
        self.assertRegex(server.log(), f'"lost-lines":{len(USERS) + 3}')

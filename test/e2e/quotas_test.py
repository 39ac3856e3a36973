"""Tests `du`, the limits of prefixes, and `get --decode` (docs/quotas.md)."""
import json
import pathlib
import subprocess
import tempfile

import harness
from cluster_harness import Cluster
from monitor_case import MonitorCase, ctl, enable_auth, encoded, post, put


def du(member, *arguments):
    return json.loads(ctl(member, "du", "-w", "json", *arguments).stdout)


class Quotas(MonitorCase):
    def test_beside_etcd(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        cluster = Cluster(harness.HOLDFAST, harness.ETCD_37)
        self.addCleanup(cluster.close)
        ours, etcd = cluster.members
        rules, snapshot = pathlib.Path(cluster.folder, "rules"), f"{cluster.folder}/snapshot"
        ours.flags = [f"--prefix-quotas-file={rules}"]
        rules.write_text("\n/t/*/ limit=3")
        self.assertIn(r'line 2: the size \"3\" needs a unit', subprocess.run(ours.command(), capture_output=True, text=True).stderr)
        rules.write_text("/t/*/ limit=3kB")
        cluster.start()
        for member in ours, etcd, etcd, etcd:
            member.put("/t/a/k", "v" * 930)
        ours.put("/t/b/k", "v" * 30)
        refusal = post(ours, "kv/put", key=encoded("/t/a/x"))
        self.assertEqual((refusal["code"], refusal["message"]), (8, 'etcdserver: mvcc: database space exceeded: the prefix "/t/a/" has a limit of 3.0 kB'))
        self.assertRegex(ctl(ours, "quota", "list").stdout, r"4.0 kB +3.0 kB +1 +1  /t/\*/  \(fullest: /t/a/\)")
        self.assertEqual(json.loads(ctl(ours, "quota", "list", "-w", "json").stdout)[0]["used_bytes"], 4000)
        self.assertEqual(ours.etcdctl("alarm", "list").stdout, "")
        self.assertEqual(du(ours)["rows"][0], {"name": "/t/a/", "keys": 1, "revisions": 4, "live_bytes": 1000, "history_bytes": 3000,
                                               "limit_bytes": 3000, "only_warns": False})
        self.assertRegex(ctl(ours, "du", "--limit=1").stdout, r"(?s)4.0 kB .*/t/a/  \(limit 3.0 kB\).*100 B .*1 more.*MOST.* 4  /t/a/k")
        self.assertIn("holdfastutl du", ctl(etcd, "du").stderr)
        self.eventually(lambda: ours.metric('holdfast_prefix_quota_used_bytes{rule="/t/*/"}'), lambda used: used == 4000)
        ours.etcdctl("del", "/t/a/k")
        rules.write_text("")
        self.eventually(lambda: post(ours, "kv/put", key=encoded("/t/a/x")), lambda answer: "header" in answer)
        cluster.assert_equal_hashes(self)
        for member in ours, etcd:
            member.etcdctl("snapshot", "save", snapshot)
            self.assertEqual(json.loads(subprocess.check_output([harness.UTL, "du", snapshot, "/t/", "-w", "json"])), du(ours, "/t/"))

    def test_du_needs_the_permission_to_read_the_prefix(self):
        rules = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "rules")
        rules.write_text("\n/alice/ limit=1kB")
        member = self.single(f"--prefix-quotas-file={rules}")
        put(member, "/alice/k")
        enable_auth(member)
        self.assertEqual(member.metric('holdfast_prefix_quota_limit_bytes{rule="line 2"}'), 1000)
        self.assertEqual(du(member, "/alice/", "--user=alice:pw")["total"]["keys"], 1)
        for prefix in "", "/alice":
            self.assertIn("permission denied", ctl(member, "du", prefix, "--user=alice:pw").stderr)
        for method in "usage", "history", "decode":
            self.assertIn("user name is empty", post(member, "holdfast/" + method)["message"])

    def test_undo_at_a_limit_warns_against_compacting(self):
        rules = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "rules")
        rules.write_text("/a/ limit=1kB")
        member = self.single(f"--prefix-quotas-file={rules}")
        put(member, "/a/k", "v" * 600)
        ctl(member, "del", "/a/k")
        self.assertIn("Don't compact", ctl(member, "undo", "--prefix=/a/", "--to-revision=2", "--yes").stderr)

    def test_forbidden_writes_never_meet_a_rule(self):
        rules = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "rules")
        rules.write_text("/*/ limit=1kB")
        member = self.single(f"--prefix-quotas-file={rules}")
        enable_auth(member)
        token = post(member, "auth/authenticate", name="alice", password="pw")["token"]
        before = post(member, "maintenance/status", token=token)["raftIndex"]
        for key, expected in ("/bob/k", "permission denied"), ("/alice/k", "space exceeded"):
            write = {"key": encoded(key), "value": encoded("v" * 100_000)}
            nested = {"success": [{"request_put": write}]}
            for _ in range(55):  # deeper than protobuf parses by default
                nested = {"failure": [{"request_txn": nested}]}
            for method, request in ("put", write), ("txn", nested):
                self.assertIn(expected, post(member, "kv/" + method, token=token, **request)["message"])
        self.assertIn("permission denied", post(member, "kv/deleterange", token=token, key=encoded("/bob/k"))["message"])
        self.assertEqual(member.metric('holdfast_prefix_quota_refusals_total{rule="line 1"}'), 2)
        self.assertEqual(post(member, "maintenance/status", token=token)["raftIndex"], before)

    def test_a_full_index_spares_the_control_plane_and_reveals_no_key(self):
        member = self.single("--limit-index-memory=1048576")
        lease, secret = "/registry/leases/default/operator", "/bob/secret"
        for key in lease, secret:
            put(member, key, "v")
        enable_auth(member)
        alice, root = (post(member, "auth/authenticate", name=name, password="pw")["token"] for name in ("alice", "root"))

        def error_of(token, key):
            return post(member, "kv/put", token=token, key=encoded(key)).get("message", "")
        padding = [f"/registry/leases/kube-system/{number:03220}" for number in range(100)]  # would need 95% of the index
        for key in secret, "/bob/absent":
            puts = [{"request_put": {"key": encoded(each)}} for each in (*padding, key)]
            self.assertIn("permission denied", post(member, "kv/txn", token=alice, success=puts)["message"])
        for number in range(400):  # only exempt keys can take the last tenth
            self.assertEqual(error_of(root, f"/registry/leases/kube-system/{number:01800}"), "")
            if number % 10 == 0 and error_of(root, secret):
                break
        self.assertIn("--limit-index-memory", error_of(root, secret))
        for key in lease, "/registry/leases/kube-system/new", "/registry/masterleases/10.0.0.1", "compact_rev_key":
            self.assertEqual(error_of(root, key), "")
        self.assertEqual([subprocess.run(["curl", "-sf", "--noproxy", "*", f"{member.url}/health{query}"], capture_output=True).returncode
                          for query in ("", "?exclude=NOSPACE")], [22, 0])
        for key in secret, "/bob/absent":
            self.assertIn("permission denied", error_of(alice, key))

    def test_a_backlog_on_one_connection_is_read_so_that_others_can_overtake_it(self):
        rules = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "rules")
        rules.write_text("bench/ weight=1")
        cluster = self.new_cluster(2, f"--prefix-quotas-file={rules}", f"--limit-client-memory={1 << 30}")
        member, other = cluster.members
        member.flags = [*member.flags, "--election-timeout=50000"]  # so that no write times out while the others arrive
        cluster.start()
        other.kill()
        flood = self.enterContext(subprocess.Popen([f"{harness.PROGRAMS}/holdfast-bench", "put", f"--endpoint={member.url}", "--connections=1",
                                                    "--streams=100", "--value-size=500000", "--timeout=5m", "--duration=5m"]))
        self.addCleanup(flood.kill)
        self.eventually(lambda: member.metric("etcd_server_proposals_pending"), lambda pending: pending > 90)  # 45 MB

    def test_etcds_quota_alert_sees_what_the_quota_counts(self):
        member = self.single("--quota-backend-bytes=4000000")
        for number in range(400):
            put(member, f"key{number}", "v" * 4200)  # two pages each
        self.eventually(lambda: member.metric("holdfast_db_file_size_bytes"), lambda size: size > 3e6)
        for name in "etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes":
            self.assertAlmostEqual(member.metric(name), 1.8e6, delta=0.5e6)

    def test_get_decodes(self):
        member = self.single()
        put(member, "/secrets/a", '{"password":1}')
        self.assertNotIn("password", ctl(member, "get", "/secrets/a", "--decode").stdout)
        self.assertEqual(ctl(member, "get", "/secrets/a", "--decode", "--show-secrets").stdout, '/secrets/a\n{\n  "password": 1\n}\n')

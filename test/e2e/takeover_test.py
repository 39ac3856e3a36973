"""Starts holdfast with data directories of etcd. Keys at all revisions, leases, members and ids must be the same.
Directories that can't be converted must be rejected and stay unchanged. etcd's tools must be able to read and
restore our snapshots. (TRP-58, DIR-06, SNP-05, MNT-08, UTL-03, UTL-04)"""
import json
import os
import pathlib
import shutil
import subprocess
import unittest
import urllib.request

import harness
from cluster_harness import Cluster, harness_wait
from harness import HOLDFAST, Server
from restore_test import digests

UTL = harness.UTL
ETCD = harness.ETCD


def restore_tool():
    """Returns the path of a tool that restores snapshots for that etcd. Up to 3.5, etcdctl does it."""
    return harness.ETCDUTL_37 if harness.version_of(ETCD) >= (3, 6) else "etcdctl"


def storage_version(server):
    with urllib.request.urlopen(server.url + "/version", timeout=30) as response:
        return json.load(response)["storage"]


def files_under(folder):
    found = {}
    for root, _, names in os.walk(folder):
        for name in names:
            path = os.path.join(root, name)
            with open(path, "rb") as f:
                found[os.path.relpath(path, folder)] = f.read()
    return found


def wait_for_end(server):
    """Starts a server that must refuse to start, and returns its log."""
    try:
        server.start()
    except RuntimeError as error:
        return str(error)
    raise AssertionError("it started")


@unittest.skipUnless(harness.version_of(ETCD) and harness.have("etcdctl"), "etcd or etcdctl is missing")
class TakeOver(unittest.TestCase):
    def member(self, *flags):
        """Starts an etcd. take_over() replaces it by holdfast with the same ports and directory."""
        server = Server(ETCD, *flags)
        self.addCleanup(server.close)
        return server.start()

    def test_the_log_of_another_cluster_is_refused(self):
        self.expect_other_log_refused()

    @unittest.skipIf(harness.version_of(ETCD) < (3, 5), "not for this release of etcd: its snapshot records have no members")
    def test_the_log_of_another_cluster_with_the_same_snapshots_is_refused(self):
        self.expect_other_log_refused("--snapshot-count=10")

    def expect_other_log_refused(self, *flags):
        etcd, other = self.member(*flags), self.member(*flags)
        for i in range(12):
            etcd.etcdctl("put", "key", str(i)), other.etcdctl("put", "key", str(i))
        if harness.version_of(ETCD) >= (3, 6):  # etcd stores it a little later, and until then `migrate` has nothing to do
            harness_wait(lambda: storage_version(etcd).startswith(("3.6", "3.7")), 60, etcd.log)
        etcd.stop(), other.stop()
        data = os.path.join(etcd.folder, "data")
        before = files_under(data)
        result = subprocess.run([HOLDFAST, f"--data-dir={data}", f"--wal-dir={other.folder}/data/member/wal",
                                 f"--listen-client-urls={etcd.url}", f"--advertise-client-urls={etcd.url}",
                                 "--listen-peer-urls=http://127.0.0.1:0"], capture_output=True, text=True, timeout=60)
        self.assertIn("belongs to another cluster", result.stderr)
        self.assertEqual(files_under(data), before)
        if harness.version_of(ETCD) >= (3, 6):
            result = subprocess.run([UTL, "migrate", f"--data-dir={data}", f"--wal-dir={other.folder}/data/member/wal",
                                     "--target-version=3.5", "--force"], capture_output=True, text=True)
            self.assertIn("belongs to another cluster", result.stderr)
        result = subprocess.run([UTL, "recover", data, f"--old-wal-dirs={other.folder}/data/member/wal", f"--data-dir={data}.new",
                                 "--yes"], capture_output=True, text=True)
        self.assertIn("lists none of the members", result.stderr)
        self.assertFalse(os.path.exists(data + ".new"))
        subprocess.run([UTL, "snapshot", "restore", "--skip-hash-check", f"{data}/member/snap/db", f"--data-dir={data}.new"], check=True)

    def fill(self, etcd):
        for i in range(120):
            etcd.etcdctl("put", f"key{i % 40}", f"value {i}" * (1 + i % 50))
        etcd.etcdctl("put", "large", stdin="x" * 700_000)
        etcd.etcdctl("del", "key7")
        etcd.etcdctl("del", "key3", "key6")
        lease = etcd.etcdctl("lease", "grant", "5000").stdout.split()[1]
        etcd.etcdctl("put", "--lease", lease, "leased", "value")
        etcd.etcdctl("compact", "60")
        etcd.etcdctl("put", "last", "one")
        return lease

    def state(self, server, old_revision=80):
        return {
            "pairs": server.everything(),
            "old": server.json("get", "", "--prefix", "--rev", str(old_revision)).get("kvs", []),
            "hash": [e["HashKV"]["hash"] for e in server.json("endpoint", "hashkv")],
            "members": [(m["ID"], m["peerURLs"]) for m in server.json("member", "list")["members"]],
            "cluster": server.json("endpoint", "status")[0]["Status"]["header"]["cluster_id"],
        }

    def take_over(self, server):
        server.binary = HOLDFAST
        server.start()

    def compare(self, before, after):
        self.assertEqual(before, after)

    def kept(self, server):
        directory = os.path.join(server.folder, "data", "member", "snap")
        self.assertTrue(os.path.isfile(os.path.join(directory, "db")))
        return [name for name in os.listdir(directory) if name.startswith("db.etcd-")]

    # BKT-08: etcd's file contains no list of free pages.
    def test_after_a_clean_stop(self):
        etcd = self.member()
        self.fill(etcd)
        before = self.state(etcd)
        etcd.stop()
        self.take_over(etcd)
        self.compare(before, self.state(etcd))
        self.assertEqual(len(self.kept(etcd)), 1)
        etcd.etcdctl("put", "after", "the change")
        revision = etcd.json("get", "after")["header"]["revision"]
        # It restarts as holdfast, without the old file.
        etcd.kill()
        etcd.start()
        self.assertEqual(etcd.json("get", "after")["header"]["revision"], revision)
        self.assertEqual(etcd.json("get", "after")["kvs"][0]["mod_revision"], revision)

    def test_after_kill_and_snapshots(self):
        etcd = self.member("--snapshot-count", "20")
        self.fill(etcd)
        before = self.state(etcd)
        etcd.kill()
        self.take_over(etcd)
        self.compare(before, self.state(etcd))
        self.assertEqual(len(self.kept(etcd)), 1)

    def test_after_kill_with_everything_in_the_log(self):
        # Only what etcd commits at once is in the database; the rest is in the WAL.
        etcd = self.member("--backend-batch-interval", "1h", "--backend-batch-limit", "100000")
        for i in range(50):
            etcd.etcdctl("put", f"key{i}", f"value {i}")
        before = self.state(etcd, 20)
        etcd.kill()
        self.take_over(etcd)
        self.compare(before, self.state(etcd, 20))

    def test_etcd_started_by_mistake(self):
        server = Server(HOLDFAST, "--snapshot-count", "5")
        self.addCleanup(server.close)
        server.start()
        for i in range(20):
            server.etcdctl("put", f"key{i}", "value")
        before = server.pairs()
        server.kill()
        data = os.path.join(server.folder, "data")
        files = digests(data)
        server.binary = ETCD
        wait_for_end(server)
        self.assertEqual(digests(data), files)
        # Early versions of Holdfast had the database under another name.
        database = os.path.join(data, "member", "snap", "db")
        os.rename(database, os.path.join(data, "member", "snap", "holdfast.lmdb"))
        server.binary = harness.ETCD_37 or ETCD
        wait_for_end(server)
        self.assertTrue(os.path.exists(database))
        server.binary = HOLDFAST
        self.assertEqual(server.start().pairs(), before)
        cluster = server.json("endpoint", "status")[0]["Status"]["header"]["cluster_id"]
        self.assertEqual(sorted(name for name in os.listdir(os.path.dirname(database)) if not name.endswith(".snap")),
                         [f"cluster-{cluster:x}", "db", "db-lock", "db.empty", "db.guard"])

    @unittest.skipIf(harness.version_of(ETCD)[:2] == (3, 4), "not for this release of etcd: Holdfast refuses members of 3.4")
    def test_single_member_returns_to_its_release(self):
        server = self.member()
        self.fill(server)
        server.stop()
        series = "3.%d" % harness.version_of(ETCD)[1]
        flags = server.flags
        server.flags = [*flags, f"--max-cluster-version={series}"]
        self.take_over(server)
        self.fill_more(server)
        before = self.state(server)
        server.stop()
        subprocess.run([UTL, "migrate", "--data-dir", os.path.join(server.folder, "data")], check=True, capture_output=True)
        server.binary, server.flags = ETCD, flags
        self.compare(before, self.state(server.start()))

    def fill_more(self, server):
        server.etcdctl("user", "add", "someone:pw")
        server.etcdctl("put", "by", "holdfast")
        server.kill()  # a new leader checks the cluster's version at once
        server.start().etcdctl("del", "last")

    @unittest.skipUnless(os.geteuid() == 0, "mounting needs root")
    def test_too_little_space(self):
        etcd = self.member()
        self.fill(etcd)
        before = self.state(etcd)
        etcd.stop()
        data = os.path.join(etcd.folder, "data")
        script = f"""cp -a {data} {data}.copy && mount -t tmpfs -o size=100m none {data} && cp -a {data}.copy/. {data}
            find {data} -type f | sort | xargs sha256sum >{data}.before
            {UTL} check {data} && exit 2
            {HOLDFAST} --data-dir {data} --listen-client-urls unix://a:1 --advertise-client-urls unix://a:1 \\
              --listen-peer-urls unix://b:1 && exit 3
            find {data} -type f | sort | xargs sha256sum | cmp - {data}.before"""
        result = subprocess.run(["unshare", "--mount", "sh", "-c", script], cwd=etcd.folder, capture_output=True, text=True,
                                timeout=120)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        self.assertGreaterEqual(result.stderr.count("etcd can still start there"), 2, result.stderr)
        self.compare(before, self.state(etcd.start()))

    def test_refused_while_etcd_runs(self):
        etcd = self.member()
        etcd.etcdctl("put", "a", "b")
        other = Server(HOLDFAST)
        self.addCleanup(other.close)
        os.symlink(os.path.join(etcd.folder, "data"), os.path.join(other.folder, "data"))
        self.assertIn("is in use by another process", wait_for_end(other))
        self.assertEqual(etcd.pairs(), {"a": "b"})

    @unittest.skipIf(harness.version_of(ETCD) >= (3, 6), "not for this release of etcd: it has no v2 API")
    def test_refused_for_keys_of_the_v2_api(self):
        def v2(etcd, *command):
            subprocess.run(["etcdctl", "--endpoints", etcd.url, *command], check=True, capture_output=True,
                           env={**os.environ, "ETCDCTL_API": "2"})

        # The keys are in a snapshot, or only in the WAL, as in every cluster that is still small.
        for snapshot_count, reason in (("10", "it holds keys of etcd's v2 API"),
                                       ("100000", "its WAL holds keys of etcd's v2 API, which would be lost (entry ")):
            with self.subTest(snapshot_count=snapshot_count):
                etcd = self.member("--enable-v2", "--snapshot-count", snapshot_count)
                etcd.etcdctl("put", "v3", "stays")
                for i in range(15):
                    v2(etcd, "set", f"/key{i}", "value")
                etcd.kill()
                data = os.path.join(etcd.folder, "data")
                before = files_under(data)
                etcd.binary, etcd.flags = HOLDFAST, []
                self.assertIn(reason, wait_for_end(etcd))
                self.assertEqual(before, files_under(data))

                # Does what the message recommends.
                etcd.binary, etcd.flags = ETCD, ["--enable-v2"]
                etcd.start()
                for i in range(15):
                    v2(etcd, "rm", f"/key{i}")
                etcd.kill()
                etcd.flags = ["--snapshot-count", "1"]
                etcd.start()
                etcd.etcdctl("put", "another", "entry")
                etcd.kill()
                etcd.binary, etcd.flags = HOLDFAST, []
                etcd.start()
                self.assertEqual(etcd.pairs(), {"v3": "stays", "another": "entry"})

    def test_damaged_database(self):
        etcd = self.member()
        for i in range(20):
            etcd.etcdctl("put", f"key{i}", "value" * 100)
        etcd.stop()
        path = os.path.join(etcd.folder, "data", "member", "snap", "db")
        size = os.path.getsize(path)
        with open(path, "r+b") as f:
            f.truncate(8192)
        etcd.binary = HOLDFAST
        log = wait_for_end(etcd)
        self.assertGreater(size, 8192)
        self.assertIn("is truncated", log)
        self.assertIn(path, log)


@unittest.skipUnless(os.path.exists(UTL) and harness.have("etcdctl"), "holdfastutl or etcdctl is missing")
class GivenBack(unittest.TestCase):
    # VER-06: an older etcd must not read our log entries, so the newest snapshot contains everything that was applied.
    def test_no_older_member_reads_entries_of_ours(self):
        server = Server(HOLDFAST, "--max-cluster-version=3.6")
        self.addCleanup(server.close)
        server.start()
        for i in range(20):
            server.etcdctl("put", f"key{i}", "v")
        server.stop()
        data = os.path.join(server.folder, "data")
        snap = os.path.join(data, "member", "snap")
        self.assertEqual([n for n in os.listdir(snap) if n.endswith(".snap")], [])
        for version, error in (("3", "wrong target version format"), ("3.4", 'Minimal "3.5"')):
            refused = subprocess.run([UTL, "migrate", "--data-dir", data, "--target-version", version], capture_output=True,
                                     text=True)
            self.assertEqual(refused.returncode, 128)
            self.assertIn(error, refused.stderr)
        refused = subprocess.run([UTL, "migrate", "--data-dir", data, "--target-version", "3.5"], capture_output=True, text=True)
        self.assertIn("the cluster's version is 3.6", refused.stderr)
        for name in "lacks-entries", "duplicate", "retired", "contradicted", "restoring":
            marker = pathlib.Path(data, "member", name)
            marker.touch()
            refused = subprocess.run([UTL, "migrate", "--force", "--data-dir", data], capture_output=True, text=True)
            self.assertIn(f"({marker}), and etcd would let it vote", refused.stderr)
            marker.unlink()
        subprocess.run([UTL, "migrate", "--data-dir", data, "--target-version", "3.6"], check=True, capture_output=True)
        status = subprocess.run([UTL, "snapshot", "status", os.path.join(snap, "db"), "-w", "json"], check=True,
                                capture_output=True, text=True).stdout
        self.assertEqual(json.loads(status)["version"], "3.6.0")  # UTL-08
        kept, = (n for n in os.listdir(snap) if n.startswith("holdfast.lmdb.kept-"))
        applied = kept.rsplit("-", 1)[1]
        self.assertGreater(int(applied, 16), 20)
        newest, = (n for n in os.listdir(snap) if n.endswith(".snap"))
        self.assertEqual(newest.removesuffix(".snap").split("-")[1], applied)
        # VD-18: contains the membership in the form that members before 3.7 read.
        with open(os.path.join(snap, newest), "rb") as f:
            self.assertIn(b"/0/members/", f.read())


# A cluster of holdfast has version 3.7, which older members reject.
@unittest.skipUnless(os.path.exists(UTL) and harness.ETCD_37, "holdfastutl or etcd 3.7 is missing")
class AndBack(unittest.TestCase):
    def test_etcd_runs_on_holdfast_data(self):
        server = Server(HOLDFAST)
        self.addCleanup(server.close)
        server.start()
        for i in range(30):
            server.etcdctl("put", f"key{i}", f"value {i}" * i)
        everything = server.everything()
        status = server.json("endpoint", "status")[0]["Status"]["header"]
        data = os.path.join(server.folder, "data")
        refused = subprocess.run([UTL, "migrate", "--timeout=1ms", "--data-dir", data], capture_output=True, text=True)
        self.assertEqual(refused.returncode, 1)
        self.assertIn("in use", refused.stderr)
        server.stop()
        owner = os.geteuid() or 12345
        subprocess.run(["chown", "-R", str(owner), data], check=True)
        subprocess.run([UTL, "defrag", "--data-dir", data], check=True)
        subprocess.run([UTL, "migrate", "--data-dir", data], check=True, capture_output=True)
        self.assertEqual({os.stat(path).st_uid for path in digests(data)}, {owner})
        database = os.path.join(data, "member", "snap", "db")
        ours = json.loads(subprocess.run([UTL, "snapshot", "status", database, "-w", "json"], check=True,
                                         capture_output=True, text=True).stdout)
        self.assertEqual((ours["revision"], ours["totalKey"]), (31, 30))
        server.binary = harness.ETCD_37
        server.start()
        self.assertEqual(server.everything(), everything)
        after = server.json("endpoint", "status")[0]["Status"]["header"]
        self.assertEqual((after["cluster_id"], after["member_id"]), (status["cluster_id"], status["member_id"]))
        server.etcdctl("put", "more", "keys")
        server.kill()
        # And holdfast again.
        server.binary = HOLDFAST
        server.start()
        self.assertEqual(server.pairs()["more"], "keys")


@unittest.skipUnless(harness.version_of(ETCD) and harness.have("etcdctl"), "etcd or etcdctl is missing")
class Snapshots(unittest.TestCase):
    @unittest.skipIf(harness.version_of(ETCD)[:2] == (3, 6), "not for this release of etcd: it refuses snapshots of 3.7")
    def test_etcd_restores_a_holdfast_snapshot(self):
        server = Server(HOLDFAST)
        self.addCleanup(server.close)
        server.start()
        for i in range(60):
            server.etcdctl("put", f"key{i}", f"value {i}" * (i * 20))
        server.etcdctl("del", "key5")
        server.etcdctl("compact", "30")
        path = os.path.join(server.folder, "saved.db")
        server.etcdctl("snapshot", "save", path)
        self.assertEqual(os.path.getsize(path) % 512, 32)
        status = json.loads(server.etcdctl("snapshot", "status", path, "-w", "json").stdout)
        self.assertEqual(status["revision"], server.json("get", "x")["header"]["revision"])
        everything = server.everything()
        hash_before = server.json("endpoint", "hashkv")[0]["HashKV"]["hash"]

        etcd = Server(ETCD)
        self.addCleanup(etcd.close)
        peer = f"http://127.0.0.1:{etcd.peer_port}"
        subprocess.run(
            [restore_tool(), "snapshot", "restore", path, "--name", "m", "--data-dir",
             os.path.join(etcd.folder, "data"), "--initial-cluster", f"m={peer}",
             "--initial-advertise-peer-urls", peer], check=True, capture_output=True,
            env={**os.environ, "ETCDCTL_API": "3"})
        etcd.start()
        self.assertEqual(etcd.everything(), everything)
        self.assertEqual(etcd.json("endpoint", "hashkv")[0]["HashKV"]["hash"], hash_before)
        # And back: holdfast converts the directory that etcd has restored. With 3.4's tool, the database still contains
        # the snapshot's members; only the v2 store has the current ones.
        etcd.etcdctl("put", "more", "keys")
        members = etcd.json("member", "list")["members"]
        etcd.kill()
        etcd.binary = HOLDFAST
        etcd.start()
        self.assertEqual([kv for kv in etcd.everything() if kv["mod_revision"] <= status["revision"]],
                         everything)
        self.assertEqual(etcd.json("member", "list")["members"], members)
        etcd.kill()
        etcd.start()
        self.assertEqual(etcd.json("member", "list")["members"], members)

    # TRP-46
    def test_restored_directory_that_was_never_started(self):
        """Restores three members with that etcd's tool and starts each of them first as holdfast."""
        server = Server(ETCD)
        self.addCleanup(server.close)
        server.start()
        server.etcdctl("put", "k", "v")
        path = os.path.join(server.folder, "saved.db")
        server.etcdctl("snapshot", "save", path)
        old_member_ids = {m["ID"] for m in server.json("member", "list")["members"]}
        cluster = Cluster(*[HOLDFAST] * 3)
        self.addCleanup(cluster.close)
        for member in cluster.members:
            subprocess.run(
                [restore_tool(), "snapshot", "restore", path, "--name", member.name, "--data-dir", member.data_dir,
                 "--initial-cluster", cluster.initial_cluster(), "--initial-advertise-peer-urls", member.peer_url],
                check=True, capture_output=True, env={**os.environ, "ETCDCTL_API": "3"})
        cluster.start()
        first, _, third = cluster.members
        self.assertEqual(third.get("k"), "v")
        members = first.json("member", "list")["members"]
        self.assertEqual({m["name"] for m in members}, {"m1", "m2", "m3"})
        self.assertFalse(old_member_ids & {m["ID"] for m in members})
        first.put("k", "w")
        cluster.assert_equal_hashes(self)


@unittest.skipUnless(harness.have("etcd", "etcdctl"), "needs Debian's etcd")
@unittest.skipIf(harness.have("etcd") and harness.version_of(shutil.which("etcd"))[:2] != (3, 4),
                 "not for this release of etcd: it needs 3.4, which Debian 12 has")
class FromEtcd34(unittest.TestCase):
    def test_only_all_members_together(self):
        cluster = Cluster("etcd", "etcd", "etcd", flags=["--snapshot-count=5"])
        self.addCleanup(cluster.close)
        first, *others = cluster.start().members
        for number in range(10):
            first.put("key", str(number))
        first.stop()
        first.binary = HOLDFAST
        before = files_under(first.data_dir)
        self.assertIn("upgrade all members to etcd 3.5 first", first.start_in_vain())
        self.assertEqual(files_under(first.data_dir), before)
        self.assertIn("runs etcd 3.4", first.start_in_vain("--data-dir", first.data_dir + "-new", state="existing"))
        for member in others:
            member.kill()
            member.binary = HOLDFAST
        self.assertEqual([member.get("key") for member in cluster.start().members], ["9"] * 3)

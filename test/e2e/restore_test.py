"""Compares holdfastutl with etcdutl: contents and hash of snapshots, and the clusters restored from them. UTL-01
UTL-03..07 SNP-05 BKT-13"""
import hashlib
import json
import os
import pathlib
import subprocess
import tempfile
import unittest

import harness
from cluster_harness import Cluster

UTL = harness.UTL
ETCD, ETCDUTL = harness.ETCD_37, harness.ETCDUTL_37


def run(binary, *arguments):
    return subprocess.run([binary, *arguments], capture_output=True, text=True)


def content_of(path):
    with open(path, "rb") as f:
        return f.read()


def write(path, content):
    with open(path, "wb") as f:
        f.write(content)


def digests(folder):
    """Returns the hash of each file below the directory."""
    return {str(path): hashlib.sha256(path.read_bytes()).hexdigest() for path in pathlib.Path(folder).rglob("*") if path.is_file()}


@unittest.skipUnless(os.path.exists(UTL) and harness.have("etcdctl"), "holdfastutl or etcdctl is missing")
class Restore(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = tempfile.TemporaryDirectory(prefix="holdfast-restore-")
        cls.addClassCleanup(cls.folder.cleanup)
        cls.made = {}
        cls.as_etcdutl = os.path.join(cls.folder.name, "etcdutl")
        os.symlink(os.path.abspath(UTL), cls.as_etcdutl)

    def snapshot(self, binary):
        """Saves a snapshot. Returns its path and the server's status."""
        if binary not in self.made:
            self.made[binary] = self.make_snapshot(binary, os.path.join(self.folder.name, f"{len(self.made)}.db"))
        return self.made[binary]

    @staticmethod
    def make_snapshot(binary, path):
        server = harness.Server(binary)
        try:
            server.start()
            for i in range(30):
                server.etcdctl("put", f"key{i % 12}", f"value {i}" * i)
            server.etcdctl("del", "key5")
            server.etcdctl("del", "key1", "key3")
            server.etcdctl("lease", "grant", "3000")
            server.etcdctl("compact", "20")
            server.etcdctl("put", "last", "one")
            server.etcdctl("snapshot", "save", path)
            return path, {"everything": server.everything(), "revision": server.json("get", "x")["header"]["revision"],
                          "hash": server.json("endpoint", "hashkv")[0]["HashKV"]["hash"]}
        finally:
            server.kill()
            server.close()

    def restored_cluster(self, path, restore, binary=harness.HOLDFAST, flags=()):
        cluster = Cluster(*[binary] * 3)
        self.addCleanup(cluster.close)
        for member in cluster.members:
            result = run(restore, "snapshot", "restore", path, "--name", member.name, "--data-dir", member.data_dir,
                         "--initial-cluster", cluster.initial_cluster(), "--initial-cluster-token", "restored",
                         "--initial-advertise-peer-urls", member.peer_url, *flags)
            self.assertEqual(result.returncode, 0, result.stderr)
        return cluster

    def check_cluster(self, cluster, facts):
        cluster.start()
        first, _, third = cluster.members
        everything = json.loads(third.etcdctl("get", "", "--prefix", "-w", "json").stdout)["kvs"]
        self.assertEqual(everything, facts["everything"])
        self.assertEqual({m.hash_kv()[0] for m in cluster.members}, {facts["hash"]})
        self.assertEqual({m["name"] for m in first.json("member", "list")["members"]}, {"m1", "m2", "m3"})
        first.put("more", "keys")
        self.assertEqual(third.get("more"), "keys")
        cluster.assert_equal_hashes(self)

    # UTL-04 UTL-05
    def test_three_members_from_an_etcd_snapshot(self):
        if not ETCD:
            self.skipTest(harness.NO_ETCD)
        path, facts = self.snapshot(ETCD)
        self.check_cluster(self.restored_cluster(path, UTL, flags=["--bump-revision=0"]), facts)

    def test_a_second_restore_repeats_no_revision(self):
        path, _ = self.snapshot(harness.HOLDFAST)
        seen = 0
        for _ in range(2):
            cluster = self.restored_cluster(path, UTL).start()
            first, = {member.status()["header"]["revision"] for member in cluster.members}
            self.assertGreater(first, seen)
            self.assertIn("compacted", cluster.members[1].etcdctl_error("get", "last", f"--rev={first - 1}"))
            for i in range(3):
                seen = cluster.members[i].json("put", "newer", str(i))["header"]["revision"]
            cluster.members[0].kill()
            cluster.members[0].start().wait_ready()
            self.assertEqual([member.get("newer") for member in cluster.members], ["2"] * 3)
            self.assertEqual({member.status()["header"]["revision"] for member in cluster.members}, {seen})
            cluster.assert_equal_hashes(self)
            for member in cluster.members:
                member.kill()

    def test_three_members_from_a_holdfast_snapshot(self):
        path, facts = self.snapshot(harness.HOLDFAST)
        cluster = self.restored_cluster(path, UTL).start()
        for member in cluster.members:
            self.assertEqual(member.json("get", "", "--prefix")["kvs"], facts["everything"])
            self.assertGreater(member.status()["header"]["revision"], facts["revision"] + 10**9)
            self.assertIn("compacted", member.etcdctl_error("get", "last", f"--rev={facts['revision'] + 20}"))
        cluster.assert_equal_hashes(self)
        # Kills and restarts a member: its log contains everything that it needs. (UTL-02)
        cluster.members[2].kill()
        cluster.leader(cluster.members[:2])
        cluster.members[0].put("while", "away")
        refused = run(UTL, "defrag", "--timeout=1ms", "--data-dir", cluster.members[0].data_dir)
        self.assertEqual(refused.returncode, 1)
        self.assertIn("in use", refused.stderr)
        self.assertEqual(run(UTL, "defrag", "--data-dir", cluster.members[2].data_dir).returncode, 0)
        cluster.members[2].start().wait_ready()
        self.assertEqual(cluster.members[2].get("while"), "away")

    # UTL-05: under its name, creates the same ids and log as etcdutl, so members restored by both tools form one cluster.
    @unittest.skipUnless(ETCD and ETCDUTL, harness.NO_ETCD)
    def test_members_restored_by_either_tool_form_one_cluster(self):
        path, facts = self.snapshot(ETCD)
        cluster = self.restored_cluster(path, self.as_etcdutl)
        theirs = cluster.members[0]
        subprocess.run(["rm", "-r", theirs.data_dir], check=True)
        theirs.binary = ETCD
        self.assertEqual(run(ETCDUTL, "snapshot", "restore", path, "--name", theirs.name, "--data-dir",
                             theirs.data_dir, "--initial-cluster", cluster.initial_cluster(),
                             "--initial-cluster-token", "restored", "--initial-advertise-peer-urls",
                             theirs.peer_url).returncode, 0)
        self.check_cluster(cluster, facts)

    # UTL-06
    @unittest.skipUnless(ETCD and ETCDUTL, harness.NO_ETCD)
    def test_revisions_raised_as_etcdutl_raises_them(self):
        path, facts = self.snapshot(ETCD)
        bump = ["--bump-revision", "1000", "--mark-compacted"]
        found = {}
        for tool, binary in ((UTL, harness.HOLDFAST), (ETCDUTL, ETCD)):
            server = harness.Server(binary)
            self.addCleanup(server.close)
            peer = f"http://127.0.0.1:{server.peer_port}"
            result = run(tool, "snapshot", "restore", path, "--name", "m", "--data-dir",
                         os.path.join(server.folder, "data"), "--initial-cluster", f"m={peer}",
                         "--initial-advertise-peer-urls", peer, *bump)
            self.assertEqual(result.returncode, 0, result.stderr)
            server.start()
            self.assertEqual(server.everything(), facts["everything"])
            compacted = server.etcdctl("get", "last", "--rev", "30", check=False).stderr
            self.assertIn("required revision has been compacted", compacted)
            server.etcdctl("put", "after", "it")
            after = server.json("get", "after")["kvs"][0]["mod_revision"]
            status = server.json("endpoint", "hashkv")[0]["HashKV"]
            found[tool] = (after, server.everything(), status["hash"], status["compact_revision"])
            server.kill()
            server.start()
            self.assertEqual(server.json("endpoint", "hashkv")[0]["HashKV"]["hash"], status["hash"])
        self.assertEqual(found[UTL], found[ETCDUTL])

    # UTL-01 UTL-03 UTL-07
    @unittest.skipUnless(ETCD and ETCDUTL, harness.NO_ETCD)
    def test_status_and_hash_as_etcdutl_prints_them(self):
        path, facts = self.snapshot(harness.HOLDFAST)
        before = content_of(path)
        self.assertEqual(json.loads(run(UTL, "hashkv", path, "-w", "json").stdout)["hash"], facts["hash"])
        for command in (["snapshot", "status"], ["hashkv"], ["hashkv", "--rev", "25"], ["hashkv", "--rev", "20"],
                        ["hashkv", "--rev", "3"], ["hashkv", "--rev", "300"]):
            for form in ("simple", "fields", "json", "table"):
                ours = run(UTL, *command, path, "-w", form)
                copy = path + ".copy"  # etcdutl writes to it
                write(copy, before)
                theirs = run(ETCDUTL, *command, copy, "-w", form)
                self.assertEqual((ours.returncode, ours.stdout, ours.stderr),
                                 (theirs.returncode, theirs.stdout, theirs.stderr), (command, form))
        self.assertEqual(content_of(path), before)
        for form in ("protobuf", "unknown"):
            ours, theirs = (run(tool, "snapshot", "status", path, "-w", form) for tool in (UTL, ETCDUTL))
            self.assertEqual((ours.returncode, ours.stderr), (theirs.returncode, theirs.stderr))

    def filled(self, binary):
        """Returns a running server with free pages in its database, its data directory, and the hash of its keys."""
        server = harness.Server(binary).start()
        self.addCleanup(server.close)
        for value in ("x" * 1_000_000, "small"):
            server.etcdctl("put", "key", stdin=value)
        server.etcdctl("compact", "--physical", "3")
        return server, os.path.join(server.folder, "data"), server.json("endpoint", "hashkv")[0]["HashKV"]["hash"]

    # UTL-01 UTL-02 UTL-08
    # The compacted revision has changed a key twice, and no key is left (docs/decisions/0084).
    @unittest.skipUnless(ETCD, harness.NO_ETCD)
    def test_hash_of_a_store_without_live_keys(self):
        cluster = Cluster(ETCD, harness.HOLDFAST)
        self.addCleanup(cluster.close)
        cluster.start()
        etcd = cluster.members[0]
        etcd.etcdctl("txn", stdin="\nput k v\ndel --from-key a\n\n\n")  # Holdfast would refuse it (TXN-04)
        etcd.etcdctl("compaction", "--physical", "2")
        hashes = []
        for command in ["put", "z", "v"], ["del", "z"]:
            etcd.etcdctl(*command)
        for server in cluster.members:
            server.etcdctl("get", "z")
            path = os.path.join(cluster.folder, "snapshot")
            server.etcdctl("snapshot", "save", path)
            hashes += [server.json("endpoint", "hashkv")[0]["HashKV"]["hash"],
                       json.loads(run(UTL, "hashkv", path, "-w", "json").stdout)["hash"]]
        self.assertEqual(hashes, hashes[:1] * 4)

    @unittest.skipUnless(ETCD, harness.NO_ETCD)
    def test_defrag_and_migrate_in_a_directory_of_etcd(self):
        server, data, hashed = self.filled(ETCD)
        database = os.path.join(data, "member", "snap", "db")
        self.assertGreater(os.path.getsize(database), 1_000_000)
        waiting = subprocess.Popen([UTL, "defrag", "--timeout=60s", "--data-dir", data])
        self.assertIn("in use", run(UTL, "defrag", "--timeout=100ms", "--data-dir", data).stderr)
        server.stop()
        self.assertEqual(waiting.wait(), 0)
        self.assertLess(os.path.getsize(database), 500_000)
        self.assertEqual(os.listdir(os.path.dirname(database)), ["db"])
        for flags, code, stored in ((["3.6"], 0, "3.6.0"), (["3.8"], 128, "3.6.0"), (["3.8", "--force"], 0, "3.8.0"),
                                    (["3.7"], 0, "3.7.0")):
            result = run(UTL, "migrate", "--data-dir", data, "--target-version", *flags)
            self.assertEqual(result.returncode, code, result.stderr)
            self.assertEqual(json.loads(run(UTL, "snapshot", "status", database, "-w", "json").stdout)["version"], stored)
        # An interrupted takeover leaves an empty database of Holdfast, which mustn't replace etcd's.
        write(os.path.join(os.path.dirname(database), "holdfast.lmdb"), b"")
        self.assertIn("both an etcd and a Holdfast", run(UTL, "migrate", "--data-dir", data).stderr)
        server.start()
        self.assertEqual(server.json("endpoint", "hashkv")[0]["HashKV"]["hash"], hashed)

    # UTL-04 UTL-07
    @unittest.skipUnless(os.geteuid() == 0, "mounting needs root")
    def test_tools_read_a_running_member_and_a_copy_on_a_read_only_mount(self):
        server, data, _ = self.filled(harness.HOLDFAST)
        server.stop()
        ctl = os.path.join(harness.PROGRAMS, "holdfastctl")

        def read_only(*command):
            mounting = f'mount --bind -o ro {data} {data} && exec "$@"'
            result = run("unshare", "--mount", "sh", "-c", mounting, "sh", *command)
            self.assertEqual(result.returncode, 0, result.stderr)
            return result.stdout
        database = os.path.join(data, "member", "snap", "db")
        for number, running in enumerate((False, True)):
            load = None
            if running:
                load = subprocess.Popen([f"{harness.PROGRAMS}/holdfast-bench", "put", "--requests=100000000", "--key-space=10",
                                         f"--endpoint=127.0.0.1:{server.start().client_port}"], stdout=subprocess.DEVNULL)
                self.addCleanup(load.wait)
                self.addCleanup(load.kill)
            read_only(UTL, "hashkv", database)
            read_only(UTL, "check", data)
            self.assertEqual(list(json.loads(read_only(ctl, "snapshot", "status", database, "-w", "json"))),
                             ["hash", "revision", "totalKey", "totalSize"])
            read_only(ctl, "snapshot", "restore", database, "--skip-hash-check", "--data-dir", f"{data}.{number}")
        load.kill()
        server.stop()
        os.rename(data, data + ".old")
        os.rename(data + ".1", data)
        self.assertEqual(server.start().etcdctl("get", "key", "--print-value-only").stdout, "small\n")

    def test_hash_and_restore_from_the_database_of_holdfast(self):
        server, data, hashed = self.filled(harness.HOLDFAST)
        server.stop()
        os.rename(data, data + ".old")
        database = os.path.join(data + ".old", "member", "snap", "db")
        self.assertEqual(json.loads(run(UTL, "hashkv", database, "-w", "json").stdout)["hash"], hashed)
        os.rename(database, os.path.join(os.path.dirname(database), "holdfast.lmdb"))  # as early versions had it
        result = run(UTL, "snapshot", "restore", database, "--skip-hash-check", "--data-dir", data)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual(server.start().pairs(), {"key": "small"})

    def test_a_restore_that_fails_late_can_be_repeated(self):
        snapshot, _ = self.snapshot(harness.HOLDFAST)
        restore = [UTL, "snapshot", "restore", snapshot, f"--data-dir={self.folder.name}/repeated"]
        self.assertIn("/proc/wal", run(*restore, "--wal-dir=/proc/wal").stderr)  # it is created last
        self.assertEqual(digests(f"{self.folder.name}/repeated"), {})
        self.assertEqual(run(*restore).returncode, 0)

    def test_check_finds_damage_and_changes_nothing(self):
        server = harness.Server(harness.HOLDFAST).start()
        self.addCleanup(server.close)
        for i in range(50):
            server.etcdctl("put", f"k{i}", "v" * 100)
        data = os.path.join(server.folder, "data")

        def check():
            result = run(UTL, "check", data)
            return result.returncode, result.stdout + result.stderr
        code, text = check()
        self.assertEqual(code, 0)
        self.assertIn("A member is running there", text)
        server.stop()
        before = digests(data)
        code, text = check()
        self.assertEqual((code, text.splitlines()[-1]), (0, "A start would succeed."), text)
        self.assertEqual(before, digests(data))
        log = next(path for path in before if path.endswith(".wal"))
        # A fixed offset could hit a sync point, which a member can start without.
        write(log, content_of(log).replace(b"v" * 100, b"v" * 92 + b"\xff" * 8, 1))
        code, text = check()
        self.assertEqual(code, 1)
        self.assertIn("WAL: can't be used.", text)
        self.assertIn("Database: good.", text)
        self.assertEqual(run(UTL, "check", server.folder).returncode, 1)

    # UTL-09
    def test_prints_its_version(self):
        lines = run(UTL, "version").stdout.splitlines()
        self.assertRegex(lines[0], r"^holdfastutl version: \d+\.\d+\.\d+$")
        self.assertEqual(lines[1], "API version: 3.7")

    def test_rejects_invalid_input(self):
        path, _ = self.snapshot(harness.HOLDFAST)
        directory = os.path.dirname(path)
        target = os.path.join(directory, "new")

        def refusal(*arguments, file=path):
            result = run(UTL, "snapshot", "restore", file, "--data-dir", target, *arguments)
            self.assertNotEqual(result.returncode, 0)
            return result.returncode, result.stderr
        self.assertIn("data-dir \"" + directory + "\" not empty", refusal("--data-dir", directory)[1])
        self.assertIn(f"wal-dir \"{directory}\" exists", refusal("--wal-dir", directory)[1])
        self.assertEqual(refusal("--mark-compacted=false"), (128, "Error: --mark-compacted=false needs --bump-revision=0\n"))
        self.assertIn("couldn't find local name \"x\"", refusal("--name", "x")[1])
        self.assertIn("--initial-cluster has default=http://localhost:2380 but missing from "
                      "--initial-advertise-peer-urls=http://localhost:1",
                      refusal("--initial-advertise-peer-urls", "http://localhost:1")[1])
        self.assertIn("unknown flag: --nonsense", refusal("--nonsense")[1])
        content = content_of(path)
        damaged, cut, bare = (os.path.join(directory, name) for name in ("damaged", "cut", "bare"))
        write(damaged, content[:9000] + bytes([content[9000] ^ 1]) + content[9001:])
        write(cut, content[:-40])
        write(bare, content[:-32])
        self.assertIn("expected sha256 [", refusal(file=damaged)[1])
        self.assertIn("snapshot missing hash but --skip-hash-check=false", refusal(file=cut)[1])
        self.assertIn("snapshot missing hash but --skip-hash-check=false", refusal(file=bare)[1])
        self.assertFalse(os.path.exists(target))
        self.assertEqual(run(UTL, "snapshot", "restore", bare, "--data-dir", target, "--skip-hash-check").returncode, 0)

"""Tests invalid data directories and broken disks: the member must print a clear message, exit with an error, and
corrupt nothing. DIR-01 DIR-02 DIR-05 DIR-06 WAL-06 WAL-10 PUT-21 F-002 F-003"""
import concurrent.futures
import contextlib
import glob
import hashlib
import http.client
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
import unittest

import harness
import network
import rpc
from cluster_harness import harness_wait

HERE = os.path.dirname(os.path.abspath(__file__))


def contents(folder):
    """Returns the contents of all files in the directory, except the database's lock files, which hold no data."""
    found = {}
    for path in sorted(glob.glob(folder + "/**", recursive=True)):
        if os.path.isfile(path) and not path.endswith(("-lock", ".guard")):
            with open(path, "rb") as f:
                found[os.path.relpath(path, folder)] = hashlib.sha256(f.read()).hexdigest()
    return found


def as_nobody(server):
    """Returns the prefix of a command that runs as user nobody. A coverage build needs a writable directory."""
    counters = os.path.join(server.folder, "counters")
    os.mkdir(counters)
    shutil.chown(counters, "nobody")
    # GCC's runtime may be in root's home directory.
    for library in re.findall(r"=> (\S+/lib(?:stdc\+\+|gcc_s)\.\S+)", subprocess.run(["ldd", harness.HOLDFAST], capture_output=True, text=True).stdout):
        shutil.copy(library, server.folder)
    return ["env", f"GCOV_PREFIX={counters}", f"LD_LIBRARY_PATH={server.folder}",
            "setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]


class DataDir(unittest.TestCase):
    def server(self, *flags, environment=None):
        server = harness.Server(harness.HOLDFAST, *flags, environment=environment)
        self.addCleanup(server.close)
        return server

    def data(self, server, *parts):
        return os.path.join(server.folder, "data", *parts)

    def refused(self, server, text):
        before = contents(self.data(server))
        with self.assertRaises(RuntimeError) as caught:
            server.start()
        self.assertNotIn(server.process.returncode, (None, 0), "still runs, or left with success")
        self.assertGreaterEqual(server.process.returncode, 0, "ended by a signal")
        self.assertIn(text, str(caught.exception))
        self.assertEqual(contents(self.data(server)), before)

    def test_a_newer_format_is_refused(self):
        for flags in [], ["--initial-cluster-state=auto"]:
            server = self.server(*flags).start()
            server.stop()
            os.rename(self.data(server, "member/format-2"), self.data(server, "member/format-3"))
            with open(self.data(server, "member/snap/db"), "wb") as database:
                database.write(b"the future" * 9999)
            self.refused(server, "has format 3, and this release of Holdfast supports only up to 2")
        data, before = self.data(server), contents(self.data(server))
        for command in (["check", data], ["defrag", "--data-dir", data], ["migrate", "--data-dir", data],
                        ["recover", data, "--yes", "--data-dir", data + ".new"], ["hashkv", data + "/member/snap/db"],
                        ["snapshot", "restore", data + "/member/snap/db", "--skip-hash-check", "--data-dir", data + ".new"]):
            result = subprocess.run([harness.UTL, *command], capture_output=True, text=True)
            self.assertIn("has format 3", result.stderr, command)
            self.assertNotEqual(result.returncode, 0)
        self.assertEqual(contents(data), before)
        os.rename(f"{data}/member/format-3", f"{data}/member/format-1.1")
        self.refused(server, "has format 1.1")

    def test_directories_of_all_releases_can_be_used(self):
        """The archives of 0.1.0 and 0.2.0, which must never change. released_data_test.py has the later ones."""
        archives = glob.glob(HERE + "/released_data/*.tar.gz")
        self.assertTrue(archives)
        for archive in archives:
            server = self.server()
            subprocess.run(["tar", "-xf", archive, "-C", server.folder], check=True)
            subprocess.run([harness.UTL, "check", self.data(server)], check=True, capture_output=True)
            server.launch()  # start() has no password
            harness_wait(lambda: "ready to serve client requests" in server.log(), 30, server.log)
            for command in ["get", "", "--prefix"], ["get", "history", "--rev=5"], ["lease", "list"], ["role", "get", "app"]:
                found = subprocess.run([harness.CTL, f"--endpoints={server.url}", "--user=root:pw", *command], capture_output=True, text=True)
                with open(f"{server.folder}/expected-{command[0]}-{len(command[1])}") as expected:
                    self.assertEqual((found.stdout, found.stderr), (expected.read(), ""))
            self.assertNotIn('"level":"error"', server.log())
            server.etcdctl("--user=root:pw", "put", "new", "value")

    @unittest.skipUnless(os.geteuid() == 0 and harness.have("setpriv"), "only root can start a server as another user")
    def test_directory_of_another_user(self):
        """The error of a directory that root has restored names the owner, the user and the command that helps."""
        server = self.server()
        data = self.data(server)
        os.chmod(server.folder, 0o755)
        os.mkdir(data, 0o700)
        server.binary = shutil.copy(harness.HOLDFAST, server.folder)  # the user may lack access to the build directory
        server.prefix = as_nobody(server)
        self.refused(server, f"{data} belongs to user root, but this process runs as user nobody; to change that, run: "
                             f"chown -R nobody:nogroup {data}")
        subprocess.run(["chown", "-R", "nobody:nogroup", data], check=True)
        server.start()

    # DIR-05: it waits until the first one has exited.
    def test_second_process(self):
        first = self.server().start()
        first.etcdctl("put", "k", "v")
        second = self.server()
        shutil.rmtree(self.data(second), ignore_errors=True)
        os.symlink(self.data(first), self.data(second))
        open(os.path.join(second.folder, "log"), "w").close()
        with concurrent.futures.ThreadPoolExecutor() as threads:
            waiting = threads.submit(second.start)
            while not waiting.done() and "db file is flocked by another process" not in self.log_of(second):
                time.sleep(0.02)
            first.etcdctl("put", "k2", "v2")
            first.kill()
            self.assertEqual(waiting.result().pairs(), {"k": "v", "k2": "v2"})

    # F-101 TLS-16
    def test_defragments_at_the_start(self):
        def restarted(megabytes):
            server.flags = ["--bootstrap-defrag-threshold-megabytes", str(megabytes)]
            server.kill()
            before = self.log_of(server)
            server.start()
            harness_wait(lambda: "ready to serve" in self.log_of(server)[len(before):], 20, server.log)
            return self.log_of(server)[len(before):]

        server = self.server().start()
        for i in range(6):
            server.etcdctl("put", f"k{i}", stdin="x" * 1_000_000)
        server.etcdctl("del", "k", "--prefix")
        server.etcdctl("compact", "8", "--physical")
        server.etcdctl("put", "kept", "value")
        time.sleep(0.5)  # longer than a batch interval, so that the pages are free in the file
        skipped = restarted(1000)
        self.assertIn('"Skipping defragmentation"', skipped)
        self.assertIn('"bootstrap-defrag-threshold":"1.0 GB"', skipped)
        self.assertGreater(server.json("endpoint", "status")[0]["Status"]["dbSize"], 4_000_000)
        restarted(4)
        self.assertLess(server.json("endpoint", "status")[0]["Status"]["dbSize"], 1_000_000)
        self.assertEqual(server.pairs(), {"kept": "value"})
        self.assertNotIn("defragment", restarted(0))

    def log_of(self, server):
        with open(os.path.join(server.folder, "log")) as f:
            return f.read()

    # DIR-02
    def test_not_a_directory_or_foreign(self):
        server = self.server()
        with open(self.data(server), "w") as f:
            f.write("a file")
        self.refused(server, "data")
        server = self.server()
        os.makedirs(self.data(server, "proxy"))
        self.refused(server, "proxy")
        server = self.server()
        os.makedirs(self.data(server, "proxy"))
        os.makedirs(self.data(server, "member"))
        self.refused(server, "proxy")

    # A database of etcd without its log can't be taken over (takeover_test.py shows what can).
    @unittest.skipUnless(harness.have("etcd"), "etcd is not installed")
    def test_data_of_etcd(self):
        theirs = harness.Server("etcd").start()
        self.addCleanup(theirs.close)
        theirs.etcdctl("put", "k", "v")
        theirs.kill()
        server = self.server()
        os.rename(os.path.join(theirs.folder, "data"), self.data(server))
        shutil.rmtree(self.data(server, "member", "wal"))
        self.refused(server, "was written by etcd")

    # DIR-06
    def test_log_without_backend(self):
        server = self.server().start()
        server.etcdctl("put", "k", "v")
        server.kill()
        for path in glob.glob(self.data(server, "member", "snap", "db*")):
            shutil.rmtree(path) if os.path.isdir(path) else os.remove(path)
        self.refused(server, "missing")

    def filled(self, *flags):
        """Returns a stopped server with 20 puts in its log and at most a few of them in the backend."""
        server = self.server("--backend-batch-interval", "1h", *flags).start()
        for i in range(20):
            server.etcdctl("put", f"k{i:02}", "v" * 100)
        server.kill()
        log = sorted(glob.glob(self.data(server, "member", "wal", "*.wal")))[-1]
        return server, log

    # WAL-06
    def test_backend_without_log(self):
        server = self.server().start()
        server.etcdctl("put", "k", "v")
        server.stop()
        shutil.rmtree(self.data(server, "member", "wal"))
        self.refused(server, "WAL")

    def test_wal_dir_keeps_what_is_there(self):
        """It is a link to a directory with other files."""
        server = self.server()
        target, link = os.path.join(server.folder, "mount"), os.path.join(server.folder, "link")
        os.makedirs(os.path.join(target, "lost+found"))
        os.symlink(target, link)
        for name in "notes.txt", "old.tmp.wal.bak":
            with open(os.path.join(target, name), "w") as file:
                file.write(name)
        before = contents(target)
        server.flags.append(f"--wal-dir={link}")
        server.start().etcdctl("put", "k", "v")
        server.stop()
        self.assertEqual(server.start().pairs(), {"k": "v"})
        self.assertTrue(os.path.islink(link) and os.path.isdir(os.path.join(target, "lost+found")))
        self.assertLess(before.items(), contents(target).items())

    def test_flipped_bit_in_the_log(self):
        server, log = self.filled()
        with open(log, "r+b") as f:
            f.seek(f.read().index(b"k10") + 20)  # in a value
            byte = f.read(1)
            f.seek(-1, os.SEEK_CUR)
            f.write(bytes([byte[0] ^ 0x10]))
        self.refused(server, "is corrupt")
        self.assertIn("holdfastutl recover", server.log())

    # WAL-10
    def test_torn_tail_of_the_log(self):
        server, log = self.filled()
        server.start().etcdctl("put", "torn", "v" * 20_000)  # more than its parity restores
        server.kill()
        with open(log, "r+b") as f:
            f.truncate(f.read().rindex(b"torn") + 40)
        os.remove(self.data(server, "member/wal-witness"))  # it would prove that the write was complete
        server.start()
        pairs = server.pairs()
        self.assertEqual(len(pairs), 20)
        self.assertTrue(glob.glob(log + ".broken"))
        server.etcdctl("put", "after", "v")
        server.kill()
        self.assertEqual(server.start().pairs(), {**pairs, "after": "v"})

    # After a failed sync the process must exit at once, because its data may be wrong. Acknowledged writes must still
    # be there.
    @unittest.skipUnless(harness.have("gcc"), "gcc is not installed")
    def test_failing_sync(self):
        with tempfile.TemporaryDirectory(prefix="holdfast-e2e-") as directory:
            library, switch = os.path.join(directory, "broken.so"), os.path.join(directory, "broken")
            subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, os.path.join(HERE, "broken_disk.c"), "-ldl"],
                           check=True)
            server = self.server(environment={"LD_PRELOAD": library, "BROKEN_DISK": switch})
            server.binary = harness.PRELOADABLE
            server.start()
            server.etcdctl("put", "k", "v")
            open(switch, "w").close()
            self.assertNotEqual(server.etcdctl("put", "k", "lost", check=False).returncode, 0)
            self.assertGreater(server.process.wait(20), 0)
            with open(os.path.join(server.folder, "log")) as f:
                self.assertIn("Input/output error", f.read())
            os.remove(switch)
            server.start()
            self.assertIn(server.pairs()["k"], ("v", "lost"))
            server.etcdctl("put", "k", "again")
            self.assertEqual(server.pairs(), {"k": "again"})

    # Uses a small tmpfs. MNT-03
    def test_full_disk(self):
        with tempfile.TemporaryDirectory(prefix="holdfast-e2e-") as directory:
            if os.geteuid() != 0 or subprocess.run(["mount", "-t", "tmpfs", "-o", "size=160m", "none", directory],
                                                   capture_output=True).returncode != 0:
                self.skipTest("may not mount a tmpfs")
            try:
                self.fill(directory)
            finally:
                subprocess.run(["umount", "-l", directory], check=True)

    # Reads, deletes and compactions continue, and free space for writes.
    def fill(self, folder):
        server = self.server()
        shutil.rmtree(self.data(server), ignore_errors=True)
        os.symlink(folder, self.data(server))
        server.start()
        value = "x" * 1_000_000
        acknowledged = {}
        for i in range(200):
            put = server.etcdctl("put", f"k{i}", stdin=value, check=False)
            if put.returncode != 0:
                break
            acknowledged[f"k{i}"] = value
        self.assertIn("database space exceeded", put.stderr)
        self.assertLess(len(acknowledged), 100)
        self.assertLessEqual(acknowledged.items(), server.pairs().items())
        server.kill()
        server.start()
        self.assertLessEqual(acknowledged.items(), server.pairs().items())
        server.etcdctl("del", "k", "--prefix")
        revision = server.json("endpoint", "status")[0]["Status"]["header"]["revision"]
        server.etcdctl("compact", str(revision), "--physical")
        end = time.monotonic() + 30
        while server.etcdctl("put", "again", "value", check=False).returncode != 0:
            self.assertLess(time.monotonic(), end, server.log()[-3000:])
            time.sleep(0.1)
        self.assertEqual(server.pairs(), {"again": "value"})
        server.close()


class Flags(unittest.TestCase):
    # FLG-01
    def test_bad_flags(self):
        for flags, status, text in ((["--no-such-flag"], 2, "flag provided but not defined: -no-such-flag"),
                                    (["--heartbeat-interval=x"], 2, "invalid value"),
                                    (["--election-timeout=10"], 1, "--election-timeout"),
                                    (["stray"], 1, "is not a valid flag"),
                                    (["--listen-client-urls=http://example.com:1"], 1, "expected IP in URL"),
                                    (["--initial-cluster=other=http://127.0.0.1:1"], 1, "couldn't find local name")):
            with tempfile.TemporaryDirectory(prefix="holdfast-e2e-") as directory:
                ran = subprocess.run([harness.HOLDFAST, "--data-dir", os.path.join(directory, "d"), *flags],
                                     capture_output=True, text=True, timeout=30)
                self.assertEqual(ran.returncode, status, (flags, ran.stderr))
                self.assertIn(text, ran.stderr)
                self.assertFalse(os.path.exists(os.path.join(directory, "d", "member", "wal")))

    # FLG-12: the server couldn't accept connections.
    def test_too_few_files(self):
        for files, threads in (150, 0), (32, 8), (200, 64):
            with tempfile.TemporaryDirectory(prefix="holdfast-e2e-") as directory:
                ran = subprocess.run(["prlimit", f"--nofile={files}", harness.HOLDFAST, f"--io-threads={threads}",
                                      "--data-dir", os.path.join(directory, "d")], capture_output=True, text=True, timeout=30)
                self.assertEqual(ran.returncode, 1, ran.stderr)
                self.assertIn("file descriptor limit of etcd process is too low; please set higher", ran.stderr)
                self.assertFalse(os.path.exists(os.path.join(directory, "d", "member", "wal")))

    @unittest.skipUnless(rpc.available, "protoc or grpcio is not installed")
    def test_nested_request_with_a_small_stack(self):
        server = harness.Server(harness.HOLDFAST)
        self.addCleanup(server.close)
        server.prefix = ["prlimit", "--stack=262144"]
        server.start()
        for depth in 45, 100, 1000, 4000:
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.client_port, timeout=60)) as connection:
                connection.request("POST", "/v3/kv/txn", '{"success":[{"request_txn":' * depth + "{}" + "}]}" * depth)
                self.assertIn(connection.getresponse().status, (200, 400))
        txn = b""
        for tag in b"\x22\x12" * 4999:  # as deep as Go parses
            txn = bytes([tag, len(txn) & 127 | 128, len(txn) >> 7 & 127 | 128, len(txn) >> 14]) + txn
        with contextlib.closing(rpc.Client(f"127.0.0.1:{server.client_port}")) as client:
            self.assertRaisesRegex(rpc.grpc.RpcError, "cannot parse", client.channel.unary_unary("/etcdserverpb.KV/Txn"), txn, 60)

    # TLS-13
    @unittest.skipUnless(network.may_make_networks(), "only root can mount a file system")
    def test_log_in_the_journal(self):
        server = harness.Server(harness.HOLDFAST, "--log-outputs=systemd/journal")
        self.addCleanup(server.close)
        server.prefix = ["unshare", "--mount", "sh", "-c", f'mount --bind {server.folder} /run && exec "$@"', "sh"]
        with self.assertRaisesRegex(RuntimeError, "can't find journal"):
            server.start()
        os.makedirs(f"{server.folder}/systemd/journal")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
            journal.bind(f"{server.folder}/systemd/journal/socket")
            journal.settimeout(60)
            server.launch()
            while b"ready to serve client requests" not in (entry := journal.recv(65536)):
                pass
        self.assertRegex(entry, rb'\APRIORITY=6\nSYSLOG_IDENTIFIER=holdfast\nMESSAGE={"level":"info",.*}\n\Z')
        server.stop()
        self.assertIn('"level":"info"', server.log())  # without the journal, the server log goes to standard error

    # F-029
    @unittest.skipUnless(os.geteuid() == 0 and harness.have("setpriv"), "only root can start a server as another user")
    def test_locked_memory(self):
        server = harness.Server(harness.HOLDFAST, "--memory-mlock")
        self.addCleanup(server.close)
        server.start()
        with open(f"/proc/{server.process.pid}/status") as status:
            locked = next(line.split()[1] for line in status if line.startswith("VmLck"))
        self.assertGreater(int(locked), 0)
        server.kill()
        # Another user has a limit, and would run into it later.
        os.chmod(server.folder, 0o755)
        subprocess.run(["chown", "-R", "nobody:nogroup", os.path.join(server.folder, "data")], check=True)
        server.binary = shutil.copy(harness.HOLDFAST, server.folder)
        server.prefix = ["prlimit", "--memlock=65536", *as_nobody(server)]
        with self.assertRaisesRegex(RuntimeError, "--memory-mlock: cannot lock memory.*LimitMEMLOCK"):
            server.start()

    # OPS-15
    def test_warns_when_file_descriptors_run_low(self):
        inherited = [os.open("/dev/null", os.O_RDONLY) for _ in range(240)]
        self.addCleanup(lambda: [os.close(f) for f in inherited])
        server = harness.Server(harness.HOLDFAST)
        self.addCleanup(server.close)
        server.prefix, server.inherited = ["prlimit", "--nofile=300"], inherited
        server.start()
        harness_wait(lambda: "80% of file descriptors are used" in server.log(), 20, server.log)

    # OPS-16
    def test_quota_is_logged(self):
        for quota, text in ((0, '"msg":"enabled backend quota with default value","quota-name":"v3-applier",'
                                '"quota-size-bytes":2147483648,"quota-size":"2.1 GB"'),
                            (-1, '"msg":"disabled backend quota"'),
                            (30 << 30, '"quota-size":"32 GB"')):
            server = harness.Server(harness.HOLDFAST, f"--quota-backend-bytes={quota}")
            self.addCleanup(server.close)
            server.start()
            harness_wait(lambda: text in server.log(), 20, server.log)
            server.close()

"""Runs the static binaries on hosts that offer little: seccomp filters, limited address space, and full volumes
(docs/decisions/0128)."""
import contextlib
import fcntl
import itertools
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

import harness
import rpc
from cluster_harness import Cluster, harness_wait

# The allow list that docs/hosts.md publishes.
REQUIRED = re.search(r"```text\n(accept .*?)```", (harness.reference_etcd.ROOT / "docs/hosts.md").read_text(), re.S)[1].split()


def under_filter(default, *rules):
    """Returns the words that run a command under a filter. The arguments are expressions for pyseccomp."""
    lines = ["import errno, mmap, os, sys", "from pyseccomp import *", f"f = SyscallFilter({default})",
             *(f"f.add_rule({rule})" for rule in rules), "f.load()", "os.execv(sys.argv[1], sys.argv[1:])"]
    return [sys.executable, "-c", "\n".join(lines)]


def ctl(member, *words):
    done = subprocess.run([harness.CTL, f"--endpoints={member.url}", "--command-timeout=60s", *words], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr + member.log()
    return done.stdout


class Case(unittest.TestCase):
    def create(self, size, *flags):
        harness.require(rpc.available and os.geteuid() == 0, "needs root and grpcio")
        self.cluster = Cluster(*[harness.HOLDFAST] * size, flags=flags)
        self.addCleanup(self.cluster.close)
        return self.cluster.members

    def fill(self, member, keys):
        with contextlib.closing(rpc.Client(f"127.0.0.1:{member.client_port}")) as client:
            for n in range(keys):
                client.Put(key=b"k%d" % n, value=b"v" * 9000)


class Sandboxes(Case):
    def run_scenarios(self, prefix):
        members = self.create(3, "--snapshot-count=20", "--snapshot-catchup-entries=5", "--peer-auto-tls", "--bcrypt-cost=4",
                              "--backup-unencrypted", "--enable-pprof", "--election-timeout=2000")
        self.cluster.flags.append(f"--backup-url={self.cluster.folder}/backup")
        os.mkdir(f"{self.cluster.folder}/backup")
        for member in members:
            member.prefix, member.scheme, member.flags = prefix, "https", [f"--audit-log={member.data_dir}.audit"]
        self.cluster.start()
        leader, absent = self.cluster.leader(), self.cluster.followers()[0]
        ctl(leader, "backup", "snapshot")
        absent.kill()
        self.fill(leader, 200)
        absent.start().wait_ready()
        self.assertGreater(absent.metric("etcd_network_snapshot_receive_success"), 0)
        for command in (("compaction", "--physical", "100"), ("defrag",), ("scrub",), ("lease", "grant", "1"), ("user", "add", "a:b"),
                        ("snapshot", "save", absent.data_dir + ".db")):
            ctl(absent, *command)
        subprocess.run([harness.CTL, f"--endpoints={leader.url}", "doctor"], capture_output=True)  # its findings depend on the machine
        self.assertEqual(absent.get("k1"), "v" * 9000)
        self.cluster.assert_equal_hashes(self)
        for member in members:
            self.assertTrue(member.running(), member.log())
            member.stop()
            self.assertTrue(member.has_said('"stopped"'), member.log())

    def test_filter_that_kills_for_any_undocumented_call(self):
        self.run_scenarios(under_filter("KILL_PROCESS", *(f"ALLOW, '{name}'" for name in REQUIRED)))

    def test_filter_of_an_old_container_runtime(self):
        newer = "clone3", "close_range", "epoll_pwait2", "faccessat2", "openat2", "rseq", "statx", "mincore", "setpriority"
        self.run_scenarios(under_filter("ALLOW", *(f"ERRNO(errno.EPERM), '{name}'" for name in newer)))

    def test_kernel_without_getrandom_and_open_file_description_locks(self):
        prefix = under_filter("ALLOW", "ERRNO(errno.ENOSYS), 'getrandom'",
                              *(f"ERRNO(errno.EPERM), 'fcntl', Arg(1, EQ, {command})" for command in (fcntl.F_OFD_GETLK, fcntl.F_OFD_SETLK)))
        self.run_scenarios(prefix)
        subprocess.run([*prefix, harness.UTL, "certs", "create", f"--dir={self.cluster.folder}/certs", "--members=m1=127.0.0.1"], check=True)
        self.cluster.members[1].prefix = []
        for member in [each.start() for each in self.cluster.members[:2]]:
            member.wait_ready()
            for tool_prefix, command in itertools.product((prefix, []), (["recover"], ["defrag", "--data-dir"])):
                done = subprocess.run([*tool_prefix, harness.UTL, *command, member.data_dir], stdin=subprocess.DEVNULL, capture_output=True,
                                      text=True)
                self.assertIn("another process", done.stdout + done.stderr)

    def test_file_system_without_writable_maps_and_preallocation(self):
        self.run_scenarios(under_filter("ALLOW", "ERRNO(errno.EOPNOTSUPP), 'fallocate'",
                                        "ERRNO(errno.EINVAL), 'mmap', Arg(2, EQ, 3), Arg(3, EQ, mmap.MAP_SHARED)"))

    def test_least_address_space(self):
        member, = self.create(1)
        member.prefix = ["prlimit", f"--as={9 << 30}"]
        mebibytes = int(re.search(r"raise it to (\d+) MiB", member.start_in_vain())[1])
        self.run_scenarios(["prlimit", f"--as={mebibytes << 20}"])

    def test_stalled_downloads_do_not_use_up_the_address_space(self):
        for member in self.create(3, "--snapshot-count=20", "--snapshot-catchup-entries=5", "--election-timeout=5000", "--limit-snapshot-pause=1"):
            member.prefix = ["prlimit", f"--as={10 << 30}"]
        self.cluster.start()
        leader, follower = self.cluster.leader(), self.cluster.followers()[0]
        self.fill(leader, 1000)
        downloads = []
        for number in range(2):  # each keeps the memory map of a replaced database
            client = rpc.Client(f"127.0.0.1:{follower.client_port}", **{"grpc.http2.bdp_probe": 0, "connection": number})
            self.addCleanup(client.close)
            downloads.append(client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b""))
            next(downloads[-1])
            ctl(follower, "defrag")
        before = follower.metric("etcd_network_snapshot_receive_success")
        follower.pause()
        subprocess.run([harness.BENCH, "put", f"--endpoint={leader.url}", "--value-size=500000", "--requests=400", "--connections=1", "--streams=1",
                        "--key-space=1", "--timeout=60s"], check=True, capture_output=True)
        follower.resume()
        self.cluster.assert_equal_hashes(self)
        self.assertGreater(follower.metric("etcd_network_snapshot_receive_success"), before)


class FullVolumes(Case):
    def check(self, *mkfs):
        member, = self.create(1)
        harness.require(harness.have(mkfs[0]) and os.path.exists("/dev/loop-control"), f"needs {mkfs[0]} and loop devices")
        outside = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        with open(outside / "image", "w") as image:
            image.truncate(450 << 20)
        os.mkdir(member.data_dir, 0o700)
        subprocess.run([*mkfs, "-q", image.name], check=True)
        subprocess.run(["mount", "-o", "loop", image.name, member.data_dir], check=True)
        self.addCleanup(subprocess.run, ["umount", "--lazy", member.data_dir])
        self.cluster.start()
        self.fill(member, 1000)
        for first in 1, 2, 3:
            subprocess.run("for i in 1 2 3; do cat /dev/zero >>other; sync -f .; done", shell=True, cwd=member.data_dir, capture_output=True)
            harness_wait(lambda: "NOSPACE" in ctl(member, "alarm", "list"), 60, member.log)
            for second in range(10):
                self.assertEqual(ctl(member, "del", f"k{first}{second}", "--prefix"), "11\n")
            ctl(member, "compaction", "--physical", str(member.hash_kv()[1]))
            ctl(member, "snapshot", "save", outside / "snapshot")
            member.kill()
            member.start().wait_ready()
            self.assertEqual((member.get(f"k{first}0"), member.get("k9")), ("", "v" * 9000))

    def test_ext4(self):
        self.check("mkfs.ext4", "-m0")

    def test_xfs(self):
        self.check("mkfs.xfs")

    def test_btrfs(self):
        self.check("mkfs.btrfs")

"""Runs `holdfastutl recover` on what is left of real clusters. test/member/recovery tries random failures."""
import glob
import os
import pathlib
import shutil
import subprocess
import unittest

import harness
from cluster_harness import Cluster
from corruption_test import WRITTEN, alter
from restore_test import UTL, digests


def recover(*arguments, answer=""):
    return subprocess.run([UTL, "recover", *arguments], input=answer, capture_output=True, text=True, timeout=120)


class Recover(unittest.TestCase):
    def cluster(self, *binaries, flags=()):
        cluster = Cluster(*binaries, flags=flags)
        self.addCleanup(cluster.close)
        return cluster.start()

    def wreck(self, member):
        """Kills the member and moves its directory aside. Returns the new path."""
        member.kill()
        return shutil.move(member.data_dir, member.data_dir + ".old")

    def test_the_best_directory_becomes_a_new_cluster(self):
        cluster = self.cluster(*[harness.HOLDFAST] * 3)
        behind, lost = cluster.followers()
        best, = set(cluster.members) - {behind, lost}
        old_cluster = best.status()["header"]["cluster_id"]
        lease = best.etcdctl("lease", "grant", "1000").stdout.split()[1]
        best.etcdctl("put", "first", "1", f"--lease={lease}")
        directories = [self.wreck(behind)]
        best.wait_ready().put("second", "2")
        self.assertIn("in use", recover(best.data_dir, f"--data-dir={behind.data_dir}").stderr)
        directories.append(self.wreck(best))
        marker = directories[0] + "/member/lacks-entries"
        open(marker, "w").close()
        result = recover(*directories, f"--data-dir={best.data_dir}", "--dry-run")
        self.assertIn("that member doesn't vote", result.stdout)
        self.assertNotIn("That is a majority", result.stdout)
        os.remove(marker)
        before = [digests(directory) for directory in directories]
        arguments = [*directories, f"--data-dir={best.data_dir}"]

        for more, response, code in ([], "no\n", 1), ([], "", 1), (["--dry-run"], "yes\n", 0):
            result = recover(*arguments, *more, answer=response)
            self.assertEqual(result.returncode, code, result.stderr)
            self.assertFalse(os.path.exists(best.data_dir))
        result = recover(*arguments, answer="yes\n")
        self.assertEqual(result.returncode, 0, result.stderr)
        for text in f"The best directory is {directories[1]}.", "2 keys as of revision 3", "That is a majority":
            self.assertIn(text, result.stdout)
        self.assertEqual([digests(directory) for directory in directories], before)
        self.assertIn("isn't empty", recover(*arguments, "--yes").stderr)

        best.start().wait_ready()  # while a member of the old cluster still runs
        self.assertEqual([best.get("first"), best.get("second")], ["1", "2"])
        self.assertIn("first", best.etcdctl("lease", "timetolive", lease, "--keys").stdout)
        header = best.status()["header"]
        self.assertIn(f"revision {header['revision']}", result.stdout.replace(",", ""))
        self.assertGreater(header["revision"], 1_000_000_003)
        self.assertNotEqual(header["cluster_id"], old_cluster)
        self.assertIn("compacted", best.etcdctl("get", "first", "--rev=3", check=False).stderr)
        best.put("third", "3")
        best.stop()
        self.assertIn("different clusters", recover(*directories, best.data_dir, f"--data-dir={behind.data_dir}").stderr)

    def test_a_majority_of_older_copies_must_not_start(self):
        cluster = self.cluster(*[harness.HOLDFAST] * 3)
        for member in cluster.members:
            member.kill()
            shutil.copytree(member.data_dir, member.data_dir + ".copy")
            member.start().wait_ready()
        leader = cluster.leader()
        copies = [member.data_dir + ".copy" for member in cluster.followers()]
        leader.put("acknowledged", "1")
        leader.stop()
        for member in cluster.members:
            member.kill()

        def advice(*directories):
            return recover(*directories, f"--data-dir={leader.data_dir}.new", "--dry-run").stdout
        text = advice(*(member.data_dir for member in cluster.members), leader.data_dir + ".copy")
        self.assertIn("nothing is lost", text)
        self.assertNotRegex(text, r"can start, in .*\.copy")
        for has_database in True, False:
            if not has_database:
                os.remove(leader.data_dir + "/member/snap/db")
            self.assertRegex(text := advice(leader.data_dir, *copies), r"\.copy, .*\.copy lack committed entries")
            self.assertNotIn("nothing is lost", text)
        # A backup doesn't stand in for the newer directory of its member.
        self.assertNotIn("nothing is lost", advice(leader.data_dir, leader.data_dir + ".copy", copies[0]))
        with open(glob.glob(leader.data_dir + "/member/wal/*.wal")[0], "r+b") as log:
            log.seek(4096)
            log.write(b"damage" * 3000)  # the parity, and the first records after it
        self.assertIn("missing or corrupt", advice(leader.data_dir, leader.data_dir + ".copy", copies[0]))

    def test_a_script_does_not_give_up_committed_entries(self):
        member, = self.cluster(harness.HOLDFAST, flags=["--snapshot-count=5"]).members
        member.stop()
        behind = shutil.copytree(member.data_dir, member.data_dir + ".copy")
        member.start().wait_ready().put("damaged", WRITTEN.decode())
        for number in range(20):
            member.put(f"key{number}", "value")
        member.stop()
        database = pathlib.Path(member.data_dir, "member/snap/db")
        database.write_bytes(database.read_bytes().replace(WRITTEN, WRITTEN[::-1]))
        arguments = member.data_dir, behind, f"--data-dir={member.data_dir}.new", "--yes"
        self.assertIn("- 21 keys", recover(*arguments, "--dry-run").stdout)  # the WAL still has the value
        log, = pathlib.Path(member.data_dir).glob("member/wal/*.wal")
        log.write_bytes(log.read_bytes().replace(WRITTEN, WRITTEN[::-1]))
        refused = recover(*arguments)
        self.assertIn("committed entries would be lost", refused.stderr, refused.stdout)
        self.assertIn("With --drop-damaged", refused.stdout)
        self.assertNotIn("try that first", refused.stdout)
        self.assertIn("are the same directory", recover(behind + "/", *arguments).stderr)
        self.assertRegex(recover(*arguments, "--drop-damaged").stdout, "(?s)- 20 keys.*The cluster is created")

    def test_copies_are_compared(self):
        cluster = self.cluster(*[harness.HOLDFAST] * 3)
        first, second, third = cluster.members
        first.put("key", WRITTEN.decode())
        for member in (third, second, first):  # the first has the longest log
            member.get("key", "--consistency=s") or member.get("key")
            member.stop()
        alter(first)
        alter(second, WRITTEN, WRITTEN)
        new = f"--data-dir={cluster.folder}/new"
        undecided = recover(first.data_dir, second.data_dir, new, "--yes")
        self.assertIn("may have wrong values", undecided.stderr)
        self.assertNotIn("nothing is lost", undecided.stdout)
        alter(third, WRITTEN, WRITTEN)
        result = recover(first.data_dir, second.data_dir, third.data_dir, new, "--yes", "--name=m1",
                         f"--initial-advertise-peer-urls={first.peer_url}")
        self.assertIn(f"{first.data_dir} differs in 1, first at revision 2. It fails a checksum or disagrees", result.stdout, result.stderr)
        self.assertRegex(result.stdout, r"last written at 20\d\d-")
        self.assertEqual(first.start(new).wait_ready().get("key"), WRITTEN.decode())

    def test_directories_of_an_earlier_cluster(self):
        member, = self.cluster(harness.HOLDFAST).members
        for value in ("old", "older"):
            member.put("key", value)
        old = self.wreck(member)
        member.start().wait_ready().put("key", "current")
        member.kill()
        new = f"--data-dir={member.data_dir}.new"
        self.assertIn("an earlier cluster", recover(old, member.data_dir, new, "--yes").stderr)
        inner = shutil.move(member.data_dir, old)
        self.assertIn(f"contains another data directory, {inner}", recover(old, new, "--yes").stderr)

    def test_a_read_only_mount(self):
        harness.require(subprocess.run(["unshare", "--mount", "true"]).returncode == 0, "mount namespaces can't be made here")
        member, = self.cluster(harness.HOLDFAST).members
        member.put("key", "value")
        old = self.wreck(member)
        subprocess.run(["unshare", "--mount", "sh", "-ec", 'mount --bind -o ro "$1" "$1"; "$0" recover "$1" --data-dir="$2" --yes',
                        UTL, old, member.data_dir], check=True, capture_output=True)
        self.assertEqual(member.start().wait_ready().get("key"), "value")

    def test_damage(self):
        member, = self.cluster(harness.HOLDFAST).members
        for number in range(5):
            member.put(f"key{number}", "x" * 1500)
        member.stop()
        old = self.wreck(member)

        def overwrite(path, start):
            with open(path, "r+b") as f:
                f.seek(start)
                f.write(b"\xaa" * min(os.path.getsize(path) - start, 1 << 20))

        database = "member/snap/db"
        for number, (damage, text) in enumerate([
                (lambda d: os.remove(d / database), "The database can't be used"),
                (lambda d: overwrite(d / database, 2 * os.sysconf("SC_PAGE_SIZE")), "The database can't be used"),
                (lambda d: overwrite(next(d.glob("member/wal/*.wal")), 1000), "The WAL can't be used"),
                (lambda d: shutil.rmtree(d / "member/wal"), "The WAL can't be used")]):
            with self.subTest(number):
                copy = pathlib.Path(shutil.copytree(old, f"{old}{number}", ignore=shutil.ignore_patterns("*.tmp")))
                damage(copy)
                result = recover(copy, f"--data-dir={member.data_dir}", "--dry-run")
                self.assertIn(text, result.stdout, result.stderr)
                self.assertIn("5 keys as of revision 6", result.stdout, result.stderr)
        self.assertIn("isn't the data directory", recover(old + "-typo", f"--data-dir={member.data_dir}").stderr)

    def test_directories_of_etcd(self):
        harness.require(harness.have("etcd"), "etcd is not installed")
        for binary in filter(None, ["etcd", harness.ETCD_37]):
            with self.subTest(binary):
                member, = self.cluster(binary, flags=["--snapshot-count=3"]).members
                for number in range(6):
                    member.put("key", str(number))
                result = recover(self.wreck(member), f"--data-dir={member.data_dir}", "--yes")
                self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
                member.binary = harness.HOLDFAST
                self.assertEqual(member.start().wait_ready().get("key"), "5")

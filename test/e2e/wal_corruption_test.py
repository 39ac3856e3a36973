"""Corrupts the WALs of stopped members. Startup, both check commands, doctor, `recover` and `migrate` must agree about
them, and none may take a hole for the end of the log (docs/decisions/0115)."""
import glob
import os
import pathlib
import shutil
import subprocess

import harness
from disk_faults_test import SECTOR_BYTES, zero_around
from monitor_case import MonitorCase, ctl, post, put
from restore_test import digests

KEYS = 30
UNCOMMITTED = "--backend-batch-interval=1h"  # after a kill, only the WAL has the keys


def value_of(number):
    """A sector around the mark lies within this value."""
    return "x" * SECTOR_BYTES + f"<mark {number}>" + "x" * SECTOR_BYTES


def fill(member):
    for number in range(KEYS):
        put(member, f"k{number:02}", value_of(number))
    return member


def segments(member):
    return sorted(pathlib.Path(member.data_dir).glob("member/wal/*.wal"))


def zero_entry(member, number):
    mark = b"<mark %d>" % number
    zero_around(next(path for path in segments(member) if mark in path.read_bytes()), mark, SECTOR_BYTES)


def lose_end(member, number):
    path = segments(member)[-1]
    os.truncate(path, path.read_bytes().index(b"<mark %d>" % number))


class WalCase(MonitorCase):
    def expect(self, status, pattern, *command):
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=1800)
        print(done.stdout)
        self.assertEqual(done.returncode, status, done.stdout)
        self.assertRegex(done.stdout, "(?s)" + pattern)

    def assert_keys(self, member, count=KEYS):
        self.assertEqual(member.wait_ready().get("k", "--prefix").splitlines(), [value_of(n) for n in range(count)])


class WalCorruption(WalCase):
    def killed(self, size):
        cluster = self.new_cluster(size, UNCOMMITTED).start()
        for member in cluster.members:
            post(member, "maintenance/hash")  # commits the membership
        fill(cluster.leader())
        for member in cluster.members:
            self.assert_keys(member)
        for member in cluster.members:
            member.kill()
        return cluster.members

    def check(self, member, starts, pattern):
        before = digests(member.data_dir)
        self.expect(1, "WAL: can't be used.*" + pattern, harness.UTL, "check", member.data_dir)
        self.expect(0 if starts else 1, pattern, harness.HOLDFAST, "check", *member.command()[1:])
        self.assertEqual(digests(member.data_dir), before)

    def recover(self, status, pattern, members, *flags, keys=KEYS):
        first, directories = members[0], [member.data_dir for member in members]
        new, before = first.data_dir + ".new", [digests(directory) for directory in directories]
        self.expect(status, pattern, harness.UTL, "recover", *directories, "--yes", f"--data-dir={new}", *flags,
                    f"--name={first.name}", f"--initial-advertise-peer-urls={first.peer_url}")
        self.assertEqual([digests(directory) for directory in directories], before)
        self.assertEqual(os.path.exists(new), status == 0)
        if status == 0:
            self.assert_keys(first.start(f"--data-dir={new}"), keys)
            first.stop()
            shutil.rmtree(new)

    def test_three_wals_with_different_holes(self):
        members = first, *others = self.killed(3)
        for member, holes in zip(members, [(5, 10), (10, 15), (15, 5)]):
            for number in holes:
                zero_entry(member, number)
        self.recover(0, f"{KEYS} keys", members)
        self.recover(1, r"entry \d+: no directory has.*k11.*k29.*--drop-damaged", members[:2])
        self.recover(0, "10 keys", members[:2], "--drop-damaged", keys=10)
        self.check(first, True, "would repair its WAL once a Holdfast member")
        first.start()
        self.eventually(lambda: " ".join(ctl(first, "doctor", "--command-timeout=2s").stdout.split()),
                        lambda text: "waiting to repair the WAL: no reachable member" in text and "even corrupt ones" in text)
        for member in others:
            member.start()
        for member in members:
            self.assert_keys(member)
        self.assertEqual(ctl(first, "doctor", "-w", "json").stdout.count('"repaired-wal"'), 3)

    def test_a_lost_end_and_a_lost_header(self):
        members = first, second, _ = self.killed(3)
        lose_end(first, 5)
        with open(segments(second)[0], "r+b") as log:
            log.write(bytes(SECTOR_BYTES))
        self.check(first, True, "would repair its WAL once every other voter")
        self.recover(0, f"{KEYS} keys", members)
        self.recover(1, "the end of the WAL of .*m1 is lost", members[:2])

    def lagging(self):
        """Returns a cluster's members, and a command that writes. The first one is stopped, and lags by more than a repair fetches."""
        members = first, *others = self.killed(3)
        first.prefix = ["env", "HOLDFAST_TEST_THRESHOLDS=small"]
        for member in others:
            member.prefix = first.prefix
            member.start()
        write = [harness.BENCH, "put", f"--endpoint=127.0.0.1:{others[0].wait_ready().client_port}", "--value-size=50000", "--timeout=60s"]
        subprocess.run([*write, "--requests=200", "--streams=2"], check=True)  # more at once time out on a busy machine
        return members, write

    def test_a_repair_downloads_the_database_once_although_clients_write(self):
        (first, *_), write = self.lagging()
        lose_end(first, 5)
        with subprocess.Popen([*write, "--requests=10000"]) as writer:
            first.start()
            self.eventually(lambda: first.has_said("repaired the WAL"), bool)
            writer.kill()
        self.assertEqual(first.times_said("fetching the database"), 1)

    def test_a_single_member_names_recover(self):
        for harm, loss in (zero_entry, "no directory has"), (lose_end, "the end of the WAL"):
            member, = self.killed(1)
            harm(member, 5)
            self.check(member, False, "no other member.*holdfastutl recover")
            self.assertIn(f"holdfastutl recover {member.data_dir}", member.start_in_vain())
            before = digests(member.data_dir + "/member/wal")
            self.expect(1, "Nothing was migrated", harness.UTL, "migrate", "--data-dir", member.data_dir)
            self.assertEqual(digests(member.data_dir + "/member/wal"), before)
            self.recover(1, loss + ".*--drop-damaged", [member])
            self.recover(0, loss, [member], "--drop-damaged", keys=5)

    def test_corruption_in_an_old_segment_loses_nothing(self):
        member = fill(self.single("--snapshot-count=5"))
        while len(segments(member)) == 1:
            member.etcdctl("put", "large", stdin="x" * 1_400_000)
        fill(member)
        zero_entry(member, 5)
        self.expect(1, "holdfastctl scrub", harness.UTL, "check", member.data_dir)
        member.stop()
        self.check(member, True, "would repair its WAL by itself")
        self.recover(0, f"{KEYS + 1} keys", [member])
        self.assert_keys(member.start())
        self.assertTrue(glob.glob(member.data_dir + "/member/wal/*.replaced"))
        self.eventually(lambda: glob.glob(member.data_dir + "/member/wal/*.replaced"), lambda left: not left)  # after a scrub

    def test_the_tools_distrust_a_diverged_database(self):
        member, = self.killed(1)
        open(member.data_dir + "/member/snap/db.diverged", "w").close()
        self.expect(1, "differs from that of the other members", harness.UTL, "check", member.data_dir)
        self.recover(0, f"{KEYS} keys", [member])  # from the WAL alone
        shutil.rmtree(member.data_dir + "/member/wal")
        self.recover(1, "may have wrong values", [member])

    def test_a_takeover_does_not_truncate_a_corrupt_wal(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        member, = self.new_cluster(1, UNCOMMITTED).members
        member.binary = harness.ETCD_37
        fill(member.start().wait_ready()).kill()
        zero_entry(member, 5)
        member.binary = harness.HOLDFAST
        before = digests(member.data_dir)
        self.assertIn("is corrupt", member.start_in_vain())
        self.assertEqual(digests(member.data_dir), before)
        self.recover(0, "no directory has", [member], "--drop-damaged", keys=5)

    def roll_back(self, etcd):
        can_serve = harness.version_of(etcd) >= (3, 7)  # an older one reads the WAL, then rejects the cluster version
        member, = self.new_cluster(1).members
        member.binary = etcd
        member.start().wait_ready().stop()
        member.binary = harness.HOLDFAST
        fill(member.start().wait_ready())
        for is_rewritten in False, True:
            member.stop()
            if is_rewritten:
                zero_entry(member, 5)
                old = {path: path.read_bytes() for path in segments(member)}
                member.start().wait_ready().stop()
                for path, contents in old.items():
                    path.write_bytes(contents)  # as after a crash during the repair
            self.expect(0, "is now in etcd's format", harness.UTL, "migrate", "--data-dir", member.data_dir)
            self.assertEqual(len(segments(member)), 1 if is_rewritten else 2, "parity begins in a new segment")
            self.assertFalse(os.path.exists(member.data_dir + "/member/wal-witness"))
            member.binary = etcd
            if can_serve:
                self.assert_keys(member.start())
                member.put("from-etcd", str(is_rewritten))
                member.kill()
            else:
                log = subprocess.run(member.command(), capture_output=True, text=True, timeout=120).stderr
                self.assertRegex(log, r"(?s)restarting (local )?member.*commit.index\W+\d\d.*downgrade")
            member.binary = harness.HOLDFAST
            self.assert_keys(member.start())
            self.assertEqual(member.get("from-etcd"), str(is_rewritten) if can_serve else "")
            self.expect(0, "no corruption found", harness.CTL, "--endpoints", member.url, "scrub")

    def test_rollback_to_etcd_37(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        self.roll_back(harness.ETCD_37)

    def test_debians_etcd_reads_the_wal(self):
        harness.require(harness.have("etcd"), "etcd is not installed")
        self.roll_back(shutil.which("etcd"))

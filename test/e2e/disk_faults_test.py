"""Corrupts the database of a member. No response and no backup may be wrong, and the member must repair itself from the
others, or say what to do (docs/corruption.md)."""
import collections
import contextlib
import json
import mmap
import os
import pathlib
import random
import re
import shutil
import struct
import subprocess
import threading
import time
import unittest

import harness
import rpc
from cluster_harness import Cluster, harness_wait
from restore_test import digests

KEYS, PAGE_BYTES, SECTOR_BYTES = 2000, 4096, 512
BRANCH_PAGE, OVERFLOW_PAGE = 1, 4
LAST_PAGE_OFFSET = 136  # in a meta page
ALL = {"key": b"k", "range_end": b"l"}


def setUpModule():
    harness.require(rpc.available and harness.have("etcdctl"), "etcdctl, protoc or grpcio is not installed")


def value_of(number):
    return b"<value %05d>" % number * (500 if number % 50 == 0 else 20)


def database(member):
    return pathlib.Path(member.data_dir, "member/snap/db")


def connect(member):
    return contextlib.closing(rpc.Client(member.url.removeprefix("http://")))


def overwrite(member, text, by):
    """Overwrites the beginning of each copy of `text` in the database."""
    with open(database(member), "r+b") as file:
        contents, at = file.read(), -1
        assert text in contents
        while (at := contents.find(text, at + 1)) >= 0:
            os.pwrite(file.fileno(), by, at)


def zero_around(path, text, size):
    """Zeroes each aligned block of `size` bytes in which `text` begins."""
    with open(path, "r+b") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as contents:
        assert (at := contents.find(text)) >= 0
        while at >= 0:
            os.pwrite(file.fileno(), bytes(size), at - at % size)
            at = contents.find(text, at + 1)
        os.fsync(file.fileno())


def zero_page(member, text):
    zero_around(database(member), text, PAGE_BYTES)


def zero_pages(member, kind, unless=None):
    """Zeroes all pages of this kind that don't contain `unless`."""
    with open(database(member), "r+b") as file:
        numbers = [number for number, page in enumerate(iter(lambda: file.read(PAGE_BYTES), b""))
                   if struct.unpack_from("<Q2xH", page) == (number, kind) and not (unless and unless in page[:100])]
        for number in numbers:
            os.pwrite(file.fileno(), bytes(PAGE_BYTES), number * PAGE_BYTES)
    assert numbers


def zero_meta_pages(member):
    with open(database(member), "r+b") as file:
        file.write(bytes(2 * PAGE_BYTES))


def tool(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    return done.returncode, done.stdout or done.stderr


class Damage(unittest.TestCase):
    def start(self, members, *flags):
        """Returns the leader, whose database has all keys on its disk."""
        self.cluster = Cluster(*[harness.HOLDFAST] * members, flags=flags).start()
        self.addCleanup(self.cluster.close)
        leader = self.cluster.leader()
        with connect(leader) as client:
            for first in range(0, KEYS, 100):
                client.Txn(success=[{"request_put": {"key": b"k%05d" % n, "value": value_of(n)}}
                                    for n in range(first, first + 100)])
            client.Hash()  # commits
            client.Defragment()
        return leader

    def start_restored(self, members, flags=("--snapshot-count=5",)):
        """Like start(), but no WAL has the keys."""
        path = f"{self.start(1).data_dir}.db"
        self.assertEqual(tool(harness.CTL, "--endpoints", self.cluster.members[0].url, "snapshot", "save", path)[0], 0)
        self.cluster.members[0].stop()
        self.cluster = Cluster(*[harness.HOLDFAST] * members, flags=flags)
        self.addCleanup(self.cluster.close)
        peers = ",".join(f"{member.name}={member.peer_url}" for member in self.cluster.members)
        for member in self.cluster.members:
            status, output = tool(harness.UTL, "snapshot", "restore", path, f"--data-dir={member.data_dir}", f"--name={member.name}",
                                  f"--initial-cluster={peers}", f"--initial-advertise-peer-urls={member.peer_url}", "--bump-revision=0")
            self.assertEqual(status, 0, output)
        return self.cluster.start().leader()

    def reads_all(self, member):
        """Returns False if the member is unavailable. It must not return wrong data."""
        with connect(member) as client:
            try:
                values = [pair.value for pair in client.Range(**ALL).kvs]
            except rpc.grpc.RpcError as error:
                self.assertIn(error.code(), (rpc.grpc.StatusCode.UNAVAILABLE, rpc.grpc.StatusCode.DEADLINE_EXCEEDED))
                return False
        self.assertTrue(values == [value_of(n) for n in range(KEYS)], "a wrong answer")
        return True

    def backs_up(self, member):
        """Returns False if the backup is refused. Otherwise it must not be corrupt."""
        path = f"{self.cluster.folder}/backup.db"
        if tool(harness.CTL, "--endpoints", member.url, "snapshot", "save", "--consistency=s", path)[0] != 0:
            self.assertFalse(os.path.exists(path))
            return False
        status, output = tool(harness.UTL, "snapshot", "status", path)
        self.assertEqual(status, 0, output)
        contents = pathlib.Path(path).read_bytes()
        self.assertEqual([n for n in range(0, KEYS, 7) if value_of(n) not in contents], [])
        os.remove(path)
        return True

    def wait_for_repair(self, member):
        harness_wait(lambda: self.reads_all(member), 60, member.log, member)
        self.cluster.assert_equal_hashes(self)

    def assert_findings(self, member, counts):
        findings = json.loads(tool(harness.CTL, "--endpoints", member.url, "doctor", "-w", "json")[1])["findings"]
        for name, count in counts.items():
            self.assertEqual([finding["id"] for finding in findings].count(name), count, findings)

    def test_a_record_is_repaired_without_a_restart(self):
        member = self.start(3)
        overwrite(member, value_of(77), b"!")
        self.wait_for_repair(member)
        # The record can be read a moment before the repair is counted.
        harness_wait(lambda: member.metric('holdfast_backend_repairs_total{kind="record"}') >= 1, 30, member.log)
        self.assertFalse(member.has_said("; restarting"))
        self.assert_findings(member, {"repaired-database": 1})

    def test_a_damaged_page_is_rebuilt_without_a_restart(self):
        member = self.start(3)
        overwrite(member, value_of(77), bytes(SECTOR_BYTES))
        self.wait_for_repair(member)
        harness_wait(lambda: member.metric('holdfast_backend_repairs_total{kind="page"}') == 1, 30, member.log)
        self.assertEqual(member.metric('holdfast_backend_repairs_total{kind="database"}'), 0)
        self.assertFalse(member.has_said("; restarting"))
        self.assert_findings(member, {"repaired-database": 1})

    def test_a_database_without_meta_pages_is_fetched_at_the_start(self):
        member = self.start(3)
        identity = member.id()
        member.kill()
        zero_meta_pages(member)
        self.assertEqual(tool(harness.UTL, "check", member.data_dir)[0], 1)
        self.wait_for_repair(member.start())
        self.assertEqual(member.metric('holdfast_backend_repairs_total{kind="database"}'), 1)
        self.assertEqual(member.id(), identity)
        self.assertTrue(database(member).with_suffix(".damaged").exists())

    def test_a_database_without_meta_pages_donates_its_records(self):
        self.start_restored(2)
        first, second = self.cluster.members
        first.stop(), second.stop()
        zero_meta_pages(first)
        zero_page(second, value_of(77))
        self.assertIn(f"{KEYS} keys", self.recover(first.data_dir)[1])
        self.cluster.start()
        for member in first, second:
            self.wait_for_repair(member)

    def test_a_single_member_names_the_key_and_serves_the_others(self):
        member = self.start(1)
        overwrite(member, value_of(77), b"!")
        with connect(member) as client:  # applying these would stop the member, which has detected no corruption yet
            for call in (lambda: client.Put(key=b"k00077", ignore_lease=True), lambda: client.Put(key=b"k00077", ignore_value=True),
                         *(lambda keys=keys: client.Txn(compare=[{**keys, "target": "VALUE", "result": "NOT_EQUAL", "value": b""}],
                                                        failure=[{"request_put": {"key": b"other"}}])
                           for keys in (ALL, {"key": b"k00077"}))):
                self.assertRaisesRegex(rpc.grpc.RpcError, "damaged", call)
        self.assertFalse(self.reads_all(member))
        self.assertFalse(self.backs_up(member))
        self.assertEqual(member.get("k00078"), value_of(78).decode())
        harness_wait(lambda: member.has_said('"key":"k00077"') and member.has_said("put or delete its key"), 30, member.log)
        self.assert_findings(member, {"damaged-database": 1, "repaired-database": 0})
        with connect(member) as client:
            client.Compact(revision=client.Put(key=b"k00077", value=value_of(77)).header.revision, physical=True)
        harness_wait(lambda: member.metric("holdfast_backend_damaged_records") == 0, 30, member.log)
        self.assertTrue(self.reads_all(member) and self.backs_up(member))

    def test_a_single_member_with_a_damaged_page_says_what_to_do(self):
        member = self.start(1)
        member.stop()
        overwrite(member, value_of(77), bytes(SECTOR_BYTES))
        member.start().wait_ready().wait_until_said("holdfastutl recover")
        self.assertEqual(member.get("k01234"), value_of(1234).decode())
        self.assertFalse(self.reads_all(member) or self.backs_up(member))

    def test_a_single_member_starts_with_a_damaged_value(self):
        member = self.start(1)
        member.stop()
        overwrite(member, value_of(77), b"!")
        member.start()
        self.assertEqual(member.get("k00078"), value_of(78).decode())
        self.assertFalse(self.reads_all(member))

    def test_members_with_different_damaged_values_start_and_repair_each_other(self):
        self.start(3)
        self.cluster.assert_equal_hashes(self)
        for member in self.cluster.members:
            member.stop()
        for number, member in enumerate(self.cluster.members):
            overwrite(member, value_of(number), b"!")
        self.cluster.start()
        for member in self.cluster.members:
            self.wait_for_repair(member)

    def test_a_leader_that_nobody_can_repair_hands_over(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        self.cluster = Cluster(harness.HOLDFAST, harness.ETCD_37, harness.ETCD_37).start()
        self.addCleanup(self.cluster.close)
        member = self.cluster.members[0]
        self.cluster.leader().etcdctl("move-leader", member.hex_id())
        with connect(member) as client:
            client.Put(key=b"k", value=value_of(77))
            client.Hash()  # commits
        overwrite(member, value_of(77), b"!")
        self.assertFalse(self.backs_up(member))
        harness_wait(lambda: not member.leads(), 60, member.log, member)

    def recover(self, *arguments):
        """Returns the exit status, and all that was printed."""
        done = subprocess.run([harness.UTL, "recover", "--dry-run", "--data-dir", f"{self.cluster.folder}/new", *arguments],
                              capture_output=True, text=True, timeout=120)
        return done.returncode, done.stdout + done.stderr

    def test_recover_takes_damaged_values_from_the_other_directories(self):
        self.start_restored(3)
        self.cluster.assert_equal_hashes(self)
        for number, member in enumerate(self.cluster.members):
            member.stop()
            overwrite(member, value_of(number), b"!")
        directories = [member.data_dir for member in self.cluster.members]
        self.assertEqual(self.recover(directories[0])[0], 1)
        for flags in [], ["--drop-damaged"]:
            status, output = self.recover(*directories[:2], *flags)
            self.assertEqual(status, 0, output)
            self.assertIn(f"{KEYS} keys", output)
            self.assertNotIn("These corrupt records", output)

    def test_recover_takes_lost_pages_from_directories_that_are_corrupt_elsewhere(self):
        leader = self.start_restored(3)
        with connect(leader) as client:
            client.LeaseGrant(ID=0x4142434445464748, TTL=1000)
            client.Put(key=b"k00000", value=value_of(0))  # a grant has no revision to wait for
        self.cluster.assert_equal_hashes(self)
        behind, other = self.cluster.followers()
        behind.stop()  # it keeps the deleted key
        with connect(leader) as client:
            client.Compact(revision=client.DeleteRange(key=b"k00078").header.revision, physical=True)
            for _ in range(12):
                client.Put(key=b"k00000", value=value_of(0))
        other.stop(), leader.stop()
        for member, number in (leader, 77), (other, 777), (behind, 1234):
            zero_page(member, value_of(number))
        for member in leader, other:
            overwrite(member, b"ABCDEFGH", b"B")
        directories = [member.data_dir for member in (leader, behind, other)]
        before = [digests(directory) for directory in directories]
        for given in directories, directories[:2]:
            status, output = self.recover(*given)
            self.assertEqual(status, 0, output)
            self.assertIn(f"{KEYS - 1} keys", output)
            self.assertNotIn("These corrupt records", output)
        self.assertEqual([digests(directory) for directory in directories], before)
        # A record without any copy must not cost the others.
        overwrite(behind, b"ABCDEFGH", b"B")
        status, output = self.recover(*directories[:2], "--drop-damaged", "--dry-run=false", "--yes")
        self.assertEqual(status, 0, output)
        self.assertIn('records of the bucket "lease";', output)
        with connect(leader.start(f"--data-dir={self.cluster.folder}/new").wait_ready()) as client:
            self.assertTrue([pair.value for pair in client.Range(**ALL).kvs] == [value_of(n) for n in range(KEYS) if n != 78], output)

    def test_recover_takes_records_from_below_another_directorys_lost_branch_pages(self):
        self.start_restored(2)
        first, second = self.cluster.members
        first.stop(), second.stop()
        for member, number in (first, 1234), (second, 77):
            zero_pages(member, BRANCH_PAGE), zero_page(member, value_of(number))
        status, output = self.recover(first.data_dir, second.data_dir)
        self.assertEqual(status, 0, output)
        self.assertIn(f"{KEYS} keys", output)

    def test_recover_replays_the_wal_if_no_database_has_a_value(self):
        member = self.start(1, "--snapshot-count=5")
        member.stop()
        zero_page(member, value_of(77))
        status, output = self.recover(member.data_dir, "--drop-damaged", "--dry-run=false", "--yes")
        self.assertEqual(status, 0, output)
        self.assertTrue(self.reads_all(member.start(f"--data-dir={self.cluster.folder}/new").wait_ready()))

    def test_recover_takes_a_value_from_the_put_that_matches_its_checksum(self):
        member = self.start_restored(1)
        right = b"the right value"
        wrong = (int.from_bytes(right, "little") ^ 0x105EC76F1).to_bytes(len(right), "little")  # has the same CRC-32C
        with connect(member) as client:
            client.Put(key=b"new", value=b"the first value")
            client.Txn(success=[{"request_put": {"key": b"new", "value": right}}], failure=[{"request_put": {"key": b"new", "value": wrong}}])
        member.stop()
        overwrite(member, right, b"T")
        status, output = self.recover(member.data_dir, "--dry-run=false", "--yes")
        self.assertEqual(status, 0, output)
        self.assertEqual(member.start(f"--data-dir={self.cluster.folder}/new").wait_ready().get("new"), right.decode())

    def test_recover_merges_corrupt_databases_that_differ_by_a_compaction(self):
        member = self.start_restored(1)
        with connect(member) as client:
            client.DeleteRange(key=b"k00076")
        member.stop()
        older = shutil.copytree(member.data_dir, member.data_dir + ".older")
        with connect(member.start().wait_ready()) as client:
            client.DeleteRange(key=b"k00075")  # after the compaction, neither database shows this
            client.Compact(revision=client.Put(key=b"k00078", value=value_of(79)).header.revision, physical=True)
        member.stop()
        zero_page(member, value_of(77))
        zero_pages(member, OVERFLOW_PAGE, unless=b"<value")  # the index snapshot
        zero_around(f"{older}/member/snap/db", b"consistent_index", PAGE_BYTES)
        status, output = self.recover(member.data_dir, older)
        self.assertEqual(status, 0, output)
        self.assertIn(f"{KEYS - 2} keys", output)

    def test_recover_doesnt_repair_from_an_earlier_cluster_with_the_same_id(self):
        for has_other_term in False, True:
            member = self.start_restored(1)
            member.stop()
            earlier = shutil.copytree(member.data_dir, member.data_dir + ".earlier")
            runs = [(member.data_dir, 0)] * has_other_term + [(earlier, 10), (member.data_dir, 30)]
            for directory, puts in runs:  # no entries in common after the snapshots
                with connect(member.start(f"--data-dir={directory}").wait_ready()) as client:
                    for _ in range(puts):
                        client.Put(key=b"puts", value=b"%d" % puts)
                member.stop()
            overwrite(member, value_of(77), b"!")
            self.assertIn("an earlier cluster", self.recover(member.data_dir, earlier)[1])

    def test_recover_and_repair_dont_forget_that_a_cluster_was_restored(self):
        member = self.start_restored(1, flags=())
        member.stop()
        with open(min(pathlib.Path(member.data_dir).glob("member/wal/*.wal")), "r+b") as file:
            record = re.search(rb"(?s)\x08\x05\x10.{1,5}\x1a.\x08\x01\x10\x01", file.read(PAGE_BYTES))  # snapshot 1 of term 1
            os.pwrite(file.fileno(), b"\3", record.end() - 1)
        unrepaired = shutil.copytree(member.data_dir, member.data_dir + ".copy")
        member.start().wait_ready().stop()
        self.assertTrue(member.has_said('repaired the WAL","snapshot-index":1,'), member.log())
        without_snapshot = shutil.copytree(unrepaired, unrepaired + "2")
        next(pathlib.Path(without_snapshot).glob("member/snap/*.snap")).unlink()
        member.start(f"--data-dir={without_snapshot}").wait_ready().stop()
        for directory in unrepaired, without_snapshot, member.data_dir:
            os.remove(f"{directory}/member/snap/db")
            self.assertIn("no directory has data that can be used", self.recover(directory)[1])

    def test_recover_without_an_index_borrows_values_but_no_deleted_keys(self):
        leader = self.start_restored(3)
        behind, other = self.cluster.followers()
        behind.stop()
        with connect(leader) as client:
            client.Compact(revision=client.DeleteRange(key=b"k00076").header.revision, physical=True)
            client.Compact(revision=client.Put(key=b"k00000", value=value_of(0)).header.revision, physical=True)
        other.stop(), leader.stop()
        overwrite(leader, value_of(77), b"!")
        zero_pages(leader, OVERFLOW_PAGE, unless=b"<value")  # the index snapshot
        status, output = self.recover(leader.data_dir, behind.data_dir)
        self.assertEqual(status, 0, output)
        self.assertIn("without data loss", output)
        self.assertIn(f"{KEYS - 1} keys", output)

    def test_recover_finds_large_values_without_index_and_branch_pages(self):
        member = self.start_restored(1)
        member.stop()
        zero_pages(member, BRANCH_PAGE), zero_pages(member, OVERFLOW_PAGE, unless=b"<value")
        self.assertIn(f"{KEYS} keys", self.recover(member.data_dir)[1])
        zero_meta_pages(member)
        self.assertIn(f"{KEYS} keys", self.recover(member.data_dir)[1])

    def test_recover_applies_entries_that_name_a_lost_lease(self):
        member = self.start_restored(1, flags=())
        with connect(member) as client:
            client.LeaseGrant(ID=0x4142434445464748, TTL=1000)
        member.stop()
        older = database(member).read_bytes()
        with connect(member.start().wait_ready()) as client:
            client.Txn(success=[{"request_put": {"key": b"leased", "lease": 0x4142434445464748}}, {"request_put": {"key": b"plain"}}])
        member.stop()
        database(member).write_bytes(older.replace(b"ABCDEFGH", b"BBCDEFGH"))
        self.assertIn(f"{KEYS + 2} keys", self.recover(member.data_dir, "--drop-damaged")[1])

    def test_recover_names_what_it_drops_and_keeps_auth_on(self):
        member = self.start_restored(1)
        with connect(member) as client:
            client.LeaseGrant(ID=0x4142434445464748, TTL=1000)
            client.RoleAdd(name="root")
            for name in "somebody", "root":
                client.UserAdd(name=name, password="secret")
            client.UserGrantRole(user="root", role="root")
            client.AuthEnable()
        member.stop()
        overwrite(member, value_of(77), b"!")
        overwrite(member, value_of(1234), bytes(SECTOR_BYTES))
        overwrite(member, b"ABCDEFGH", b"B")
        overwrite(member, b"\n\x08somebody", b"!")
        status, output = self.recover(member.data_dir, "--drop-damaged")
        self.assertEqual(status, 0, output)
        for text in 'put "k00077"', 'put "k01234"', 'bucket "lease"', 'bucket "authUsers"':
            self.assertIn(text, output)
        self.assertNotIn("k00078", output)
        self.assertIn("Auth is on", output)
        overwrite(member, b"\n\x04root\x12", b"!")
        status, output = self.recover(member.data_dir, "--drop-damaged")
        self.assertEqual(status, 1, output)
        self.assertIn("--disable-auth", output)
        status, output = self.recover(member.data_dir, "--drop-damaged", "--disable-auth")
        self.assertEqual(status, 0, output)
        self.assertIn("Auth is off", output)

    def test_endurance_a_thousand_faults_under_load(self):
        """In rounds of 1 to 20 faults. Prints the figures for docs/notes/experiments.md."""
        seed = int(os.environ.get("HOLDFAST_SEED", random.randrange(1 << 32)))
        print("HOLDFAST_SEED =", seed)
        chooser, seen, slowest = random.Random(seed), collections.Counter(), 0
        member = self.start(3)
        over = threading.Event()

        def write():
            with connect(next(m for m in self.cluster.members if m is not member)) as client:
                while not over.is_set():
                    with contextlib.suppress(rpc.grpc.RpcError):
                        revision = client.Put(key=b"load%d" % random.randrange(100), value=bytes(1000)).header.revision
                        if revision % 500 == 0:
                            client.Compact(revision=revision - 400)
        writer = threading.Thread(target=write)
        writer.start()
        self.addCleanup(writer.join)
        self.addCleanup(over.set)
        while seen["faults"] < int(os.environ.get("HOLDFAST_FAULTS", 1000)):
            for _ in range(chooser.choice((1, 1, 5, 20))):
                damage_at_random(database(member), chooser)
                seen["faults"] += 1
            began = time.monotonic()
            seen["refused reads"] += not self.reads_all(member)
            seen["refused backups"] += not self.backs_up(member)
            harness_wait(lambda: tool(harness.UTL, "check", member.data_dir)[0] == 0 and self.reads_all(member), 120,
                         member.log, member)
            slowest = max(slowest, time.monotonic() - began)
            seen["rounds"] += 1
        over.set()
        writer.join()
        self.cluster.assert_equal_hashes(self)
        log = pathlib.Path(member.log_path).read_text()
        print(dict(seen), f"slowest repair: {slowest:.1f} s; databases fetched:", log.count("replaced the corrupt database"))
        self.assertGreater(seen["refused reads"], 0)


def damage_at_random(path, chooser):
    """Flips a bit or zeroes a sector, somewhere before the reserve."""
    with open(path, "r+b", buffering=0) as file:
        pages = struct.unpack("<Q", os.pread(file.fileno(), 8, LAST_PAGE_OFFSET))[0] + 1
        at = chooser.randrange(min(max(pages, 2) * PAGE_BYTES, os.fstat(file.fileno()).st_size))
        if chooser.random() < 0.2:
            os.pwrite(file.fileno(), bytes(SECTOR_BYTES), at - at % SECTOR_BYTES)
        else:
            os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, at)[0] ^ 1 << chooser.randrange(8)]), at)

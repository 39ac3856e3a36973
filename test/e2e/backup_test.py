"""Tests the continuous backup into a directory, and its restore (docs/continuous-backup.md)."""
import datetime
import json
import os
import pathlib
import random
import shutil
import subprocess
import time

import auto_case
import harness
from backup_case import BackupCase
from cluster_harness import Member, harness_wait


def now():
    return datetime.datetime.now(datetime.timezone.utc).isoformat()


def destroy(cluster):
    for member in cluster.members:
        member.kill()
        shutil.rmtree(member.data_dir)


class Restore(BackupCase):
    def test_revisions_have_their_hashes_across_compactions_leaders_and_members(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        cluster = self.cluster(harness.ETCD_37, harness.HOLDFAST, harness.HOLDFAST).start()
        etcd, first, second = cluster.members
        first.put("always", "there")
        self.wait_for_backup(first)
        hashes, choice = {}, random.Random(1)

        def write(leader):
            cluster.leader().etcdctl("move-leader", leader.hex_id(), check=False)
            client = self.client(leader)
            lease = client.LeaseGrant(TTL=600).ID
            for step in range(40):
                client.DeleteRange(key=b"%d" % choice.randrange(20))
                revision = client.Put(key=b"%d" % choice.randrange(20), value=choice.randbytes(200),
                                      lease=choice.choice([0, lease])).header.revision
                hashes[revision] = client.HashKV().hash
                if step == 20:
                    client.Compact(revision=revision - 5, physical=True)
            client.LeaseRevoke(ID=lease)
        write(etcd)
        self.wait_for_backup(etcd)
        write(first)
        first.kill()
        first.start().wait_ready()
        write(second)
        second.etcdctl_when_healthy("member", "remove", etcd.hex_id())
        etcd.kill()
        write(first)
        self.wait_for_backup(first)
        self.assertEqual(len(self.histories()), 1)
        self.backup("verify")
        for revision in choice.sample(sorted(hashes), 100):
            self.assertEqual(self.restored_hash(f"--to-revision={revision}"), (hashes[revision], revision))

    def test_a_time_with_its_users_and_leases_for_holdfast_and_etcd(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        cluster = self.cluster().start()
        member, = cluster.members
        self.wait_for_backup(member)
        client = self.client(member)
        client.Put(key=b"k", value=b"a secret value", lease=client.LeaseGrant(ID=0x77, TTL=600).ID)
        member.etcdctl("user", "add", "early:x")
        moment = now()
        member.etcdctl("user", "delete", "early")
        client.LeaseRevoke(ID=0x77)
        self.wait_for_backup(member)
        destroy(cluster)
        self.assertFalse([file for file in self.store.rglob("*") if file.is_file() and b"secret" in file.read_bytes()])
        place = ["--name", member.name, "--data-dir", member.data_dir, "--initial-cluster", cluster.initial_cluster(),
                 "--initial-advertise-peer-urls", member.peer_url]

        def check():
            member.start().wait_ready()
            self.assertEqual(member.get("k"), "a secret value")
            self.assertEqual(member.etcdctl("user", "list").stdout, "")
            self.assertIn("77", member.etcdctl("lease", "list").stdout)
            self.assertGreater(member.status()["header"]["revision"], 10**9)
            self.assertIn("compacted", member.etcdctl("get", "k", "--rev=2", check=False).stderr)
        self.assertIn('Users: "early"', self.backup("restore", "--to-time", moment, "--old-users", "--output", self.folder / "old.db"))
        self.assertIn('Deleted since then: user "early"', self.backup("restore", "--to-time", moment, *place))
        check()
        self.assertIn("not empty", self.backup("restore", "--to-time", moment, *place, status=1))
        self.wait_for_backup(member, histories=2)
        destroy(cluster)
        self.backup("restore", "--output", self.folder / "s.db")
        self.run_tool(os.path.join(os.path.dirname(harness.ETCD_37), "etcdutl"), "snapshot", "restore", self.folder / "s.db", *place)
        member.binary, member.flags = harness.ETCD_37, []
        check()

    def test_faults_are_named_with_the_latest_moment(self):
        member, = self.cluster().start().members
        for value in "abc":
            self.wait_for_backup(member)
            member.put("k", value)
        self.wait_for_backup(member)
        member.kill()
        objects = sorted(self.store.glob("*/log/*/*"))
        victim = next(each for each in objects if each.name.split("-")[3] == "3")  # the revision
        sound, output = victim.read_bytes(), ["--output", self.folder / "out"]
        for content in (sound[:-1], sound[:50] + bytes([sound[50] ^ 1]) + sound[51:], b"", objects[0].read_bytes(), None):
            victim.unlink() if content is None else victim.write_bytes(content)
            self.assertRegex(self.backup("restore", *output, status=1), f"({victim.name} is corrupt|is missing).* revision 2 at")
            self.assertIn("is missing" if content is None else victim.name, self.backup("verify", status=1))
            self.assertEqual(self.restored_hash("--to-revision=2")[1], 2)
        self.assertIn("to revision 4", self.backup("restore", *output, "--to-revision=5", status=1))
        for flag in "--to-time=", "--to-revision=", "--to-time=2026-01-01T00:00:00":
            self.backup("restore", *output, flag, status=128)
        (self.folder / "key").write_text("x" * 32)
        self.assertIn("wrong key", self.backup("restore", *output, status=1))
        self.assertEqual(sorted(os.listdir(self.folder)), ["key", "restored.db", "store"])

    def test_a_cluster_with_the_same_id_must_adopt_the_repository(self):
        cluster = self.cluster().start()
        member, = cluster.members
        member.put("k", "old")
        old, old_hash = self.wait_for_backup(member)["timeline"], member.hash_kv()
        destroy(cluster)
        member.start().wait_until_said("holdfastutl start-over")
        self.run_tool(harness.UTL, "start-over", member.data_dir)
        member.wait_ready().put("k", "new")
        member.wait_until_said("belongs to another cluster")
        ctl = harness.CTL, "--endpoints", member.url, "backup"
        self.assertIn("but the cluster has", self.run_tool(*ctl, "verify", *self.access, status=1))
        self.run_tool(*ctl, "adopt", "--yes")
        member.put("k", "newer")
        self.run_tool(*ctl, "snapshot")
        self.run_tool(*ctl, "verify", *self.access)
        self.assertIn("has the same hash", self.backup("verify", "--trial"))
        self.assertEqual(self.restored_hash("--timeline", old), old_hash)

    def test_drills_only_read_and_never_repeat_a_revision(self):
        member, = self.cluster().start().members
        self.wait_for_backup(member)
        member.put("k", "good")
        moment = now()
        member.etcdctl("user", "add", "later:x")
        member.put("k", "bad")
        self.wait_for_backup(member)
        member.kill()
        before, revisions = sorted(self.store.rglob("*")), []
        for choice, value in ("latest", "bad"), (moment, "good"), ("2", "good"):
            drill, = self.cluster().members
            drill.flags = [f"--restore-source={self.store}", f"--restore-key-file={self.folder}/key", f"--restore-from-backup={choice}"]
            self.assertEqual(drill.start(state="auto").wait_ready().get("k"), value)
            self.assertEqual(drill.etcdctl("user", "list").stdout, "later\n")
            revisions.append(drill.status()["header"]["revision"])
        self.assertEqual(revisions, sorted(set(revisions)))
        self.assertEqual(sorted(self.store.rglob("*")), before)

    def test_doctor_doesnt_call_the_pause_after_a_restore_a_failure(self):
        cluster = self.cluster().start()
        member, = cluster.members
        self.wait_for_backup(member)
        destroy(cluster)
        member.start("--restore-from-backup=latest", "--backup-interval=10s", state="auto").wait_until_said("previous owner is gone")
        report = json.loads(self.run_tool(harness.CTL, "--endpoints", member.url, "doctor", "-w", "json", status=None))
        finding, = (each for each in report["findings"] if each["id"].startswith("backup-"))
        self.assertEqual((finding["id"], finding["severity"]), ("backup-old", "warning"))
        self.assertIn("backup adopt", finding["advice"])

    def test_a_leftover_source_doesnt_replace_the_clusters_own_backup(self):
        cluster = self.cluster().start()
        member, = cluster.members
        self.wait_for_backup(member)
        destroy(cluster)
        member.flags += [f"--restore-source={self.store.rename(self.folder / 'old')}", "--restore-from-backup=latest"]
        self.store.mkdir()
        self.wait_for_backup(member.start(state="auto").wait_ready())
        destroy(cluster)
        self.assertIn("remove --restore-source", member.start_in_vain(state="auto"))

    def test_a_leader_with_an_old_copy_of_the_repository_doesnt_stop_the_backup(self):
        cluster = self.cluster(*[harness.HOLDFAST] * 3).start()
        leader, member = cluster.leader(), cluster.followers()[0]
        self.wait_for_backup(leader)
        member.stop()
        link = self.folder / "link"
        link.symlink_to(self.store)
        member.start(f"--backup-url={link}").wait_ready()
        harness_wait(lambda: member.metric("holdfast_backup_restorable"), 60, member.log)
        for _ in range(3):  # until it has left the writing to the leader
            leader.put("k", "v"), self.wait_for_backup(leader)
        subprocess.run(["cp", "-r", self.store, self.folder / "copy"])
        link.unlink(), link.symlink_to(self.folder / "copy")
        leader.put("k", "v"), self.wait_for_backup(leader)
        leader.etcdctl("move-leader", member.hex_id())
        leader.wait_until_said("all members must share one directory")
        member.put("k", "v"), self.wait_for_backup(member)

    def test_the_key_rotates_once_all_members_have_it(self):
        cluster = self.cluster(*[harness.HOLDFAST] * 3)
        for member in cluster.members:
            member.flags.append(f"--backup-key-file={shutil.copy(self.folder / 'key', member.data_dir + '.key')}")
        leader = cluster.start().leader()
        old = self.wait_for_backup(leader)["key"]
        pathlib.Path(leader.data_dir + ".key").write_text("n" * 32)
        for value in "abcd":
            leader.put("k", value)
            self.assertEqual(self.wait_for_backup(leader)["key"], old)
        for path in self.folder / "key", *(member.data_dir + ".key" for member in cluster.members):
            pathlib.Path(path).write_text("n" * 32)
        self.assertNotEqual(self.wait_for_backup(leader)["key"], old)
        self.assertEqual(self.restored_hash(), leader.hash_kv())

    def test_an_outage_is_reported_and_leaves_no_gap(self):
        member, = self.cluster().start().members
        self.wait_for_backup(member)
        member.stop()
        self.store.rename(self.folder / "away")
        self.store.write_text("no directory")
        member.start().wait_ready().put("k", "v")
        harness_wait(lambda: member.metric("holdfast_backup_failures_total") > 1, 60, member.log)
        self.assertEqual(member.metric("holdfast_backup_restorable"), 0)
        self.assertIn("backup-fails", self.run_tool(harness.CTL, "--endpoints", member.url, "doctor", "-w", "json", status=None))
        member.pause()
        self.store.unlink()
        (self.folder / "away").rename(self.store)
        member.resume()
        self.assertEqual(self.wait_for_backup(member)["firstRevision"], 1)

    def test_the_last_old_member_stays_until_the_store_returns(self):
        cluster = self.cluster(*[harness.HOLDFAST] * 3, flags=["--initial-cluster-state=auto"])
        old, *new = cluster.members
        auto_case.AutoCase.use_file(self, cluster, [old])
        self.wait_for_backup(old.start().wait_ready())
        self.store.rename(self.folder / "away")
        revision = self.client(old).Put(key=b"k").header.revision
        old.put("k", "later")
        auto_case.AutoCase.use_file(self, cluster, cluster.members)  # on their own, the new ones would bootstrap
        for member in new:
            member.start()
        harness_wait(lambda: len(auto_case.voters_of(old)) == 3, 90, old.log)
        auto_case.AutoCase.use_file(self, cluster, new)
        doctor = harness.CTL, "--endpoints", new[0].url, "doctor"
        harness_wait(lambda: "only its WAL has" in self.run_tool(*doctor, status=None), 90, old.log)
        harness_wait(lambda: f"Keep this member's data. {old.name} is" in self.run_tool(*doctor, status=None), 90, old.log)
        old.stop()
        old.start().wait_ready()
        self.assertIn(old.name, auto_case.voters_of(new[0]))
        (self.folder / "away").rename(self.store)
        harness_wait(lambda: set(auto_case.voters_of(new[0])) == {member.name for member in new}, 90, old.log)
        self.assertEqual(self.restored_hash(f"--to-revision={revision}")[1], revision)
        self.assertEqual(len(self.histories()), 1)

    def test_member_replace_keeps_a_stopped_member_that_the_backup_needs(self):
        cluster = self.cluster(harness.HOLDFAST).start()
        old, = cluster.members
        self.wait_for_backup(old)
        self.store.rename(self.folder / "away")
        old.put("k", "during the outage")
        old.put("k", "later")
        for name in "a", "b":
            new = Member(cluster, name, harness.HOLDFAST)
            old.etcdctl_when_healthy("member", "add", name, f"--peer-urls={new.peer_url}")
            cluster.members.append(new)
            new.start(*old.flags, state="existing").wait_ready()
        ctl = harness.CTL, "--endpoints", new.url
        harness_wait(lambda: f"{old.name} is still needed" in self.run_tool(*ctl, "doctor", status=None), 90, old.log)
        harness_wait(lambda: new.has_said("the backup has failed"), 90, new.log)  # it has queried its peers
        old.stop()
        output = self.run_tool(*ctl, "member", "replace", old.name, "c", f"--peer-urls={old.peer_url}", "--yes", status=1)
        self.assertIn(f"Start {old.name}, or if its data is lost", output)

    def test_verify_passes_if_a_compaction_follows_the_last_write(self):
        member, = self.cluster().start().members
        self.wait_for_backup(member)
        client = self.client(member)
        for request in client.Put, client.Put, client.DeleteRange:
            client.Compact(revision=request(key=b"k").header.revision)
            self.run_tool(harness.CTL, "--endpoints", member.url, "backup", "verify", *self.access)

    def test_a_full_store_leaves_no_empty_histories_and_is_pruned(self):
        mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=10m", "tmpfs", self.store], capture_output=True)
        harness.require(mounted.returncode == 0, "can't mount a tmpfs")
        self.addCleanup(subprocess.run, ["umount", "--lazy", self.store])
        filler = self.store / "filler"
        filler.write_bytes(bytes(9 << 20))
        member, = self.cluster().start().members
        harness_wait(lambda: member.metric("holdfast_backup_failures_total") > 2, 60, member.log)
        filler.unlink()
        self.assertRegex(self.wait_for_backup(member)["timeline"], "^1-")
        member.kill()
        member.start("--backup-retention=5s").wait_ready()
        harness_wait(lambda: member.put("k", "v") or self.histories()[0]["snapshots"] > 2, 60, member.log)
        filler.write_bytes(bytes(9 << 20))
        harness_wait(lambda: member.put("k", "v") or self.histories()[0]["firstRevision"] > 1, 120, member.log)

    def test_retention_deletes_only_its_own_objects(self):
        member, = self.cluster(flags=["--backup-retention=5s"]).start().members
        log = self.store / self.wait_for_backup(member)["timeline"] / "snapshots"
        (log / "000000000000.notes").write_text("mine")
        harness_wait(lambda: member.put("k", "v") or self.histories()[0]["firstRevision"] > 1, 120, member.log)
        self.wait_for_backup(member)
        expected = member.hash_kv()
        member.stop()
        self.assertTrue((log / "000000000000.notes").exists())
        self.assertEqual(self.restored_hash(), expected)

    def test_a_cluster_that_lost_all_volumes_starts_from_its_backup(self):
        cluster = self.cluster(*[harness.HOLDFAST] * 3)

        def start(choice):
            for member in cluster.members:
                member.start(f"--restore-from-backup={choice}", state="auto")
        start("latest")
        first = cluster.members[0]
        harness_wait(lambda: not first.running(), 60, first.log)
        self.assertIn("there is no backup", first.log())
        destroy(cluster)
        self.store.rmdir()
        start("if-any")
        harness_wait(lambda: not first.running(), 60, first.log)
        self.assertIn("mount it", first.log())
        destroy(cluster)
        self.store.mkdir()
        start("if-any")
        first.wait_ready(60).put("k", "v")
        timeline = self.wait_for_backup(first)["timeline"]
        destroy(cluster)
        start(timeline)
        for member in cluster.members:
            harness_wait(lambda: "v" in member.etcdctl("get", "k", check=False).stdout, 120, member.log, member)
        record = pathlib.Path(member.data_dir, "member/backup")
        harness_wait(lambda: record.exists() and json.loads(record.read_text())["origin"]["repository"] or self.histories()[1:], 60)
        first.kill()  # the others resume the backup without it
        self.assertGreater(self.wait_for_backup(member.wait_ready(), histories=2)["firstRevision"], 10**9)
        destroy(cluster)
        start(timeline)
        harness_wait(lambda: not first.running(), 60, first.log)
        self.assertIn("is newer than", first.log())

    def test_the_restoring_member_serves_no_client_alone(self):
        first, second = self.cluster(harness.HOLDFAST, harness.HOLDFAST).members
        first.start("--restore-from-backup=if-any", state="auto")
        second.start("--restore-from-backup=if-any", "--wal-dir=/proc/none", state="auto")  # it fails when it joins
        harness_wait(lambda: first.has_said("waiting for a second member"), 60, first.log)
        self.assertNotEqual(first.etcdctl("put", "k", "v", check=False).returncode, 0)
        self.assertEqual(self.histories(), [])
        first.stop()
        first.start(state="auto").wait_ready().put("k", "v")

    def test_leases_expire_only_when_clients_can_renew_them(self):
        cluster = self.cluster(harness.HOLDFAST, harness.HOLDFAST).start()
        first, second = cluster.members
        lease = first.etcdctl("lease", "grant", "600").stdout.split()[1]
        first.put("k", "v")  # wait_for_backup() compares revisions, and a lease grant creates none
        self.wait_for_backup(first)
        destroy(cluster)
        first.start("--restore-from-backup=latest", state="auto")
        second.start("--restore-from-backup=latest", "--wal-dir=/proc/none", state="auto")  # it fails when it joins
        harness_wait(lambda: first.has_said("waiting for a second member") and not second.running(), 60, first.log)
        first.kill()
        first.start("--restore-from-backup=latest", state="auto")
        time.sleep(8)
        unreachable_until = time.monotonic()
        second.start("--restore-from-backup=latest", state="auto")
        left = json.loads(first.wait_ready(120).etcdctl("lease", "timetolive", lease, "-w", "json").stdout)["ttl"]
        self.assertTrue(599 - (time.monotonic() - unreachable_until) <= left < 660, left)

    def test_an_interrupted_restore_deletes_only_its_own_data(self):
        member, = self.cluster().start().members
        member.put("k", "old")
        self.wait_for_backup(member)
        own = json.loads(member.etcdctl("get", "k", "-w", "json").stdout)["header"]["member_id"]
        member.stop()
        pathlib.Path(member.data_dir, "member/restoring").touch()
        next_id = pathlib.Path(member.data_dir, "next-member-id")
        next_id.write_text(f"{own ^ 1:016x}")
        member.start("--restore-from-backup=latest", state="auto")
        harness_wait(lambda: not member.running(), 60, member.log)
        self.assertIn("may not be its own", member.log())
        self.assertTrue(list(pathlib.Path(member.data_dir).glob("member/wal/*.wal")))
        next_id.write_text(f"{own:016x}")
        self.assertEqual(member.start("--restore-from-backup=latest", state="auto").wait_ready(60).get("k"), "old")
        self.assertTrue(member.has_said("deleting what an interrupted restore has left"))

    def test_a_restore_at_the_start_can_be_killed_at_any_step(self):
        cluster = self.cluster().start()
        member, = cluster.members
        member.put("k", "v")
        self.wait_for_backup(member)
        for step in "restoring", "snap/db", "wal":
            destroy(cluster)
            member.start("--restore-from-backup=latest", state="auto")
            while member.running() and not any(os.path.exists(f"{member.data_dir}/member/{name}") for name in (step, "wal")):
                pass
            member.kill()
            member.start("--restore-from-backup=latest", state="auto").wait_ready(60)
            self.assertEqual(member.get("k"), "v")

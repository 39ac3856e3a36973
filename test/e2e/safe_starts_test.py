"""Starts after an accident or a harmless change: a forgotten flag, missing volumes, a copy, host names (docs/volumes.md)."""
import os
import shutil
import subprocess

import harness
from backup_case import BackupCase
from cluster_harness import harness_wait
from monitor_case import MonitorCase, put

FORCE = "--force-new-cluster"
WAITS = "holdfastutl start-over"


def member_count(member):
    return len(member.json("member", "list")["members"])


def check(member, *flags, **more):
    binary, *settings = member.command(*flags, **more)
    return subprocess.run([*member.prefix, binary, "check", *settings], capture_output=True, text=True, timeout=120, check=False).stdout


class ForcedStart(MonitorCase):
    def test_is_ignored_beside_a_majority_and_when_it_is_left_over(self):
        cluster = self.new_cluster(3).start()
        forced, *others = cluster.members
        forced.stop()
        self.assertIn("would be ignored, because a majority", check(forced, FORCE))
        self.assertIn("holdfastutl recover", forced.start_in_vain(FORCE, "--initial-advertise-peer-urls=http://127.0.0.1:1"))
        forced.start(FORCE).wait_ready()
        self.assertEqual(member_count(forced), 3)

        for member in cluster.members:
            member.kill()
        forced.start(FORCE).wait_until_said("it acts only once")
        others[0].start().wait_ready()
        self.assertEqual(member_count(forced.wait_ready()), 3)

        for member in forced, others[0]:
            member.kill()
        os.remove(forced.data_dir + "/member/forced")
        self.assertEqual(member_count(forced.start(FORCE).wait_ready()), 1)


class HarmlessChanges(MonitorCase):
    def test_host_names_for_addresses(self):
        cluster = self.new_cluster(2).start()
        member = cluster.members[0]
        put(member, "key", "value")
        member.stop()
        member.bootstrap = ["--initial-cluster", cluster.initial_cluster().replace("127.0.0.1", "localhost")]
        member.start(f"--initial-advertise-peer-urls=http://localhost:{member.peer_port}")
        self.assertEqual(member.wait_ready().get("key"), "value")

    def test_a_file_by_file_copy_of_the_only_voter(self):
        for later_files, expected in (["wal-witness"], "1"), (["wal-witness", "snap/db"], "2"):
            member = self.single()
            put(member, "key", "1")
            copy = member.copy_data(member.data_dir + ".copy")
            put(member, "key", "2")
            member.stop()
            for name in later_files:
                shutil.copy(f"{member.data_dir}/member/{name}", f"{copy}/member/{name}")
            self.assertIn("WITHOUT THE LAST WRITES", check(member.roll_back(copy)))
            self.assertEqual(member.start().wait_ready().get("key"), expected)
            member.wait_until_said("as in a copy of a running member")
            put(member, "key", "3")
            member.kill()
            self.assertEqual(member.start().wait_ready().get("key"), "3")

    def test_a_missing_data_volume_is_no_lost_database(self):
        member = self.new_cluster(1).members[0]
        member.flags.append(f"--wal-dir={member.data_dir}.wal")
        put(member.start().wait_ready(), "key", "value")
        member.stop()
        with open(member.data_dir + ".wal/data-volume", "r+") as file:
            depth, _ = file.read().split(" ", 1)
            file.seek(0)
            file.write(f"{depth} {os.path.realpath(member.data_dir)}/")  # as if that had been a mount point
        os.rename(member.data_dir, member.data_dir + ".unmounted")
        self.assertIn("isn't mounted", check(member))
        member.start().wait_until_said("isn't mounted")
        os.rename(member.data_dir + ".unmounted", member.data_dir)
        self.assertEqual(member.wait_ready().get("key"), "value")


class Check(MonitorCase):
    def test_predicts_that_a_foreign_restore_stops_the_start(self):
        member = self.single()
        member.stop()
        open(member.data_dir + "/member/restoring", "w").close()
        self.assertIn("A start would fail", check(member))
        self.assertIn("a restore was interrupted", member.start_in_vain())

    def test_reports_a_call_that_hangs(self):
        member = self.new_cluster(1).members[0]
        library = member.cluster.folder + "/disk.so"
        subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, os.path.dirname(__file__) + "/broken_disk.c", "-ldl"], check=True)
        member.binary, member.prefix = harness.PRELOADABLE, ["env", f"LD_PRELOAD={library}", "SYNC_MICROSECONDS=2000000000"]
        self.assertIn("A start would hang", check(member))


class MissingVolumes(BackupCase):
    def lose_volumes(self, cluster):
        for member in cluster.members:
            member.kill()
            os.rename(member.data_dir, member.data_dir + ".unmounted")

    def test_the_backup_keeps_the_members_waiting_until_one_starts_over(self):
        for state in "new", "auto":
            shutil.rmtree(self.store)
            self.store.mkdir()
            cluster = self.cluster(harness.HOLDFAST, harness.HOLDFAST, flags=[f"--initial-cluster-state={state}"]).start()
            first, second = cluster.members
            first.put("key", "value")
            self.wait_for_backup(first)
            self.assertIn("has a member's data", self.run_tool(harness.UTL, "start-over", first.data_dir, status=1))
            self.lose_volumes(cluster)
            self.assertIn(WAITS, check(first))
            for member in first.start(), second.start():
                member.wait_until_said("its backup shows that the cluster has existed")
            self.run_tool(harness.UTL, "start-over", first.data_dir)
            self.assertEqual(second.wait_ready().get("key"), "")
            self.assertFalse(os.path.exists(first.data_dir + "/start-over"))
            cluster.close()

    def test_the_founded_file_keeps_a_member_waiting_for_its_volume(self):
        cluster = self.cluster()
        member = cluster.members[0]
        member.flags = [f"--founded-file={self.folder / 'founded'}"]
        member.start().wait_ready().put("key", "value")
        harness_wait((self.folder / "founded").exists)
        self.lose_volumes(cluster)
        member.start().wait_until_said(WAITS)
        os.rename(member.data_dir + ".unmounted/member", member.data_dir + "/member")
        self.assertEqual(member.wait_ready().get("key"), "value")

    def test_a_member_without_the_record_cant_lead_the_others_into_an_empty_cluster(self):
        for state in "new", "auto":
            (self.folder / "founded").touch()
            knowing, new = self.cluster(harness.HOLDFAST, harness.HOLDFAST).members
            knowing.flags, new.flags = [f"--founded-file={self.folder / 'founded'}"], []
            knowing.start(state=state), new.start(state=state).wait_until_said("is starting a new election")
            knowing.wait_until_said(WAITS)
            self.assertFalse(knowing.has_said("starting local member"))

    def test_an_initial_member_may_start_after_the_backup_has_begun(self):
        *early, late = self.cluster(*[harness.HOLDFAST] * 3).members
        for member in early:
            member.start()
        early[0].wait_ready().put("key", "value")
        self.wait_for_backup(early[0])
        self.assertEqual(late.start().wait_ready().get("key"), "value")

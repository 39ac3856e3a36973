"""Clones, rolls back and replaces the data directories of members (docs/volumes.md)."""
import contextlib
import glob
import os
import re
import shutil
import subprocess

import harness
import rpc
from auto_case import AutoCase, readiness, voters_of, wipe
from corruption_test import WRITTEN, alter
from monitor_case import TIMEOUT, ctl, post, put
from proxy_harness import Proxy
from restore_test import digests


def replace_directory(member, by):
    """Has the effect of a mount, but needs no privileges. Returns the new path of the hidden directory."""
    hidden = member.data_dir + ".hidden"
    member.pause()
    os.rename(member.data_dir, hidden)
    if by:
        os.rename(by, member.data_dir)
    member.resume()
    return hidden


class Identity(AutoCase):
    def voters(self, member):
        return self.eventually(lambda: voters_of(member), bool)

    def test_a_clone_doesnt_start_but_can_be_forked_or_moved(self):
        production, staging = self.new_cluster(3).start(), self.new_cluster(3)
        original, clone, other = production.members[0], staging.members[0], production.members[1]
        put(original, "key", "value")
        member_id = original.hex_id()
        original.stop()
        shutil.copytree(original.data_dir, clone.data_dir)
        self.assertIn("its list of members names none of its peers", clone.start_in_vain())
        self.assertIn(f"member update {member_id} --peer-urls {clone.peer_url}", clone.start_in_vain())

        fork = clone.data_dir + ".fork"
        subprocess.run([harness.UTL, "recover", clone.data_dir, "--name", clone.name, "--initial-advertise-peer-urls", clone.peer_url,
                        "--data-dir", fork, "--yes"], check=True, capture_output=True)
        self.assertEqual(clone.start(f"--data-dir={fork}").wait_ready().get("key"), "value")
        put(clone, "key", "staging")
        clone.stop()

        other.etcdctl_when_healthy("member", "update", member_id, "--peer-urls", clone.peer_url)
        os.remove(clone.data_dir + "/member/last-start")
        self.assertEqual(clone.start().wait_ready().get("key"), "value")

    def test_an_exact_clone_is_refused_until_the_member_is_moved_to_it(self):
        original, *others = self.auto_cluster(3).start().members
        put(original, "key", "value")
        before = self.voters(original)
        clone = original.start_clone()
        self.addCleanup(clone.kill)
        clone.wait_until_said("a peer refuses this process")
        for other in others:
            other.wait_until_said("refusing a second process")
        original.kill()
        self.assertNotEqual(ctl(clone, "del", "key", "--command-timeout=4s").returncode, 0)
        self.assertEqual(original.start().wait_ready().get("key"), "value")
        self.assertEqual(self.voters(original), before)

        # The peers forget it in a restart, but the clone doesn't.
        for member in original, *others, clone:
            member.kill()
        others[0].start(), clone.start(f"--name={original.name}")
        self.eventually(lambda: readiness(clone), lambda text: "it is a clone" in text)
        self.assertNotEqual(ctl(others[0], "del", "key", "--command-timeout=4s").returncode, 0)
        others[1].start().etcdctl_when_healthy("member", "update", f"{before[original.name]:x}", "--peer-urls", clone.peer_url)
        self.assertEqual(clone.wait_ready().get("key"), "value")

    def test_a_clone_can_complete_a_quorum_if_the_operator_accepts_it(self):
        original, survivor, lost = self.new_cluster(3).start().members
        put(original, "key", "value")
        clone = original.start_clone()
        self.addCleanup(clone.kill)
        marker = clone.data_dir + "/member/duplicate"
        self.eventually(lambda: os.path.exists(marker), bool)
        for member in original, survivor, lost, clone:
            member.kill()
        os.remove(marker)
        survivor.bootstrap = ["--initial-cluster", survivor.cluster.initial_cluster().replace(original.peer_url, clone.peer_url)]
        survivor.start(), clone.start(f"--name={original.name}")
        self.assertEqual(survivor.wait_ready().get("key"), "value")

    def test_removed_members_on_old_snapshots_form_no_second_cluster(self):
        cluster = self.auto_cluster(3)
        self.use_file(cluster, cluster.members)
        first, *removed = cluster.start().members
        snapshots = [member.copy_data(member.data_dir + ".snapshot") for member in removed]
        self.use_file(cluster, [first])
        self.wait_for_voters([first])
        first.pause()  # until they have a quorum
        for member, snapshot in zip(removed, snapshots):
            member.bootstrap = None
            member.roll_back(snapshot).start()
        for member in removed:
            member.wait_ready()
        first.resume()
        for member in removed:
            self.eventually(lambda: ctl(member, "get", "key", "--consistency=s", "--command-timeout=1s").returncode, bool)
        self.assertTrue(any(member.has_said("has removed it and moved on") for member in removed))

    def test_a_fenced_member_ends_its_watches(self):
        first, second, third, _ = self.roll_back_to_a_single_member()
        second.pause(), third.pause()
        first.bootstrap = None
        first.start("--initial-cluster-state=new").wait_ready()
        proxy = Proxy(first.url)
        self.addCleanup(proxy.stop)
        with (contextlib.closing(rpc.Client(first.url.removeprefix("http://"))) as client,
              contextlib.closing(rpc.Client(proxy.address)) as proxied):
            request = rpc.pb.WatchRequest(create_request={"key": b"key"}).SerializeToString()
            watch, proxied_watch = (each.channel.stream_stream("/etcdserverpb.Watch/Watch") for each in (client, proxied))
            streams = [each(iter([request]), timeout=60, wait_for_ready=True) for each in (watch, proxied_watch)]
            for responses in streams:
                next(responses)
            second.resume(), third.resume()
            for responses in streams:
                self.assertRaisesRegex(rpc.grpc.RpcError, "read the keys again", next, responses)
            self.assertRaisesRegex(rpc.grpc.RpcError, "try another member", next, watch(iter([request]), timeout=60))

    def test_both_sides_report_a_rolled_back_follower(self):
        cluster = self.auto_cluster(3).start()
        leader, follower = cluster.leader(), cluster.followers()[0]
        before, snapshot = self.voters(leader), follower.copy_data(follower.data_dir + ".snapshot")
        for _ in range(5):
            put(follower, "key", "value")
        self.wait_for_new_id(follower.roll_back(snapshot).start(), leader, before)
        follower.wait_until_said("the leader has a quorum without it")
        leader.wait_until_said("its sender lacks entries")

    def test_a_member_whose_new_url_is_stored_starts_with_any_list(self):
        member = self.new_cluster(2).start().members[0]
        member.peer_port, = harness.free_ports(1)
        member.etcdctl("member", "update", member.hex_id(), "--peer-urls", member.peer_url)
        member.kill()
        put(member.start(f"--initial-cluster={member.name}={member.peer_url}").wait_ready(), "key")

    def roll_back_to_a_single_member(self):
        """Grows a cluster from one member to three. The first one is then stopped, with its data from before that."""
        cluster = self.auto_cluster(3)
        first, second, third = cluster.members
        self.use_file(cluster, [first])
        put(first.start().wait_ready(), "key", "old")
        first.stop()
        snapshot = shutil.copytree(first.data_dir, first.data_dir + ".snapshot")
        self.use_file(cluster, cluster.members)
        self.wait_for_voters([member.start() for member in cluster.members])
        put(second, "key", "value")
        self.assertEqual(third.get("key"), "value")
        before = self.voters(second)
        wipe(first)
        os.rename(snapshot, first.data_dir)
        return *cluster.members, before

    def test_a_rolled_back_member_waits_for_a_leader_and_keeps_its_data(self):
        first, second, third, before = self.roll_back_to_a_single_member()
        third.kill(), second.kill()
        elections = second.times_said("is starting a new election")
        second.start()
        self.eventually(lambda: second.times_said("is starting a new election"), lambda count: count > elections)
        first.start().wait_until_said("a later history")
        self.assertNotIn("became leader", first.log().split("restarting local member")[-1])
        third.start()
        self.wait_for_new_id(first, second, before)
        kept, = glob.glob(first.data_dir + "/set-aside-*/member/snap/db")
        before = self.voters(second)
        first.kill()
        shutil.rmtree(first.data_dir + "/member/wal")
        self.wait_for_new_id(first.start(), second, before)
        self.assertTrue(os.path.exists(kept))

    def test_a_rolled_back_member_stops_serving_without_automatic_membership(self):
        first, *_ = self.roll_back_to_a_single_member()
        first.bootstrap = None
        first.start("--initial-cluster-state=new").wait_until_said("stops serving")
        self.assertEqual(ctl(first, "get", "key", "--consistency=s", "--command-timeout=3s").stdout, "")

    def test_a_leftover_learner_doesnt_fence_a_single_member(self):
        member, learner = self.new_cluster(1).start().members[0], self.new_cluster(1).members[0]
        snapshot = member.copy_data(member.data_dir + ".snapshot")
        member.etcdctl("member", "add", "learner", "--learner", "--peer-urls", learner.peer_url)
        learner.start("--name=learner", "--initial-cluster-state=existing",
                      f"--initial-cluster={member.name}={member.peer_url},learner={learner.peer_url}").wait_until_said("published local member")
        member.roll_back(snapshot).start()
        self.eventually(lambda: member.times_said("failed to find remote peer"), lambda count: count > 5)
        put(member.wait_ready(), "key")
        self.assertFalse(member.has_said("stops serving"))

    def test_two_volumes_arrive_after_their_members_have_rejoined(self):
        cluster = self.auto_cluster(3).start()
        first, *late = cluster.members
        put(first, "key", "value")
        for member in late:
            before = self.voters(first)
            member.stop()
            os.rename(member.data_dir, member.data_dir + ".volume")
            self.wait_for_new_id(member.start(), first, before)
        before = self.voters(first)
        for member in late:
            replace_directory(member, member.data_dir + ".volume")
        for member in late:
            self.wait_for_new_id(member, first, before)
        for member in cluster.members:
            member.kill()
        self.assertEqual(cluster.start().members[0].get("key"), "value")

    def test_a_volume_arrives_while_its_member_waits(self):
        first, late = self.auto_cluster(2).start().members
        put(first, "key", "value")
        late.stop()
        os.rename(late.data_dir, late.data_dir + ".volume")
        self.expect_waiting(late.start(), "its cluster has no leader")
        replace_directory(late, late.data_dir + ".volume")
        self.assertEqual(late.wait_ready(TIMEOUT).get("key"), "value")

    def test_a_data_volume_arrives_while_its_member_waits_for_a_repair(self):
        cluster = self.auto_cluster(2)
        first, late = cluster.members
        late.flags = [f"--wal-dir={cluster.folder}/wal"]
        cluster.start()
        put(late, "key", "value")
        late.stop(), first.stop()
        os.rename(late.data_dir, late.data_dir + ".volume")
        late.start().wait_until_said("can't repair this member yet")
        replace_directory(late, late.data_dir + ".volume")
        late.wait_until_said("as after a late mount")
        self.assertEqual(first.start().wait_ready(TIMEOUT).get("key"), "value")

    def start_all_without_their_volumes(self, cluster):
        put(cluster.members[0], "key", "value")
        before = self.voters(cluster.members[0])
        for member in cluster.members:
            member.kill()
            os.rename(member.data_dir, member.data_dir + ".volume")
        cluster.start()
        self.wait_for_voters(cluster.members)
        self.assertNotEqual(self.voters(cluster.members[0]), before)
        for member in cluster.members:
            replace_directory(member, member.data_dir + ".volume")
        for member in cluster.members:
            self.eventually(lambda member=member: (voters_of(member), member.log()), lambda seen: seen[0] == before)
            self.assertEqual(member.get("key"), "value")

    def test_all_volumes_arrive_after_an_empty_cluster_was_bootstrapped(self):
        self.start_all_without_their_volumes(self.auto_cluster(3).start())

    def test_all_volumes_arrive_after_the_backup_was_restored(self):
        cluster = self.auto_cluster(3)
        os.mkdir(cluster.folder + "/backup")
        for member in cluster.members:
            member.flags = [f"--backup-url={cluster.folder}/backup", "--backup-unencrypted", "--restore-from-backup=if-any"]
        self.wait_for_voters(cluster.start().members)
        self.eventually(lambda: ctl(member, "backup", "verify", *member.flags[:1]), lambda result: result.returncode == 0)
        self.start_all_without_their_volumes(cluster)

    def test_a_member_in_a_container_waits_for_its_volume(self):
        cluster = self.auto_cluster(3)
        first, second, third = cluster.members
        harness.require(subprocess.run(["unshare", "--mount", "true"]).returncode == 0, "mount namespaces can't be made here")
        inside = cluster.folder + "/container"
        os.mkdir(inside)
        for member in cluster.members:
            os.mkdir(member.data_dir)
            member.flags = [f"--data-dir={inside}/data"]
            member.prefix = ["unshare", "--mount", "sh", "-ec", f'mount -t tmpfs root {inside}; mkdir {inside}/data; '
                             f'mount --bind {member.data_dir} {inside}/data; exec "$@"', "sh"]
        for member in second, third:
            subprocess.run(["mount", "-t", "tmpfs", "volume", member.data_dir], check=True)
            self.addCleanup(subprocess.run, ["umount", "--lazy", "--quiet", member.data_dir])
        put(cluster.start().members[0], "key", "value")
        before = self.voters(first)
        third.kill()
        subprocess.run(["umount", third.data_dir], check=True)
        self.expect_waiting(third.start(), "Mount its volume")
        first.etcdctl_when_healthy("member", "remove", f"{before[third.name]:x}")
        self.wait_for_new_id(third, first, before)

    def test_a_member_doesnt_rejoin_without_its_wal_volume(self):
        cluster = self.auto_cluster(3)
        member, volume = cluster.members[0], cluster.folder + "/volume"
        os.mkdir(volume)
        harness.require(subprocess.run(["mount", "-t", "tmpfs", "volume", volume]).returncode == 0, "can't mount a tmpfs")
        self.addCleanup(subprocess.run, ["umount", "--lazy", "--quiet", volume])
        member.flags = [f"--wal-dir={volume}/wal"]
        cluster.start()
        subprocess.run(["umount", "--lazy", volume], check=True)
        member.wait_until_said("couldn't rejoin without its volume")
        put(member, "key")
        member.kill()
        self.expect_waiting(member.start(), "Mount its volume")

    def test_the_last_copy_stays_open(self):
        member, = self.auto_cluster(1).start().members
        put(member, "key", "value")
        hidden = replace_directory(member, None)
        member.wait_until_said("the open files may be the last copy")
        self.assertEqual(ctl(member, "snapshot", "save", hidden + ".db").returncode, 0)

    def test_a_mount_over_the_wal_alone_is_noticed(self):
        member = self.single()
        os.rename(member.data_dir + "/member/wal", member.data_dir + ".wal")
        member.wait_until_said("member/wal is no longer the directory")

    def test_a_member_changes_nothing_in_a_volume_that_is_mounted_over_its_own(self):
        member, owner = self.single("--snapshot-count=20"), self.single()
        owner.stop()
        before = digests(owner.data_dir)
        replace_directory(member, owner.data_dir)
        for command in ["scrub", "--repair-timeout=3s"], ["defrag"]:
            self.assertNotEqual(ctl(member, *command).returncode, 0)
        self.eventually(lambda: ctl(member, "put", "key", "value", "--command-timeout=2s"), lambda _: not member.running())
        self.assertIn("no longer the directory", member.log())  # at its next Raft snapshot
        os.rename(member.data_dir, owner.data_dir)
        self.assertEqual(digests(owner.data_dir), before)

    def test_machines_from_one_image_choose_different_ids(self):
        first, second, _ = self.auto_cluster(3).members
        self.expect_waiting(first.start(), "doesn't respond")
        first.stop()
        shutil.copytree(first.data_dir, second.data_dir)
        self.expect_waiting(second.start(), "doesn't respond")
        with open(first.data_dir + "/next-member-id") as one, open(second.data_dir + "/next-member-id") as other:
            self.assertNotEqual(one.read(16), other.read(16))

    def test_a_corrupt_alarm_stays_while_the_remaining_members_differ(self):
        cluster = self.new_cluster(2).start()
        first, second = cluster.members
        put(second, "key", WRITTEN.decode())
        post(first, "maintenance/alarm", action="ACTIVATE", alarm="CORRUPT", memberID="12345")
        ctl(second, "alarm", "list")  # waits until it is applied
        first.stop(), second.stop()
        alter(second)
        first.start(), second.start()
        self.eventually(lambda: first.log() + second.log(), lambda log: re.search('keeping the CORRUPT.*peers-checked":1', log))
        self.assertIn("CORRUPT", ctl(first, "alarm", "list").stdout)

    def test_alarms_go_with_their_member(self):
        member = self.single()
        learner = member.json("member", "add", "new", "--learner", "--peer-urls=http://127.0.0.1:1")["member"]["ID"]
        for owner, alarm in (learner, "NOSPACE"), (12345, "NOSPACE"), (learner, "CORRUPT"):
            post(member, "maintenance/alarm", action="ACTIVATE", alarm=alarm, memberID=str(owner))
        member.etcdctl("member", "remove", f"{learner:x}")
        self.eventually(lambda: ctl(member, "alarm", "list").stdout.split(), lambda words: words == ["memberID:12345", "alarm:NOSPACE"])
        member.stop()  # an unknown ID at startup is what a restore leaves
        member.start()
        self.eventually(lambda: ctl(member, "put", "key", "value").returncode, lambda status: status == 0)

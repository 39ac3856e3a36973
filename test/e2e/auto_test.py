"""Runs clusters with --initial-cluster-state=auto and --leader-priority (docs/auto.md)."""
import contextlib
import glob
import itertools
import os
import pathlib
import shutil
import signal
import subprocess
import threading
import time
import unittest

import harness
from authority import Authority
from auto_case import AUTO, AutoCase, voters_of, wipe
from cluster_harness import harness_wait
from monitor_case import TIMEOUT, MonitorCase, ctl, encoded, post, put


class Auto(AutoCase):
    @contextlib.contextmanager
    def load(self, members):
        """Writes through the members. Afterwards the first of them must have all acknowledged keys."""
        stopping, acknowledged = threading.Event(), set()

        def write(member):
            for number in itertools.takewhile(lambda _: not stopping.wait(0.01), itertools.count()):
                with contextlib.suppress(OSError, KeyError, ValueError):
                    put(member, f"load/{member.name}/{number}")
                    acknowledged.add(f"load/{member.name}/{number}")
        threads = [threading.Thread(target=write, args=[member], daemon=True) for member in members]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            stopping.set()
        written = set(acknowledged)
        self.assertGreater(len(written), 10)
        self.assertLessEqual(written, set(ctl(members[0], "get", "load/", "--prefix", "--keys-only").stdout.split()))

    def test_a_member_without_usable_data_replaces_itself(self):
        cluster = self.auto_cluster(3).start()
        first, _, third = cluster.members
        put(first, "key", "value")
        before = voters_of(first)
        wipe(third)
        third.start()
        began = time.monotonic()
        self.wait_for_new_id(third, first, before)
        print(f"a wiped member votes again after {time.monotonic() - began:.1f} s")

        def damage_log():
            with open(glob.glob(third.data_dir + "/member/wal/*.wal")[0], "r+b") as log:
                log.seek(4096)
                log.write(b"damage" * 3000)  # the parity, and the first records after it

        def restore_older_copy():
            shutil.copytree(third.data_dir, third.data_dir + ".copy")
            third.start().wait_ready().put("later", "value")
            first.get("later")
            wipe(third)
            os.rename(third.data_dir + ".copy", third.data_dir)

        def remove():
            first.etcdctl_when_healthy("member", "remove", f"{before['m3']:x}")

        def leave_etcds_database():
            shutil.rmtree(third.data_dir + "/member/wal")
            first.etcdctl("snapshot", "save", third.data_dir + "/member/snap/db")

        before = voters_of(first)
        third.stop()
        damage_log()
        third.start().wait_ready().wait_until_said("repaired the WAL")
        self.assertEqual(voters_of(first), before)

        def destroy_log():
            for path in *glob.glob(third.data_dir + "/member/wal/*.wal"), third.data_dir + "/member/wal-witness":
                pathlib.Path(path).write_bytes(b"damage" * 9999)

        for harm in (destroy_log, leave_etcds_database,
                     lambda: shutil.rmtree(third.data_dir + "/member/wal"), restore_older_copy, remove,
                     lambda: (remove(), pathlib.Path(third.data_dir, "member/snap/db").write_bytes(b"damage" * 9999))):
            before = voters_of(first)
            third.stop()
            harm()
            third.start()
            self.wait_for_new_id(third, first, before)
            self.assertEqual(len(glob.glob(third.data_dir + "/set-aside-*/member/snap/db")), 1)

    def test_a_waiting_member_sends_clients_away_from_a_port_for_grpc_alone(self):
        first = self.auto_cluster(3).members[0]
        first.start(f"--listen-client-http-urls=unix://{first.data_dir}.socket")
        self.expect_waiting(first, "m2 doesn't respond")

    def test_empty_members_wait_for_the_one_with_data(self):
        cluster = self.auto_cluster(3)
        first, second, third = cluster.members
        first.start()
        self.expect_waiting(first, "m2 doesn't respond, and may have data")
        second.start(), third.start()
        put(third.wait_ready(), "key", "value")
        third.stop()
        for member in (first, second):
            wipe(member)
            member.start()
        self.expect_waiting(first, "m3 doesn't respond, and may have data")
        third.start()
        self.expect_waiting(second, "m3 has data, but its cluster has no leader")
        self.assertIn("m3 has data", ctl(second, "doctor", "--command-timeout=1s").stdout)

        third.stop()
        os.rename(third.data_dir, third.data_dir + ".old")
        subprocess.run([harness.UTL, "recover", third.data_dir + ".old", "--data-dir", third.data_dir, "--yes"],
                       check=True, capture_output=True)
        third.start()
        self.wait_for_voters([third, first, second])
        self.assertEqual(first.get("key"), "value")

    def test_a_cloned_machine_gets_its_own_id(self):
        cluster = self.auto_cluster(4)
        *originals, clone = cluster.members
        self.use_file(cluster, originals)
        for member in originals:
            member.start()
        put(originals[0].wait_ready(), "key", "value")
        originals[1].wait_ready().stop()
        before = voters_of(originals[0])
        shutil.copytree(originals[1].data_dir, clone.data_dir)
        self.use_file(cluster, cluster.members)
        clone.start()
        self.wait_for_voters([originals[0], clone, originals[2], originals[1].start()])
        self.assertLess(before.items(), voters_of(clone).items())

    def test_the_data_of_another_cluster_is_left_alone(self):
        cluster, other = self.auto_cluster(3).start(), self.auto_cluster(1).start()
        (owner,), mistaken = other.members, cluster.members[2]
        put(owner, "key", "value")
        owner.stop()
        before = voters_of(mistaken)
        mistaken.stop()
        member_dir = pathlib.Path(owner.data_dir, "member")
        retired = member_dir / "retired"
        for mistake, prepare, undo in (
                (f"--data-dir={owner.data_dir}", lambda: None, lambda: None),
                (f"--data-dir={owner.data_dir}", retired.touch, retired.unlink),
                (f"--wal-dir={member_dir}/wal", lambda: None, lambda: None),
                # This log is long enough to continue that database.
                (f"--data-dir={owner.data_dir} --wal-dir={mistaken.data_dir}/member/wal", lambda: None, lambda: None),
                (f"--data-dir={owner.data_dir}", lambda: (member_dir / "wal").rename(member_dir / "elsewhere"),
                 lambda: (member_dir / "elsewhere").rename(member_dir / "wal"))):
            prepare()
            mistaken.start(*mistake.split())
            self.expect_waiting(mistaken, "belongs to another cluster")
            mistaken.stop()
            undo()
        mixed = subprocess.run([harness.UTL, "recover", owner.data_dir, f"--old-wal-dirs={mistaken.data_dir}/member/wal",
                                "--data-dir", owner.data_dir + ".new", "--yes"], capture_output=True, text=True)
        self.assertNotEqual(mixed.returncode, 0)
        self.assertIn("the database belongs to another cluster", mixed.stdout + mixed.stderr)
        mixed = subprocess.run([harness.UTL, "migrate", "--data-dir", owner.data_dir, "--target-version=3.7",
                                f"--wal-dir={mistaken.data_dir}/member/wal"], capture_output=True, text=True)
        self.assertIn("the database belongs to another cluster", mixed.stderr)
        self.assertEqual(owner.start().wait_ready().get("key"), "value")
        self.assertEqual(voters_of(mistaken.start().wait_ready()), before)

    def test_a_majority_keeps_its_data_beside_a_forced_member(self):
        cluster = self.auto_cluster(3).start()
        forced, second, third = cluster.members
        forced.stop()
        put(second, "key", "value")
        before = voters_of(second)
        second.pause(), third.pause()  # a majority that responds would prevent it
        forced.start("--force-new-cluster").wait_until_said("forcing restart member")
        second.resume(), third.resume()
        for member in (second, third):
            harness_wait(lambda: member.has_said("has had a quorum since"), TIMEOUT, member.log)
        # They don't give in while they have none.
        second.kill(), third.kill()
        second.start()
        time.sleep(5)
        third.start().wait_ready(TIMEOUT)
        self.assertEqual((voters_of(third), third.get("key")), (before, "value"))
        self.assertIn("both leaders", ctl(second, "doctor").stdout)
        wipe(forced)
        self.wait_for_new_id(forced.start(), second, before)
        harness_wait(lambda: not os.path.exists(second.data_dir + "/member/wrongly-removed"), TIMEOUT, second.log)

    def test_members_move_to_other_peer_urls(self):
        cluster = self.auto_cluster(3)
        self.use_file(cluster, cluster.members)
        first = cluster.start().members[0]
        before = voters_of(first)
        for member in cluster.members:
            member.stop()
            member.peer_port, = harness.free_ports(1)
            self.use_file(cluster, cluster.members)
            member.start()
            self.eventually(lambda: ctl(first, "member", "list").stdout, lambda text: member.peer_url in text)
        put(first, "key")
        self.assertEqual(voters_of(first), before)

    def test_a_restored_member_keeps_its_data_beside_the_old_cluster(self):
        cluster = self.auto_cluster(3).start()
        restored, second, _ = cluster.members
        put(second, "key", "value")
        ctl(second, "snapshot", "save", f"{cluster.folder}/backup")
        ctl(second, "del", "key")
        wipe(restored)
        members = ",".join(f"{member.name}={member.peer_url}" for member in cluster.members)
        # Under this name, the member gets the IDs that the token gives.
        subprocess.run(["etcdutl", "snapshot", "restore", f"{cluster.folder}/backup", "--name=m1", f"--initial-cluster={members}",
                        f"--data-dir={restored.data_dir}", f"--initial-advertise-peer-urls={restored.peer_url}"],
                       executable=harness.UTL, check=True, capture_output=True)
        restored.start()
        self.eventually(lambda: ctl(second, "doctor", "--command-timeout=1s").stdout, lambda report: "another cluster" in report)
        time.sleep(5)  # longer than a bootstrapping member waits before it gives up
        self.assertFalse(restored.has_said("needs a new ID"))

    def test_scaling_under_load(self):
        cluster = self.auto_cluster(5)
        members = cluster.members
        self.use_file(cluster, members[:1])
        for member in members:
            member.start()
        self.expect_waiting(members[4], "m5 isn't in its own desired member list")
        members[0].wait_ready()
        with self.load(members[2:] + members[:2]):
            for wanted in (members[:3], members, members[:3], members[2:]):  # the last step removes the leader
                self.use_file(cluster, wanted)
                self.wait_for_voters(wanted)
        self.expect_waiting(members[0], "the cluster has removed this member")

    @unittest.skipUnless(harness.have("gcc"), "gcc is missing")
    def test_an_idle_cluster_does_not_shrink_onto_a_disk_that_hangs(self):
        cluster = self.auto_cluster(3)
        first, second, third = cluster.members
        library = os.path.join(cluster.folder, "sick_machine.so")
        subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).with_name("sick_machine.c")], check=True)
        second.binary, second.prefix = harness.PRELOADABLE, ["env", f"LD_PRELOAD={library}", f"MACHINE={second.data_dir}"]
        self.use_file(cluster, cluster.members)
        ctl(cluster.start().leader(), "move-leader", first.hex_id())
        second.get("key")
        stuck = pathlib.Path(second.data_dir + ".stuck")
        stuck.touch()
        self.use_file(cluster, [first, second])
        harness_wait(lambda: any(each.has_said("the quorum needs it") for each in (first, third)), TIMEOUT, first.log)
        put(first, "key")
        stuck.unlink()
        self.wait_for_voters([first, second])

    def test_a_wrong_list_changes_nothing(self):
        cluster = self.auto_cluster(3)
        self.use_file(cluster, cluster.members)
        first = cluster.start().members[0]
        before = voters_of(first)
        for text, problem in ("", "names no member"), (f"m1={first.peer_url} typo=http://127.0.0.1:1", "typo doesn't respond"):
            pathlib.Path(cluster.folder, "members").write_text(text)
            self.eventually(lambda: ctl(first, "doctor").stdout, lambda report: problem in report)
            self.assertEqual(voters_of(first), before)

    def test_a_list_of_one_does_not_found_beside_the_cluster(self):
        cluster = self.auto_cluster(3).start()
        first, second, _ = cluster.members
        put(first, "key", "value")
        before = voters_of(first)
        wipe(first)
        first.bootstrap = [f"--initial-cluster=m1={first.peer_url}"]
        first.start()
        self.wait_for_new_id(first, second, before)

    @unittest.skipUnless(harness.ETCD_37 and harness.have("openssl"), harness.NO_ETCD)
    def test_beside_etcd_with_tls_and_auth(self):
        authority = Authority()
        self.addCleanup(authority.folder.cleanup)
        certificate, key = authority.issue("peer")
        cluster = self.new_cluster(3, f"--peer-cert-file={certificate}", f"--peer-key-file={key}",
                                   f"--peer-trusted-ca-file={authority.certificate}")
        etcd, first, second = cluster.members
        etcd.binary = harness.ETCD_37
        for member in cluster.members:
            member.scheme = "https"
        cluster.start()
        put(first, "key", "value")
        first.stop()
        first.start(AUTO).wait_ready()
        cluster.leader().etcdctl("move-leader", etcd.hex_id())
        old_id = second.id()
        password = pathlib.Path(cluster.folder, "password")
        for text, status in ("pw\n", 0), ("pw", 0), ("other", 2):
            password.write_text(text)
            self.assertEqual(ctl(first, "auth", "enable", f"--root-password-file={password}").returncode, status)
        wipe(second)
        second.start(AUTO)
        self.eventually(lambda: ctl(etcd, "member", "list", "--user=root:pw").stdout,
                        lambda text: text.count(", false") == 3 and f"{old_id:x}" not in text)
        # The member may apply its promotion later than the leader.
        self.eventually(lambda: ctl(second, "get", "key", "--user=root:pw").stdout, lambda text: text == "key\nvalue\n")

    def test_priorities(self):
        cluster = self.new_cluster(3)
        small, usual, preferred = cluster.members
        small.flags, preferred.flags = ["--leader-priority=0"], ["--leader-priority=2"]
        cluster.start()
        self.eventually(cluster.leader, lambda leader: leader is preferred)
        # Only the small member has this write, so it must win the election.
        usual.kill()
        put(preferred, "key", "value")
        preferred.kill()
        usual.start()
        self.eventually(cluster.leader, lambda leader: leader is usual)
        self.assertEqual(usual.wait_ready().get("key"), "value")
        preferred.start()
        self.eventually(cluster.leader, lambda leader: leader is preferred)


class WithoutTheFlag(MonitorCase):
    def test_a_wiped_member_does_not_vote_after_a_restart(self):
        cluster = self.new_cluster(3).start()
        leader, (behind, wiped) = cluster.leader(), cluster.followers()
        behind.kill()
        put(leader, "key", "acknowledged")
        wipe(wiped)
        wiped.start(state="existing")
        harness_wait(lambda: wiped.has_said("lacks entries"), TIMEOUT, wiped.log)
        leader.kill(), wiped.kill()
        behind.start(), wiped.start()
        harness_wait(lambda: wiped.has_said("doesn't vote until"), TIMEOUT, wiped.log)
        leader.start()
        self.assertEqual(behind.wait_ready().get("key"), "acknowledged")
        harness_wait(lambda: not os.path.exists(wiped.data_dir + "/member/lacks-entries"), TIMEOUT, wiped.log)

    def test_writes_in_flight_survive_the_leader(self):
        for binary in filter(None, [harness.HOLDFAST, harness.ETCD_37]):
            cluster = self.new_cluster(3)
            leader, follower, _ = cluster.members
            leader.binary = binary
            cluster.start().leader().etcdctl("move-leader", leader.hex_id())
            put(follower, "first")
            leader.pause()
            # The request waits in the paused leader's socket, and must not take effect there later.
            revision = put(follower, "once")
            leader.resume()
            self.eventually(lambda: ctl(leader, "put", "last", "v").returncode, lambda status: status == 0)
            pair, = post(follower, "kv/range", key=encoded("once"))["kvs"]
            self.assertEqual((pair["version"], pair["mod_revision"]), ("1", str(revision)))

    def test_a_stop_ends_watches_and_they_go_on_elsewhere(self):
        cluster = self.new_cluster(3).start()
        endpoints = ",".join(member.url for member in cluster.members)
        with subprocess.Popen(["etcdctl", f"--endpoints={endpoints}", "watch", "key", "--rev=1"], stdout=subprocess.PIPE,
                              text=True, env={**os.environ, "ETCDCTL_API": "3"}) as watch:
            try:
                for member in cluster.members:
                    put(member, "key", member.name)
                    self.assertEqual([watch.stdout.readline() for _ in range(3)], ["PUT\n", "key\n", member.name + "\n"])
                    member.stop()
                    member.start().wait_ready()
            finally:
                watch.kill()

    def test_a_leader_hands_over_before_it_ends_watches(self):
        """A watch that requires a leader is cancelled if it moves to another member during the election."""
        leader = self.new_cluster(3).start().leader()
        self.watch(leader, "key")
        leader.stop()
        # It fails if the leader isn't connected to another member yet.
        with open(leader.log_path) as log:
            self.assertRegex(log.read(), r"(?s)leadership transfer (finished|failed).*closing the client ports")

    def test_a_stop_does_not_wait_for_streams(self):
        member = self.single("--election-timeout=49000")  # calls get 103 s to finish
        put(member, "key")
        self.watch(member, "key")
        with subprocess.Popen([harness.CTL, f"--endpoints={member.url}", "lock", "name"], stdout=subprocess.PIPE) as holder:
            holder.stdout.readline()  # it has a watch and a keep-alive stream
            member.process.terminate()
            try:
                self.assertEqual(member.process.wait(60), -signal.SIGTERM)
            finally:
                holder.kill()

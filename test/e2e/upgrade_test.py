"""Upgrades clusters from Holdfast 0.1.0, and repairs corruption while both releases run."""
import hashlib
import os
import pathlib
import subprocess

import harness
from auto_case import AutoCase, voters_of, wipe
from disk_faults_test import connect, overwrite, value_of, zero_around, zero_meta_pages, zero_page
from history import Load
from monitor_case import ctl, enable_auth

PREVIOUS = os.environ["HOLDFAST_PREVIOUS"]
PREVIOUS_UTL = PREVIOUS + "utl"
KEYS = 200
POD = "/registry/pods/default/pod"
POD_VALUE = b"k8s\0" + b"terminationMessagePath /dev/termination-log " * 50  # compressed since 0.2.0


def files_of(member):
    return {file: hashlib.sha1(file.read_bytes()).digest() for file in pathlib.Path(member.data_dir).rglob("*") if file.is_file()}


class Upgrade(AutoCase):
    def start_previous(self, cluster):
        for member in cluster.members:
            member.binary = PREVIOUS
        with connect(cluster.start().leader()) as client:
            for number in range(KEYS):
                client.Put(key=b"k%05d" % number, value=value_of(number))
        return cluster

    def upgrade(self, member):
        member.stop()
        member.binary = harness.HOLDFAST
        return member.start().wait_ready()

    def assert_has_all_keys(self, member):
        expected = [value_of(number).decode() for number in range(KEYS)]
        self.eventually(lambda: ctl(member, "get", "k0", "--prefix", "--print-value-only").stdout.splitlines() == expected, bool)

    def test_either_release_leads_during_a_rolling_upgrade(self):
        for cluster in self.new_cluster(3), self.auto_cluster(3):
            voters = self.eventually(lambda first=self.start_previous(cluster).members[0]: voters_of(first), bool)
            for member in cluster.members:
                self.upgrade(member)
                for leader in cluster.members:
                    cluster.leader().etcdctl("move-leader", leader.hex_id())
                    member.put("leader", leader.name)
                    self.assert_has_all_keys(member)
            cluster.assert_equal_hashes(self)
            self.assertEqual(voters_of(member), voters)

    def test_all_members_are_upgraded_after_a_crash(self):
        cluster = self.start_previous(self.new_cluster(3))
        for member in cluster.members:
            member.kill()
            member.binary = harness.HOLDFAST
        for member in cluster.start().members:
            self.assert_has_all_keys(member)

    def test_rolling_upgrade_under_load(self):
        cluster = self.new_cluster(3)
        for number, member in enumerate(cluster.members, 1):
            member.number, member.binary = number, PREVIOUS
        load = Load(cluster.start().members)
        self.addCleanup(load.abandon)
        load.wait_for_progress(200, 120)
        for member in cluster.members:
            self.upgrade(member)
            for leader in cluster.members:
                cluster.leader().etcdctl("move-leader", leader.hex_id())
                load.wait_for_progress(100, 120)
            cluster.assert_equal_hashes(self)
        load.finish(self, cluster)  # checks linearizability and the watches

    def test_certificates_and_users_of_the_previous_release_keep_working(self):
        cluster = self.auto_cluster(3)
        certs, members = pathlib.Path(cluster.folder, "certs"), cluster.members
        subprocess.run([PREVIOUS_UTL, "certs", "create", f"--dir={certs}", "--clients=root",
                        "--members=" + ",".join(f"{member.name}={member.host}" for member in members)], check=True)
        root = [f"--cacert={certs}/clients/root/ca.crt", f"--cert={certs}/clients/root/client.crt", f"--key={certs}/clients/root/client.key"]
        for member, port in zip(members, harness.free_ports(3)):
            own, member.scheme, member.tls_url = certs / "members" / member.name, "https", f"https://{member.host}:{port}"
            member.flags = [f"--listen-client-urls={member.url},{member.tls_url}", "--client-cert-auth", "--peer-client-cert-auth",
                            f"--cert-file={own}/server.crt", f"--key-file={own}/server.key", f"--trusted-ca-file={own}/ca.crt",
                            f"--peer-cert-file={own}/peer.crt", f"--peer-key-file={own}/peer.key", f"--peer-trusted-ca-file={own}/peer-ca.crt"]
        enable_auth(self.start_previous(cluster).leader())

        def as_root(member, *words):
            command = [harness.CTL, f"--endpoints={member.tls_url}", "--command-timeout=20s", *root, *words]
            return self.eventually(lambda: subprocess.run(command, capture_output=True, text=True), lambda done: done.returncode == 0).stdout

        for upgraded in members:
            upgraded.stop()
            upgraded.binary = harness.HOLDFAST
            upgraded.start()
            for member in members:
                as_root(member, "put", "/alice/key", upgraded.name + member.name)
                self.assertEqual(ctl(member, "--user=alice:pw", "get", "/alice/key").stdout.split()[1], upgraded.name + member.name)
                self.assertIn("permission denied", ctl(member, "--user=alice:pw", "get", "k00000").stderr)
                self.assertEqual(len(as_root(member, "get", "k0", "--prefix", "--keys-only").split()), KEYS)

    def assert_downgrade_is_refused(self, member):
        member.binary, before = PREVIOUS, files_of(member)
        self.assertIn("has format 2", member.start_in_vain())
        for command in "defrag", "migrate":
            self.assertIn(b"has format 2", subprocess.run([PREVIOUS_UTL, command, "--data-dir", member.data_dir], capture_output=True).stderr)
        self.assertEqual(files_of(member), before)

    def test_a_downgrade_in_place_is_refused(self):
        member = self.upgrade(self.start_previous(self.new_cluster(1)).members[0])
        for stop in member.kill, member.stop:
            stop()
            self.assert_downgrade_is_refused(member)
            self.assert_has_all_keys(self.upgrade(member))

    def test_a_downgrade_after_a_restore_by_this_release_is_refused(self):
        cluster = self.start_previous(self.new_cluster(1))
        member, snapshot = cluster.members[0], f"{cluster.folder}/snapshot.db"
        ctl(member, "snapshot", "save", snapshot)
        wipe(member)
        subprocess.run([harness.UTL, "snapshot", "restore", snapshot, f"--data-dir={member.data_dir}"], check=True)
        self.assert_downgrade_is_refused(member)

    def test_a_failed_first_start_allows_a_downgrade(self):
        member = self.start_previous(self.new_cluster(1)).members[0]
        member.stop()
        database = pathlib.Path(member.data_dir, "member/snap/db")
        aside = database.rename(f"{member.data_dir}.db")
        member.binary = harness.HOLDFAST
        self.assertIn("is missing", member.start_in_vain())
        aside.rename(database)
        member.binary = PREVIOUS
        self.assert_has_all_keys(member.start().wait_ready())

    def upgrade_and_use_new_features(self, cluster):
        directory = pathlib.Path(self.start_previous(cluster).folder)
        (directory / "backup").mkdir()
        (directory / "quotas").write_text("/registry/pods/ limit=1MB\n")
        backup = f"--backup-url={directory}/backup"
        for member in cluster.members:
            member.stop()
            member.binary = harness.HOLDFAST
            member.start(backup, "--backup-unencrypted", "--backup-interval=1s", f"--prefix-quotas-file={directory}/quotas").wait_ready()
        with connect(cluster.leader()) as client:
            client.Put(key=POD.encode(), value=POD_VALUE)
        for command in ["defrag", "--cluster"], ["scrub"], ["backup", "snapshot"], ["backup", "verify", backup]:
            self.eventually(lambda words=command: ctl(member, *words), lambda result: result.returncode == 0)
        return cluster

    def assert_has_old_and_new_keys(self, member):
        self.assert_has_all_keys(member)
        self.assertEqual(ctl(member, "get", POD, "--print-value-only").stdout, POD_VALUE.decode() + "\n")

    def test_a_downgrade_by_replacing_the_members(self):
        cluster = self.upgrade_and_use_new_features(self.auto_cluster(3))
        cluster.leader().put("key", "value")
        for index, member in enumerate(cluster.members):
            other = cluster.members[index - 1]
            before = self.eventually(lambda other=other: voters_of(other), bool)
            member.stop()
            self.assert_downgrade_is_refused(member)
            wipe(member)
            self.wait_for_new_id(member.start(), other, before)
            self.assert_has_old_and_new_keys(member)
            cluster.assert_equal_hashes(self)

    def test_a_downgrade_by_restoring_a_snapshot(self):
        cluster = self.upgrade_and_use_new_features(self.new_cluster(1))
        member, snapshot = cluster.members[0], f"{cluster.folder}/snapshot.db"
        ctl(member, "snapshot", "save", snapshot)
        wipe(member)
        subprocess.run([PREVIOUS_UTL, "snapshot", "restore", snapshot, f"--data-dir={member.data_dir}", f"--name={member.name}",
                        f"--initial-cluster={member.name}={member.peer_url}", f"--initial-advertise-peer-urls={member.peer_url}"], check=True)
        member.binary = PREVIOUS
        self.assert_has_old_and_new_keys(member.start().wait_ready())

    def test_a_wiped_member_of_either_release_rejoins(self):
        new, old, other = self.start_previous(self.auto_cluster(3)).members
        other.put("key", "value")
        self.upgrade(new)
        for member in new, old:
            before = self.eventually(lambda: voters_of(other), bool)
            wipe(member)
            self.wait_for_new_id(member.start(), other, before)

    def test_the_previous_release_donates(self):
        member = self.upgrade(self.start_previous(self.new_cluster(3)).members[0])
        for corrupt in (lambda: overwrite(member, value_of(77), b"!"), lambda: zero_page(member, value_of(77)),
                        lambda: zero_meta_pages(member)):
            self.assert_has_all_keys(member)
            member.stop()
            corrupt()
            member.start().wait_ready()
        self.assert_has_all_keys(member)

    def test_the_previous_release_is_repaired(self):
        old, *others = self.start_previous(self.new_cluster(3)).members
        for member in others:
            self.upgrade(member)
        for corrupt in lambda: overwrite(old, value_of(77), b"!"), lambda: zero_meta_pages(old):
            old.stop()
            corrupt()
            self.assert_has_all_keys(old.start().wait_ready())

    def test_a_corrupt_wal_of_the_previous_release_is_repaired(self):
        member, *others = self.start_previous(self.new_cluster(3)).members
        self.assert_has_all_keys(member)
        member.kill()
        segment, = pathlib.Path(member.data_dir).glob("member/wal/*.wal")
        zero_around(segment, value_of(150), 512)
        for other in others:
            other.kill()
        for each in member, *others:
            each.binary = harness.HOLDFAST
            each.start()
        member.wait_until_said("repaired the WAL")
        self.assert_has_all_keys(member)

"""Upgrades clusters from the release that tools/build-previous names, rolls them back, and repairs corruption while both run."""
import concurrent.futures
import contextlib
import itertools
import os
import pathlib
import subprocess
import threading

import harness
from auto_case import AutoCase, voters_of, wipe
from disk_faults_test import connect, overwrite, value_of, zero_around, zero_meta_pages, zero_page
from history import QUICK, Load
from monitor_case import ctl, enable_auth
from rpc import Client, grpc

PREVIOUS = os.environ["HOLDFAST_PREVIOUS"]
PREVIOUS_UTL = PREVIOUS + "utl"
KEYS = 200
POD = "/registry/pods/default/pod"
POD_VALUE = b"k8s\0" + b"terminationMessagePath /dev/termination-log " * 50  # is stored compressed


def write_new_keys(member, acknowledged, stopping):
    """Writes one new key after another through the member, and notes the revision of each acknowledged write."""
    with contextlib.closing(Client(f"{member.host}:{member.client_port}", **QUICK)) as client:
        for number in itertools.count():
            if stopping.wait(0.02):
                return
            key = f"ledger/{member.name}/{number}".encode()
            with contextlib.suppress(grpc.RpcError):
                acknowledged[key] = client.Put(key=key, value=key[::-1]).header.revision


class Upgrade(AutoCase):
    def start_previous(self, cluster):
        for member in cluster.members:
            member.binary = PREVIOUS
        with connect(cluster.start().leader()) as client:
            for number in range(KEYS):
                client.Put(key=b"k%05d" % number, value=value_of(number))
        return cluster

    def upgrade(self, member, binary=harness.HOLDFAST):
        member.stop()
        member.binary = binary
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

    def previous_cluster(self, *flags):
        cluster = self.new_cluster(3, *flags)
        for number, member in enumerate(cluster.members, 1):
            member.number, member.binary = number, PREVIOUS
        return cluster.start()

    def roll(self, cluster, binary, wait_for_progress):
        """Restarts one member at a time with the binary. Each member leads in each mix of the releases."""
        wait_for_progress()
        for member in cluster.members:
            self.upgrade(member, binary)
            for leader in cluster.members:
                cluster.leader().etcdctl("move-leader", leader.hex_id())
                wait_for_progress()
            cluster.assert_equal_hashes(self)

    def test_rolling_upgrade_under_load_is_linearizable(self):
        cluster = self.previous_cluster()
        load = Load(cluster.members)
        self.addCleanup(load.abandon)
        self.roll(cluster, harness.HOLDFAST, lambda: load.wait_for_progress(100, 120))
        load.finish(self, cluster)  # also checks the watches

    def test_rolling_upgrade_and_rollback_under_load_keep_each_acknowledged_write(self):
        cluster, acknowledged, stopping = self.previous_cluster("--snapshot-count=100"), {}, threading.Event()
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor())
        self.addCleanup(stopping.set)
        writers = [pool.submit(write_new_keys, member, acknowledged, stopping) for member in cluster.members]

        def wait_for_progress():
            wanted = len(acknowledged) + 50
            self.eventually(lambda: len(acknowledged), lambda count: count >= wanted)

        for binary in harness.HOLDFAST, PREVIOUS:
            self.roll(cluster, binary, wait_for_progress)
            expected = {(key, key[::-1], revision) for key, revision in acknowledged.copy().items()}
            for member in cluster.members:
                with connect(member) as client:
                    stored = client.Range(key=b"ledger/", range_end=b"ledger0").kvs
                self.assertEqual(expected - {(each.key, each.value, each.mod_revision) for each in stored}, set(), member.name)
        stopping.set()
        for writer in writers:
            writer.result()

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

    def test_the_backup_continues_through_an_upgrade_and_a_rollback(self):
        cluster = self.new_cluster(3)
        store, quotas = pathlib.Path(cluster.folder, "backup"), pathlib.Path(cluster.folder, "quotas")
        store.mkdir()
        quotas.write_text("/registry/pods/ limit=1MB\n")
        cluster.flags += [f"--backup-url={store}", "--backup-unencrypted", "--backup-interval=1s", f"--prefix-quotas-file={quotas}"]
        self.start_previous(cluster)
        for binary in PREVIOUS, harness.HOLDFAST, PREVIOUS:
            for member in cluster.members:
                if member.binary != binary:
                    self.upgrade(member, binary)
            with connect(cluster.leader()) as client:
                client.Put(key=POD.encode(), value=POD_VALUE)
            for command in ["defrag", "--cluster"], ["scrub"], ["backup", "snapshot"], ["backup", "verify", f"--backup-url={store}"]:
                self.eventually(lambda words=command, member=member: ctl(member, *words), lambda result: result.returncode == 0)
            self.assert_has_old_and_new_keys(member)
        listed = subprocess.run([PREVIOUS_UTL, "backup", "list", f"--backup-url={store}"], check=True, capture_output=True, text=True)
        self.assertEqual(listed.stdout.count("Timeline "), 1, listed.stdout)

    def assert_has_old_and_new_keys(self, member):
        self.assert_has_all_keys(member)
        self.assertEqual(ctl(member, "get", POD, "--print-value-only").stdout, POD_VALUE.decode() + "\n")

    def test_the_previous_release_restores_a_snapshot_of_this_one(self):
        cluster = self.start_previous(self.new_cluster(1))
        member, snapshot = self.upgrade(cluster.members[0]), f"{cluster.folder}/snapshot.db"
        with connect(member) as client:
            client.Put(key=POD.encode(), value=POD_VALUE)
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

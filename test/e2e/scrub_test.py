"""Tests scrubbing, `holdfastctl scrub`, and the repairs of a running member (docs/decisions/0116)."""
import concurrent.futures
import contextlib
import os
import pathlib
import socket
import threading
import time

import harness
import rpc
from disk_faults_test import PAGE_BYTES, connect, database, overwrite, zero_page
from monitor_case import ctl, enable_auth
from wal_corruption_test import WalCase, fill, segments, zero_entry

PASSES, COMPLETED = "holdfast_backend_scrubs_total", "holdfast_scrub_last_completed_timestamp_seconds"
ON_REQUEST = "--scrub-interval=0"


def setUpModule():
    harness.require(rpc.available and harness.have("etcdctl"), "etcdctl, protoc or grpcio is not installed")


def load(member, megabytes):
    with connect(member) as client:
        for batch in range(10 * megabytes):
            client.Txn(success=[{"request_put": {"key": b"large%d" % n, "value": (b"<large %d>" % n).ljust(1000)}}
                                for n in range(100 * batch, 100 * batch + 100)])


def commit(member):
    member.get("any")
    with connect(member) as client:
        client.call("Hash", rpc.pb.HashRequest(), timeout=600)


@contextlib.contextmanager
def writing(member, pause=0):
    """Puts keys in the background, and fails if any put does."""
    over = threading.Event()

    def write():
        with connect(member) as client:
            while not over.wait(pause):
                client.Put(key=b"load", value=b"v" * 100)
    with concurrent.futures.ThreadPoolExecutor() as threads:
        writer = threads.submit(write)
        try:
            yield
        finally:
            over.set()
        writer.result()


class PeerRelay:
    """Takes the place of a member's peer URL, and counts the bytes that pass in either direction."""

    def __init__(self, member):
        self.sizes = []
        self.repair_requests_to_drop = 0
        self.port, = harness.free_ports(1)
        member.flags.append(f"--listen-peer-urls=http://127.0.0.1:{self.port}")
        self.listener = socket.create_server(("127.0.0.1", member.peer_port))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while self.listener.fileno() >= 0:
            with contextlib.suppress(OSError):
                ends = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.port))
                for pair in ends, ends[::-1]:
                    threading.Thread(target=self.copy, args=pair, daemon=True).start()

    def copy(self, source, target):
        with source, contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 18):
                if self.repair_requests_to_drop > 0 and b"/holdfast/repair" in data:
                    self.repair_requests_to_drop -= 1
                    break
                self.sizes.append(len(data))
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)


class Scrub(WalCase):
    def scrub(self, member, status, pattern, *flags):
        self.expect(status, pattern, harness.CTL, "--endpoints", member.url, "--command-timeout=60s", "scrub", *flags)

    def test_it_needs_root_and_is_audited(self):
        member, = self.new_cluster(1).members
        audit = pathlib.Path(member.data_dir + ".audit")
        enable_auth(member.start(f"--audit-log={audit}").wait_ready())
        self.scrub(member, 1, "permission denied", "--user=alice:pw")
        self.scrub(member, 0, "no corruption found", "--user=root:pw")
        member.stop()
        refused, allowed = (line for line in audit.read_text().splitlines() if "Scrub" in line)
        self.assertIn('"alice"', refused)
        self.assertRegex(allowed, '"action".*"root"')

    def test_etcd_cannot_scrub(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        server = harness.Server(harness.ETCD_37)
        self.addCleanup(server.close)
        self.scrub(server.start(), 1, "runs etcd")

    def test_the_schedule_and_the_progress_survive_a_restart(self):
        daily, interrupted, frequent = self.single(), self.single(ON_REQUEST), self.new_cluster(1).members[0]
        self.scrub(daily, 0, "no corruption found")
        completed = daily.metric(COMPLETED)
        self.assertAlmostEqual(completed, time.time(), delta=120)
        daily.stop()
        daily.start().wait_ready()

        load(interrupted, 20)
        self.scrub(interrupted, 0, "Started", "--wait=false")
        self.eventually(lambda: os.path.exists(interrupted.data_dir + "/member/scrub"), bool)
        interrupted.stop()
        interrupted.start().wait_ready()

        config = pathlib.Path(frequent.data_dir + ".yml")
        config.write_text(f"scrub-interval: 1s\ndata-dir: {frequent.data_dir}\nlisten-peer-urls: {frequent.peer_url}\n"
                          f"listen-client-urls: {frequent.url}\nadvertise-client-urls: {frequent.url}\n")
        frequent.start(f"--config-file={config}").wait_ready()
        self.eventually(lambda: interrupted.metric(COMPLETED), bool)  # without another request
        self.eventually(lambda: frequent.metric(PASSES), lambda passes: passes >= 2)
        self.assertEqual((daily.metric(PASSES), daily.metric(COMPLETED)), (0, completed))

    def test_writes_cause_no_false_alarm(self):
        member = self.single()
        with writing(member):
            for _ in range(15):
                self.expect(0, "WAL: good", harness.UTL, "check", member.data_dir)
            self.scrub(member, 0, "no corruption found")

    def test_a_wal_is_repaired_without_a_restart(self):
        cluster = self.new_cluster(3, ON_REQUEST).start()
        member = fill(cluster.members[1])
        zero_entry(member, 5)
        self.expect(1, "holdfastctl scrub", harness.UTL, "check", member.data_dir)
        self.scrub(member, 0, f"{member.url} in \\S+ repaired corruption in the WAL", "--cluster")
        self.assertIn('"repaired-wal"', ctl(member, "doctor", "-w", "json").stdout)
        member.kill()
        self.expect(0, "would succeed", harness.UTL, "check", member.data_dir)
        self.assert_keys(member.start())

    def test_deleted_files_do_not_pass_for_a_good_wal(self):
        member = fill(self.single(ON_REQUEST))
        os.remove(member.data_dir + "/member/wal-witness")
        zero_entry(member, 5)
        self.scrub(member, 0, "repaired corruption in the WAL")
        os.remove(segments(member)[-1])
        self.scrub(member, 0, "repaired corruption in the WAL")
        member.kill()
        self.assert_keys(member.start())

    def test_restored_meta_pages_count_as_repairs(self):
        member = fill(self.single(ON_REQUEST))
        commit(member)
        with open(database(member), "r+b") as file:
            file.write(bytes(2 * PAGE_BYTES))
        self.scrub(member, 0, "Scrubbed")
        self.assertEqual(member.metric('holdfast_backend_repairs_total{kind="page"}'), 2)

    def test_members_with_different_leases_repair_each_other(self):
        def lease(number):
            return 0x1122334400000000 + number
        members = self.new_cluster(3, "--backend-batch-interval=1h").start().members
        with connect(members[0]) as client:
            for number in range(0, 4000, 10):
                client.LeaseGrant(ID=lease(number), TTL=3000)
            for turn, member in enumerate(members, 1):
                for number in range(0, 4000, 200):
                    client.LeaseGrant(ID=lease(number + turn), TTL=3000)
                    client.LeaseRevoke(ID=lease(number + 10 * turn))
                for _ in range(2):  # so that the previous commit has the same lease pages
                    member.put("turn", str(turn))
                    commit(member)
        for member in members:
            member.kill()
        for member, number in zip(members, (450, 2050, 3650)):
            zero_page(member, lease(number).to_bytes(8, "big"))
            member.start()
        for member in members:
            self.assertIn("found 400 leases", ctl(member.wait_ready(), "lease", "list").stdout)
            self.assertEqual(member.metric('holdfast_backend_repairs_total{kind="database"}'), 0, member.log())

    def test_a_failed_request_does_not_cost_a_whole_database(self):
        cluster, lease = self.new_cluster(2), 0x1122334455667788
        member, donor = cluster.members
        relay = PeerRelay(donor)
        self.addCleanup(relay.listener.close)
        cluster.start()
        with connect(member) as client:
            client.LeaseGrant(ID=lease, TTL=3000)
        for _ in range(2):  # so that the previous commit has the same lease page
            member.put("key", "value")
            commit(member)
        member.kill()
        zero_page(member, lease.to_bytes(8, "big"))
        relay.repair_requests_to_drop = 1  # like a donor that finishes its startup in the middle of the survey
        self.assertIn("found 1 leases", ctl(member.start().wait_ready(), "lease", "list").stdout)
        self.assertEqual([member.metric(f'holdfast_backend_repairs_total{{kind="{kind}"}}') for kind in ("page", "database")], [1, 0])

    def test_a_quick_repair_is_followed_by_a_pass(self):
        member = fill(self.new_cluster(2).start().members[0])
        commit(member)
        self.scrub(member, 0, "no corruption found")
        passes = member.metric(PASSES)
        overwrite(member, b"<mark 7>", b"!")
        self.eventually(lambda: ctl(member, "get", "k", "--prefix").returncode, lambda status: status == 0)
        self.eventually(lambda: member.metric(PASSES), lambda now: now > passes)

    def test_corruption_that_remains_is_an_error(self):
        member = fill(self.single(ON_REQUEST))
        commit(member)
        overwrite(member, b"<mark 7>", b"!")
        zero_entry(member, 5)
        self.scrub(member, 1, "corruption remains in the WAL, 1 database record", "--repair-timeout=1s")
        self.assertIn('"corrupt-wal"', ctl(member, "doctor", "-w", "json").stdout)

    def test_a_page_is_repaired_under_writes_with_little_transfer(self):
        megabytes = int(os.environ.get("HOLDFAST_MEGABYTES", 12))
        cluster = self.new_cluster(3, ON_REQUEST, "--election-timeout=3000", "--quota-backend-bytes=-1")
        relays = [PeerRelay(each) for each in cluster.members]
        self.addCleanup(lambda: [relay.listener.close() for relay in relays])
        member = cluster.start().leader()
        load(member, megabytes)
        for each in cluster.members:
            commit(each)
        zero_page(member, b"<large 1234>")
        for relay in relays:
            relay.sizes.clear()
        with writing(member, pause=0.05):
            self.scrub(member, 0, "repaired corruption in database pages", "--repair-timeout=20m")
        transferred = sum(sum(relay.sizes) for relay in relays)
        print(f"{megabytes} MB of values; bytes between members during the repair, including the writes: {transferred}")
        self.assertTrue(0 < transferred < min(10e6, megabytes * 1e6 / 4))
        self.assertEqual(member.get("large1234"), "<large 1234>")
        self.assertFalse(member.has_said("; restarting"))
        self.assertEqual(member.metric('holdfast_backend_repairs_total{kind="database"}'), 0)
        cluster.assert_equal_hashes(self)

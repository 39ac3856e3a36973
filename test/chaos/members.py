"""Runs three members, each with its own disk and network, and notices when one of them misbehaves: it exits without a
reason, a sanitizer reports an error, or its data differs from the others'."""
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import time

import cluster_harness
import harness
import network
from disk import Disk, thaw_all
from history import QUICK
from rpc import REQUESTS, Client, grpc, pb

# Limit of every wait for something that must happen. The machine may be very busy, and the server built with TSan.
TIMEOUT_SECONDS = 120
SANITIZER_REPORT = re.compile(r"\w+Sanitizer|: runtime error: ")
# A member with a full disk leaves on purpose if the others can continue, and when
# it can't write its log.
NO_SPACE_EXIT = re.compile(r'"level":"fatal".*no space left on device', re.IGNORECASE)


def run_tool(*command):
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"


def connect(member, **options):
    """Returns a new client, for `with`. gRPC may never reconnect a channel on which all calls fail at once."""
    return contextlib.closing(Client(member.url.removeprefix("http://"), **QUICK, **options))


class Member(cluster_harness.Member):
    def __init__(self, cluster, number):
        super().__init__(cluster, f"m{number}", harness.HOLDFAST)
        self.number, self.disk = number, Disk(self.name).create()
        self.should_run = False
        self.had_full_disk = False  # in this round, and since this process started
        self.is_detached = False  # a volume is mounted over its directory
        self.log_begin = 0  # where this process's server log begins

    @property
    def data_dir(self):
        return str(self.disk.path / "data")

    @property
    def is_etcd(self):
        return self.binary != harness.HOLDFAST

    def log_size(self):
        return os.path.getsize(self.log_path) if os.path.exists(self.log_path) else 0

    def log_since(self, offset):
        with open(self.log_path, "rb") as log:
            log.seek(offset)
            return log.read().decode(errors="replace")

    def has_logged(self, offset, *texts):
        """Returns whether the server log has one of the texts after `offset`."""
        return self.is_between(offset, texts, [])

    def is_between(self, offset, beginnings, ends):
        """Returns whether the server log after `offset` has a start message that no end message follows."""
        log = self.log_since(offset)
        return max(map(log.rfind, beginnings)) > max(map(log.rfind, ends), default=-1)

    def start(self):
        self.should_run, self.had_full_disk, self.log_begin = True, False, self.log_size()
        return super().start()

    def send(self, number):
        """Sends a signal that terminates the member. wait_for_exit() must follow."""
        self.should_run = False
        self.process.send_signal(number)

    def wait_for_exit(self, *expected):
        if self.process.wait(TIMEOUT_SECONDS) not in expected:
            self.explain_exit()

    def kill(self):
        self.send(signal.SIGKILL)
        self.wait_for_exit(-signal.SIGKILL)

    def stop(self):
        self.send(signal.SIGTERM)
        self.resume()
        self.wait_for_exit(0, -signal.SIGTERM)

    def explain_exit(self):
        log = self.log_since(self.log_begin)
        if self.is_detached and self.process.returncode == 1 and "is no longer the directory" in log:
            return
        assert self.had_full_disk and self.process.returncode == 1 and NO_SPACE_EXIT.search(log), (
            f"{self.name} exited with status {self.process.returncode}:\n{log[-3000:]}")
        print(f"  {self.name} exited because its disk was full", flush=True)

    def thread_states(self):
        """Returns the kernel's letter for the state of each thread: T is stopped, and D waits for a disk."""
        states = []
        for task in pathlib.Path(f"/proc/{self.process.pid}/task").glob("*"):
            try:
                states.append((task / "stat").read_text().rpartition(")")[2].split()[0])
            except OSError:
                pass  # the thread has exited
        return states

    def ask(self, method, **fields):
        """Returns the response, or None after an error."""
        try:
            with connect(self) as client:
                return client.call(method, getattr(pb, REQUESTS[method])(**fields), timeout=2)
        except grpc.RpcError:
            return None

    def serves(self):
        return self.ask("Range", key=b"?") is not None

    def leads(self):
        status = self.ask("Status")
        return status is not None and status.leader == status.header.member_id

    def change_program(self):
        """Hands the data of the stopped member from Holdfast to etcd, or back, as docs/from-etcd.md describes."""
        for pattern in ("db.etcd-*", "holdfast.lmdb.kept-*"):
            for kept in pathlib.Path(self.data_dir, "member/snap").glob(pattern):
                kept.unlink()
        if not self.is_etcd:
            run_tool(harness.UTL, "migrate", "--data-dir", self.data_dir)
        self.binary = harness.HOLDFAST if self.is_etcd else harness.ETCD_37


def power_off(members):
    """The processes get their signal first. Otherwise they could act on errors of a disk that has lost its power."""
    for member in members:
        member.send(signal.SIGKILL)
    for member in members:
        member.disk.cut_power()
    for member in members:
        member.wait_for_exit(-signal.SIGKILL)


def power_on(members):
    """Starts the members again. Returns whether each disk has lost unsynced data."""
    lost = [member.disk.restore_power() for member in members]
    for member in members:
        member.start()
    return all(lost)


class Cluster(cluster_harness.Cluster):
    def __init__(self, folder, flags):
        """The members write their logs to `folder`."""
        super().__init__(flags=["--election-timeout=500", *flags])
        self.folder = folder
        self.members = [Member(self, number) for number in (1, 2, 3)]
        self.router = network.Router(self.members)

    def others(self, member):
        return [m for m in self.members if m is not member]

    def check_exits(self):
        """Fails if a member has exited unexpectedly. After an expected exit, restarts it once it has disk space."""
        for member in self.members:
            if member.should_run and not member.running() and not member.disk.is_filled():
                member.explain_exit()
                member.start()

    def happens(self, condition, seconds, pause=0.05):
        """Waits for the condition. Returns its value, which is false if the time ran out."""
        end = time.monotonic() + seconds
        while True:
            self.check_exits()
            if (value := condition()) or time.monotonic() > end:
                return value
            time.sleep(pause)

    def wait_until(self, what, condition):
        """Waits for a condition that must come true, and returns its value."""
        value = self.happens(condition, TIMEOUT_SECONDS)
        assert value, f"waited in vain until {what}"
        return value

    def wait_until_all_serve(self):
        for member in self.members:
            self.wait_until(f"{member.name} serves", member.serves)

    def leader(self):
        return self.wait_until("there is a leader", lambda: next((m for m in self.members if m.leads()), None))

    def check_hashes(self):
        """Compares the members' hashes at one revision. Clients may write and compact meanwhile."""
        def comparable_hashes():
            latest = self.members[0].ask("Range", key=b"?")
            if not latest or not all(m.serves() for m in self.members[1:]):
                return None
            responses = [m.ask("HashKV", revision=latest.header.revision) for m in self.members]
            return responses if all(responses) and len({a.compact_revision for a in responses}) == 1 else None
        responses = self.wait_until("all members have a hash of the same revisions", comparable_hashes)
        assert len({a.hash for a in responses}) == 1, f"the members' hashes differ: {responses}"

    def check_sanitizers(self):
        for path in sorted(pathlib.Path(self.folder).glob("m?.log")):
            log = path.read_text(errors="replace")
            report = SANITIZER_REPORT.search(log)
            assert not report, f"{path.name} has a sanitizer's report:\n{log[report.start():][:6000]}"

    def keep_data(self):
        """Copies the data directories next to the server logs, for debugging."""
        thaw_all()
        for member in self.members:
            if member.running():
                member.pause()
        for member in self.members:
            subprocess.run(["cp", "-a", "--sparse=always", member.data_dir, f"{self.folder}/{member.name}.data"])

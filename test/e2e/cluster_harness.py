"""Starts clusters on this machine. Each member may run holdfast or etcd, and may switch between them."""
import contextlib
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.request

import harness


class Member:
    """One member's process and its directory, which remains after the process exits."""

    def __init__(self, cluster, name, binary):
        self.cluster, self.name, self.binary = cluster, name, binary
        self.client_port, self.peer_port = harness.free_ports(2)
        self.scheme, self.host = cluster.peer_scheme, "127.0.0.1"
        self.prefix = []  # put before the command
        self.flags = []
        self.bootstrap = None  # flags that replace --initial-cluster
        self.process = None

    @property
    def url(self):
        return f"http://{self.host}:{self.client_port}"

    @property
    def peer_url(self):
        return f"{self.scheme}://{self.host}:{self.peer_port}"

    @property
    def data_dir(self):
        return os.path.join(self.cluster.folder, self.name)

    @property
    def log_path(self):
        return os.path.join(self.cluster.folder, self.name + ".log")

    def command(self, *flags, state="new"):
        return [self.binary, "--name", self.name, "--data-dir", self.data_dir,
                "--listen-client-urls", self.url, "--advertise-client-urls", self.url,
                "--listen-peer-urls", self.peer_url, "--initial-advertise-peer-urls", self.peer_url,
                *(self.bootstrap or ["--initial-cluster", self.cluster.initial_cluster()]),
                "--initial-cluster-state", state,
                "--heartbeat-interval=50", f"--election-timeout={self.election_timeout_ms()}", *harness.own_flags(self.binary),
                *self.cluster.flags, *self.flags, *flags]

    def start(self, *flags, state="new"):
        harness.note_crash(self.process, self.log)
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen([*self.prefix, *self.command(*flags, state=state)], stdout=log, stderr=log)
        return self

    def start_in_vain(self, *flags, **more):
        """Starts a member that must refuse to start, as etcd does. Returns the end of its log."""
        self.start(*flags, **more)
        harness_wait(lambda: not self.running(), 20, self.log)
        assert self.process.returncode == 1, self.log()
        return self.log()

    def start_clone(self):
        """Starts a copy of this running member with the same settings, as on a cloned machine, and returns it."""
        clone = Member(self.cluster, self.name + "-clone", self.binary)
        clone.host, clone.prefix, clone.bootstrap = self.host, self.prefix, self.bootstrap
        self.copy_data(clone.data_dir)
        return clone.start(f"--name={self.name}", f"--initial-advertise-peer-urls={self.peer_url}")

    def copy_data(self, path):
        """Takes a snapshot of the running member's data directory."""
        shutil.rmtree(path, ignore_errors=True)
        self.pause()
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WNOWAIT)
        subprocess.run(["cp", "-a", "--sparse=always", self.data_dir, path], check=True)
        self.resume()
        return path

    def roll_back(self, snapshot):
        """Kills the member if it runs, and replaces its data directory."""
        if self.running():
            self.kill()
        shutil.rmtree(self.data_dir)
        shutil.move(snapshot, self.data_dir)
        return self

    def running(self):
        return self.process is not None and self.process.poll() is None

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def stop(self):
        harness.end(self.process, self.log)

    def rss(self):
        """Returns the process's resident memory in bytes."""
        with open(f"/proc/{self.process.pid}/statm") as f:
            return int(f.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def election_timeout_ms(self):
        """It also limits a handshake. Under a sanitizer on a busy machine, those of a new cluster queue up for seconds."""
        return 5000 if "HOLDFAST_BIN" in os.environ and self.peer_url.startswith(("https:", "unixs:")) else 1000

    def wait_ready(self, seconds=120):
        harness_wait(lambda: harness.serves(self), seconds, lambda: f"{self.name} is not ready:\n{self.log()}", self)
        return self

    def log(self):
        with open(self.log_path) as f:
            return f.read()[-4000:]

    def has_said(self, text):
        """Returns whether the server log contains the text."""
        return self.times_said(text) > 0

    def wait_until_said(self, text):
        """Another thread writes the server log, so a line can appear after what it reports."""
        harness_wait(lambda: self.has_said(text), 30, lambda: f"{self.name} hasn't said {text!r}:\n{self.log()}")

    def times_said(self, text):
        with open(self.log_path) as f:
            return f.read().count(text)

    def etcdctl(self, *arguments, check=True, stdin=None, timeout=None):
        timeout_flags = [f"--command-timeout={timeout}"] if timeout else harness.etcdctl_timeout_flags(check)
        result = subprocess.run(
            ["etcdctl", "--endpoints", self.url, *timeout_flags, *arguments], input=stdin, capture_output=True,
            text=True, env={**os.environ, "ETCDCTL_API": "3"})
        if check and result.returncode != 0:
            raise AssertionError(f"{self.name}: etcdctl {arguments}: {result.stderr}\n{self.log()}")
        return result

    def etcdctl_error(self, *arguments):
        """Returns the error message, or "". Unlike check=False alone, it waits long for the server's response."""
        return self.etcdctl("--dial-timeout=30s", *arguments, check=False, timeout="30s").stderr

    def etcdctl_when_healthy(self, *arguments):
        """Repeats the command until it succeeds, and returns its output. A cluster refuses changes of its members until
        its connections are five seconds old (CLU-04)."""
        results = []

        def done():
            results.append(self.etcdctl(*arguments, check=False))
            # An earlier attempt may have removed the member although its response was lost.
            first, last = ("member not found" in result.stderr for result in (results[0], results[-1]))
            return results[-1].returncode == 0 or (arguments[:2] == ("member", "remove") and last and not first)
        harness_wait(done, 40, lambda: f"{self.name}: etcdctl {arguments}: {results[-1].stderr}\n{self.log()}")
        return results[-1].stdout

    def json(self, *arguments):
        return json.loads(self.etcdctl(*arguments, "-w", "json").stdout)

    def version_json(self):
        """Returns the response of the member's /version."""
        with urllib.request.urlopen(self.url + "/version", timeout=10) as response:
            return response.read().decode()

    def metric(self, name):
        """Returns the sum of all series with this name."""
        with urllib.request.urlopen(self.url + "/metrics", timeout=20) as response:
            return sum(float(line.split()[-1]) for line in response.read().decode().splitlines()
                       if line.startswith((name + "{", name + " ")))

    def put(self, key, value):
        self.etcdctl("put", key, value)

    def get(self, key, *more):
        return self.etcdctl("get", key, "--print-value-only", *more).stdout.strip()

    def status(self):
        return self.json("endpoint", "status")[0]["Status"]

    def id(self):
        return self.status()["header"]["member_id"]

    def hex_id(self):
        return f"{self.id():x}"

    def leads(self):
        status = self.status()
        return status.get("leader") == status["header"]["member_id"]

    def hash_kv(self, revision=0):
        """Returns (hash, revision) of the data up to `revision` (0: the latest)."""
        response = self.json("endpoint", "hashkv", f"--rev={revision}")[0]["HashKV"]
        return response["hash"], response["header"]["revision"]


def harness_wait(condition, seconds=20, describe=lambda: "timed out waiting for a condition", member=None):
    """Waits until the condition is true. Fails after `seconds`, which is only a limit, or if `member` has exited."""
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end or (member is not None and not member.running()):
            raise AssertionError(describe())
        time.sleep(0.05)


class Cluster:
    def __init__(self, *binaries, flags=(), peer_scheme="http"):
        self.folder = tempfile.mkdtemp(prefix="holdfast-cluster-")
        self.flags, self.peer_scheme = list(flags), peer_scheme
        self.members = []
        for number, binary in enumerate(binaries, 1):
            self.members.append(Member(self, f"m{number}", binary))

    def initial_cluster(self):
        return ",".join(f"{m.name}={m.peer_url}" for m in self.members)

    def start(self):
        for member in self.members:
            member.start()
        for member in self.members:
            member.wait_ready()
        return self

    def close(self):
        # Stops one after the other: a leader that transfers leadership to a member that is stopping too would wait
        # until its timeout.
        for member in self.members:
            if member.running():
                with contextlib.suppress(ProcessLookupError):
                    member.process.send_signal(signal.SIGCONT)
        for member in self.members:
            harness.end(member.process, member.log)
        shutil.rmtree(self.folder, ignore_errors=True)

    def leader(self, among=None):
        """Waits for a leader and returns it."""
        found = []

        def look():
            for member in among or self.members:
                with contextlib.suppress(AssertionError, IndexError, KeyError, ValueError):
                    if member.running() and member.leads():
                        found.append(member)
                        return True
            return False
        harness_wait(look, 120, lambda: "no leader\n" + "\n".join(m.log() for m in among or self.members))
        return found[0]

    def followers(self):
        leader = self.leader()
        return [m for m in self.members if m is not leader]

    def assert_equal_hashes(self, test, members=None):
        """Checks that all members reach the same revision and have the same hash there."""
        members = members or self.members
        revision = max(m.hash_kv()[1] for m in members)
        harness_wait(lambda: all(m.hash_kv()[1] >= revision for m in members), 30,
                     lambda: f"not all reach revision {revision}")
        hashes = {m.name: m.hash_kv(revision)[0] for m in members}
        test.assertEqual(len(set(hashes.values())), 1, hashes)

"""Starts and stops the servers for end-to-end tests: holdfast, and etcd for comparison (Debian's, or built by
tools/reference_etcd.py). Servers listen on free ports of 127.0.0.1, keep their data in temporary directories and are
terminated by their process id."""
import base64
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "tools"))
import reference_etcd  # noqa: E402
from free_ports import free_ports  # noqa: E402

# The directory of the binaries. $HOLDFAST_BIN names another server, such as one with a sanitizer.
PROGRAMS = os.path.abspath(os.environ.get("HOLDFAST_TOOLS", reference_etcd.ROOT / "build/release/bin"))
HOLDFAST = os.path.abspath(os.environ.get("HOLDFAST_BIN", f"{PROGRAMS}/holdfast"))
# For LD_PRELOAD, which has no effect on a static binary.
PRELOADABLE = HOLDFAST if "HOLDFAST_BIN" in os.environ else f"{PROGRAMS}/holdfast-dynamic"
OURS = {HOLDFAST, PRELOADABLE}
CTL, UTL, BENCH, SIM = (f"{PROGRAMS}/holdfast{name}" for name in ("ctl", "utl", "-bench", "-sim"))
# As on a machine with eight cores, whatever this one has.
IO_THREADS = int(os.environ.get("HOLDFAST_E2E_IO_THREADS", "4"))
# The binaries of the release that Holdfast matches, or "" if they aren't built.
ETCD_37, ETCDCTL_37, ETCDUTL_37 = (reference_etcd.find_program(name) for name in ("etcd", "etcdctl", "etcdutl"))
NO_ETCD = "no etcd 3.7: tools/reference_etcd.py builds it"
# The server for the tests that run with several releases of etcd.
ETCD = os.environ.get("HOLDFAST_ETCD", ETCD_37)


def own_flags(binary):
    """Returns the flags that tests give to holdfast, but not to etcd. Later flags override them."""
    return [f"--io-threads={IO_THREADS}"] if binary in OURS else []


class Server:
    """A cluster of one member. `binary` is the path of holdfast or etcd; both have the same flags."""

    def __init__(self, binary, *flags, environment=None):
        self.binary, self.flags = binary, list(flags)
        self.environment = {**os.environ, **(environment or {})}
        self.folder = tempfile.mkdtemp(prefix="holdfast-e2e-")
        self.client_port, self.peer_port = free_ports(2)
        self.url = f"http://127.0.0.1:{self.client_port}"
        self.listen_urls = None  # replaces `url`
        self.prefix = []  # put before the command
        self.inherited = ()  # file descriptors that the process inherits
        self.process = None

    def launch(self):
        """Starts the process, without waiting for it."""
        note_crash(self.process, self.log)
        peer = f"http://127.0.0.1:{self.peer_port}"
        with open(os.path.join(self.folder, "log"), "ab") as log:
            self.process = subprocess.Popen(
                [*self.prefix, self.binary, "--name", "m", "--data-dir", os.path.join(self.folder, "data"),
                 "--listen-client-urls", self.listen_urls or self.url, "--advertise-client-urls", self.url,
                 "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                 "--initial-cluster", f"m={peer}", *own_flags(self.binary), *self.flags],
                stdout=log, stderr=log, env=self.environment, pass_fds=self.inherited)

    def start(self, timeout=30):
        """Starts the member and waits until it serves, at most `timeout` seconds."""
        self.launch()
        end = time.monotonic() + timeout
        while time.monotonic() < end and self.process.poll() is None:
            # etcdctl is slow if nobody listens on the port.
            if self.listens() and serves(self):
                return self
            time.sleep(0.02)
        raise RuntimeError("did not start:\n" + self.log()[-3000:])

    def log(self):
        with open(os.path.join(self.folder, "log")) as log:
            return log.read()

    def memory(self):
        return anonymous_memory(self.process.pid)

    def listens(self):
        return listens(self.client_port)

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def stop(self):
        end(self.process, self.log)

    def close(self):
        self.stop()
        shutil.rmtree(self.folder, ignore_errors=True)

    def etcdctl(self, *arguments, check=True, stdin=None):
        result = subprocess.run(
            ["etcdctl", "--endpoints", self.url, *etcdctl_timeout_flags(check), *arguments], input=stdin,
            capture_output=True, text=True, env={**os.environ, "ETCDCTL_API": "3"})
        if check and result.returncode != 0:
            raise AssertionError(f"etcdctl {arguments}: {result.stderr}\n{self.log()[-3000:]}")
        return result

    def with_tokens(self, kind):
        """Chooses "simple" tokens or "jwt", and fast password checks. Call it before start()."""
        self.flags.append("--bcrypt-cost=4")
        if kind == "jwt":
            with open(os.path.join(self.folder, "jwt.key"), "w") as key:
                key.write("the key of this test")
            self.flags.append(f"--auth-token=jwt,sign-method=HS256,priv-key={key.name}")
        return self

    def enable_auth(self):
        """Creates the user root with the password "pw", and switches authentication on."""
        for command in (["user", "add", "root:pw"], ["user", "grant-role", "root", "root"], ["auth", "enable"]):
            self.etcdctl(*command)
        return self

    def json(self, *arguments, **more):
        return json.loads(self.etcdctl(*arguments, "-w", "json", **more).stdout)

    def everything(self):
        """Returns all pairs with their revisions, as in etcdctl's JSON output."""
        return self.json("get", "", "--prefix").get("kvs", [])

    def pairs(self):
        return {base64.b64decode(kv["key"]).decode(): base64.b64decode(kv.get("value", "")).decode()
                for kv in self.everything()}


CRASH_SIGNALS = signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV
CRASHES = []  # test/conftest.py reports them


def anonymous_memory(pid):
    """Returns the bytes that a process has allocated, or 0 if it has exited. Mapped files don't count: the kernel can drop them."""
    try:
        with open(f"/proc/{pid}/status") as f:
            return next((int(line.split()[1]) << 10 for line in f if line.startswith("RssAnon")), 0)
    except (FileNotFoundError, ProcessLookupError):
        return 0


def disk_usage(directory):
    """Returns the bytes allocated under a directory. Scans again if a running member renames or deletes a file meanwhile."""
    while True:
        try:
            return sum(path.lstat().st_blocks for path in pathlib.Path(directory).rglob("*")) * 512
        except FileNotFoundError:
            pass


def note_crash(process, read_log):
    """Records it if the process is a Holdfast that has crashed. A test may otherwise never look at it again."""
    if process and OURS.intersection(process.args) and -(process.poll() or 0) in CRASH_SIGNALS:
        CRASHES.append(f"{signal.Signals(-process.returncode).name}: {read_log()[-3000:]}")


def end(process, read_log):
    """Stops the process, if there is one. Records it if it is a Holdfast that has crashed, or that doesn't stop cleanly."""
    if process and process.poll() is None:
        process.terminate()
        process.send_signal(signal.SIGCONT)
        is_ours = OURS.intersection(process.args)
        try:
            if process.wait(60 if is_ours else 20) > 0 and is_ours:
                CRASHES.append(f"status {process.returncode} after SIGTERM: {read_log()[-3000:]}")
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
            if is_ours:
                CRASHES.append(f"no exit after SIGTERM: {read_log()[-3000:]}")
    note_crash(process, read_log)


def etcdctl_timeout_flags(must_succeed):
    """Returns etcdctl's timeout: long if the command must succeed, because the machine may be busy, and short if the
    caller polls."""
    return ["--dial-timeout=20s", "--command-timeout=20s"] if must_succeed else ["--command-timeout=5s"]


def serves(member):
    """Returns whether the member serves a linearizable read. Since 3.5, etcdctl also fails for an alarm."""
    result = member.etcdctl("endpoint", "health", check=False)
    return result.returncode == 0 or "Active Alarm(s)" in result.stdout + result.stderr


def listens(port):
    try:
        socket.create_connection(("127.0.0.1", port), timeout=5).close()
    except OSError:
        return False
    return True


def require(condition, reason):
    """Skips the test unless the condition holds. In CI that is a failure: see test/allowed-skips.txt."""
    if not condition:
        raise unittest.SkipTest(reason)


def require_current(program):
    """Returns the path of the program in PATH. Skips the test if it is older than tools/toolchains requires."""
    checked = subprocess.run([reference_etcd.ROOT / "tools/toolchains", "check", program], capture_output=True, text=True)
    require(checked.returncode == 0, checked.stderr.strip())
    return pathlib.Path(shutil.which(program))


def have(*programs):
    return all(shutil.which(p) for p in programs)


def version_of(binary):
    """Returns a version such as (3, 4, 23), or an empty tuple if the binary is missing."""
    if not os.path.exists(binary):
        return ()
    line = subprocess.run([binary, "--version"], capture_output=True, text=True).stdout.splitlines()[0]
    return tuple(int(part) for part in line.split()[-1].split("."))

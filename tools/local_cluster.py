"""A Holdfast cluster on 127.0.0.1, for tools/demo and tools/cluster. HOLDFAST_TOOLS is the directory with the binaries."""
import base64
import contextlib
import http.client
import json
import os
import pathlib
import shlex
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time

ROOT = pathlib.Path(__file__).resolve().parents[1]
BINARIES = pathlib.Path(os.environ.get("HOLDFAST_TOOLS") or ROOT / "build/dev/bin").resolve()
TIMEOUT_SECONDS = 120
NOTICE_SECONDS = 15  # a longer wait says what it is for


class Failure(Exception):
    """Exits with this message and the last lines of each server log."""


class RequestError(Failure):
    """A request failed or timed out, as it may during a leader election."""


def encode(text):
    return base64.b64encode(text.encode()).decode()


def shell_path(path):
    """Returns the path in a form that the user can paste into a shell."""
    here = pathlib.Path.cwd()
    return shlex.quote(f"./{path.relative_to(here)}" if path.is_relative_to(here) else str(path))


class Member:
    """One server, and a client for its JSON gateway."""

    def __init__(self, name, client_port, peer_port, directory):
        self.name, self.address = name, f"127.0.0.1:{client_port}"
        self.url, self.peer_url = f"http://{self.address}", f"http://127.0.0.1:{peer_port}"
        self.data_dir, self.log = directory / f"{name}.etcd", directory / f"{name}.log"
        self.process = None  # set while the member is expected to run
        self.log_offset = 0  # where the output of the latest start begins

    def request(self, path, body=None, timeout=10):
        try:
            with contextlib.closing(http.client.HTTPConnection(self.address, timeout=timeout)) as connection:
                connection.request("POST" if body else "GET", path, body)
                response = connection.getresponse()
                text = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise RequestError(f"{self.name}{path}: {error}") from error
        if response.status != http.HTTPStatus.OK:
            raise RequestError(f"{self.name}{path}: {text.strip()}")
        return text

    def call(self, method, timeout=10, **fields):
        return json.loads(self.request(f"/v3/{method}", json.dumps(fields), timeout))

    def is_healthy(self):
        return json.loads(self.request("/health"))["health"] == "true"

    def is_leader(self):
        status = self.call("maintenance/status")
        return status.get("leader") == status["header"]["member_id"]

    def log_excerpt(self):
        lines = self.log.read_bytes()[self.log_offset:].decode(errors="replace").splitlines()
        lines = [line for line in lines if not re.match(r"\s*(@|#\d+)?\s*0x[0-9a-f]+", line)]  # a stack trace would hide the reason
        is_usage_error = self.process and self.process.poll() == 2  # the message precedes the help text
        return "\n".join(lines[:1] if is_usage_error else lines[-8:])


class Cluster:
    """A context manager that owns the child processes and the temporary directory, and cleans up on any exit.

    `ports` has a client port and a peer port for each member. If the caller names a `directory`, it is kept."""

    def __init__(self, ports, directory=None):
        # The handlers only record the signal, so they can't interrupt the cleanup or the start of a process.
        self.signals = []
        for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT:
            if number == signal.SIGHUP and signal.getsignal(number) == signal.SIG_IGN:  # nohup
                continue
            signal.signal(number, lambda number, _: self.signals.append(number))
        sys.stdout.reconfigure(line_buffering=True)
        self.is_temporary = not directory
        self.directory = pathlib.Path(directory or tempfile.mkdtemp(prefix="holdfast-")).resolve()
        self.directory.mkdir(parents=True, exist_ok=True)
        self.members = [Member(f"m{number}", *pair, self.directory) for number, pair in enumerate(ports, 1)]
        self.endpoints = ",".join(member.address for member in self.members)
        self.processes = []
        # The user's settings for another cluster don't apply here.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(("ETCD_", "ETCDCTL_"))}
        self.environment["HOLDFAST_ALLOW_VOLATILE_STORAGE"] = "1"  # /tmp is often a tmpfs
        self.environment.update(PATH=os.pathsep.join([str(BINARIES), *os.get_exec_path()]), ETCDCTL_ENDPOINTS=self.endpoints)

    def __enter__(self):
        return self

    def __exit__(self, _type, error, _traceback):
        try:
            if isinstance(error, Failure):
                logs = "".join(f"\nServer log of {m.name}:\n{m.log_excerpt()}\n" for m in self.members if m.log.exists())
                sys.exit(f"{logs}\nError: {error}")
            if isinstance(error, BrokenPipeError):
                os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Python flushes stdout at exit
                sys.exit(128 + signal.SIGPIPE)
        finally:
            for process in self.processes:
                self.stop(process, signal.SIGKILL if self.is_temporary else signal.SIGTERM)
            if self.is_temporary:
                shutil.rmtree(self.directory)

    def settings(self, member):
        return {"name": member.name, "data-dir": str(member.data_dir),
                "listen-client-urls": member.url, "advertise-client-urls": member.url,
                "listen-peer-urls": member.peer_url, "initial-advertise-peer-urls": member.peer_url,
                "initial-cluster": ",".join(f"{m.name}={m.peer_url}" for m in self.members), "initial-cluster-state": "auto"}

    def spawn(self, arguments, output, cwd=None):
        arguments = ["setpriv", "--pdeathsig", "KILL", *arguments]  # in case this process is killed
        self.processes.append(subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stdout=output, stderr=output, cwd=cwd,
                                               env=self.environment, start_new_session=True))
        return self.processes[-1]

    def start(self, member, flags, cwd=None):
        if not (BINARIES / "holdfast").exists():
            raise Failure(f"{BINARIES}/holdfast doesn't exist. `make demo` and `make cluster` build it.")
        with member.log.open("ab") as log:
            member.log_offset = log.tell()
            member.process = self.spawn([BINARIES / "holdfast", *flags], log, cwd)

    def stop(self, process, number=signal.SIGKILL):
        if process.poll() is None:
            os.killpg(process.pid, number)
            try:
                process.wait(20)
            except subprocess.TimeoutExpired:
                self.stop(process)

    def running(self):
        return [member for member in self.members if member.process]

    def wait_for(self, description, condition):
        """Polls until `condition` returns a true value, and returns that value. Failed requests are retried."""
        waited, next_notice, last_error = 0, NOTICE_SECONDS, ""
        while waited < TIMEOUT_SECONDS:
            began = time.monotonic()
            if waited >= next_notice:
                print(f"  Still waiting for {description}{last_error}")
                next_notice *= 2
            if self.signals:
                sys.exit(128 + self.signals[0])
            for member in self.running():
                if member.process.poll() is not None:
                    raise Failure(f"{member.name} exited unexpectedly with status {member.process.returncode}")
            try:
                if result := condition():
                    return result
            except RequestError as error:
                last_error = f" (last error: {error})"
            time.sleep(0.1)
            waited += min(time.monotonic() - began, NOTICE_SECONDS)  # time during a Ctrl-Z doesn't count
        raise Failure(f"timed out after {TIMEOUT_SECONDS} s waiting for {description}{last_error}")

    def wait_until_healthy(self):
        for member in self.running():
            self.wait_for(f"{member.name} to become healthy", member.is_healthy)

    def leader(self):
        return self.wait_for("a leader", lambda: next(filter(Member.is_leader, self.running()), None))

    def read(self, member, prefix):
        """Returns the keys under the prefix and their values, from the member's own database (a linearizable read)."""
        start, end = (prefix, prefix[:-1] + chr(ord(prefix[-1]) + 1)) if prefix else ("\0", "\0")
        response = self.wait_for(f"{member.name} to return {prefix or 'all keys'}",
                                 lambda: member.call("kv/range", key=encode(start), range_end=encode(end)))
        return {base64.b64decode(kv["key"]).decode(): base64.b64decode(kv.get("value", "")) for kv in response.get("kvs", [])}

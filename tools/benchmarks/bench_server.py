"""Starts, observes and stops the servers of tools/benchmarks/bench and tools/benchmarks/big."""
import contextlib
import ctypes
import http.client
import json
import os
import pathlib
import re
import shutil
import signal
import ssl
import subprocess
import tempfile
import time

from free_ports import free_ports

START_SECONDS_MAX = 120
# growth writes ten million keys, more than fit into the default of 2 GB.
QUOTA_BYTES = 16 << 30


class Failure(Exception):
    """A measurement that failed or has no meaning. The text is for the user."""


def parse_metric(text, name, labels):
    """Returns the sum of all samples of `name` that have these labels."""
    total = 0.0
    for line in text.splitlines():
        if line.startswith(name + "{") and all(f'{k}="{v}"' in line for k, v in labels.items()):
            total += float(line.rsplit(" ", 1)[1])
    return total


def parse_cpu_ticks(stat):
    """Returns utime + stime from /proc/PID/stat. The process name may contain spaces and brackets."""
    fields = stat.rsplit(")", 1)[1].split()
    return int(fields[11]) + int(fields[12])


def parse_memory(status):
    """Returns VmRSS, RssAnon and RssFile from /proc/PID/status in bytes."""
    return {name: int(kib) * 1024
            for name, kib in re.findall(r"^(VmRSS|RssAnon|RssFile):\s+(\d+) kB", status, re.MULTILINE)}


def slow_fsync(seconds):
    """Returns a Server.wrapper that delays each fsync. Unlike LD_PRELOAD, it works for static binaries.

    strace stops a thread at every system call until the thread makes a traced one. So it also traces the calls with which
    glibc and Go start their threads."""
    return ["strace", "--daemonize", "--follow-forks", "--seccomp-bpf", "--output=/dev/null",
            "--trace=fsync,fdatasync,set_robust_list,sigaltstack", f"--inject=fsync,fdatasync:delay_exit={seconds * 1e6:.0f}"]


@contextlib.contextmanager
def limited_reads(path, iops, bytes_per_second=125_000_000):
    """Yields a Server.wrapper that throttles reads from the disk of `path` like a cloud volume, or [] if no cgroup can."""
    device, is_v1 = os.stat(path).st_dev, os.path.isdir("/sys/fs/cgroup/blkio")
    block = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}")
    group = pathlib.Path("/sys/fs/cgroup", "blkio" if is_v1 else "", f"holdfast-bench-{os.getpid()}")
    limits = {"blkio.throttle.read_iops_device": iops, "blkio.throttle.read_bps_device": bytes_per_second} if is_v1 \
        else {"io.max": f"riops={iops} rbps={bytes_per_second}"}
    with contextlib.ExitStack() as cleanup:
        wrapper = []
        with contextlib.suppress(OSError):
            disk = (block / ("../dev" if (block / "partition").exists() else "dev")).read_text().strip()
            group.mkdir()
            cleanup.callback(group.rmdir)
            for name, limit in limits.items():
                with open(group / name, "r+") as file:
                    file.write(f"{disk} {limit}")
            wrapper = ["sh", "-c", f'echo $$ >{group}/cgroup.procs && exec "$@"', "-"]
        yield wrapper


class Server:
    def __init__(self, label, binary, base, name="m"):
        self.label, self.binary, self.name = label, binary, name
        self.folder = tempfile.mkdtemp(prefix=f"bench-{label}-", dir=base)
        self.port, self.peer_port = free_ports(2)
        self.peer_url = self.listen_peer_url = f"http://127.0.0.1:{self.peer_port}"
        self.initial_cluster, self.state, self.flags = f"{name}={self.peer_url}", "new", []
        self.tls, self.client_certificate, self.environment = False, None, {}
        self.wrapper = []  # a command that executes the server in its own process
        self.process = None

    def url(self):
        return f"{'https' if self.tls else 'http'}://127.0.0.1:{self.port}"

    def command(self):
        client = self.url()
        return [*self.wrapper, self.binary, "--name", self.name, "--data-dir", os.path.join(self.folder, "data"),
                "--listen-client-urls", client, "--advertise-client-urls", client,
                "--listen-peer-urls", self.listen_peer_url, "--initial-advertise-peer-urls", self.peer_url,
                "--initial-cluster", self.initial_cluster, "--initial-cluster-state", self.state,
                "--quota-backend-bytes", str(QUOTA_BYTES),
                *(["--auto-tls"] if self.tls and not self.client_certificate else []), *self.flags]

    def start(self, seconds_max=START_SECONDS_MAX):
        """Returns the seconds until the server was healthy."""
        began = time.monotonic()
        self.launch()
        self.wait_healthy(seconds_max)
        return time.monotonic() - began

    def launch(self):
        with open(os.path.join(self.folder, "log"), "ab") as log:
            self.process = subprocess.Popen(self.command(), stdout=log, stderr=log, env=os.environ | self.environment)

    def wait_healthy(self, seconds_max=START_SECONDS_MAX):
        began = time.monotonic()
        while time.monotonic() - began < seconds_max:
            if self.process.poll() is not None:
                break
            try:
                status, body = self.get("/health")
                if status == 200 and json.loads(body).get("health") == "true":
                    return
            except (OSError, ValueError, http.client.HTTPException):
                pass
            time.sleep(0.002)
        raise Failure(f"{self.label} did not start:\n" +
                      pathlib.Path(self.folder, "log").read_text(errors="replace")[-2000:])

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def get(self, path):
        if self.tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # the certificate is self-signed
            if self.client_certificate:
                context.load_cert_chain(*self.client_certificate)
            connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=10, context=context)
        else:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=10)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def answered_well(self, method):
        return parse_metric(self.get("/metrics")[1], "grpc_server_handled_total",
                            {"grpc_method": method, "grpc_code": "OK"})

    def value(self, name):
        """Returns the value of a metric without labels."""
        return float(re.search(rf"^{name} (\S+)", self.get("/metrics")[1], re.MULTILINE).group(1))

    def cpu_seconds(self):
        return parse_cpu_ticks(self.proc("stat")) / os.sysconf("SC_CLK_TCK")

    def cpu_nanoseconds(self):
        """Returns the CPU time of all threads, including exited ones. More precise than cpu_seconds(), for short times."""
        clock = ctypes.c_int()
        if ctypes.CDLL(None).clock_getcpuclockid(self.process.pid, ctypes.byref(clock)) != 0:
            raise Failure(f"{self.label} has exited")
        return time.clock_gettime_ns(clock.value)

    def evict_from_page_cache(self):
        """Leaves the data directory of a stopped server as cold as after a reboot."""
        for path in filter(pathlib.Path.is_file, pathlib.Path(self.folder, "data").rglob("*")):
            with open(path, "rb") as file:
                os.fsync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def memory(self):
        return parse_memory(self.proc("status"))

    def proc(self, name):
        return pathlib.Path(f"/proc/{self.process.pid}/{name}").read_text()

    def stop(self):
        if self.process is None or self.process.poll() is not None:
            return
        self.process.terminate()
        try:
            self.process.wait(60)
        except subprocess.TimeoutExpired:
            self.kill()

    def close(self):
        self.stop()
        shutil.rmtree(self.folder, ignore_errors=True)

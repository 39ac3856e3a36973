#!/usr/bin/env -S python3 -I
"""Boots Debian 13 in qemu, for tests that need systemd, a container runtime or a kubelet.

Those must never run on the test machine's own kernel. The guest is emulated, has no route out, and discards all changes.

    test/guest/guest.py        builds the guest unless it is cached, and prints its directory
    test/guest/guest.py boot   keeps a guest running. With the HOLDFAST_GUEST_PID that it prints, tests use that guest
"""
import ctypes
import fcntl
import hashlib
import os
import pathlib
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path.insert(0, str(ROOT / "test/e2e"))
import harness  # noqa: E402
import network  # noqa: E402
from cluster_harness import harness_wait  # noqa: E402

ADDRESS, HOST_ADDRESS, SHELL_PORT = "10.0.2.15", "10.0.2.2", 23  # as in make-disk
TIMEOUT = 1800  # seconds; only aborts a step that hangs
# While the guest is busy, its clock advances by 1 ns per instruction. Probes and requests then don't time out on a loaded machine.
VIRTUAL_TIME = "-icount", "shift=0"
# With norandmaps, qemu can reuse the code that it has translated for an earlier process.
KERNEL_OPTIONS = ("root=/dev/nvme0n1 rootwait rw quiet console=ttyS0 panic=-1 norandmaps mitigations=off selinux=0 apparmor=0 audit=0 "
                  "nowatchdog no_timer_check tsc=reliable init_on_alloc=0 cryptomgr.notests")


def build():
    """Returns the directory with vmlinuz and disk.img, which is cached until make-disk changes."""
    cache = ROOT / "build/guest"
    directory = cache / hashlib.sha256((HERE / "make-disk").read_bytes()).hexdigest()[:12]
    cache.mkdir(parents=True, exist_ok=True)
    with open(cache / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            unfinished = cache / "unfinished"
            shutil.rmtree(unfinished, ignore_errors=True)
            unfinished.mkdir()
            subprocess.run([ROOT / "tools/clean-root", "--release=13", "--toolchains=", "--bind", f"{unfinished}:/output",
                            "--bind-ro", f"{HERE}:/recipe", "/recipe/make-disk"], stdin=subprocess.DEVNULL, stdout=sys.stderr, check=True)
            unfinished.rename(directory)
    return directory


class Guest:
    """Boots the guest and runs commands in it as root, or skips the tests if this machine can't.

    Create it before there are other threads: it moves this process into a new network namespace, in which the guest has ADDRESS and
    this process has HOST_ADDRESS. Debian's etcd packages are in the guest's /opt/debs. Call close() at the end."""

    def __init__(self, megabytes=1536, qemu_options=()):
        self.qemu, self.console = None, tempfile.NamedTemporaryFile("r", errors="replace")
        if pid := os.environ.get("HOLDFAST_GUEST_PID"):
            network.enter()
            with open(f"/proc/{pid}/ns/net") as namespace:
                assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0
            return
        harness.require(os.uname().machine == "x86_64" and os.geteuid() == 0 and os.path.exists("/dev/net/tun") and
                        harness.have("qemu-system-x86_64", "debootstrap"), "the guest needs amd64, root, TUN, qemu and debootstrap")
        directory = build()
        network.enter()
        network.sh(f"ip tuntap add guest mode tap && ip addr add {HOST_ADDRESS}/24 dev guest && ip link set guest up")
        self.qemu = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", "qemu-system-x86_64", "-accel", "tcg", "-cpu", "Westmere", "-m", str(megabytes), "-nodefaults",
             "-display", "none", "-no-reboot", "-serial", f"file:{self.console.name}", "-device", "virtio-rng-pci",
             "-kernel", directory / "vmlinuz", "-append", KERNEL_OPTIONS, "-snapshot",
             "-drive", f"file={directory}/disk.img,format=raw,if=none,id=disk", "-device", "nvme,drive=disk,serial=disk",
             "-netdev", "tap,id=net,ifname=guest,script=no,downscript=no", "-device", "virtio-net-pci,netdev=net,romfile=", *qemu_options])

        def has_booted():
            assert self.qemu.poll() is None, f"qemu has exited:\n{self.console.read()}"
            with socket.socket() as probe:
                return probe.connect_ex((ADDRESS, SHELL_PORT)) == 0
        harness_wait(has_booted, TIMEOUT, self.console.read)

    def attempt(self, script, stdin=b""):
        """Runs a script with `bash -e -o pipefail`. Returns its exit status and its output, including stderr.

        Background processes must redirect their output, or this waits for them."""
        with socket.create_connection((ADDRESS, SHELL_PORT), TIMEOUT) as shell:
            finish = "exec cat >/dev/null" if stdin else "exit"  # unread input would reset the connection
            shell.sendall(f"(set -eo pipefail; eval {shlex.quote(script)}) 2>&1; printf '\\n%d' $?; {finish}\n".encode() + stdin)
            shell.shutdown(socket.SHUT_WR)
            output, _, status = shell.makefile(errors="replace").read().rpartition("\n")
        return int(status), output

    def run(self, script, stdin=b""):
        """Like attempt(), but the script must succeed. Returns its output without surrounding white space."""
        status, output = self.attempt(script, stdin)
        assert status == 0, f"exit status {status} in the guest: {script}\n{output}"
        return output.strip()

    def write(self, path, content, mode=0o644):
        """Writes text or bytes to a file in the guest, and creates its directories."""
        self.run(f"cat | install -D -m {mode:o} /dev/stdin {shlex.quote(path)}", content.encode() if isinstance(content, str) else content)

    def copy(self, *files, to):
        """Copies files of this machine into a directory of the guest."""
        for file in map(pathlib.Path, files):
            self.write(f"{to}/{file.name}", file.read_bytes(), file.stat().st_mode & 0o777)

    def close(self):
        if self.qemu:
            self.qemu.kill()
            self.qemu.wait()
        self.console.close()


if __name__ == "__main__":
    if sys.argv[1:] == ["boot"]:
        guest = Guest(megabytes=3072)
        print(f"HOLDFAST_GUEST_PID={guest.qemu.pid}\nShell: nsenter -n -t {guest.qemu.pid} nc {ADDRESS} {SHELL_PORT}", flush=True)
        guest.qemu.wait()
    elif sys.argv[1:]:
        sys.exit(__doc__)
    else:
        print(build())

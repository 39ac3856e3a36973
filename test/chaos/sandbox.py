"""Runs a command in mount, network and PID namespaces of its own, with an empty /run. Its processes, mounts, networks
and loop devices disappear when it exits, or when its caller exits, even by SIGKILL. Needs root.

The kernel does most of that when the namespaces' first process exits. But it never thaws a frozen disk, so that
process must survive the caller. It is neither in the caller's session nor among its descendants, and learns of the
caller's end from a pipe (docs/decisions/0085)."""
import contextlib
import os
import select
import subprocess
import sys

import disk


def run(command, log_path, seconds, environment=None):
    """Runs the command, with its output in the file `log_path`, for at most `seconds`. Returns its exit status, which
    is -9 if the time ran out, or None if the namespaces can't be made."""
    with open(log_path, "ab") as log, subprocess.Popen(
            ["setsid", "--fork", "unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc",
             sys.executable, "-B", os.path.abspath(__file__), *command],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, env=environment) as guardian:
        select.select([guardian.stdout], [], [], seconds)
        guardian.stdin.close()
        status = guardian.stdout.read()
    return int(status) if status else None


def guard(command):
    """Runs the command until it exits or standard input is closed, and prints its exit status."""
    assert os.getpid() == 1, "not in a PID namespace of its own"
    subprocess.run(["mount", "-t", "tmpfs", "sandbox", "/run"], check=True)
    # `ip netns exec` copies all mounts. An unmount must reach the copies.
    subprocess.run(["mount", "--make-rshared", "/run"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    environment["TMPDIR"] = "/run"
    child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=sys.stderr, env=environment)
    try:
        while child.poll() is None and not select.select([sys.stdin], [], [], 0.1)[0]:  # not every Python has os.pidfd_open
            pass
    finally:
        child.kill()
        disk.thaw_all()  # the child may be waiting for a frozen disk
        child.wait()
        disk.thaw_all()  # or it may have been freezing one
    with contextlib.suppress(BrokenPipeError):  # the caller has exited
        os.write(sys.stdout.fileno(), b"%d" % child.returncode)


if __name__ == "__main__":
    guard(sys.argv[1:])

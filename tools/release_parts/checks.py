"""Checks that the binaries of a build may be published. Each function exits with the reason if they may not."""
import platform
import re
import subprocess
import tempfile
import time

from free_ports import free_ports

from . import libraries, updates
from .build import PROGRAMS, fail, git, run


def require_library_versions(command, expected):
    """`expected` comes from the installed packages, so this also catches a binary that was linked before an upgrade."""
    printed = run(*command, "--libraries").splitlines()[1:]
    if different := set(printed) ^ {f"{each.source} {each.version}" for each in expected}:
        fail(f"`{command[-1]} --libraries` and the bill of materials differ in: {', '.join(sorted(different))}. "
             "Build again. If a library is new, add it to tools/install-deps.")


def require_current_commit(command):
    """The bill of materials and the image name HEAD as their source."""
    built = re.search(r"Git SHA: (.*)", run(*command, "--version"))[1]
    if not (git("rev-parse", "HEAD") or "unknown").startswith(built):
        fail(f"{command[-1]} was built from commit {built}, which isn't HEAD. Run `make release` again.")


def require_key_exchange(command, group):
    """Starts the server, and connects with a TLS client that supports only `group`."""
    client, peer = (f"127.0.0.1:{port}" for port in free_ports(2))

    def handshake(*options):
        return subprocess.run(["openssl", "s_client", "-brief", "-tls1_3", "-connect", client, *options],
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile("a+") as log:
        server = subprocess.Popen([*command, f"--data-dir={directory}/data", "--auto-tls", f"--listen-peer-urls=http://{peer}",
                                   f"--listen-client-urls=https://{client}", f"--advertise-client-urls=https://{client}"],
                                  env={}, stdout=log, stderr=log)
        try:
            deadline = time.monotonic() + 120
            while handshake().returncode != 0:
                if server.poll() is not None or time.monotonic() > deadline:
                    log.seek(0)
                    fail(f"{command[-1]} doesn't serve TLS:\n{log.read()[-3000:]}")
                time.sleep(0.2)
            if (result := handshake("-groups", group)).returncode != 0:
                fail(f"{command[-1]} doesn't offer the {group} key exchange. Check kGroups in src/transport/tls/tls.cc.\n{result.stderr}")
        finally:
            server.kill()
            server.wait()


def require_publishable(builds):
    if libraries.debian_release() != "13":
        fail("releases must be built on Debian 13, whose OpenSSL has post-quantum key exchange. `make release` arranges that.")
    updates.require_current([libraries.bill_of_materials(build) for build in builds])
    for build in builds:
        emulator = [] if build.machine == platform.machine() else [f"qemu-{build.machine}-static"]
        for name in PROGRAMS:
            require_library_versions([*emulator, build.folder / "bin" / name], libraries.libraries_of(build))
        require_current_commit([*emulator, build.folder / "bin/holdfast"])
        require_key_exchange([*emulator, build.folder / "bin/holdfast"], "X25519MLKEM768")

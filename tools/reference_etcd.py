#!/usr/bin/env python3
"""Builds the etcd binaries that tests and benchmarks compare against, and prints their directory, build/etcd-VERSION.

    tools/reference_etcd.py            the release that test/etcd-programs/go.mod requires: etcd, etcdctl, etcdutl, and
                                       random-raft-transcripts, which runs etcd's raft, random-chains and clientv3-bench
    tools/reference_etcd.py 3.6.14     any other release since 3.5: the server alone

The sources are etcd's published Go modules. The reference is built with the same Go release as its official binaries, because
Go's libraries decide much of etcd's behaviour: built with Go 1.27, etcd 3.7.5 rejects certificates with an IPv4-mapped
address. That Go is downloaded, also as a module.
"""
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[1]
MODULE = ROOT / "test" / "etcd-programs"
SERVER = "go.etcd.io/etcd/server/v3"
REFERENCE = re.search(rf"{SERVER} v(\S+)", (MODULE / "go.mod").read_text())[1]
GO_RELEASE = "1.26.12"  # the `toolchain` line in the go.mod of the reference release


def other_releases():
    return re.findall(r"(?m)^\d\S*", (MODULE / "releases.txt").read_text())


def find_program(name):
    """Returns the path of a binary of the reference release, or "" if it isn't built."""
    path = ROOT / "build" / f"etcd-{REFERENCE}" / name
    return str(path) if path.exists() else ""


def go(program, folder, *arguments):
    """Runs a go command and returns its output. Exits if it fails."""
    environment = {**os.environ, "CGO_ENABLED": "0", "GOTOOLCHAIN": "local", "GOWORK": "off", "GO111MODULE": "on"}
    environment.pop("GOROOT", None)
    result = subprocess.run([program, *arguments], cwd=folder, env=environment, stdout=subprocess.PIPE, text=True)
    if result.returncode != 0:
        sys.exit(f"{result.stdout}reference_etcd.py: `go {' '.join(arguments)}` failed. It needs access to Go's modules.")
    return result.stdout


@functools.cache
def find_go():
    """Returns the path of the Go of the reference release, which it downloads if necessary."""
    installed = shutil.which("go") or sys.exit("reference_etcd.py: PATH has no go")
    system, architecture = go(installed, "/", "env", "GOHOSTOS", "GOHOSTARCH").splitlines()
    toolchain = f"golang.org/toolchain@v0.0.1-go{GO_RELEASE}.{system}-{architecture}"
    directory = pathlib.Path(json.loads(go(installed, "/", "mod", "download", "-json", toolchain))["Dir"])
    for program in [*directory.glob("bin/*"), *directory.glob("pkg/tool/*/*")]:
        program.chmod(0o555)  # modules have no executable files
    return str(directory / "bin" / "go")


def build(version):
    directory = ROOT / "build" / f"etcd-{version}"
    flags = ["-buildvcs=false", "-trimpath", "-gcflags=all=-dwarf=false", "-ldflags=-s -w", "-o", f"{directory}/"]
    if version == REFERENCE:
        go(find_go(), MODULE, "build", *flags, "./...")
    elif not (directory / "etcd").exists():
        with tempfile.TemporaryDirectory() as module:
            shutil.copytree(MODULE / "etcd", f"{module}/etcd")
            go(find_go(), module, "mod", "init", "etcd")
            go(find_go(), module, "get", f"{SERVER}@v{version}")
            go(find_go(), module, "build", *flags, "./etcd")
    return directory


if __name__ == "__main__":
    if len(sys.argv) > 2 or not re.fullmatch(r"3\.\d+\.\d+", release := (sys.argv[1:] or [REFERENCE])[0]):
        sys.exit(__doc__)
    print(build(release))

#!/usr/bin/env python3
"""Builds the etcd programs that tests and benchmarks compare Holdfast with, and prints their folder, build/etcd-VERSION.

    tools/reference_etcd.py            the release that test/etcd-programs/go.mod requires: etcd, etcdctl, etcdutl, and
                                       random-raft-transcripts, which runs etcd's raft, and clientv3-bench
    tools/reference_etcd.py 3.6.14     any other release since 3.5: the server alone

The sources are etcd's published Go modules. The exit code is 77 if Go or the modules are not available, 1 if a build fails.
"""
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[1]
MODULE = ROOT / "test" / "etcd-programs"
SERVER = "go.etcd.io/etcd/server/v3"
UNAVAILABLE = 77  # usual exit code for a skipped test in CTest and Automake
DOWNLOAD_SECONDS_MAX = 300


def find(minor):
    """Returns the path of an etcd 3.MINOR server: $HOLDFAST_ETCD_3MINOR, or the newest in build/. Returns "" if
    there is none."""
    named = os.environ.get(f"HOLDFAST_ETCD_3{minor}")
    return named or find_program("etcd", minor)


def find_program(name, minor=7):
    """Returns the path of a program that this tool has built, from the newest release 3.MINOR, or ""."""
    def patch(path):
        return int(path.parent.name.rsplit(".", 1)[1])
    built = ROOT.glob(f"build/etcd-3.{minor}.*/{name}")
    return str(max(built, key=patch, default=""))


def go(module, *arguments, seconds=None):
    """Runs a go command and returns whether it succeeded. Its output goes to standard error."""
    environment = {**os.environ, "CGO_ENABLED": "0"}
    try:
        return subprocess.run(["go", *arguments], cwd=module, env=environment, stdout=sys.stderr, timeout=seconds).returncode == 0
    except subprocess.TimeoutExpired:
        return False


def build(module, version, *packages):
    """Builds the packages and returns the exit code for the shell."""
    folder = ROOT / "build" / f"etcd-{version}"
    folder.mkdir(parents=True, exist_ok=True)
    if not go(module, "build", "-trimpath", "-ldflags=-s -w", "-o", f"{folder}/", *packages):
        return 1
    print(folder)
    return 0


def main(arguments):
    if len(arguments) > 1 or arguments and not arguments[0][:1].isdigit():
        print(__doc__, file=sys.stderr)
        return 2
    if not shutil.which("go"):
        print("reference_etcd.py: Go is not installed", file=sys.stderr)
        return UNAVAILABLE
    required = next(line.split()[1].removeprefix("v") for line in (MODULE / "go.mod").read_text().splitlines()
                    if line.strip().startswith(SERVER + " "))
    if arguments and arguments[0] != required:
        with tempfile.TemporaryDirectory() as folder:
            shutil.copytree(MODULE / "etcd", f"{folder}/etcd")
            if not (go(folder, "mod", "init", "etcd") and
                    go(folder, "get", f"{SERVER}@v{arguments[0]}", seconds=DOWNLOAD_SECONDS_MAX)):
                return UNAVAILABLE
            return build(folder, arguments[0], "./etcd")
    if not go(MODULE, "mod", "download", seconds=DOWNLOAD_SECONDS_MAX):
        return UNAVAILABLE
    return build(MODULE, required, "./...")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

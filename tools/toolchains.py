"""Finds the current releases of compilers and runtimes for the long tests (docs/decisions/0131).

tools/run-tests puts /usr/bin first in PATH, so Debian's older release of a program hides a newer one. find() looks past it.
"""
import os
import pathlib
import re
import shutil
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[1]
PYTHON = (ROOT / ".python-version").read_text().strip()
GO = "1.27.5"  # downloaded if the machine's Go is older
# The oldest accepted release of each program.
REQUIRED = {"g++": "16", "cmake": "4.4", "python3": PYTHON, "java": "25", "mvn": "3.10", "node": "26"}


def numbers(version):
    return tuple(map(int, version.split(".")))


def version_of(path):
    """Returns the first version number that `path --version` prints, such as (3, 10, 3), or () if that command fails."""
    try:
        result = subprocess.run([path, "--version"], cwd=ROOT, capture_output=True, text=True, errors="replace")
    except OSError:
        return ()
    match = re.search(r"(?:\s|^v)(\d+(?:\.\d+)*)\s", result.stdout)
    return numbers(match[1]) if match and result.returncode == 0 else ()


def find(program, *more_directories):
    """Returns the first `program` in PATH or `more_directories` that is recent enough, or None."""
    for directory in *os.get_exec_path(), *more_directories:
        path = shutil.which(program, path=str(directory))
        if path and version_of(path) >= numbers(REQUIRED[program]):
            return pathlib.Path(path)
    return None


def is_default(program):
    """Whether the command `program` starts a release that is recent enough."""
    return version_of(program) >= numbers(REQUIRED[program])


def make_default(*paths):
    """Puts these programs first in this process's PATH, without the other programs in their directories."""
    links = ROOT / "build" / "toolchains"
    links.mkdir(parents=True, exist_ok=True)
    for path in paths:
        target = path.resolve()  # first, because `path` may be the link itself
        (links / path.name).unlink(missing_ok=True)
        (links / path.name).symlink_to(target)
    os.environ["PATH"] = f"{links}:{os.environ['PATH']}"

#!/usr/bin/env python3
"""Finds the current releases of compilers and runtimes for the long tests (docs/decisions/0131).

tools/run-tests puts /usr/bin first in PATH, so Debian's older release of a program hides a newer one. find() looks past it.

    tools/toolchains.py maven    installs Maven in build/
"""
import hashlib
import os
import pathlib
import re
import shutil
import subprocess
import sys
import urllib.request

ROOT = pathlib.Path(__file__).resolve().parents[1]
PYTHON = (ROOT / ".python-version").read_text().strip()
# The oldest accepted release of each program.
REQUIRED = {"g++": "16", "cmake": "4.4", "python3": PYTHON, "java": "25", "mvn": "3.10", "node": "26"}
# The releases that are downloaded if the machine's are from an older series.
GO, MAVEN = "1.27.5", "3.10.3"
MAVEN_SHA512 = ("7d3df2acfb4fd2a6e0e2bd19509e336484cc7c205e6c26bdba4cf5656a6513ee"
                "64d97e8de0350eb484b8e905c9b4b0058b9a14086293fed788599b593a3c16ff")
CENTRAL = "https://repo.maven.apache.org/maven2"


def numbers(version):
    return tuple(map(int, version.split(".")))


def java_environment(java):
    """Returns an environment in which Maven uses this `java`."""
    return {**os.environ, "JAVA_HOME": str(java.resolve().parents[1])}


def version_of(path, environment):
    """Returns the first version number that `path --version` prints, such as (3, 10, 3), or () if that command fails."""
    try:
        result = subprocess.run([path, "--version"], cwd=ROOT, env=environment, capture_output=True, text=True, errors="replace")
    except OSError:
        return ()
    match = re.search(r"(?:\s|^v)(\d+(?:\.\d+)*)\s", result.stdout)
    return numbers(match[1]) if match and result.returncode == 0 else ()


def directory_of(program):
    """Returns the prefix into which tools/run-tests installs the program if the machine lacks it."""
    return ROOT / "build" / f"{program}-{REQUIRED[program]}"


def find(program, java=None):
    """Returns the first `program` in PATH or in its prefix that is recent enough, or None. Maven needs `java`."""
    for directory in *os.get_exec_path(), directory_of(program) / "bin":
        path = shutil.which(program, path=str(directory))
        if path and version_of(path, java and java_environment(java)) >= numbers(REQUIRED[program]):
            return pathlib.Path(path)
    return None


def install_maven():
    """Installs Maven from Maven Central, because conda-forge has only older releases."""
    name = f"apache-maven-{MAVEN}"
    with urllib.request.urlopen(f"{CENTRAL}/org/apache/maven/apache-maven/{MAVEN}/{name}-bin.tar.gz", timeout=60) as response:
        archive = response.read()
    if hashlib.sha512(archive).hexdigest() != MAVEN_SHA512:
        sys.exit(f"toolchains.py: the download of {name} has the wrong checksum")
    directory_of("mvn").mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-xz", "--strip-components=1", "-C", directory_of("mvn")], input=archive, check=True)


if __name__ == "__main__":
    if sys.argv[1:] != ["maven"]:
        sys.exit(__doc__)
    install_maven()

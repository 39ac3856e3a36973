"""Tests the errors of tools/toolchains, with a PATH that has only the toolchains that a test puts there."""
import pathlib
import shutil
import subprocess

import pytest

TOOL = pathlib.Path(__file__).resolve().parents[2] / "tools/toolchains"
VERSIONS = [("g++", "GCC 16", "12.2.0", "16.1.0"), ("cmake", "CMake 4.4", "cmake version 3.25.1", "cmake version 4.10.0"),
            ("python3", "Python 3.15", "Python 3.9.2", "Python 3.15.0"),
            ("go", "Go 1.27", "go version go1.26.3 linux/amd64", "go version go1.27 linux/amd64"),
            ("java", "Java 25", "openjdk 17.0.2 2022-01-18", "openjdk 25 2025-09-16"),
            ("mvn", "Maven 3.10", "Apache Maven 3.9.16 (2bdd9fd)", "Apache Maven 3.10.3 (2bdd9fd)"),
            ("node", "Node.js 26", "v18.19.0", "v27.0.0"), ("aarch64-linux-gnu-g++", "GCC for arm64 15", "14.2.0", "15.2.0")]


@pytest.fixture
def toolchains(tmp_path):
    for name in "bash", "cat", "cksum", "dirname", "flock", "grep", "mkdir", "realpath", "rm", "sed", "sort", "xargs", "echo":
        (tmp_path / name).symlink_to(shutil.which(name))

    def run(*arguments, programs=None):
        for name, script in (programs or {}).items():
            (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
            (tmp_path / name).chmod(0o755)
        result = subprocess.run([TOOL, *arguments], capture_output=True, text=True, check=False,
                                env={"PATH": str(tmp_path), "HOME": str(tmp_path)})
        assert bool(result.returncode) == bool(result.stderr)
        return result.stderr.splitlines()
    return run


@pytest.mark.parametrize("program, needed, old, new", VERSIONS)
def test_missing_or_old_toolchain_gets_a_short_error(toolchains, tmp_path, program, needed, old, new):
    advice = f"To install: tools/toolchains install {program} (see docs/install.md#toolchains)"
    assert toolchains("check", program) == [f"Holdfast needs {needed} or later, but PATH has no working {program}.", advice]
    problem, last = toolchains("check", program, programs={program: f"echo '{old}'"})
    prefix = f"Holdfast needs {needed} or later, but {tmp_path / program} is "
    assert problem.startswith(prefix) and problem.removeprefix(prefix).rstrip(".") in old and last == advice
    assert toolchains("check", program, programs={program: f"echo '{new}'"}) == []


@pytest.mark.parametrize("program", [each[0] for each in VERSIONS])
def test_pinned_release_is_accepted(toolchains, program):
    assert toolchains("check", program, programs={program: f"'{TOOL}' pinned {program}"}) == []


def test_all_problems_are_reported_at_once(toolchains):
    errors = toolchains("check", "g++", "cmake", "go", programs={"cmake": "echo 4.4.0", "go": "exit 1"})
    assert len(errors) == 3 and "install g++ go (" in errors[2]


@pytest.mark.parametrize("command", ["check", "install", "pinned"])
def test_unknown_toolchain(toolchains, command):
    error, = toolchains(command, "rustc")
    assert "there is no toolchain 'rustc'. Choose from: " in error


def test_install_without_micromamba(toolchains):
    error, = toolchains("install", "cmake")
    assert "can't install CMake" in error and "PATH has no micromamba" in error


def test_install_into_a_directory_that_conda_does_not_support(toolchains, tmp_path):
    error, = toolchains("install", f"--directory={tmp_path}/it's")
    assert "Choose a --directory" in error and not (tmp_path / "it's").exists()


def test_failed_installation_is_not_taken_for_finished(toolchains):
    for _ in range(2):
        assert toolchains("install", "cmake", programs={"micromamba": "echo no network >&2; exit 1"})[-1] == "no network"

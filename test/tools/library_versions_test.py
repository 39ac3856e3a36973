"""CMake refuses compilers and libraries that Holdfast can't work with, and says what it needs."""
import os
import re
import subprocess

import pytest

import script


def configure(directory, *options):
    """Returns the error, or None."""
    result = subprocess.run(["cmake", "-G", "Ninja", "-S", script.TOOLS.parent, "-B", directory / "build", *options],
                            env=os.environ | {"PKG_CONFIG_PATH": str(directory)}, capture_output=True, text=True, check=False)
    return " ".join(result.stderr.split()) if result.returncode else None


def pretend_version(directory, package, version):
    real = subprocess.check_output(["pkg-config", "--path", package], text=True).strip()
    with open(real) as file:
        (directory / f"{package}.pc").write_text(re.sub(r"(?m)^Version:.*", f"Version: {version}", file.read()))


@pytest.mark.parametrize(("package", "version", "words"), [("lmdb", "1.0.0", "needs LMDB 0.9"), ("libnghttp2", "1.73.0", "up to 1.72")])
def test_refuses_a_newer_library(tmp_path, package, version, words):
    pretend_version(tmp_path, package, version)
    assert words in (configure(tmp_path) or "")


def test_accepts_the_newest_known_libraries(tmp_path):
    pretend_version(tmp_path, "lmdb", "0.9.35")
    pretend_version(tmp_path, "libnghttp2", "1.72.1")
    assert configure(tmp_path) is None


def test_refuses_an_older_gcc(tmp_path):
    compiler = tmp_path / "g++"
    compiler.write_text('#!/bin/sh\nexec g++ -U__GNUC__ -D__GNUC__=15 -w "$@"\n')
    compiler.chmod(0o755)
    assert "needs GCC 16 or later" in (configure(tmp_path, f"-DCMAKE_CXX_COMPILER={compiler}") or "")

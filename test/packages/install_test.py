"""Installs Holdfast outside the checkout: from the current build directory, and from a clone that is then deleted."""
import os
import pathlib
import re
import shutil
import subprocess
import sys

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "test/packages"))
import installed

BUILD = pathlib.Path(os.environ["HOLDFAST_TOOLS"]).parent


def run(*command, **options):
    result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False, **options)
    assert result.returncode == 0, f"{command}\n{result.stdout[-5000:]}"
    return result.stdout


def install(prefix, destdir=""):
    run("cmake", "--install", BUILD, "--prefix", prefix, env={**os.environ, "DESTDIR": str(destdir)})


def assert_self_contained(prefix):
    """The binaries may load only libraries of the system and of the prefix, and none of the compiler's directory."""
    for name in installed.PROGRAMS[:-1]:
        for library in re.findall(r"=> (.*) \(0x", installed.attempt(prefix, "ldd", prefix / "bin" / name).stdout):
            assert library.startswith((f"{prefix}/", "/lib/", "/usr/lib/")), f"{name} loads {library}"


def test_prefix_with_a_space_and_a_percent_sign(tmp_path):
    prefix = tmp_path / "100% holdfast"
    install(prefix)
    assert_self_contained(prefix)
    installed.check(prefix)


@pytest.mark.parametrize("prefix, etc", [("/usr", "/etc"), ("/usr/local", "/etc"), ("/opt/holdfast", "/opt/holdfast/etc")])
def test_destdir_gets_all_files_and_keeps_its_settings(tmp_path, prefix, etc):
    install(prefix, tmp_path)
    staged = pathlib.Path(f"{tmp_path}{prefix}")
    settings = pathlib.Path(etc, "holdfast/holdfast.yml")
    assert installed.unit_command(staged, "holdfast.service") == (pathlib.Path(prefix, "bin/holdfast"), settings)
    assert f"\nEnvironmentFile=-{etc}/holdfast/%i.env\n" in (staged / "lib/systemd/system/holdfast@.service").read_text()
    settings = pathlib.Path(f"{tmp_path}{settings}")
    assert [file for file in tmp_path.rglob("*") if file.is_file() and not file.is_relative_to(staged)] in ([], [settings])
    assert f"#  cert-file: {etc}/holdfast/server.crt\n" in settings.read_text()
    settings.write_text("name: mine\n")
    install(prefix, tmp_path)
    assert settings.read_text() == "name: mine\n"


@pytest.mark.parametrize("commands", [
    'make install PREFIX="$0"',
    # Without optimization, which changes nothing about the installation.
    ('cmake -B build -DCMAKE_BUILD_TYPE=Debug -DHOLDFAST_DEBUG_LEVEL=0 && cmake --build build -j "${JOBS:-2}" && '
     'cmake --install build --prefix "$0"')], ids=["make", "cmake"])
def test_clone(tmp_path, commands):
    clone, prefix = tmp_path / "clone", tmp_path / "prefix"
    run("git", "clone", "--quiet", ROOT.as_uri(), clone)
    run("sh", "-c", commands, prefix, cwd=clone)
    shutil.rmtree(clone)
    assert_self_contained(prefix)
    installed.check(prefix)

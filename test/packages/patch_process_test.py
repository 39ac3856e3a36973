"""Tests the checks that stop a release, and its signature. A signed directory stands in for Debian's archive."""
import email.utils
import hashlib
import os
import pathlib
import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import time
import types

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tools"))
from release_parts import build, checks, libraries  # noqa: E402
from release_parts.build import PROGRAMS, run  # noqa: E402

BINARIES = pathlib.Path(os.environ["HOLDFAST_TOOLS"])
CURRENT = {"openssl": "3.5.10-1~deb13u2", "zlib": "1:1.3-1+deb13u1"}


def attempt(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, **options)


@pytest.fixture(scope="module")
def keyring():
    """Creates the keys "trusted" and "stranger", and returns a keyring with the first."""
    with tempfile.TemporaryDirectory() as home, pytest.MonkeyPatch.context() as patch:
        patch.setenv("GNUPGHOME", home)
        for name in "stranger", "trusted":
            run("gpg", "--batch", "--passphrase=", "--quick-generate-key", name, "ed25519")
        run("gpg", "--output", f"{home}/key.gpg", "--export", "trusted")
        yield f"{home}/key.gpg"
        run("gpgconf", "--kill", "gpg-agent")


def publish(mirror, suite, versions, days_old=0, key="trusted"):
    directory = mirror / ("debian-security" if suite.endswith("-security") else "debian") / "dists" / suite
    (directory / "main/source").mkdir(parents=True, exist_ok=True)
    sources = "".join(f"Package: {name}\nVersion: {version}\n\n" for name, version in versions.items()).encode()
    (directory / "main/source/Sources").write_bytes(sources)
    run("gpg", "--yes", "--local-user", key, "--output", directory / "InRelease", "--clearsign", input=(
        f"Codename: {suite}\nDate: {email.utils.formatdate(time.time() - days_old * 86400, usegmt=True)}\nComponents: main\n"
        f"SHA256:\n {hashlib.sha256(sources).hexdigest()} {len(sources)} main/source/Sources\n"))


@pytest.fixture
def check(tmp_path, keyring, monkeypatch):
    """Returns a function that checks a current amd64 build and an arm64 build with the given versions, and returns the error."""
    publish(tmp_path, "trixie", CURRENT | {"openssl": "3.5.9-1"}, days_old=60)
    publish(tmp_path, "trixie-updates", {})
    publish(tmp_path, "trixie-security", {"openssl": CURRENT["openssl"]})
    monkeypatch.setattr(libraries, "debian_release", lambda: "13")
    monkeypatch.setattr(libraries, "libraries_of", lambda of: [libraries.Library(*each, "MIT", "") for each in of.linked.items()])

    def function(versions):
        for name, linked in ("amd64", CURRENT), ("arm64", versions):
            (tmp_path / name).write_bytes(libraries.bill_of_materials(types.SimpleNamespace(name=name, version="1", linked=linked)))
        result = attempt(ROOT / "tools/check-libraries", f"--mirror=file:{tmp_path}", f"--keyring={keyring}", "amd64", "arm64", cwd=tmp_path)
        assert bool(result.returncode) == bool(result.stderr)
        return result.stderr
    return function


def test_current_libraries_pass(check):
    assert check(CURRENT) == ""


@pytest.mark.parametrize("versions, error", [
    ({"openssl": "3.5.9-1"}, "arm64: openssl 3.5.9-1 -> 3.5.10-1~deb13u2 (trixie-security)"),
    ({"openssl": "3.5.10-1~deb13u1"}, "-> 3.5.10-1~deb13u2"),  # a backported fix
    ({"zlib": "1:1.3-1"}, "-> 1:1.3-1+deb13u1 (trixie)"),  # a fix in a point release
    ({"openssl": "3.6.0-1"}, "state is unknown"), ({"other": "1"}, "state is unknown"), ({}, "lists no libraries")])
def test_outdated_or_unknown_libraries_fail(check, versions, error):
    assert error in check(versions)


@pytest.mark.parametrize("fault", [{"days_old": 8}, {"key": "stranger"}, {"versions": {}}, None])
def test_stale_forged_empty_or_missing_security_list_fails(check, tmp_path, fault):
    shutil.rmtree(tmp_path / "debian-security")
    if fault:
        publish(tmp_path, "trixie-security", **{"versions": CURRENT, **fault})
    assert "can't tell whether security updates are pending" in check(CURRENT)


def test_update_between_point_releases_counts(check, tmp_path):
    publish(tmp_path, "trixie-updates", {"glibc": "2"})
    assert check({"glibc": "2"}) == ""
    assert "glibc 1 -> 2 (trixie-updates)" in check({"glibc": "1"})


def test_frozen_mirror_of_the_main_archive_fails(check, tmp_path):
    publish(tmp_path, "trixie-updates", {}, days_old=8)
    assert "can't tell whether security updates are pending" in check(CURRENT)


def test_gcc_must_be_the_pinned_release(check):
    native, cross = (run(ROOT / "tools/toolchains", "pinned", name).strip() for name in ("g++", "aarch64-linux-gnu-g++"))
    assert check({"gcc": native}) == check({"gcc": cross}) == ""
    assert f"arm64: gcc 14.2.0 -> {native} or {cross} (tools/toolchains)" in check({"gcc": "14.2.0"})


def test_linked_file_from_elsewhere_fails(tmp_path):
    (tmp_path / "CMakeFiles/4").mkdir(parents=True)
    (tmp_path / "CMakeFiles/4/CMakeCXXCompiler.cmake").write_text('set(CMAKE_CXX_COMPILER "g++")')
    runtime, libc = (run("g++", f"-print-file-name={name}").strip() for name in ("libstdc++.a", "libc.a"))

    def link(*files):
        for name in PROGRAMS:
            (tmp_path / f"{name}.inputs").write_text(" ".join(files))
        return libraries.libraries_of.__wrapped__(types.SimpleNamespace(folder=tmp_path))
    versions = {each.source: each.version for each in link(runtime, libc)}
    assert versions["gcc"] == run("g++", "-dumpfullversion").strip() and "glibc" in versions
    with pytest.raises(SystemExit, match="belongs to neither a Debian package nor GCC's runtime"):
        link(runtime, f"{os.path.dirname(runtime)}/../../../../sysroot/usr/lib/libc.a")


def test_upgrade_of_a_header_only_library_is_compiled_in(tmp_path):
    for path in "tools/build", "tools/toolchains", ".python-version", "CMakePresets.json", "cmake/clang.cmake":
        (tmp_path / path).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / path, tmp_path / path)
    (tmp_path / "main.cc").write_text('int main() { return\n#include "library.h"\n; }')
    (tmp_path / "CMakeLists.txt").write_text("""cmake_minimum_required(VERSION 3.25)
        project(test CXX)
        configure_file(library.h src/operations/config/generated/holdfast_library_versions.h)
        add_executable(main main.cc)""")
    for version in 1, 2:
        (tmp_path / "library.h").write_text(f"{version}\n")
        os.utime(tmp_path / "library.h", (version, version))  # dpkg keeps the time at which the package was made
        run(tmp_path / "tools/build", "release")
        assert attempt(tmp_path / "build/release/main").returncode == version


def test_binary_of_another_commit_fails(monkeypatch):
    monkeypatch.setattr(checks, "git", lambda *_: re.search(r"Git SHA: (.*)", run(BINARIES / "holdfast", "--version"))[1])
    checks.require_current_commit([BINARIES / "holdfast"])
    monkeypatch.setattr(checks, "git", lambda *_: "0" * 40)
    with pytest.raises(SystemExit, match="was built from commit"):
        checks.require_current_commit([BINARIES / "holdfast"])


@pytest.mark.parametrize("debian, error", [("12", "must be built on Debian 13"), ("13", "arm64: openssl 1 -> 2")])
def test_release_runs_the_checks(check, tmp_path, monkeypatch, debian, error):
    monkeypatch.setattr(libraries, "debian_release", lambda: debian)
    monkeypatch.setattr(checks.updates, "download_versions", lambda *_: {"openssl": [("2", "trixie-security")]})
    monkeypatch.setattr(build, "Build", lambda name: types.SimpleNamespace(name=name, version="1", linked={"openssl": "1"}))
    monkeypatch.setattr(sys, "argv", ["release", f"--output={tmp_path}/dist", "amd64", "arm64"])
    with pytest.raises(SystemExit, match=error):
        runpy.run_path(str(ROOT / "tools/release"), run_name="__main__")
    assert not (tmp_path / "dist").exists()


@pytest.mark.parametrize("name", PROGRAMS)
def test_binary_prints_its_libraries(name):
    printed = dict(line.split() for line in run(BINARIES / name, "--libraries").splitlines()[1:])
    assert printed["openssl"] == run("dpkg-query", "--show", "--showformat=${source:Version}\n", "libssl-dev").split()[0]
    assert printed["gcc"] == run("g++", "-dumpfullversion").strip()
    assert "openssl" not in run(BINARIES / name, "--version")
    upgraded = [libraries.Library(*each, "", "") for each in (printed | {"openssl": "9"}).items()]
    with pytest.raises(SystemExit, match=r"differ in: openssl \S+, openssl 9\. "):
        checks.require_library_versions([BINARIES / name], upgraded)


def test_key_exchange_of_the_server():
    checks.require_key_exchange([BINARIES / "holdfast"], "X25519" if libraries.debian_release() == "12" else "X25519MLKEM768")
    with pytest.raises(SystemExit, match="doesn't offer the X448 key exchange"):
        checks.require_key_exchange([BINARIES / "holdfast"], "X448")


@pytest.mark.parametrize("attack", [
    "", "echo evil >archive", "echo evil >archive; sha256sum archive >SHA256SUMS", "rm SHA256SUMS.asc", '"$0" stranger .',
    '"$0" stranger .; gpg --armor --export trusted stranger >../maintainer.asc',
    'mv archive old; sha256sum old >SHA256SUMS; "$0" trusted .; echo evil >archive'])  # the signature of another release
def test_signature_with_the_documented_commands(tmp_path, keyring, attack):
    commands = re.search(r"(?s)\n(gpg --yes --dearmor.*?)```", (ROOT / "docs/install.md").read_text())[1]
    fingerprint = re.search(r"fpr:+(\w+)", run("gpg", "--with-colons", "--list-keys", "trusted"))[1]
    run("sh", "-ec", f"""gpg --armor --export trusted >maintainer.asc; mkdir dist; cd dist
        echo good >archive; sha256sum archive >SHA256SUMS; "$0" trusted .
        {attack}
        mv * ..""", ROOT / "tools/sign-release", cwd=tmp_path)
    result = attempt("sh", "-c", f"fingerprint={fingerprint} file=archive\n{commands}", cwd=tmp_path)
    assert (result.returncode == 0) == ("archive: OK" in result.stdout) == (not attack)


def test_wrong_checksums_are_not_signed(tmp_path, keyring):
    run("sh", "-ec", "echo good >archive; sha256sum archive >SHA256SUMS; echo evil >archive", cwd=tmp_path)
    assert attempt(ROOT / "tools/sign-release", "trusted", tmp_path).returncode != 0
    assert not (tmp_path / "SHA256SUMS.asc").exists()

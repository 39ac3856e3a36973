"""Tests the checks that stop a release, and its signature. A signed directory stands in for Debian's archive."""
import email.utils
import hashlib
import os
import pathlib
import re
import runpy
import shutil
import ssl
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
    directory = mirror / suite.replace("trixie", "debian") / "dists" / suite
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
    assert "openssl" not in run(BINARIES / name, "--version")
    upgraded = [libraries.Library(*each, "", "") for each in (printed | {"openssl": "9"}).items()]
    with pytest.raises(SystemExit, match=r"differ in: openssl \S+, openssl 9\. "):
        checks.require_library_versions([BINARIES / name], upgraded)


def test_key_exchange_of_the_server():
    checks.require_key_exchange([BINARIES / "holdfast"], "X25519MLKEM768" if ssl.OPENSSL_VERSION_INFO >= (3, 5) else "X25519")
    with pytest.raises(SystemExit, match="doesn't offer the X448 key exchange"):
        checks.require_key_exchange([BINARIES / "holdfast"], "X448")


def test_signature_with_the_documented_commands(tmp_path, keyring):
    commands = re.search(r"(?s)\n(gpg --yes --dearmor.*?)```", (ROOT / "docs/install.md").read_text())[1]
    run("gpg", "--armor", "--output", tmp_path / "maintainer.asc", "--export", "trusted")

    def verifies_after(change):
        run("sh", "-ec", change, ROOT / "tools/sign-release", cwd=tmp_path)
        return attempt("sh", "-c", commands, cwd=tmp_path).returncode == 0
    assert verifies_after('echo good >archive; sha256sum archive >SHA256SUMS; "$0" trusted .')
    assert not verifies_after("echo evil >archive")
    assert attempt(ROOT / "tools/sign-release", "trusted", tmp_path).returncode != 0
    assert not verifies_after("sha256sum archive >SHA256SUMS")
    assert not verifies_after('"$0" stranger .')

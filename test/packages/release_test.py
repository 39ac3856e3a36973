"""Tests the release files in $HOLDFAST_DIST as their users would. Binaries of another architecture run under qemu."""
import json
import os
import pathlib
import platform
import re
import shutil
import signal
import subprocess
import sys

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "test/e2e"))
import harness  # noqa: E402
from cluster_harness import harness_wait  # noqa: E402

DIST = pathlib.Path(os.environ["HOLDFAST_DIST"])
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
ARCHITECTURES = [name for name in MACHINES if any(DIST.glob(f"holdfast-v*-{name}.tar.gz"))]
each_architecture = pytest.mark.parametrize("architecture", ARCHITECTURES)


def run(*command, **options):
    result = subprocess.run(command, capture_output=True, text=True, **options)
    assert result.returncode == 0, f"{command}\n{result.stdout[-3000:]}{result.stderr[-3000:]}"
    return result.stdout


def released(pattern):
    file, = DIST.glob(pattern)
    return file


class Machine:
    """A root with the archive in /opt."""

    def __init__(self, root, architecture):
        harness.require(os.geteuid() == 0, "chroot needs root")
        self.root, self.prefix, self.members = root, ["env", "-i", shutil.which("chroot"), root], []
        for directory in "opt", "etc":
            (root / directory).mkdir(parents=True, exist_ok=True)
        run("tar", "-xf", released(f"holdfast-v*-{architecture}.tar.gz"), "--strip-components=1", "-C", root / "opt")
        if MACHINES[architecture] != platform.machine():
            shutil.copy(f"/usr/bin/qemu-{MACHINES[architecture]}-static", root / "qemu")
            self.prefix.append("/qemu")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for member in self.members:
            member.kill()
            member.wait()

    def run(self, program, *arguments):
        return run(*self.prefix, f"/opt/{program}", *arguments)

    def log(self):
        return (self.root / "log").read_text()

    def start(self, *flags):
        with open(self.root / "log", "a") as log:
            self.members.append(subprocess.Popen([*self.prefix, "/opt/etcd", *flags], stdout=log, stderr=log))

    def wait_for_members(self):
        harness_wait(lambda: self.log().count("ready to serve client requests") >= len(self.members), 120, self.log)


def use_tls_names_and_auth(machine):
    """Two members find each other by name."""
    (machine.root / "etc/hosts").write_text("127.0.0.1 m1.example m2.example\n")
    # The machine's modules for names and its settings for OpenSSL must not matter.
    (machine.root / "etc/nsswitch.conf").write_text("hosts: nothing\npasswd: nothing\n")
    (machine.root / "usr/lib/ssl").mkdir(parents=True, exist_ok=True)
    (machine.root / "usr/lib/ssl/openssl.cnf").unlink(missing_ok=True)
    (machine.root / "usr/lib/ssl/openssl.cnf").write_text("openssl_conf=a\n[a]\nalg_section=b\n[b]\ndefault_properties=fips=yes\n")
    ports = harness.free_ports(4)
    clients, peers = ({name: f"https://{name}.example:{ports.pop()}" for name in ("m1", "m2")} for _ in range(2))
    members = f"m1={peers['m1']},m2={peers['m2']}"
    machine.run("etcdutl", "certs", "create", f"--members={members}")
    for name in peers:
        certs = f"/certs/members/{name}"
        machine.start(f"--name={name}", f"--data-dir=/{name}", f"--initial-cluster={members}",
                      f"--advertise-client-urls={clients[name]}", f"--initial-advertise-peer-urls={peers[name]}",
                      *(f"--listen-{kind}-urls={urls[name].replace(name + '.example', '127.0.0.1')}"
                        for kind, urls in (("client", clients), ("peer", peers))),
                      f"--cert-file={certs}/server.crt", f"--key-file={certs}/server.key", f"--peer-cert-file={certs}/peer.crt",
                      f"--peer-key-file={certs}/peer.key", f"--peer-trusted-ca-file={certs}/peer-ca.crt")
    machine.wait_for_members()
    # The client finds the CA where Red Hat's systems have it.
    (machine.root / "etc/pki/tls/certs").mkdir(parents=True)
    shutil.copy(machine.root / "certs/members/m1/ca.crt", machine.root / "etc/pki/tls/certs/ca-bundle.crt")

    def ctl(name, *arguments):
        return machine.run("etcdctl", f"--endpoints={clients[name]}", "--dial-timeout=60s", "--command-timeout=60s", *arguments)
    ctl("m1", "user", "add", "root:secret")
    ctl("m1", "auth", "enable")
    ctl("m1", "--user=root:secret", "put", "greeting", "hello")
    assert ctl("m2", "--user=root:secret", "get", "greeting") == "greeting\nhello\n"
    with pytest.raises(AssertionError, match="user name is empty"):
        ctl("m2", "get", "greeting")
    ctl("m2", "--user=root:secret", "snapshot", "save", "/backup")
    machine.run("etcdutl", "snapshot", "restore", "/backup", "--data-dir=/restored")


@each_architecture
def test_archive_works_in_an_empty_root(architecture, tmp_path):
    with Machine(tmp_path, architecture) as machine:
        use_tls_names_and_auth(machine)


@each_architecture
def test_a_crash_can_be_resolved_with_the_debug_symbols(architecture, tmp_path):
    with Machine(tmp_path, architecture) as machine:
        client, peer = (f"http://localhost:{port}" for port in harness.free_ports(2))  # there is no /etc/hosts
        machine.start(f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}")
        machine.wait_for_members()
        machine.members[0].send_signal(signal.SIGABRT)
        assert machine.members[0].wait(60) == -signal.SIGABRT
        build_id, addresses = re.search(r"crashed with SIGABRT.* Build ID: (\w+).*\n((?:  .*\n)+)", machine.log()).groups()
    run("tar", "-xf", released(f"holdfast-v*-{architecture}-debug.tar.gz"), "--strip-components=1", cwd=tmp_path)
    assert build_id in run("readelf", "--notes", tmp_path / "holdfast.debug")
    stack = run(f"{MACHINES[architecture]}-linux-gnu-addr2line", "-Cfipe", tmp_path / "holdfast.debug", *re.findall(r"0x\w+", addresses))
    assert re.search(r"main at \S*apps/holdfast/main\.cc:\d+", stack), stack


@each_architecture
def test_installers_find_etcd_in_the_archive(architecture, tmp_path):
    archive = released(f"etcd-v*-linux-{architecture}.tar.gz")
    programs = [archive.name.removesuffix(".tar.gz") + name for name in ("/etcd", "/etcdctl", "/etcdutl", "/holdfast-migrate")]
    run("tar", "-xf", archive, *programs, cwd=tmp_path)
    run("dpkg-deb", "--extract", released(f"holdfast_*_{architecture}.deb"), tmp_path)
    assert (tmp_path / programs[0]).read_bytes() == (tmp_path / "usr/bin/holdfast").read_bytes()
    assert run("dpkg-deb", "--field", released(f"holdfast_*_{architecture}.deb"), "Depends", "Pre-Depends") == ""


@each_architecture
def test_rpm_passes_rpmlint_and_installs_into_an_empty_root(architecture, tmp_path):
    packages = released(f"holdfast-[0-9]*.{MACHINES[architecture]}.rpm"), released("holdfast-as-etcd-*.rpm")
    client = released(f"holdfast-client-*.{MACHINES[architecture]}.rpm")
    assert " 0 errors, 0 warnings" in run("rpmlint", "--config", ROOT / "contrib/rpm/rpmlint.toml", client, *packages)
    rpm = ["rpm", "--root", tmp_path, "--dbpath", "/rpm"]
    run(*rpm, "--install", "--ignorearch", client)
    assert os.listdir(tmp_path / "usr/bin") == ["holdfastctl"] and not list(tmp_path.rglob("*.service"))
    etcd = tmp_path / "usr/bin/etcd"
    etcd.write_text("from an archive")
    with pytest.raises(AssertionError, match="won't replace /usr/bin/etcd"):
        run(*rpm, "--install", "--ignorearch", *packages)
    assert etcd.read_text() == "from an archive"
    etcd.unlink()
    run(*rpm, "--install", packages[1])
    with Machine(tmp_path, architecture) as machine:
        assert "etcd Version: 3." in machine.run("../usr/bin/etcd", "--version")
    assert (tmp_path / "usr/lib/systemd/system/holdfast@.service").exists()
    (tmp_path / "etc/holdfast/backup.key").touch()
    run(*rpm, "--erase", "holdfast", "holdfast-as-etcd")
    assert os.listdir(tmp_path / "usr/bin") == ["holdfastctl"] and os.listdir(tmp_path / "etc/holdfast") == ["backup.key"]
    run(*rpm, "--erase", "holdfast-client")
    assert not list(tmp_path.glob("usr/bin/*"))


@each_architecture
def test_libraries_are_listed_with_their_licenses(architecture):
    names = [each["name"] for each in json.loads(released(f"*-{architecture}.spdx.json").read_text())["packages"]]
    assert {"holdfast", "gcc", "glibc", "jemalloc", "lmdb", "openssl", "fmtlib"} <= set(names)
    text = released(f"*-{architecture}-licenses.txt").read_text()
    assert all(f"\n{name} " in text for name in names[1:]) and "GNU LESSER GENERAL PUBLIC LICENSE" in text


@each_architecture
def test_binaries_print_the_versions_in_the_bill_of_materials(architecture, tmp_path):
    packages = json.loads(released(f"*-{architecture}.spdx.json").read_text())["packages"][1:]
    with Machine(tmp_path, architecture) as machine:
        for name in "holdfast", "holdfastctl", "holdfastutl":
            assert machine.run(name, "--libraries").splitlines()[1:] == [f"{each['name']} {each['versionInfo']}" for each in packages]


@each_architecture
def test_gcc_is_not_attributed_to_debian(architecture, tmp_path):
    gcc, = (each for each in json.loads(released(f"*-{architecture}.spdx.json").read_text())["packages"] if each["name"].startswith("gcc"))
    assert gcc["externalRefs"][0]["referenceLocator"] == f"pkg:generic/gcc@{gcc['versionInfo']}"
    # GCC signs each object file, including those of its runtime.
    run("tar", "-xf", released(f"holdfast-v*-{architecture}.tar.gz"), "--strip-components=1", cwd=tmp_path)
    distribution = gcc["sourceInfo"].removeprefix("libstdc++ and libgcc of ")
    assert f"GCC: ({distribution}) {gcc['versionInfo']}" in run("readelf", "--string-dump=.comment", tmp_path / "holdfast")
    sources = run("dpkg-deb", "--field", released(f"holdfast_*_{architecture}.deb"), "Static-Built-Using")
    assert "glibc (= " in sources and "gcc" not in sources


def test_checksums_cover_all_files():
    checked = run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=DIST)
    assert set(re.findall(r"(.*): OK", checked)) == set(os.listdir(DIST)) - {"SHA256SUMS", "SHA256SUMS.asc"}


def test_nightly_workflow_has_all_parts():
    listed = re.search(r"(?s)part: \[(.*?)\]", (ROOT / ".github/workflows/nightly.yml").read_text())[1]
    parts = re.findall(r"(?m)^  (\S+) +\d+ min", run(ROOT / "tools/run-tests", "--help"))
    assert set(listed.replace(",", " ").split()) == set(parts) - {"test"}


class TestLong:
    @pytest.mark.parametrize("debian", [12, 13])
    def test_archive_works_on_debian(self, debian, tmp_path):
        run(ROOT / "tools/clean-root", f"--release={debian}", "--toolchains=", "true")  # fills the cache
        native = run("dpkg", "--print-architecture").strip()
        cache = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache"))
        run("cp", "-a", cache / f"holdfast/debian-{debian}-{native}", tmp_path / "root")
        with Machine(tmp_path / "root", native) as machine:
            use_tls_names_and_auth(machine)

    @pytest.mark.parametrize("debian", [12, 13])
    def test_package_installs_on_debian(self, debian):
        run(ROOT / "tools/clean-root", f"--release={debian}", "--toolchains=python3", "--bind-ro", f"{DIST}:/packages", "sh", "-ec",
            "test/packages/lifecycle; apt-get -qq install man-db; test/packages/installed.py /usr")

    def test_workflows_and_chart_are_valid(self):
        actionlint, helm = ROOT / "build/actionlint/bin/actionlint", ROOT / "build/helm/bin/helm"
        harness.require(actionlint.exists() and helm.exists(), "micromamba is not installed")
        run(actionlint, *ROOT.glob(".github/workflows/*"))
        run(helm, "lint", released("holdfast-*.tgz"))

    def test_another_build_gives_the_same_bytes(self, tmp_path):
        harness.require(not run("git", "-C", ROOT, "status", "--porcelain"), "there are uncommitted changes")
        script = 'git clone --quiet . "$0/elsewhere" && cd "$0/elsewhere" && umask 077 && CCACHE_DIR="$0/cache" TZ=Asia/Tokyo make release'
        environment = {**os.environ, "XDG_CACHE_HOME": str(tmp_path / "other")}  # the toolchains are elsewhere too
        if platform.freedesktop_os_release()["VERSION_ID"] == "13":
            run("sh", "-c", script, tmp_path, cwd=ROOT, env=environment)
        else:  # `make release` would enter Debian 13 itself, but with the path and time zone of the first build
            script = f"apt-get -qq update && DEBIAN_FRONTEND=noninteractive apt-get -qq upgrade && {script}"
            toolchains = "g++,cmake,python3" + (",aarch64-linux-gnu-g++" if len(ARCHITECTURES) > 1 else "")
            run(ROOT / "tools/clean-root", "--release=13", f"--toolchains={toolchains}", "--bind", f"{tmp_path}:/mnt",
                "sh", "-c", script, "/mnt", env=environment)
        assert (tmp_path / "elsewhere/dist/SHA256SUMS").read_text() == (DIST / "SHA256SUMS").read_text()

"""Opens the data that earlier versions have stored, and compares all of it with what those versions reported.

released_data/make has written each archive. 86b91d9 has databases without checksums, and 7394f5cf backups without a manifest."""
import hashlib
import json
import pathlib
import re
import shutil
import subprocess
import tempfile

import pytest

import harness
import rpc
from cluster_harness import harness_wait
from released_contents import LONG_NAME, PASSWORDS, Session, cluster_of, describe, describe_members

ARCHIVES = pathlib.Path(__file__).resolve().parent / "released_data"
BACKUPS = "plain-backup", "encrypted-backup"
# These versions can't write the other parts, or wrote them as their successors do.
ONLY = {"86b91d9": ("cluster", "member"), "7394f5cf": ("cluster", *BACKUPS)}
MANIFESTLESS = "7394f5cf"

pytestmark = pytest.mark.skipif(not (harness.have("etcdctl") and rpc.available), reason="needs etcdctl and Python's grpc")


def versions_with(*parts):
    versions = sorted(path.name.removesuffix(".tar.xz") for path in ARCHIVES.glob("*.tar.xz"))
    assert {*ONLY, "2ca480d9"} <= {*versions}
    return pytest.mark.parametrize("part", [(each, part) for each in versions for part in parts if part in ONLY.get(each, parts)],
                                   indirect=True, ids="-".join)


def manifestless(*parts):
    return pytest.mark.parametrize("part", [(MANIFESTLESS, part) for part in parts], indirect=True, ids="-".join)


def unchecksummed(*parts):
    return pytest.mark.parametrize("part", [("86b91d9", part) for part in parts], indirect=True, ids="-".join)


def files_in(folder):
    return {file.relative_to(folder): hashlib.sha256(file.read_bytes()).digest() for file in folder.rglob("*") if file.is_file()}


def run(*command, fails=False, cwd=None):
    done = subprocess.run([str(each) for each in command], check=False, capture_output=True, text=True, cwd=cwd)
    assert done.returncode == int(fails), done.stdout + done.stderr
    return done.stdout + done.stderr * fails


class Part:
    """One unpacked part of an archive, and the clusters that a test starts with it."""

    def __init__(self, version, name, folder):
        subprocess.run(["tar", "--no-same-owner", "-xf", ARCHIVES / f"{version}.tar.xz", "-C", folder, name], check=True)
        self.version, self.folder, self.clusters = version, pathlib.Path(folder, name), []
        self.expected = json.loads((self.folder / "expected.json").read_text())
        self.store, key = self.folder / "store", self.folder / "key"
        self.key_flags = [f"--backup-key-file={key}"] if key.exists() else []

    def empty_cluster(self, size=1, *flags):
        self.clusters.append(cluster_of(harness.HOLDFAST, size))
        self.clusters[-1].flags += flags
        return self.clusters[-1]

    def stored_cluster(self, *flags):
        cluster = self.empty_cluster(len(list(self.folder.glob("m?"))), *flags)
        for member in cluster.members:
            shutil.move(self.folder / member.name, member.data_dir)
        return cluster

    def backup(self, command, *arguments, fails=False):
        return run(harness.UTL, "backup", command, f"--backup-url={self.store}", *self.key_flags, *arguments, fails=fails)

    def backup_flags(self):
        return [f"--backup-url={self.store}", "--backup-interval=1s", *(self.key_flags or ["--backup-unencrypted"])]

    def restored(self, restore):
        """Returns the contents of the member whose data `restore` creates. It gets the flags for that member."""
        member, = self.empty_cluster().members
        restore(f"--data-dir={member.data_dir}", f"--name={member.name}", f"--initial-cluster={member.name}={member.peer_url}",
                f"--initial-advertise-peer-urls={member.peer_url}")
        contents = describe(Session(member.start()))
        member.stop()
        return contents

    def restored_backup(self, *target):
        return self.restored(lambda *flags: self.backup("restore", "--keep-revision", "--old-users", *target, *flags))


@pytest.fixture
def part(request):
    with tempfile.TemporaryDirectory(prefix="holdfast-released-") as folder:
        unpacked = Part(*request.param, folder)
        yield unpacked
        for cluster in unpacked.clusters:
            cluster.close()


def assert_passwords_and_permissions_work(session):
    for user, allowed, denied in ("alice", b"app/001", b"history"), (LONG_NAME, b"history", b"app/001"):
        token = [("token", session.Authenticate(name=user, password=PASSWORDS[user]).token)]
        assert session.client.call("Range", rpc.pb.RangeRequest(key=allowed), metadata=token).count == 1
        assert "permission denied" in session.client.answer("Range", rpc.pb.RangeRequest(key=denied), token)


@versions_with("cluster", "member")
def test_members_start_with_all_their_data(part):
    cluster = part.stored_cluster()
    for member in cluster.members:
        before = files_in(pathlib.Path(member.data_dir))
        run(harness.UTL, "check", member.data_dir)
        assert files_in(pathlib.Path(member.data_dir)) == before
    for _ in "first start", "after a crash":
        for member in cluster.members:
            member.start()
        for member in cluster.members:
            session = Session(member)
            assert describe(session) == part.expected["contents"]
            assert describe_members(session) == part.expected["members"]
            assert_passwords_and_permissions_work(session)
        for member in cluster.members:
            assert not member.has_said('"level":"error"') and member.metric("holdfast_backend_repairs_total") == 0
            member.kill()
    for member in cluster.members:
        assert member.times_said("adding checksums") == (part.version == "86b91d9")
        member.start()
    assert Session(member).Put(key=b"new").header.revision == len(part.expected["contents"]["revisions"]) + 1


@unchecksummed("member")
def test_a_database_without_checksums_may_have_the_current_name(part):
    snap = part.folder / "m1/member/snap"
    for file in list(snap.glob("holdfast.lmdb*")):
        file.rename(snap / file.name.replace("holdfast.lmdb", "db"))
    member, = part.stored_cluster().members
    assert "the version that wrote it can't open it" in run(harness.UTL, "check", member.data_dir)
    assert describe(Session(member.start())) == part.expected["contents"]


@unchecksummed("cluster")
def test_a_failed_conversion_is_predicted_and_changes_nothing(part):
    member = part.stored_cluster().members[0]
    data = pathlib.Path(member.data_dir)
    database = data / "member/snap/holdfast.lmdb"
    with database.open("r+b") as file:
        for found in re.finditer(b"app/060", file.read()):
            file.seek(found.start() // 4096 * 4096)
            file.write(bytes(4096))
    before = files_in(data)
    for command in [harness.HOLDFAST, "check", *member.command()[1:]], [harness.UTL, "check", data]:
        output = run(*command, fails=True, cwd=member.cluster.folder)
        assert "can't be repaired" in output and "the version that wrote it can't open it" in output
    assert "which is unchanged" in member.start_in_vain()
    output = run(harness.UTL, "defrag", f"--data-dir={data}", fails=True)
    assert "Adding checksums" in output and "which is unchanged" in output
    assert files_in(data) == before


@versions_with("member")
def test_a_copy_of_the_database_file_is_restored(part):
    database = part.folder / "m1/member/snap/db"
    source = database if database.exists() else database.with_name("holdfast.lmdb")
    restored = part.restored(lambda *flags: run(harness.UTL, "snapshot", "restore", source, "--skip-hash-check",
                                                "--bump-revision=0", *flags))
    assert restored == part.expected["contents"]


@versions_with("snapshot")
def test_a_snapshot_is_restored(part):
    restored = part.restored(lambda *flags: run(harness.UTL, "snapshot", "restore", part.folder / "snapshot.db",
                                                "--bump-revision=0", *flags))
    assert restored == part.expected["contents"]


@versions_with("certificates")
def test_certificates_are_accepted_and_renewed(part):
    def certs(*words):
        return run(harness.UTL, "certs", *words, cwd=part.folder)

    def put_as(user, fails=False):
        own = part.folder / "certs/clients" / user
        return run(harness.CTL, f"--endpoints={url}", f"--cacert={own}/ca.crt", f"--cert={own}/client.crt", f"--key={own}/client.key",
                   *([] if fails else ["--dial-timeout=30s", "--command-timeout=30s"]), "put", "k", "v", fails=fails)

    assert certs("list") == part.expected["list"]
    certs("renew", "m2")
    certs("create", "--clients=bob")
    cluster = part.empty_cluster(3, "--client-cert-auth", "--peer-client-cert-auth")
    for member, port in zip(cluster.members, harness.free_ports(3), strict=True):
        own, url = part.folder / "certs/members" / member.name, f"https://{member.host}:{port}"
        member.scheme, (member.peer_port,) = "https", harness.free_ports(1)
        member.flags = [f"--listen-client-urls={member.url},{url}", f"--cert-file={own}/server.crt", f"--key-file={own}/server.key",
                        f"--trusted-ca-file={own}/ca.crt", f"--peer-cert-file={own}/peer.crt", f"--peer-key-file={own}/peer.key",
                        f"--peer-trusted-ca-file={own}/peer-ca.crt", f"--client-crl-file={own}/revoked.crl"]
    cluster.start()
    for user in "root", "alice", "bob":
        assert put_as(user) == "OK\n"
    put_as("mallory", fails=True)
    cluster.members[-1].wait_until_said("revoked")


@versions_with(*BACKUPS)
def test_each_restore_point_of_a_backup_is_restored(part):
    if part.version == MANIFESTLESS:
        part.backup("import")
    before, points = files_in(part.store), part.expected["points"]
    assert "a trial restore" in part.backup("verify", "--trial")
    assert part.restored_backup() == points[-1]["contents"]
    for point in points:
        assert part.restored_backup(f"--to-time={point['time']}") == point["contents"]
    for revision, expected in part.expected["hashes"].items():
        output = part.folder / f"{revision}.db"
        part.backup("restore", "--keep-revision", f"--to-revision={revision}", f"--output={output}")
        assert json.loads(run(harness.UTL, "hashkv", output, "-w", "json"))["hash"] == expected, revision
    assert files_in(part.store) == before


@versions_with(*BACKUPS)
def test_the_owner_continues_its_backup(part):
    member, = part.stored_cluster(*part.backup_flags()).members
    session, before = Session(member.start()), files_in(part.store)
    session.Put(key=b"new", value=b"since the upgrade")
    if part.version == MANIFESTLESS:
        member.wait_until_said("holdfastutl backup import")
        flags = member.command("--restore-from-backup=if-any", state="auto")[1:]
        assert "backup import" in run(harness.HOLDFAST, "check", "--running", *flags, cwd=member.cluster.folder)
        assert "backup import" in run(harness.CTL, f"--endpoints={member.url}", "--user=root:pw", "backup", "adopt", "--yes", fails=True)
        assert files_in(part.store) == before
        part.backup("import")
    timeline, = json.loads(part.backup("list", "-w", "json"))
    assert timeline["timeline"] in run(harness.CTL, f"--endpoints={member.url}", "--user=root:pw", "backup", "adopt", "--yes")
    contents = describe(session)
    harness_wait(lambda: json.loads(part.backup("list", "-w", "json"))[0]["lastRevision"] == len(contents["revisions"]), 90, member.log)
    assert part.restored_backup() == contents
    first = part.expected["points"][0]
    assert part.restored_backup(f"--to-time={first['time']}") == first["contents"]
    assert before.items() <= files_in(part.store).items()


@manifestless(*BACKUPS)
def test_a_backup_without_a_manifest_is_never_taken_for_no_backup(part):
    before = files_in(part.store)
    for command in ["list"], ["verify"], ["restore", f"--output={part.folder}/restored.db"]:
        assert "`holdfastutl backup import`" in part.backup(*command, fails=True)
    member, = part.empty_cluster(1, *part.backup_flags(), "--restore-from-backup=if-any").members
    assert "`holdfastutl backup import`" in member.start_in_vain(state="auto")
    assert files_in(part.store) == before
    imported, after = part.backup("import"), files_in(part.store)
    assert "The import is complete" in imported
    assert (part.backup("import"), files_in(part.store)) == (imported, after)
    assert Session(member.start(state="auto")).Range(key=b"\0", range_end=b"\0").count == int(
        part.expected["points"][-1]["contents"]["revisions"][-1].split()[0])


@manifestless("encrypted-backup")
def test_an_import_into_another_url_only_reads_its_source(part):
    source, target, before = part.store, part.folder / "new", files_in(part.store)
    target.mkdir()
    (part.folder / "wrong").write_text("w" * 32)
    for key in [], [f"--backup-key-file={part.folder}/wrong"]:
        assert "needs the key" in run(harness.UTL, "backup", "import", f"--backup-url={source}", f"--into={target}", *key, fails=True)
    assert not files_in(target)
    part.backup("import", f"--into={target}")
    assert files_in(source) == before
    assert not [name for name in files_in(target) if b"of a long key" in (target / name).read_bytes()]
    part.store = target
    assert part.restored_backup() == part.expected["points"][-1]["contents"]


@manifestless("plain-backup")
def test_an_import_loses_restore_points_only_if_it_is_told_to(part):
    logs = sorted(part.store.glob("*/log/*"))
    last = [log for log in logs if log.stat().st_size > logs[0].stat().st_size][-1]  # with entries
    last.write_bytes(last.read_bytes()[:-1])
    assert f"{last.name} is corrupt" in part.backup("import", fails=True)
    assert "`holdfastutl backup import`" in part.backup("list", fails=True)
    assert "Keep the old directories" in part.backup("import", "--skip-unreadable")
    first = part.expected["points"][0]
    assert part.restored_backup(f"--to-time={first['time']}") == first["contents"]

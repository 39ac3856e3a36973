"""Injects faults into real clusters. Each must raise its finding in all views, and its remedy must clear it.

To cover another fault, add a method with @fault. It injects the fault into self.victim, yields, and applies the remedy."""
import contextlib
import functools
import json
import os
import pathlib
import re
import resource
import shutil
import socket
import subprocess
import tempfile
import time
import urllib.request
from unittest import mock

import harness
from authority import Authority
from disk_faults_test import overwrite
from monitor_case import MonitorCase, ctl, enable_auth, encoded, post, put

HERE = pathlib.Path(__file__).resolve().parent


def in_metrics(member, severity=r"\w+"):
    with urllib.request.urlopen(member.url + "/metrics", timeout=20) as page:
        lines = re.findall(rf'(?m)^holdfast_finding{{.*severity="(?:{severity})".*', page.read().decode())
    return {re.search(r'id="(.*?)"', line)[1] for line in lines}


def in_log(member):
    current = set()
    for line in re.findall(r'.*"(?:finding raised|finding cleared|starting an etcd server)".*}', pathlib.Path(member.log_path).read_text()):
        entry = json.loads(line)
        if "id" not in entry:
            current.clear()
        else:
            (current.add if entry["msg"] == "finding raised" else current.discard)((entry["id"], entry["member"]))
    return {name for name, _ in current}


def ids_of(response):
    return {finding["id"] for finding in response.get("findings", [])}


VIEWS = {"metrics": in_metrics, "log": in_log, "console": lambda member: ids_of(post(member, "holdfast/overview")),
         "top": lambda member: ids_of(json.loads(ctl(member, "top", "-w", "json").stdout)),
         "doctor": lambda member: ids_of(json.loads(ctl(member, "doctor", "-w", "json", "--command-timeout=2s").stdout))}


def fault(*names):
    """Makes a test of a generator. The views are those of self.observer, which is another member than the victim."""
    def decorate(steps):
        @functools.wraps(steps)
        def test(self):
            for _ in steps(self):
                self.wait_for_views(lambda ids: ids >= set(names))
            self.wait_for_views(lambda ids: not ids & {*names, "not-examined"})  # a member that has just started is unknown
        del test.__wrapped__  # pytest refuses generators
        return test
    return decorate


class FindingsCase(MonitorCase):
    def setUp(self):
        self.cluster = self.new_cluster(3)
        self.observer, self.third, self.victim = self.cluster.members
        self.folder = pathlib.Path(self.cluster.folder)

    def start(self, *flags):
        self.cluster.flags += flags
        self.cluster.start()

    def backup_flags(self, name="backup"):
        (self.folder / name).mkdir(exist_ok=True)
        return f"--backup-url={self.folder}/{name}", "--backup-unencrypted", "--backup-interval=1s"

    def wait_until_restorable(self, member):
        self.eventually(lambda: member.metric("holdfast_backup_restorable"), bool)

    def restart(self, *flags):
        self.victim.kill()
        self.victim.start(*flags)

    def wait_for_views(self, accept):
        for name, view in VIEWS.items():
            self.eventually(lambda: (time.sleep(0.2), name, view(self.observer)), lambda result: accept(result[2]))

    def make_sick(self, member, *variables):
        library = self.folder / "sick_machine.so"
        subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, HERE / "sick_machine.c"], check=True)
        member.binary = harness.PRELOADABLE
        member.prefix = ["env", f"LD_PRELOAD={library}", f"MACHINE={member.data_dir}", *variables]


class MachinesAndVolumes(FindingsCase):
    @fault("peer-restarts")
    def test_crash_loop(self):
        self.start()
        while "peer-restarts" not in in_metrics(self.observer):
            self.assertLess(self.victim.times_said("starting an etcd server"), 100)
            self.restart()
            self.victim.wait_ready(), time.sleep(2)
        yield

    @fault("member-down")
    def test_paused_process(self):
        self.start()
        yield self.victim.pause()
        self.victim.resume()

    @fault("no-majority")
    def test_no_quorum(self):
        self.start()
        yield self.victim.kill(), self.third.kill()
        self.victim.start()

    @fault("directory-replaced")
    def test_unmounted_volume(self):
        self.start()
        yield os.rename(self.victim.data_dir, self.folder / "hidden")
        os.rename(self.folder / "hidden", self.victim.data_dir)
        self.restart()

    @fault("member-waits")
    def test_wiped_volume_and_wrong_token(self):
        self.start("--initial-cluster-state=auto")
        self.victim.kill()
        shutil.rmtree(self.victim.data_dir)
        yield self.victim.start("--initial-cluster-token=typo")
        self.restart()

    @fault("lost-entries")
    def test_rolled_back_disk(self):
        self.start()
        self.cluster.leader().etcdctl("move-leader", self.observer.hex_id())
        snapshot = self.victim.copy_data(self.victim.data_dir + ".snapshot")
        for _ in range(5):
            put(self.victim, "key")
        yield self.victim.roll_back(snapshot).start()
        self.observer.etcdctl("move-leader", self.third.hex_id())

    @fault("duplicate-member")
    def test_clone(self):
        self.start()
        clone = self.victim.start_clone()
        yield self.addCleanup(clone.kill)
        clone.kill()

    @fault("separate-clusters")
    def test_peer_url_leads_to_another_cluster(self):
        self.start()
        yield self.restart(f"--data-dir={self.folder}/other", f"--initial-cluster={self.victim.name}={self.victim.peer_url}")
        self.restart()


class DisksAndClocks(FindingsCase):
    @fault("damaged-database")
    def test_corruption_on_all_members(self):
        self.start()
        put(self.observer, "key", "precious" * 10)
        for member in self.cluster.members:
            member.get("key"), post(member, "maintenance/hash")  # commits
        for member in self.cluster.members:
            member.pause(), overwrite(member, b"precious", b"!")
        for member in self.cluster.members:
            member.resume()
        yield post(self.victim, "kv/range", key=encoded("key"))
        self.observer.etcdctl_when_healthy("put", "key", "new")
        self.observer.etcdctl("compaction", "--physical", str(put(self.observer, "other")))

    @fault("slow-disk", "no-leader")
    def test_hanging_disk(self):
        self.make_sick(self.victim)
        self.start()
        self.cluster.leader().etcdctl("move-leader", self.observer.hex_id())
        stuck = pathlib.Path(self.victim.data_dir + ".stuck")
        stuck.touch()
        yield self.observer.etcdctl_when_healthy("put", "key", "value")
        stuck.unlink()
        self.restart()

    @fault("member-down")
    def test_failed_fsync(self):
        self.make_sick(self.victim)
        self.start()
        broken = pathlib.Path(self.victim.data_dir + ".broken")
        broken.touch()
        yield ctl(self.observer, "put", "key", "value")
        self.assertIn("Input/output error", self.victim.log())
        broken.unlink()
        self.restart()

    @fault("disk-full")
    def test_full_disk(self):
        os.mkdir(self.victim.data_dir)
        mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m", "tmpfs", self.victim.data_dir], capture_output=True)
        harness.require(mounted.returncode == 0, "can't mount a tmpfs")
        self.addCleanup(subprocess.run, ["umount", "--lazy", self.victim.data_dir])
        self.start()
        filler = pathlib.Path(self.victim.data_dir, "filler")
        with filler.open("wb", buffering=0) as file, contextlib.suppress(OSError):  # the member may still be preallocating
            while shutil.disk_usage(self.victim.data_dir).free > 5 << 20:
                file.write(bytes(1 << 20))
        yield
        filler.unlink()

    @fault("clocks-differ")
    def test_clock_a_month_ahead(self):
        self.make_sick(self.victim, f"CLOCK_AHEAD={30 * 24 * 3600}")
        yield self.start()
        self.victim.prefix = []
        self.restart()


class Misconfiguration(FindingsCase):
    @fault("settings-differ", "backup-fails")
    def test_one_member_lacks_the_backup_key(self):
        (self.folder / "key").write_text(os.urandom(32).hex())
        self.observer.flags = self.third.flags = [f"--backup-key-file={self.folder}/key"]
        yield self.start(*self.backup_flags())
        self.assertRegex(self.observer.log(), "--backup-key-file: none on m3; fingerprint")
        self.restart(*self.observer.flags)

    @fault("setting-ignored", "settings-differ")
    def test_misspelt_variable(self):
        self.observer.flags = self.third.flags = ["--quota-backend-bytes=100000000"]
        self.victim.prefix = ["env", "HOLDFAST_QUOTA_BACKEND_BYTE=100000000"]
        yield self.start()
        self.victim.prefix = ["env", "HOLDFAST_QUOTA_BACKEND_BYTES=100000000", "HOLDFAST_PORT=1", "ETCD_SERVICE_HOST=a"]
        self.restart()

    @fault("config-invalid")
    def test_half_of_a_pair_is_replaced(self):
        authority = Authority()
        self.addCleanup(authority.folder.cleanup)
        old, new = authority.issue("old"), authority.issue("new")
        self.victim.flags = [f"--cert-file={old[0]}", f"--key-file={old[1]}",
                             f"--listen-metrics-urls=https://127.0.0.1:{harness.free_ports(1)[0]}"]
        self.start()
        yield shutil.copy(new[0], old[0])
        shutil.copy(new[1], old[1])

    @fault("config-invalid")
    def test_configuration_file_is_broken_while_running(self):
        member = self.observer = self.new_cluster(1).members[0]
        path = self.folder / "holdfast.yml"
        text = (f"data-dir: {member.data_dir}\nlisten-peer-urls: {member.peer_url}\n"
                f"listen-client-urls: {member.url}\nadvertise-client-urls: {member.url}\n")
        path.write_text(text)
        member.start(f"--config-file={path}").wait_ready()
        for broken, evidence in ((text + "election-timeout: 1", "line 5: election-timeout"),
                                 (text.replace("http:", "https:"), "KeyFile and CertFile")):
            yield path.write_text(broken)
            self.assertIn(evidence, ctl(member, "doctor").stdout)
        path.write_text(text)

    @fault("tls-fails")
    def test_truncated_revocation_list(self):
        authority = Authority()
        self.addCleanup(authority.folder.cleanup)
        certificate, key = authority.issue("m3")
        self.victim.flags = [f"--cert-file={certificate}", f"--key-file={key}", f"--trusted-ca-file={authority.certificate}",
                             f"--listen-metrics-urls=https://127.0.0.1:{harness.free_ports(1)[0]}"]
        self.start()
        (self.folder / "crl").touch()
        yield self.restart(f"--client-crl-file={self.folder}/crl")
        self.restart()

    @fault("settings-differ")
    def test_one_member_misses_a_revocation(self):
        authority = Authority()
        self.addCleanup(authority.folder.cleanup)
        (certificate, key), _ = authority.issue("server"), authority.issue("stolen")
        for member, port in zip(self.cluster.members, harness.free_ports(3)):
            crl = shutil.copy(authority.revoke("server" if member is self.victim else "stolen"), f"{member.data_dir}.crl")
            member.flags = [f"--client-crl-file={crl}", f"--listen-metrics-urls=https://127.0.0.1:{port}"]
        yield self.start(f"--cert-file={certificate}", f"--key-file={key}", f"--trusted-ca-file={authority.certificate}")
        shutil.copy(authority.revoke("stolen"), f"{self.victim.data_dir}.crl")

    @fault("audit-fails", "settings-differ")
    def test_audit_log_on_a_full_disk(self):
        self.victim.flags = ["--audit-log=/dev/full"]
        yield self.start()
        self.victim.flags = []
        self.restart()

    @fault("restart-needed")
    def test_key_is_replaced_while_running(self):
        key, text = self.folder / "key", os.urandom(32).hex()
        key.write_text(text)
        self.start(f"--auth-token=jwt,sign-method=HS256,priv-key={key}")
        yield key.write_text(text[::-1])
        key.write_text(text)

    def test_tls_without_member_update(self):
        self.start()
        self.victim.scheme = "https"  # its peers can't call it back, so it serves no clients
        self.restart("--peer-auto-tls")
        self.eventually(lambda: in_log(self.victim), lambda ids: "peer-url-differs" in ids)
        self.victim.scheme = "http"
        self.restart()
        self.assertNotIn("peer-url-differs", in_log(self.victim.wait_ready()))

    @fault("one-off-flag", "no-fsync")
    def test_flag_left_in_place(self):
        self.observer = self.victim = self.single()
        self.restart("--force-new-cluster", "--unsafe-no-fsync")
        yield self.victim.wait_ready()
        self.restart()
        self.victim.wait_ready()


class HostsStoresAndClients(FindingsCase):
    @fault("volatile-storage")
    def test_audit_log_in_memory(self):
        self.observer = self.victim = self.single()
        memory = self.enterContext(tempfile.TemporaryDirectory(dir="/dev/shm"))
        with mock.patch.dict(os.environ, HOLDFAST_ALLOW_VOLATILE_STORAGE=""):
            self.restart(f"--audit-log={memory}/audit")
        yield self.victim.wait_ready()
        self.restart()
        self.victim.wait_ready()

    @fault("few-descriptors")
    def test_limit_on_files(self):
        self.start()
        pid = self.victim.process.pid
        limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (300, limits[1]))
        yield [self.watch(self.victim, "key") for _ in range(260 - len(os.listdir(f"/proc/{pid}/fd")))]
        resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)

    @fault("low-memory")
    def test_limit_on_memory(self):
        """The member sees an imitation of /sys/fs/cgroup, so that the kernel doesn't kill it."""
        harness.require(subprocess.run(["unshare", "--mount", "true"]).returncode == 0, "mount namespaces can't be made here")
        (self.folder / "cgroup/memory").mkdir(parents=True)
        self.victim.prefix = ["unshare", "--mount", "sh", "-ec", f'mount --bind {self.folder}/cgroup /sys/fs/cgroup; exec "$@"', "sh"]
        self.start()
        limits = [self.folder / "cgroup" / name for name in ("memory.max", "memory/memory.limit_in_bytes")]
        yield [limit.write_text("1000000") for limit in limits]
        for limit in limits:
            limit.unlink()

    @fault("backup-old")
    def test_hanging_object_store(self):
        store = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.enterContext(mock.patch.dict(os.environ, AWS_ACCESS_KEY_ID="id", AWS_SECRET_ACCESS_KEY="secret"))
        self.observer = self.victim = self.single()
        self.restart(f"--backup-url=s3://bucket/a?endpoint=http://127.0.0.1:{store.getsockname()[1]}", "--backup-unencrypted", "--backup-interval=1s")
        yield self.victim.wait_ready()
        self.restart(*self.backup_flags())
        self.victim.wait_ready()

    @fault("backup-fails")
    def test_staging_uses_productions_backup(self):
        self.wait_until_restorable(self.single(*self.backup_flags()))
        self.observer = self.victim = self.single(*self.backup_flags(), "--initial-cluster-token=staging")
        yield
        self.restart(*self.backup_flags("staging"))
        self.victim.wait_ready()

    @fault("backup-ambiguous")
    def test_cluster_returns_after_its_restore(self):
        member = self.observer = self.victim = self.single(*self.backup_flags(), "--initial-cluster-state=auto")
        self.wait_until_restorable(member)
        self.restart(f"--data-dir={self.folder}/restored", "--restore-from-backup=latest")
        self.wait_until_restorable(member.wait_ready())
        self.restart()
        yield member.wait_ready()
        self.assertEqual(ctl(member, "backup", "adopt", "--yes").returncode, 0)

    @fault("backup-fails")
    def test_backup_mount_is_gone(self):
        self.start(*self.backup_flags())
        self.wait_until_restorable(self.observer)
        yield os.rename(self.folder / "backup", self.folder / "unmounted")
        os.rename(self.folder / "unmounted", self.folder / "backup")

    @fault("backup-lost", "backup-degraded")
    def test_backup_object_is_renamed(self):
        self.observer = self.victim = self.single(*self.backup_flags())
        self.wait_until_restorable(self.victim)
        self.eventually(lambda: put(self.victim, "key") and list(self.folder.glob("backup/*/log/*/000000000002-*")), bool)
        snapshot, = self.folder.glob("backup/*/snapshots/*")
        renamed = snapshot.rename(f"{snapshot}.old")
        self.restart()  # or it would take until the next audit
        yield self.victim.wait_ready()
        renamed.rename(snapshot)
        self.restart()
        self.victim.wait_ready()

    @fault("prefix-full")
    def test_full_prefix(self):
        (self.folder / "rules").write_text("/registry/pods/*/ limit=1kB")
        self.start(f"--prefix-quotas-file={self.folder}/rules")
        put(self.victim, "/registry/pods/shop/small")
        yield post(self.victim, "kv/put", key=encoded("/registry/pods/shop/large"), value=encoded("v" * 2000))
        self.assertRegex(ctl(self.victim, "du").stdout, r"1.0 kB +1  /registry/pods/shop/")
        self.assertIn('critical prefix-full: "/registry/pods/shop/"', ctl(self.observer, "top", "--cluster").stdout)
        (self.folder / "rules").write_text("/registry/pods/*/ limit=1MB")

    @fault("no-space", "nearly-full")
    def test_full_database(self):
        self.start("--quota-backend-bytes=2000000")
        yield self.eventually(lambda: post(self.observer, "kv/put", key="aw==", value="x" * 20_000), lambda result: "code" in result)
        self.observer.etcdctl("compaction", "--physical", str(self.observer.status()["header"]["revision"]))

    @fault("index-full")
    def test_long_keys_fill_the_index(self):
        self.start("--limit-index-memory=2000000")
        for number in range(30):
            result = post(self.observer, "kv/put", key=encoded(f"k{number}" + "x" * 50_000))
        self.assertIn("header", post(self.observer, "lease/grant", TTL=60))
        for key in "compact_rev_key", "k0" + "x" * 50_000:
            self.assertIn("header", post(self.observer, "kv/put", key=encoded(key)))
        yield self.assertIn("--limit-index-memory", result["message"])
        for write in ("del", "--prefix", "k"), ("put", "any", "key"):
            self.observer.etcdctl(*write)
            self.observer.etcdctl("compaction", "--physical", str(self.observer.status()["header"]["revision"]))

    @fault("growth-refused")
    def test_kubernetes_fills_the_database(self):
        self.start("--quota-backend-bytes=10000000")
        for number in range(100):
            result = post(self.observer, "kv/put", key=encoded(f"/registry/events/{number}"), value=encoded("x" * 100_000))
            time.sleep(0.01)
        yield self.assertIn("live keys", result["message"])
        self.observer.etcdctl("del", "--prefix", "/registry/events/1")


class FalseAlarms(FindingsCase):
    def test_only_root_sees_the_evidence(self):
        (self.folder / "rules").write_text("/private/ limit=1kB warn")
        member = self.single(f"--prefix-quotas-file={self.folder}/rules")
        put(member, "/private/key", "v" * 2000)
        enable_auth(member)
        self.eventually(lambda: in_metrics(member), lambda ids: "prefix-full" in ids)
        for user in "root", "alice":
            overview = post(member, "holdfast/overview", token=post(member, "auth/authenticate", name=user, password="pw")["token"])
            self.assertIn("prefix-full", ids_of(overview))
            self.assertEqual("/private/" in str(overview), user == "root")
        self.assertNotIn("private", ctl(member, "du", "/alice/", "--user=alice:pw").stdout)

"""Installs, upgrades and removes the packages under a real systemd, and uses Holdfast inside the shipped units."""
import copy
import json
import pathlib
import subprocess
import sys
import tempfile
import unittest

import guest
import harness
from cluster_harness import harness_wait

sys.path.insert(0, str(guest.ROOT / "tools"))
from release_parts.build import Build, git  # noqa: E402
from release_parts.packages import debs_of, rpms_of  # noqa: E402

NEW, OLD, CLIENT, AS_ETCD = (f"/opt/{name}_*.deb" for name in ("new/holdfast", "old/holdfast", "new/holdfast-client", "new/holdfast-as-etcd"))
INSTALL_ETCD = """dpkg -i /opt/debs/etcd-server*.deb; curl -fsS localhost:2379/v3/kv/put -d '{"key":"aw==","value":"ZXRjZA=="}'"""  # k=etcd
APT = "DEBIAN_FRONTEND=noninteractive apt-get -y"
CTL = "holdfastctl --dial-timeout=120s --command-timeout=120s"
machine = None


def setUpModule():
    global machine
    release = git("log", "-1", "--format=%H", "--grep=^release: 0.1.0$")
    harness.require(release, "the git history lacks release 0.1.0")
    machine = guest.Guest()
    unittest.addModuleCleanup(machine.close)
    new = Build(pathlib.Path(harness.PROGRAMS).parent)
    old = copy.copy(new)  # the scripts and units of 0.1.0, with today's binaries
    old.version = "0.1.0"
    with tempfile.TemporaryDirectory() as directory:
        # Decompression is slow in the emulator.
        subprocess.run(f"""cp -r contrib {directory}/new; git archive --prefix=old/ {release}:contrib | tar -x -C {directory}; cd {directory}
                           sed -i 's/-Zxz -z2/-Znone/' */debian/rules; sed -i '1i %global _binary_payload w0.gzdio' */rpm/*.spec""",
                       shell=True, check=True, cwd=guest.ROOT)
        # The rules of 0.1.0 take these files from debian/.
        subprocess.run(["sh", "-ec", """cp "$0"/systemd/* CHANGELOG.md docs/install.md docs/client.md "$0/debian"; mkdir "$0/debian/bin" """,
                        f"{directory}/old"], check=True, cwd=guest.ROOT)
        for name in "holdfast", "holdfastctl", "holdfastutl", "holdfast-bench":
            pathlib.Path(directory, "old/debian/bin", name).write_bytes(new.program(name))
        for age, build in ("new", new), ("old", old):
            contrib = pathlib.Path(directory, age)
            debs = debs_of(build, contrib)
            rpms = rpms_of(build, debs[f"holdfast_{build.version}_amd64.deb"], contrib)
            machine.write(f"/opt/{age}/holdfast.rpm", rpms[f"holdfast-{build.version}-1.x86_64.rpm"])
            for name in (name for name in debs if name.startswith("holdfast")):
                machine.write(f"/opt/{age}/{name}", debs[name])


def run(script):
    return machine.run(script)


def fails(script):
    status, output = machine.attempt(script)
    assert status != 0, f"succeeded: {script}\n{output}"
    return output


def show(unit, *names):
    values = dict(line.split("=", 1) for line in run(f"systemctl show -p {','.join(names)} {unit}").splitlines())
    return " ".join(values[name] for name in names)


def until(condition):
    run(f"until {condition}; do ((SECONDS < 300)) || {{ journalctl -n 30; exit 1; }}; sleep 1; done")


def wait_for(unit, name, pattern):
    until(f"[[ $(systemctl show -P {name} {unit}) = {pattern} ]]")


def value(flags=""):
    return run(f"{CTL} {flags} get k --print-value-only")


def reboot():
    """Restarts everything but the kernel."""
    before = show("shell", "InvocationID")
    run("systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl soft-reboot")

    def is_back():
        try:
            return machine.attempt(f"sleep 2; [ $INVOCATION_ID != {before} ]")[0] == 0
        except (OSError, ValueError):
            return False
    harness_wait(is_back, guest.TIMEOUT, machine.console.read)
    machine.attempt("systemctl is-system-running --wait")


def uninstall():
    run("""dpkg --purge holdfast-as-etcd holdfast-client holdfast etcd-server; systemctl reset-failed
           rm -rf /etc/holdfast /var/{lib,log}/holdfast /var/lib/etcd /run/systemd/system/{holdfast,etcd}*""")


class Packages(unittest.TestCase):
    def setUp(self):
        self.addCleanup(uninstall)

    def assert_off(self):
        assert show("holdfast", "UnitFileState", "MainPID") == "disabled 0"
        assert show("holdfast", "ActiveState") in ("inactive", "failed")

    def test_from_installation_to_purge(self):
        run(f"dpkg -i {NEW} {AS_ETCD}; {CTL} put k mine; etcdctl version")
        process = show("holdfast", "MainPID")
        run(f"{APT} install {CLIENT}; dpkg -r holdfast-client; dpkg -i {NEW}")
        assert show("holdfast", "MainPID") == process
        reboot()
        assert value() == "mine"
        run(f"systemctl stop holdfast; dpkg -i {NEW}")
        assert show("holdfast", "UnitFileState", "ActiveState") == "enabled inactive"
        run(f"dpkg -r holdfast-as-etcd holdfast; dpkg -i {NEW}")
        assert value() == "mine"

        configure("a", 1)
        run("echo secret >/etc/holdfast/backup.key; systemctl enable --now holdfast@a; dpkg --purge holdfast")
        fails("pgrep -x holdfast")
        assert run("find /etc/systemd -name 'holdfast*'; ls /etc/holdfast").split() == ["a.yml", "backup.key"]
        run(f"dpkg -i {NEW}")
        self.assert_off()
        run("systemctl start holdfast")
        assert value() == "mine"

    def test_running_etcd_is_untouched_until_the_migration(self):
        run(INSTALL_ETCD)
        process = show("etcd", "MainPID")
        run(f"dpkg -i {CLIENT}")
        assert value() == "etcd" and show("holdfast", "LoadState") == "not-found"
        assert "Found: a running etcd" in run(f"dpkg -i {NEW}")
        assert "won't replace /usr/bin/etcd" in fails(f"{APT} install {AS_ETCD}")
        self.assert_off()
        fails("systemctl start holdfast")
        self.assertRegex(show("holdfast", "ActiveState", "StatusText"), "^failed .*already in use")
        assert show("etcd", "MainPID") == process
        run(f"systemctl stop etcd; dpkg -i {NEW}")
        self.assert_off()
        run("systemctl enable holdfast")  # by mistake
        reboot()
        assert show("holdfast", "ActiveState") == "failed" and value() == "etcd"

        run("""systemctl disable --now etcd; cp -aT /var/lib/etcd/default /var/lib/holdfast/default
               chown -R holdfast: /var/lib/holdfast""")
        run(f"dpkg -r etcd-server; dpkg -i {NEW} {AS_ETCD}; systemctl start multi-user.target")
        wait_for("holdfast", "ActiveState", "active")
        assert value() == "etcd"

    def test_migration_and_rollback(self):
        self.addCleanup(machine.attempt, "systemctl stop consumer; apt-mark unhold etcd-server; rm -r /etc/systemd/system/etcd.service.d")
        override("etcd", "[Service]\nExecStartPre=test ! ( -e /run/fault -a -e /etc/systemd/system/etcd.service.d/zz-holdfast.conf )")
        run(f"{INSTALL_ETCD}; dpkg -i {NEW}; systemd-run --unit=consumer --property=Requires=etcd.service sleep infinity")
        consumer = show("consumer", "MainPID")

        def state():
            return run("readlink /proc/$(systemctl show -P MainPID etcd)/exe; apt-mark showhold").split() + [value()]
        pending = "/etc/systemd/system/etcd.service"  # systemd doesn't notice this file until a reload
        run(f"sed s,etcd/default,etcd/other, /lib/systemd/system/etcd.service >{pending}")
        assert "would use other files" in fails(f"trap 'rm {pending}; systemctl daemon-reload' EXIT; holdfast-migrate --yes")
        bind = "/etc/systemd/system/etcd.service.d/bind.conf"
        run(f"cp -aT /var/lib/etcd /var/lib/stale; mkdir -p $(dirname {bind})")
        run(f"printf '[Service]\\nBindPaths=/var/lib/stale:/var/lib/etcd' >{bind}")
        assert "BindPaths=" in fails(f"trap 'rm -r {bind} /var/lib/stale; systemctl daemon-reload' EXIT; holdfast-migrate --yes")
        assert "runs etcd again" in fails("touch /run/fault; holdfast-migrate --yes")
        assert state() == ["/usr/bin/etcd", "etcd"]
        run(f"rm /run/fault; holdfast-migrate --yes; {CTL} put k mine")
        assert show("consumer", "MainPID") == consumer
        fails(f"{APT} purge etcd-server")
        assert "holdfast-migrate rollback" in fails("dpkg --remove holdfast")
        reboot()
        assert state() == ["/usr/bin/holdfast", "etcd-server", "mine"]
        run("systemd-run --unit=impatient --property=Wants=etcd.service --property=Restart=always --property=RestartSec=3 true")
        run("trap 'systemctl stop impatient' EXIT; holdfast-migrate rollback --yes")
        assert state() == ["/usr/bin/etcd", "mine"]

    def test_stopped_etcd_its_data_or_its_port(self):
        run(f"{INSTALL_ETCD}; systemctl disable --now etcd; dpkg -i {NEW}")
        self.assert_off()
        uninstall()
        assert "Found: /var/lib/etcd" in run(f"mkdir -p /var/lib/etcd/member; dpkg -i {NEW}")
        self.assert_off()
        uninstall()
        run("systemd-run --unit=other --socket-property=ListenStream=2379 true")
        self.addCleanup(run, "systemctl stop other.socket")
        assert "Found: a server on port" in run(f"dpkg -i {NEW}")
        self.assert_off()

    def test_upgrade_stops_the_restart_loop_of_0_1_0(self):
        run(f"{INSTALL_ETCD}; dpkg -i {OLD}")
        wait_for("holdfast", "NRestarts", "[1-9]*")
        run(f"dpkg -i {NEW}")
        self.assert_off()
        run("systemctl restart etcd")
        assert value() == "etcd"

    def test_upgrade_from_0_1_0_and_return_to_etcd(self):
        run(f"dpkg -i /opt/old/*.deb; {CTL} put k mine")
        doomed = configure("doomed", 3, data_dir="/var/tmp/d")
        override(doomed, "[Service]\nEnvironment=HOLDFAST_ALLOW_VOLATILE_STORAGE=1")  # 0.1.0 had no check
        self.addCleanup(machine.attempt, f"systemctl stop {doomed}")
        run(f"systemctl start {doomed}; mkdir /var/lib/etcd")
        before = show("holdfast", "UnitFileState", "MainPID")
        assert "Save a snapshot" in run(f"{APT} install {NEW} {AS_ETCD}")
        assert "Save a snapshot" in fails("dpkg -r holdfast-as-etcd holdfast")
        assert show("holdfast", "UnitFileState", "MainPID") == before
        run(f"systemctl stop {doomed}; rmdir /var/lib/etcd; systemctl restart holdfast")
        assert value() == "mine"
        run(f"dpkg -r holdfast; {INSTALL_ETCD}; systemctl stop etcd; dpkg -i {NEW}")
        self.assert_off()

    def test_rpm(self):
        self.addCleanup(machine.attempt, "rpm --erase holdfast")
        run("rpm --install /opt/old/holdfast.rpm")
        run(f"systemctl enable --now holdfast; {CTL} put k mine")
        before = show("holdfast", "UnitFileState", "MainPID")
        run("rpm --upgrade /opt/new/holdfast.rpm")
        assert show("holdfast", "UnitFileState", "MainPID") == before
        drop_in = "/etc/systemd/system/other.service.d/zz-holdfast.conf"
        assert "holdfast-migrate rollback" in fails(f"install -D /dev/null {drop_in}; trap 'rm {drop_in}' EXIT; rpm --erase holdfast")
        wal = run("echo /var/tmp/systemd-private-*-holdfast*") + "/tmp/0.wal"
        assert "Save a snapshot" in fails(f"touch {wal}; rpm --erase holdfast")
        run(f"rm {wal}; rpm --erase holdfast; rpm --install /opt/new/holdfast.rpm")
        self.assert_off()
        run("systemctl start holdfast")
        assert value() == "mine"


def configure(name, number=2, **settings):
    """Writes the configuration of holdfast@NAME, with the ports NUMBER379 and NUMBER380."""
    client, peer = f"http://127.0.0.1:{number}379", f"http://127.0.0.1:{number}380"
    settings = dict(name=name, data_dir=f"/var/lib/holdfast/{name}", listen_client_urls=client, advertise_client_urls=client,
                    listen_peer_urls=peer, initial_advertise_peer_urls=peer, initial_cluster=f"{name}={peer}",
                    heartbeat_interval=500, election_timeout=5000) | settings
    machine.write(f"/etc/holdfast/{name}.yml", json.dumps({key.replace("_", "-"): each for key, each in settings.items()}))
    return f"holdfast@{name}"


def override(unit, text):
    machine.write(f"/run/systemd/system/{unit}.service.d/test.conf", text)
    run("systemctl daemon-reload")


def configure_cluster(*names):
    members = ",".join(f"{name}=http://127.0.0.1:{number}380" for number, name in enumerate(names, 2))
    return [configure(name, number, initial_cluster=members) for number, name in enumerate(names, 2)]


class Units(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.addClassCleanup(uninstall)
        run(f"dpkg -i {NEW}; systemctl disable --now holdfast; install -d -o holdfast /var/tmp/s /home/s /usr/local/s /srv/s")

    def tearDown(self):
        run("systemctl stop 'holdfast*'")

    def assert_refused(self, unit, reason):
        fails(f"systemctl start {unit}")
        self.assertRegex(show(unit, "ActiveState", "ExecMainStatus", "StatusText"), f"^failed 78 .*{reason}")
        run("systemctl reset-failed")

    def test_permanent_errors_are_not_retried(self):
        run("ln -sfn /var/tmp/s /srv/link; echo secret >/home/s/password")
        for reason, settings in [("election-timeout", dict(election_timeout=1)),
                                 ("--data-dir.*PrivateTmp", dict(data_dir="/var/tmp/s")),
                                 ("--wal-dir.*PrivateTmp", dict(wal_dir="/srv/link/wal")),
                                 ("--backup-url.*PrivateTmp", dict(backup_url="file:///tmp", backup_unencrypted=True)),
                                 ("--audit-log.*PrivateTmp", dict(audit_log="/tmp/audit")),
                                 ("hides.*ProtectHome", dict(data_dir="/home/s")),
                                 ("hides.*ProtectHome", dict(root_password_file="/home/s/password")),
                                 ("ProtectSystem", dict(data_dir="/usr/local/s"))]:
            with self.subTest(**settings):
                self.assert_refused(configure("bad", **settings), reason)
                self.assertRegex(fails("holdfast check --config-file /etc/holdfast/bad.yml"), f"PROBLEM .*{reason}")

    def test_customized_sandbox(self):
        override("holdfast@own", "[Service]\nTemporaryFileSystem=/mnt:mode=777\nPrivateTmp=disconnected\nReadWritePaths=/usr/local/s")
        for directory in "/mnt/d", "/var/tmp/d":
            self.assert_refused(configure("own", data_dir=directory), "deleted when it stops")
        unit = configure("own", data_dir="/usr/local/s/own")
        run(f"holdfast check --config-file /etc/holdfast/own.yml; systemctl start {unit}")

    def test_tmpfs_and_a_hidden_backup_are_reported(self):
        unit = configure("shm", data_dir="/dev/shm/d", backup_url="/home/s", backup_unencrypted=True)
        run(f"systemctl start {unit}; {CTL} put k mine")
        assert "volatile-storage" in fails(f"{CTL} doctor -w json")
        machine.write("/etc/holdfast/shm.env", "HOLDFAST_ALLOW_VOLATILE_STORAGE=1\n", 0o600)
        run(f"systemctl stop {unit}; systemctl start {unit}")
        findings = fails(f"{CTL} doctor -w json")
        assert "volatile-storage" not in findings and "path-blocked" in findings and value() == "mine"

    def test_late_address_and_signals(self):
        unit = configure("late", listen_metrics_urls="http://10.9.9.9:2381")
        fails(f"systemctl start {unit}")
        wait_for(unit, "NRestarts", "[1-9]*")
        run("ip address add 10.9.9.9/32 dev lo")
        self.addCleanup(run, "ip address del 10.9.9.9/32 dev lo")
        wait_for(unit, "ActiveState", "active")
        run(f"{CTL} put k mine")
        for signal in "HUP", "KILL", "BUS":
            starts = f"journalctl -u {unit} | grep -c 'ready to serve client'"
            before = run(f"journalctl --sync; {starts}")
            run(f"systemctl kill -s {signal} {unit}")
            until(f"(($({starts}) > {before}))")
            assert value() == "mine"

    def test_the_wait_for_a_quorum_outlasts_the_start_job_and_an_upgrade(self):
        first, second = configure_cluster("q1", "q2")
        assert show(first, "JobRunningTimeoutUSec") == show("holdfast", "JobRunningTimeoutUSec") == "1min 30s"
        override(first, "[Unit]\nJobRunningTimeoutSec=10s")
        assert "timed out" in fails(f"systemctl start {first}")
        wait_for(first, "StatusText", "*'waiting for a leader'")
        process = show(first, "MainPID")
        run(f"dpkg -i {NEW}; systemctl start {second}")
        wait_for(first, "ActiveState", "active")
        assert show(first, "MainPID", "StatusText") == f"{process} started"

    def test_a_repair_extends_the_timeout_of_etcds_unit(self):
        first, second = configure_cluster("r1", "r2")
        run(f"systemctl start {first} {second}; {CTL} put k mine; systemctl stop {first} {second}; rm /var/lib/holdfast/r1/member/snap/db")
        override(first, "[Service]\nTimeoutStartSec=20s")
        run(f"systemctl start --no-block {first}")
        wait_for(first, "StatusText", "*'waiting to repair'*")
        run("sleep 25")
        assert show(first, "SubState", "NRestarts") == "start 0"
        run(f"systemctl start {first} {second}")
        assert value() == "mine"

    def test_strict_system_call_filter_and_small_memory_limit(self):
        unit = configure("small")
        override(unit, "[Service]\nMemoryMax=64M")
        self.assert_refused(unit, "memory limit")
        override(unit, "[Service]\nMemoryMax=128M\nRestart=no\nSystemCallErrorNumber=\nSystemCallFilter=\n"
                       "SystemCallFilter=@system-service\nSystemCallFilter=~@privileged @resources")
        run(f"""systemctl start {unit}; {CTL} put k mine
                holdfast-bench put --value-size=100000 --requests=1400 --key-space=10 --connections=1 --streams=1
                holdfastctl --dial-timeout=120s snapshot save /srv/snapshot; rm /srv/snapshot; systemctl is-active {unit}; systemctl restart {unit}""")
        assert value() == "mine"

    def test_features_in_the_sandbox(self):
        url, certs = "https://127.0.0.1:2379", "/etc/holdfast/certs"
        run(f"""cd /etc/holdfast; holdfastutl certs create --clients=root --members=all=https://127.0.0.1:2380
                od -An -N32 -tx1 /dev/urandom | tr -d ' \\n' >backup.key; mkdir -p /srv/s/backup; chown -R holdfast certs /srv/s""")
        tls = {"cert-file": "server.crt", "key-file": "server.key", "trusted-ca-file": "ca.crt"}
        settings = dict(data_dir="/srv/s/data", wal_dir="/srv/s/wal", listen_client_urls=url, advertise_client_urls=url,
                        client_transport_security={key: f"{certs}/members/all/{file}" for key, file in tls.items()} | {"client-cert-auth": True},
                        backup_url="/srv/s/backup", backup_key_file="/etc/holdfast/backup.key", audit_log="/var/log/holdfast/audit",
                        log_outputs=["systemd/journal"], enable_pprof=True, initial_cluster_state="auto")
        unit = configure("all", **settings)
        self.addCleanup(run, "rm -rf /srv/s/*")
        login = f"--cacert {certs}/members/all/ca.crt --cert {certs}/clients/root/client.crt --key {certs}/clients/root/client.key"
        flags = f"--endpoints={url} {login}"
        run(f"systemctl start {unit}")
        for command in "put k mine", "role add audited", "defrag", "scrub", "snapshot save /tmp/snapshot", "backup snapshot":
            run(f"{CTL} {flags} {command}")
        findings = machine.attempt(f"{CTL} {flags} doctor -w json")[1]
        assert "findings" in findings
        self.assertNotRegex(findings, "volatile-storage|path-blocked|disk-fails|backup-fails|audit-fails|setting-ignored")
        assert "<html" in run(f"curl -fsSL {login} {url}/console/")
        for profile in "heap", "profile?seconds=1":
            run(f"curl -fsS {login} '{url}/debug/pprof/{profile}' | gzip -t")
        until(f"grep -q audited /var/log/holdfast/audit && journalctl -u {unit} _TRANSPORT=journal | grep 'ready to serve'")
        configure("all", **settings, restore_from_backup="latest")
        run(f"systemctl stop {unit}; rm -r /srv/s/data /srv/s/wal; systemctl start {unit}")
        assert value(flags) == "mine"

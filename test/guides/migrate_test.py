"""Tests holdfast-migrate with the etcd that $HOLDFAST_ETCD names, while a client writes. test/guest runs it under the real systemd."""
import contextlib
import itertools
import json
import shlex
import shutil
import time
import unittest

from machines import MEMBERS, TIMEOUT, Machines, harness

SERIES = "%d.%d" % (harness.version_of(harness.ETCD)[:2] or (0, 0))
DATA = "/var/lib/etcd/default"
UNIT = "/etc/systemd/system/etcd.service"
PID = "$(systemctl show --value --property=MainPID etcd)"
ARGUMENTS = {"holdfast": "--yes", "etcd": "rollback --yes"}
WRITER = "for ((i = 0; ; i++)); do holdfastctl put /w/$i v >/dev/null 2>&1 && echo /w/$i >>acknowledged; sleep 0.5; done"
# Wraps the commands that change something. It runs $FAULT instead of the one whose number or text matches $AT.
INJECTOR = r"""#!/bin/bash
command=("/usr/bin/${0##*/}" "$@")
if [[ ${command[*]} =~ bin/(mkdir|mv|sync|holdfastutl|systemctl\ (stop|start\ etcd|restart|daemon-reload)) ]]; then
  echo "${command[*]}" >>/run/steps
  if [[ $(wc -l </run/steps) == "$AT" || ${command[*]} == $AT ]]; then touch /run/injected; eval "$FAULT"; exit; fi
fi
exec "${command[@]}"
"""
PROCEED = '"${command[@]}"'
KILL = PROCEED + "; kill -KILL -$GROUP"


def settings_of(member, members, scheme="http"):
    client, peer = f"{scheme}://10.0.0.{member[1]}:2379", f"{scheme}://10.0.0.{member[1]}:2380"
    return {"name": member, "listen-client-urls": client, "advertise-client-urls": client, "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer, "initial-cluster": ",".join(f"{m}={scheme}://10.0.0.{m[1]}:2380" for m in members)}


class Migrate(unittest.TestCase):
    def setUp(self):
        self.machines = self.enterContext(contextlib.closing(Machines(harness.ETCD)))
        self.write("/root/faults/mv", INJECTOR)
        self.sh("cd faults; chmod +x mv; for name in mkdir sync systemctl setpriv; do ln mv $name; done")

    def sh(self, text, on="m1"):
        return self.machines.run(on, text).strip()

    def write(self, path, text, on="m1"):
        self.sh(f"printf %s {shlex.quote(text)} | install -D -m 644 /dev/stdin {path}", on)

    def until(self, condition, on="m1"):
        self.sh(f"until {condition}; do sleep 0.3; done", on)

    def start_debian(self, members=("m1",)):
        for member in members:
            lines = (f"ETCD_{key.upper().replace('-', '_')}={value}\n" for key, value in settings_of(member, members).items())
            self.write("/etc/default/etcd", "".join(lines), member)
        self.start(members)

    def start(self, members, scheme="http", variables="", unit="etcd"):
        for machine in *members, "admin":
            urls = ",".join(f"{scheme}://10.0.0.{each[1]}:2379" for each in members if machine in (each, "admin"))
            self.write("/etc/profile.d/holdfast.sh", f"export ETCDCTL_COMMAND_TIMEOUT=20s ETCDCTL_ENDPOINTS={urls} {variables}", machine)
        for member in members:
            self.sh(f"systemctl start --no-block {unit}", member)
        self.sh(f"({WRITER}) </dev/null &", "admin")
        self.until("holdfastctl endpoint health && test -s acknowledged", "admin")

    def migrate(self, arguments="--yes", status=0, says="", on="m1", at="", fault=""):
        """Runs the command in its own process group, and returns its exit status."""
        script = shlex.quote(f"GROUP=$$ exec holdfast-migrate {arguments}")
        output = self.sh(f"rm -f /run/steps /run/injected; AT={shlex.quote(str(at))} FAULT={shlex.quote(fault)} PATH=/root/faults:$PATH "
                         f"setsid --wait bash -c {script} </dev/null; echo $?", on)
        print(f"{on}: holdfast-migrate {arguments} {at} {fault}\n{output}", flush=True)
        self.assertIn(status, (None, int(output.split()[-1])), output + self.machines.logs())
        self.assertIn(says, output)
        return int(output.split()[-1])

    def assert_serves(self, server=None, on="m1", unit="etcd"):
        """Checks for all acknowledged writes, including a new one. With `server`, also checks that the switch to it is complete."""
        acknowledged = self.sh("n=$(wc -l <acknowledged); until (($(wc -l <acknowledged) > n)); do sleep 0.1; done; cat acknowledged", "admin")
        keys = set(self.sh("holdfastctl get --prefix --keys-only /", on).split())
        self.assertEqual(set(acknowledged.split()) - keys, set())
        if server:
            self.assertEqual([key for key in keys if key.startswith("/holdfast-migrate/")], [])
            found = self.sh(f"readlink /proc/{PID.replace('etcd', unit)}/exe; find /etc/systemd -name 'zz-holdfast.conf' -printf %f", on)
            self.assertEqual(found.split(), [f"/usr/bin/{server}"] + ["zz-holdfast.conf"] * (server == "holdfast"))

    def switch(self, server, on="m1"):
        self.migrate(ARGUMENTS[server], on=on)
        self.assert_serves(server, on)

    def assert_unchanged(self, says, arguments="--yes", status=1):
        state = f"echo {PID}; find /etc/systemd/system -type f"
        before = self.sh(state)
        self.migrate(arguments, status, says)
        self.assertEqual(self.sh(state), before)

    def test_cluster_with_tls_auth_config_file_and_wal_dir(self):
        peers = settings_of("m1", MEMBERS, "https")["initial-cluster"]
        self.sh(f"cd /mnt; holdfastutl certs create --members={peers} --clients=root; chown -R etcd certs")
        for member in MEMBERS:
            settings, tls = settings_of(member, MEMBERS, "https"), f"/mnt/certs/members/{member}"
            settings |= {"data-dir": "var/lib/etcd/relative, with spaces", "wal-dir": "/var/log/etcd/wal"}
            for port, name, ca in ("client", "server", "ca"), ("peer", "peer", "peer-ca"):
                settings[f"{port}-transport-security"] = {"cert-file": f"{tls}/{name}.crt", "key-file": f"{tls}/{name}.key",
                                                          "trusted-ca-file": f"{tls}/{ca}.crt", "client-cert-auth": True}
            self.write("/etc/etcd.yml", str(settings), member)
            self.write("/etc/default/etcd", "DAEMON_ARGS='--config-file /etc/etcd.yml'", member)
        root = "/mnt/certs/clients/root"
        self.start(MEMBERS, "https", f"ETCDCTL_CACERT={root}/ca.crt ETCDCTL_CERT={root}/client.crt ETCDCTL_KEY={root}/client.key")
        self.sh("holdfastctl user add root --no-password && holdfastctl auth enable")
        self.assertIn("Check ETCDCTL_CACERT", self.sh("unset ETCDCTL_{CERT,KEY}; ! ETCDCTL_COMMAND_TIMEOUT=2s holdfast-migrate --yes"))
        identities = self.sh("holdfastctl member list")
        for server in ARGUMENTS:
            for member in MEMBERS:
                self.switch(server, member)
            self.assert_unchanged("already runs", ARGUMENTS[server], 0)
            self.assertEqual(self.sh("holdfastctl member list; find /var/{lib,log}/etcd ! -user etcd"), identities)
        self.assertEqual(self.sh("cd /var/backups; holdfastutl snapshot status etcd-before-holdfast.db >/dev/null; stat -c %a *"), "600")
        self.assertIn("max-cluster-version", self.sh("! HOLDFAST_MAX_CLUSTER_VERSION=9 holdfast check --running --config-file /etc/etcd.yml"))

    def test_forms_of_units(self):
        flags = [f"--{key}={value}" for key, value in settings_of("m1", ["m1"]).items()] + [f"--data-dir={DATA}"]
        through_a_shell = f'User=etcd\nExecStart=/bin/bash -c "GOMAXPROCS=$(nproc) /usr/bin/etcd {" ".join(flags)}"'
        continued_as_root = "ExecStart=/usr/bin/etcd \\\n  " + " \\\n  ".join(flags)
        self.write("/etc/systemd/system/store.service", "[Service]\nType=notify\nExecStart=/bin/false\n")
        for form in through_a_shell, continued_as_root:
            self.write("/etc/systemd/system/store.service.d/override.conf", f"[Service]\nExecStart=\n{form}\n")
            self.start(["m1"], unit="store") if form is through_a_shell else self.sh("systemctl restart store")
            for server, arguments in ARGUMENTS.items():
                self.migrate(f"--unit store {arguments}", says="WILL BE UNAVAILABLE")
                self.assert_serves(server, unit="store")

    def test_refusals_on_one_machine(self):
        self.assert_unchanged("isn't running")
        self.assert_unchanged("hasn't migrated", "rollback --yes")
        self.start_debian()
        self.assert_unchanged("Plan:", "--dry-run", 0)
        self.assert_unchanged("invalid argument", "--yes --unit")
        self.assert_unchanged("Add --yes", "")
        self.assertIn("not confirmed", self.sh("! echo no | script -qec holdfast-migrate /dev/null"))
        self.assertIn("as root", self.sh("! runuser -u etcd -- holdfast-migrate --yes"))
        self.assertIn("on this machine", self.sh("! flock /run/holdfast-migrate.lock holdfast-migrate --yes"))
        self.assertIn("binaries in /tmp", self.sh("cp /usr/bin/holdfast-migrate /tmp; ! /tmp/holdfast-migrate --yes"))
        self.sh("mount -t tmpfs -o size=1M tmpfs /var/tmp; cp /etc/default/etcd saved")
        self.assert_unchanged("MiB free", "--yes --snapshot=/var/tmp/new/snapshot")
        self.assert_unchanged("can't save", "--yes --snapshot=/root/saved/snapshot")
        self.sh(f"mount --bind saved {DATA}/member/snap/db")
        self.assert_unchanged("would use other files")
        self.sh(f"umount {DATA}/member/snap/db")
        for variable in "ETCD_DATA_DIR", "ETCD_WAL_DIR":
            self.sh(f"(cat saved; echo {variable}=/var/lib/etcd/other) >/etc/default/etcd")
            self.assert_unchanged("would use other files")
        self.sh("cp saved /etc/default/etcd; cp /usr/bin/etcd /tmp/etcd")
        self.write("/tmp/wrapper", "exec /usr/bin/etcd")
        for command, then, reason in [("/bin/sh /tmp/wrapper", "", "wrapper script"),
                                      ("/bin/sh -c 'exec /usr/bin/etcd 2>/tmp/log'", "", "redirections"),
                                      ("/usr/bin/timeout 1h /usr/bin/etcd", "", "container"),
                                      ("/tmp/etcd", "install /usr/bin/etcd /tmp/etcd", "was replaced"),
                                      ("/usr/bin/etcd --force-new-cluster", "", "force-new-cluster")]:
            self.write(f"{UNIT}.d/override.conf", f"[Service]\nExecStart=\nExecStart={command}\n")
            self.sh(f"systemctl restart etcd; {then}")
            self.assert_unchanged(reason)
        self.assert_serves("etcd")

    def test_a_deleted_drop_in_is_noticed(self):
        self.write(f"{UNIT}.d/data.conf", "[Service]\nEnvironment=ETCD_DATA_DIR=/var/lib/etcd/%p\n")
        self.start_debian()
        for server, arguments in ARGUMENTS.items():
            self.sh(f"mv {UNIT}.d/data.conf .")
            self.assert_unchanged("would use other files", arguments)
            self.sh(f"mv data.conf {UNIT}.d")
            self.switch(server)

    def test_a_client_starts_the_unit_during_a_rollback(self):
        self.start_debian()
        self.switch("holdfast")
        self.migrate("rollback --yes", at="*holdfastutl*", fault=f"{PROCEED}; /usr/bin/systemctl start etcd")
        self.assert_serves("etcd")

    def test_a_rollback_notices_that_the_units_command_has_changed(self):
        self.start_debian()
        self.switch("holdfast")
        self.write(f"{UNIT}.d/override.conf", '[Service]\nExecStart=\nExecStart="/usr/bin/etcd" --log-level=warn\n')
        self.assert_unchanged("ExecStart=/usr/bin/holdfast --log-level=warn", "rollback --yes")

    def test_directives_that_would_break_a_later_start_are_refused(self):
        self.start_debian()
        for directives, reason in ("ExecStartPre=/usr/bin/etcdutl defrag", "etcdutl"), ("RuntimeDirectory=e\nEnvironmentFile=-/run/e/env", "/run"):
            self.write(f"{UNIT}.d/override.conf", f"[Service]\n{directives}\n")
            self.assert_unchanged(reason)

    def test_etcd_3_4_is_refused(self):
        if harness.version_of("/usr/bin/etcd")[:2] != (3, 4):
            self.skipTest("not for this release of etcd: only Debian 12 has 3.4")
        shutil.copy("/usr/bin/etcd", self.machines.directory / "mnt")
        self.sh("mount --bind /mnt/etcd /usr/bin/etcd")
        self.start_debian()
        self.assert_unchanged("runs etcd 3.4")

    def test_refusals_in_a_cluster(self):
        self.start_debian(MEMBERS)
        self.until("holdfastctl member add m4 --learner --peer-urls=http://10.0.0.4:2380 >added")
        self.assert_unchanged("learner")
        self.until("holdfastctl member remove $(awk '/^Member/ { print $2 }' added)")
        self.sh("""curl -fsS 10.0.0.1:2379/v3/maintenance/alarm -d '{"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": 1}'""")
        self.assert_unchanged("NOSPACE")
        self.sh("holdfastctl alarm disarm")
        for server, arguments in ARGUMENTS.items():
            self.sh("systemctl stop etcd", "m3")
            self.assert_unchanged("10.0.0.3:2379 is unhealthy", arguments)
            self.sh("systemctl start etcd", "m3")
            self.switch(server)

    def test_pasted_on_all_members_at_once(self):
        self.start_debian(MEMBERS)
        for member in MEMBERS:  # whoever gets the lock waits before its first change
            self.write("/root/pause/mkdir", '#!/bin/sh\nuntil [ -e /mnt/go ]; do sleep 0.1; done; exec /usr/bin/mkdir "$@"', member)
        pastes = {member: self.machines.paste(member, "chmod +x pause/*; PATH=~/pause:$PATH holdfast-migrate --yes") for member in MEMBERS}
        deadline = time.monotonic() + TIMEOUT
        while sum("didn't finish there" in paste.output() for paste in pastes.values()) < 2:
            self.assertLess(time.monotonic(), deadline, [paste.output() for paste in pastes.values()])
            time.sleep(0.2)
        self.sh("touch /mnt/go")
        winner, = (member for member, paste in pastes.items() if paste.wait())
        self.assert_serves("holdfast", winner)

    def test_a_peer_fails_during_the_switch(self):
        self.start_debian(MEMBERS)
        self.migrate(status=3, says="Don't continue", at="*restart*", fault=PROCEED + "; ssh root@10.0.0.3 systemctl stop etcd")
        self.assert_serves()
        self.sh("systemctl start etcd", "m3")
        self.migrate(status=1, says="on m1", on="m2")
        self.switch("holdfast")

    def test_rollback_without_a_quorum(self):
        self.roll_back_a_stopped_cluster(["m1", "m2"])

    def test_rollback_without_a_quorum_while_a_member_stays_down(self):
        self.roll_back_a_stopped_cluster(MEMBERS)

    def roll_back_a_stopped_cluster(self, members):
        """Migrates m1 and m2, stops all members, and rolls back those two."""
        self.start_debian(members)
        for member in "m1", "m2":
            self.switch("holdfast", member)
        for member in members:
            self.sh("systemctl stop etcd", member)
        self.migrate("rollback --yes --timeout=2", 3, "quorum")
        self.switch("etcd", "m2")
        self.switch("etcd")

    def test_rollback_of_a_stopped_member_compares_the_data(self):
        self.start_debian(MEMBERS)
        self.sh("holdfastctl put k original-value")
        for member in "m1", "m2":
            self.switch("holdfast", member)
        self.sh(f"systemctl stop etcd; LC_ALL=C sed -i s/original-value/diverged-value/g {DATA}/member/snap/db", "m3")
        self.sh("systemctl stop etcd", "m2")
        self.migrate("rollback --yes", 0, "can't compare", on="m2")
        self.sh("systemctl start etcd", "m3")
        self.sh("systemctl stop etcd")
        self.migrate("rollback --yes", 3, "different data")
        self.sh("systemctl stop etcd", "m2")
        self.migrate("rollback --yes", 3, "different data")

    def at_each_step(self, fault, check):
        """Injects the fault at the first step in both directions, then at the second, and so on. Repeating the command must succeed."""
        for step in itertools.count(1):
            faults = 0
            for server, arguments in ARGUMENTS.items():
                status = self.migrate(arguments, None, at=step, fault=fault)
                if self.sh("find /run -maxdepth 1 -name injected"):
                    faults += 1
                    check(server, status)
                self.switch(server)
            if not faults:
                return self.assertGreater(step, 8)

    def test_failure_at_each_step(self):
        def check(server, status):
            previous, = set(ARGUMENTS) - {server}
            self.assert_serves({1: previous, 2: previous, 3: None}[status])
        self.start_debian()
        self.at_each_step("false", check)

    def test_kill_after_each_step(self):
        self.start_debian(MEMBERS)
        self.at_each_step(KILL, lambda server, _: self.switch("etcd"))

    def test_crash_of_the_machine_after_each_step(self):
        def reboot(*_):
            self.sh("systemctl kill --signal=SIGKILL etcd; systemctl restart etcd")
            self.assert_serves()
        self.start_debian()
        self.at_each_step(KILL, reboot)

    def test_lost_terminal(self):
        self.start_debian()
        for server, arguments in ARGUMENTS.items():
            self.migrate(f"{arguments} &>/dev/full", at="*bin/mv*", fault=f"kill -HUP -$GROUP; kill -INT -$GROUP; {PROCEED}")
            self.assert_serves(server)

    def test_holdfast_dies_after_it_has_acknowledged_a_write(self):
        self.start_debian()
        self.migrate(status=2, at="*restart*", fault=f"{PROCEED}; holdfastctl --endpoints=10.0.0.1:2379 put late write; kill -9 {PID}; false")
        self.assert_serves("etcd")
        self.assertEqual(self.sh("holdfastctl get late --print-value-only"), "write")

    def test_rollback_after_an_interrupted_trial_write(self):
        self.start_debian()
        put = "holdfastctl --endpoints=10.0.0.1:2379 put /holdfast-migrate/lock.probe m1"
        self.migrate(status=None, at="*restart*", fault=f"{PROCEED}; {put}; kill -KILL -$GROUP")
        self.assertEqual(self.sh("holdfastctl get /holdfast-migrate/lock.probe --print-value-only"), "m1")
        self.switch("etcd")

    def test_rollback_of_interrupted_conversions(self):
        self.start_debian()
        for state in "mv db holdfast.lmdb", f"holdfastutl migrate --data-dir={DATA} && mv $(ls *.kept-* | tail -n 1) holdfast.lmdb":
            self.switch("holdfast")
            self.sh(f"systemctl stop etcd && cd {DATA}/member/snap && {state}")
            self.switch("etcd")
        self.switch("holdfast")

    def test_disk_fills_after_the_check(self):
        self.sh("mount -t tmpfs -o size=500M,uid=etcd tmpfs /var/lib/etcd")
        self.start_debian()
        fill = "fallocate -l $(($(df --output=avail -B1 /var/lib/etcd | tail -n 1) - %d)) /var/lib/etcd/filler; " + PROCEED
        self.assertIn(self.migrate(status=None, says="no space", at="*restart*", fault=fill % (1 << 20)), (2, 3))  # etcd may lack space too
        self.sh("truncate -s -100M /var/lib/etcd/filler")
        self.switch("etcd")
        self.assert_unchanged("MiB free")
        self.sh("rm /var/lib/etcd/filler")
        self.switch("holdfast")
        self.migrate("rollback --yes", 2, at="*holdfastutl*", fault=fill % 0 + "; status=$?; rm /var/lib/etcd/filler; exit $status")
        self.assert_serves("holdfast")

    def test_rollback_without_data_or_etcd(self):
        self.start_debian()
        self.switch("holdfast")
        self.assert_unchanged("Plan:", "rollback --dry-run", 0)
        self.sh("mount --bind /dev/null /usr/bin/etcd")
        self.assert_unchanged("is missing", "rollback --yes")
        self.sh(f"umount /usr/bin/etcd; systemctl stop etcd; mv {DATA} {DATA}.moved")
        self.assert_unchanged("would start empty", "rollback --yes")
        self.sh(f"mv {DATA}.moved {DATA}; mv {DATA}/member/wal /root/wal")
        self.assert_unchanged("there is no WAL", "rollback --yes")
        self.sh(f"mv /root/wal {DATA}/member; echo ETCD_DATA_DIR=/var/lib/etcd/other >>/etc/default/etcd")
        self.assert_unchanged("etcd would use /var/lib/etcd/other", "rollback --yes")
        self.sh(f"echo HOLDFAST_DATA_DIR={DATA} >>/etc/default/etcd")
        self.assert_unchanged("HOLDFAST_DATA_DIR", "rollback --yes")
        self.sh("sed -i /DATA_DIR/d /etc/default/etcd; mount --bind /bin/false /usr/bin/holdfast")
        self.assert_unchanged("--trust-settings", "rollback --yes")
        self.migrate("rollback --yes --trust-settings")
        self.assert_serves("etcd")

    def copy_data_and_write(self):
        self.sh(f"systemctl stop etcd; cp -a {DATA} {DATA}.old; systemctl start etcd; for i in {{1..200}}; do holdfastctl put k v; done")

    def test_rollback_refuses_an_outdated_copy_before_it_can_vote(self):
        """On that copy, m1 would elect m3, which lacks a write that only m1 and m2 have acknowledged."""
        self.start_debian(MEMBERS)
        self.copy_data_and_write()
        self.switch("holdfast")
        self.sh("systemctl stop etcd", "m3")
        self.until("holdfastctl put precious yes")
        self.sh(f"systemctl stop etcd; mount --bind {DATA}.old {DATA}")
        self.sh("systemctl stop etcd", "m2")
        self.sh("systemctl start --no-block etcd", "m3")
        self.assert_unchanged("was migrated at revision", "rollback --yes")
        self.sh(f"umount {DATA}")
        self.migrate("rollback --yes")
        self.assertEqual(self.sh("holdfastctl get precious --print-value-only"), "yes")

    def test_rollback_stops_etcd_on_an_outdated_copy(self):
        """The copy appears after the last check of the file."""
        self.start_debian()
        self.copy_data_and_write()
        self.switch("holdfast")
        self.sh("systemctl stop etcd")
        self.migrate("rollback --yes", 3, "Stopped etcd at revision", at="*start etcd*", fault=f"mount --bind {DATA}.old {DATA}; {PROCEED}")
        self.sh("! systemctl is-active etcd")

    def test_rollback_checks_a_half_converted_copy_after_the_conversion(self):
        self.start_debian()
        self.copy_data_and_write()
        self.switch("holdfast")
        self.sh(f"systemctl stop etcd; mount --bind {DATA}.old {DATA}; systemctl start etcd; systemctl stop etcd")
        self.sh(f"cd {DATA}/member/snap && mv db holdfast.lmdb")
        self.migrate("rollback --yes", 3, "was migrated at revision")
        self.sh(f"! systemctl is-active etcd && umount {DATA}")
        self.migrate("rollback --yes")  # not assert_serves(): the copy has acknowledged some of the client's writes
        self.assertIn('"Version" : 200', self.sh("holdfastctl get k -w fields"))

    def test_a_failed_migration_does_not_start_etcd_on_an_outdated_copy(self):
        self.start_debian()
        self.copy_data_and_write()
        self.migrate(status=3, says="Not starting etcd", at="*restart*", fault=f"/usr/bin/systemctl stop etcd; mount --bind {DATA}.old {DATA}; false")
        self.sh(f"! systemctl is-active etcd && umount {DATA}")
        self.switch("etcd")

    def test_etcd_is_not_started_without_its_wal(self):
        """The WAL's volume is lost during the migration. Holdfast refuses what is below the mount point, but etcd wouldn't."""
        self.start_debian()
        wal = f"{DATA}/member/wal"
        self.sh(f"systemctl stop etcd; cp -a {wal} {DATA}.wal; systemctl start etcd; for i in {{1..20}}; do holdfastctl put k v; done")
        self.sh(f"install -d -o etcd {DATA}.empty")
        for below, problem, status in ("wal", "the WAL ends at index", 3), ("empty", "no write-ahead log", 1):
            self.migrate(status=3, says=problem, at="*restart*", fault=f"/usr/bin/systemctl stop etcd; mount --bind {DATA}.{below} {wal}; {PROCEED}")
            self.migrate("rollback --yes", status, "WAL in")
            self.sh(f"! systemctl is-active etcd && umount {wal}")
            self.switch("etcd")

    def test_rollback_of_unreadable_data_needs_an_override(self):
        self.start_debian()
        self.switch("holdfast")
        unreadable = {"at": "*snapshot status*", "fault": "echo unknown bucket; false"}
        self.sh("systemctl stop etcd")
        self.migrate("rollback --yes", 3, "unknown bucket", **unreadable)
        self.sh(f"! systemctl is-active etcd && sed -i 's/^# revision=.*/# revision=0/' {UNIT}.d/zz-holdfast.conf")
        self.migrate("rollback --yes", 0, "Can't check", **unreadable)
        self.assert_serves("etcd")

    def test_a_repeated_command_notices_that_the_member_has_started_empty(self):
        self.start_debian()
        self.sh("for i in {1..200}; do holdfastctl put k v; done")
        for (server, arguments), start in zip(ARGUMENTS.items(), ("*restart*", "*start etcd*")):
            self.migrate(arguments, None, at=start, fault=KILL)
            self.sh("systemctl stop etcd; mount -t tmpfs -o uid=etcd tmpfs /var/lib/etcd; systemctl start etcd")
            self.assert_unchanged("was migrated at revision", arguments, 3)
            if server == "etcd":
                self.assert_unchanged("was migrated at revision", "--yes")
            self.sh("systemctl stop etcd; umount /var/lib/etcd; systemctl start etcd")
            self.migrate(arguments, says="already runs")

    def test_rollback_refuses_a_member_that_has_started_empty(self):
        self.start_debian()
        self.sh("for i in {1..200}; do holdfastctl put k v; done")
        self.switch("holdfast")
        self.sh("systemctl stop etcd; mount -t tmpfs -o uid=etcd tmpfs /var/lib/etcd; systemctl start etcd")
        self.assert_unchanged("was migrated at revision", "rollback --yes")
        self.sh("systemctl stop etcd")
        self.assert_unchanged("was migrated at revision", "rollback --yes")

    def test_rollback_measures_the_database_in_etcds_format(self):
        self.sh("mount -t tmpfs -o size=500M,uid=etcd tmpfs /var/lib/etcd")
        self.start_debian()
        self.switch("holdfast")
        self.sh(r"for i in {1..40}; do { printf 'k8s\0'; head -c 1M /dev/zero; } | holdfastctl put /registry/pods/$i; done")
        self.sh("fallocate -l $(($(df --output=avail -B1 /var/lib/etcd | tail -n 1) - (280 << 20))) /var/lib/etcd/filler")
        self.assert_unchanged("MiB free", "rollback --yes")
        self.sh("rm /var/lib/etcd/filler; echo ETCD_QUOTA_BACKEND_BYTES=$((41 << 20)) >>/etc/default/etcd")
        self.assert_unchanged("Raise the quota", "rollback --dry-run")
        self.sh("systemctl stop etcd")
        self.migrate("rollback --yes", 3, "Raise the quota")
        self.sh("! systemctl is-active etcd && sed -i /QUOTA/d /etc/default/etcd")
        self.switch("etcd")

    def test_rollback_keeps_a_member_running_that_could_not_restart(self):
        self.start_debian()
        self.switch("holdfast")
        self.sh("echo ETCD_LOG_OUTPUTS=/missing/log >>/etc/default/etcd")
        self.assert_unchanged("run this command again.\nTo roll back anyway", "rollback --yes")

    def test_etcd_is_restored_if_holdfast_rejects_writes(self):
        self.start_debian()
        self.sh("for i in {1..20}; do holdfastctl put $i$(head -c 100000 /dev/zero | tr '\\0' k) v; done")
        self.sh("echo ETCD_LIMIT_INDEX_MEMORY=1048576 >>/etc/default/etcd")
        self.migrate(status=2, says="key index")
        self.assert_serves("etcd")

    def test_a_setting_cannot_add_lines_to_the_unit(self):
        self.start_debian()
        settings = settings_of("m1", ["m1"]) | {"data-dir": DATA, "name": "m1\nnote     data: name=ExecStartPre=+/bin/false"}
        self.write("/etc/etcd.yml", json.dumps(settings))
        self.sh("echo DAEMON_ARGS=--config-file=/etc/etcd.yml >/etc/default/etcd; systemctl restart etcd")
        self.migrate(status=None)
        self.assertNotIn("\nExecStartPre", self.sh("systemctl cat etcd"))

    def test_rollback_after_the_cluster_version_has_risen(self):
        self.start_debian()
        self.switch("holdfast")
        self.assertIn(f'"etcdcluster":"{SERIES}.0"', self.sh("curl -fsS 10.0.0.1:2379/version"))
        self.sh(f"sed -i '/^Environment/d; s/series=3.7/series=3.6/' {UNIT}.d/zz-holdfast.conf; systemctl restart etcd")
        self.until("""curl -fsS 10.0.0.1:2379/version | grep '"etcdcluster":"3.7'""")
        self.migrate("rollback --yes", *((1, "isn't etcd 3.6") if SERIES == "3.7" else (2, "downgrade")))
        self.assert_serves("holdfast")

"""Uses holdfastctl as scripts do: with pipes, closed descriptors, ignored signals, and members that come and go."""
import os
import pathlib
import signal
import subprocess

import harness
from cluster_harness import harness_wait
from monitor_case import TIMEOUT, MonitorCase, put


class Scripts(MonitorCase):
    def setUp(self):
        self.cluster = self.new_cluster(1).start()
        self.member, self.folder = self.cluster.members[0], pathlib.Path(self.cluster.folder)

    def start(self, script):
        process = subprocess.Popen(["bash", "-eo", "pipefail", "-c", script], cwd=self.folder, stdin=subprocess.DEVNULL,
                                   stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                   env={**os.environ, "ETCDCTL_ENDPOINTS": self.member.url,
                                        "PATH": f"{harness.PROGRAMS}:{os.environ['PATH']}"})
        self.addCleanup(process.kill)
        return process

    def sh(self, script, status=0):
        process = self.start(script)
        output = process.communicate(timeout=TIMEOUT)[0]
        self.assertEqual(process.returncode, status, f"{script}\n{output}")
        return output

    def test_passwords_from_a_pipe(self):
        self.sh(r"printf 'pw\npw\n' | holdfastctl user add root; holdfastctl auth enable")
        self.assertEqual(self.sh("echo pw | holdfastctl --user root put a b 2>/dev/null"), "OK\n")
        self.sh(r"printf 'pw\nvalue' | holdfastctl --user root put a")
        self.assertIn("\na\nvalue\n", self.sh(r"printf 'pw\n\nget a\n\n\n' | holdfastctl --user root txn"))
        self.assertIn("standard input has ended", self.sh("holdfastctl --user root get a", 1))

    def test_a_job_inherits_what_the_caller_gave_and_nothing_else(self):
        self.sh("nohup holdfastctl lock l -- sh -c 'kill -HUP $$'")
        for command in ("lock l", "watch key --rev=1"):
            put(self.member, "key")
            self.sh(f"holdfastctl {command} -- sh -c 'ls -l /proc/$$/fd >&7; exit 1' 7>list", 1)
            self.assertNotRegex((self.folder / "list").read_text(), "socket|anon_inode")
            self.assertIn("/list", (self.folder / "list").read_text())

    def test_a_job_ends_with_its_lock(self):
        for loss in ("del l/ --prefix", "lease revoke $(holdfastctl lease list | tail -1)", None):
            (self.folder / "child").unlink(missing_ok=True)
            holder = self.start("""exec holdfastctl lock --ttl=2 l -- sh -c \
                '(trap "" TERM; exec sleep 600) & echo $! >new; mv new child; wait'""")
            harness_wait((self.folder / "child").exists, TIMEOUT, self.member.log)
            for _ in range(3):
                holder.terminate()
            self.sh(f"holdfastctl {loss}") if loss else self.member.kill()
            self.assertIn("the lock was lost", holder.communicate(timeout=TIMEOUT)[0])
            self.assertEqual(holder.returncode, 1)

    def test_a_job_ends_with_its_lock_after_its_watch_has_ended(self):
        holder = self.start("exec holdfastctl lock --ttl=600 l -- sh -c 'echo locked; exec sleep 600'")
        self.assertEqual(holder.stdout.readline(), "locked\n")
        put(self.member, "key")
        self.sh(f"holdfastctl compaction {put(self.member, 'key')}")
        self.member.kill()
        self.member.start().wait_ready()
        self.sh("holdfastctl del l/ --prefix")
        self.assertIn("the lock was lost", holder.communicate(timeout=TIMEOUT)[0])

    def test_a_lost_lock_spares_the_children_of_the_script(self):
        holder = self.start("mkfifo log; cat log & exec holdfastctl lock l -- sh -c 'echo locked; exec sleep 600' >log 2>&1")
        self.assertEqual(holder.stdout.readline(), "locked\n")
        self.sh("holdfastctl del l/ --prefix")
        self.assertIn("the lock was lost", holder.communicate(timeout=TIMEOUT)[0])

    def test_a_hangup_reaches_the_job(self):
        holder = self.start("exec env --default-signal=HUP holdfastctl lock --ttl=600 l -- sh -c 'echo locked; exec sleep 600'")
        self.assertEqual(holder.stdout.readline(), "locked\n")
        holder.send_signal(signal.SIGHUP)
        self.assertIn("signal: Hangup", holder.communicate(timeout=TIMEOUT)[0])
        self.sh("holdfastctl lock l true")

    def test_snapshots_go_to_pipes_and_need_no_standard_descriptors(self):
        put(self.member, "key")
        self.sh("""holdfastctl snapshot save closed.db <&- >&- 2>&-
                   holdfastctl snapshot save - | gzip | gunzip >dash.db
                   holdfastctl snapshot save /dev/stdout >stdout.db
                   mkfifo fifo; cat fifo >fifo.db & holdfastctl snapshot save fifo; wait; test -p fifo
                   for name in closed dash stdout fifo; do holdfastutl snapshot restore $name.db --data-dir $name.etcd 2>&-; done""")
        self.sh("holdfastctl snapshot save - >/dev/full", 5)
        self.sh("holdfastctl snapshot save - >&-", 5)
        self.sh(f"holdfastctl member add absent --peer-urls=http://127.0.0.1:{harness.free_ports(1)[0]}")  # takes the quorum away
        for name in "stale.db", "-":
            self.assertIn("add --consistency=s", self.sh(f"holdfastctl --command-timeout=1s snapshot save {name}", 5))
        self.sh("test ! -e stale.db; holdfastctl snapshot save --consistency=s stale.db; holdfastutl snapshot status stale.db")
        self.member.pause()
        self.sh("holdfastctl --command-timeout=1s snapshot save --consistency=s dead.db", 5)
        self.member.kill()
        self.assertIn("Connection refused", self.sh("holdfastctl snapshot save dead.db", 5))
        self.assertEqual(list(self.folder.glob("dead.db*")), [])

    def test_a_mirror_waits_for_its_destination(self):
        destination = self.single()
        destination.kill()
        put(self.member, "first")
        mirror = self.start(f"exec holdfastctl make-mirror --command-timeout=500ms {destination.url}")
        for key in ("first", "second"):
            put(self.member, key)
            if key == "first":
                self.assertIn("Waiting for the destination", mirror.stdout.readline())
            destination.start().wait_ready()
            self.eventually(lambda: destination.get(key), lambda value: value == "v")
            destination.kill()
        self.assertIsNone(mirror.poll())

    def test_move_leader_skips_a_dead_endpoint(self):
        self.sh(f"ETCDCTL_ENDPOINTS=127.0.0.1:1,$ETCDCTL_ENDPOINTS holdfastctl move-leader {self.member.hex_id()} --command-timeout=2s")

"""Tests `holdfastctl undo` and `holdfastctl history` (docs/undo.md). Only `make test-long` runs the class Slow."""
import base64
import contextlib
import ctypes
import datetime
import json
import os
import pathlib
import platform
import re
import shutil
import struct
import subprocess
import time

import harness
from backup_case import BackupCase
from cluster_harness import harness_wait
from proxy_harness import Proxy


def now():
    return datetime.datetime.now(datetime.timezone.utc).isoformat()


def ctl(test, member, *arguments, status=0):
    return test.run_tool(harness.CTL, "--endpoints", member.url, "--command-timeout=60s", *arguments, status=status)


def history(test, member, *arguments):
    """Returns the events, and the ranges of revisions."""
    lines = [json.loads(line) for line in ctl(test, member, "history", "-w", "json", *arguments).splitlines()]
    return [each for each in lines if "event" in each], [each for each in lines if "source" in each]


def stored(uid, *owners, terminating=False):
    """Returns a Kubernetes object in protobuf."""
    def field(number, value):
        return bytes([number << 3 | 2, len(value)]) + value
    references = b"".join(field(13, field(4, owner.encode())) for owner in owners)
    return b"k8s\0" + field(2, field(1, field(5, uid.encode()) + field(9, b"\x08\x01") * terminating + references))


def shift_clock(member, seconds):
    """Patches clock_gettime in the member's copy of the vDSO, because faketime can't reach a static binary."""
    def base(pid):
        return int(re.search(r"(?m)^(\w+)-.*\[vdso\]", pathlib.Path(f"/proc/{pid}/maps").read_text())[1], 16)
    at = ctypes.cast(ctypes.CDLL("linux-vdso.so.1")["__vdso_clock_gettime"], ctypes.c_void_p).value
    if ctypes.string_at(at, 4) == bytes.fromhex("f30f1efa"):  # endbr64
        at += 4
    if ctypes.string_at(at, 1) == b"\xe9":  # jmp
        at += 5 + struct.unpack("<i", ctypes.string_at(at + 1, 4))[0]

    def stops_outside_vdso():
        member.resume()
        time.sleep(0.05)
        member.pause()
        os.waitid(os.P_PID, member.process.pid, os.WSTOPPED | os.WNOWAIT)
        counters = [int(each.read_text().split()[-1], 16) for each in pathlib.Path(f"/proc/{member.process.pid}/task").glob("*/syscall")]
        return all(each - base(member.process.pid) not in range(0x4000) for each in counters)
    harness_wait(stops_outside_vdso)
    with open(f"/proc/{member.process.pid}/mem", "r+b", 0) as memory:
        memory.seek(at - base("self") + base(member.process.pid))
        # Makes the system call, and adds the seconds for CLOCK_REALTIME.
        memory.write(bytes.fromhex("b8e4000000 0f05 85ff 7507 488106") + struct.pack("<i", seconds) + b"\xc3")
    member.resume()


class Undo(BackupCase):
    def setUp(self):
        super().setUp()
        self.member, = self.cluster(flags=["--max-txn-ops=40"]).start().members
        self.wait_for_backup(self.member)
        self.kv = self.client(self.member)
        for number in range(250):
            self.kv.Put(key=b"/a/%d" % number, value=b"old")
        self.kv.Put(key=b"/a/kept", value=b"old", lease=self.kv.LeaseGrant(ID=1, TTL=600).ID)
        self.before = self.pairs()
        self.revision = self.kv.Put(key=b"/a/gone", value=b"old", lease=self.kv.LeaseGrant(ID=2, TTL=600).ID).header.revision
        self.command = [harness.CTL, "--endpoints", self.member.url, "--command-timeout=60s", "undo", "--prefix=/a/"]

    def make_mistake(self):
        self.kv.DeleteRange(key=b"/a/", range_end=b"/a0")
        self.kv.LeaseRevoke(ID=2)
        return [self.kv.Put(key=key, value=b"new") for key in (b"/a/1", b"/a/new", b"/b")][-1].header.revision

    def pairs(self):
        return {kv.key: (kv.value, kv.lease) for kv in self.kv.Range(key=b"/a/", range_end=b"/a0").kvs}

    def test_from_the_history(self):
        def plan():
            self.moment = now()
            return self.run_tool(*self.command, "--to-time", self.moment, "--dry-run", status=None)
        harness_wait(lambda: f"revision {self.revision}," in plan(), 60, plan)
        self.make_mistake()
        undo = [*self.command, "--to-time", self.moment]
        self.run_tool(*undo, status=None, stdin="n\n")
        self.assertEqual(len(self.pairs()), 2)
        self.assertIn('skip    "/a/gone"', self.run_tool(*undo, "--yes", "--only-deleted"))
        self.assertEqual(self.pairs(), self.before | {b"/a/1": (b"new", 0), b"/a/new": (b"new", 0)})
        self.assertIn("Keys to keep: 1", self.run_tool(*undo, "--yes"))
        self.assertEqual(self.pairs(), self.before | {b"/a/new": (b"new", 0)})
        self.run_tool(*undo, "--yes", "--detach-leases", "--delete-new")
        self.assertEqual(self.pairs(), self.before | {b"/a/gone": (b"old", 0)})
        self.assertIn("Nothing to change", self.run_tool(*undo, "--detach-leases"))
        self.assertIn("Nothing to change", self.run_tool(*undo, "--prefix=/x,/b", "--delete-new"))
        self.assertEqual(self.member.get("/b"), "new")

    def test_from_the_backup_while_a_key_changes(self):
        self.kv.Compact(revision=self.make_mistake())
        self.wait_for_backup(self.member)
        undo = [*self.command, f"--to-revision={self.revision}", "--delete-new"]
        self.assertIn("--backup-url", self.run_tool(*undo, status=1))
        events, sources = history(self, self.member, "/a/1", *self.access)
        self.assertEqual([each["event"] for each in events], ["created", "deleted", "created"])
        self.assertEqual(events[1]["undoRevision"], self.revision)
        self.assertRegex(sources[0]["source"], "^backup 1-")
        keyboard, terminal = os.openpty()
        with subprocess.Popen([*undo, *self.access], stdin=terminal, stdout=subprocess.PIPE, text=True) as process, \
                contextlib.ExitStack() as cleanup:
            cleanup.callback(process.kill)
            next(line for line in process.stdout if line.startswith("Keys to skip"))
            self.kv.Put(key=b"/a/7", value=b"newest")
            os.write(keyboard, b"yes\n")
            self.assertIn('"/a/7": it has changed meanwhile', process.stdout.read())
            process.wait()
        os.close(keyboard)
        os.close(terminal)
        self.assertEqual(process.returncode, 1)
        self.assertEqual(self.pairs(), self.before | {b"/a/7": (b"newest", 0)})
        with self.subTest("a proxy's names aren't those of the backup"):
            proxy = Proxy(self.member.url, "--namespace=/tenant").wait_for("started gRPC proxy")
            self.addCleanup(proxy.stop)
            for command in ["undo", "--prefix=/a/", f"--to-revision={self.revision}", "--yes"], ["history", "/a/7"]:
                self.assertIn("is a proxy", self.run_tool(harness.CTL, f"--endpoints={proxy.url},{self.member.url}", *command, *self.access,
                                                          "--timeline", self.histories()[0]["timeline"], status=1))
            self.assertEqual(self.kv.Range(key=b"/t", range_end=b"/u").count, 0)
        with self.subTest("history continues after a corrupt object"):
            for path in self.store.glob("**/snapshots/*"):
                path.write_bytes(b"corrupt")
            self.assertRegex(ctl(self, self.member, "history", "/a/7", *self.access), r"(?s)created.*couldn't be read.*in the cluster")


class WithoutBackup(BackupCase):
    def start(self, binary=harness.HOLDFAST):
        self.member = harness.Server(binary)
        self.addCleanup(self.member.close)
        self.member.start()
        self.kv = self.client(self.member)

    def put_and_delete(self, pairs):
        """Returns the command that undoes the deletion."""
        revisions = [self.kv.Put(key=key.encode(), value=json.dumps(value).encode()).header.revision for key, value in pairs.items()]
        self.kv.DeleteRange(key=b"/", range_end=b"0")
        return ["undo", f"--to-revision={revisions[-1]}"]

    def planned(self, *arguments):
        return re.findall(r'restore "(.*)"', ctl(self, self.member, *arguments, "--dry-run"))

    def test_keys_and_patterns_in_creation_order(self):
        self.start()
        undo = self.put_and_delete(dict.fromkeys(["/z", "/z2", "/b/x", "/a/x", "/a/y", "/a/deep/x"]))
        self.assertEqual(self.planned(*undo, "--exact-key=/z"), ["/z"])
        self.assertEqual(self.planned(*undo, "--exact-key=/z", "--exact-key=/a/x", "--pattern=/*/x", "--prefix=/b"), ["/z", "/b/x", "/a/x"])
        for wrong in ([], ["--exact-key="], ["--pattern="], ["--exact-key=/z", "--namespace=a"],
                      ["--exact-key=/z", "--delete-new", "--only-deleted"]):
            ctl(self, self.member, *undo, *wrong, status=128)
        self.assertRegex(ctl(self, self.member, "undo", "--exact-key=/z", "--to-time=1h", status=1), r"(?s)--to-time is 2.*no endpoint knows.*--cluster")

    def in_terminal(self, *arguments, typed=""):
        """Returns the exit status, and what the terminal shows."""
        screen, terminal = os.openpty()
        self.addCleanup(os.close, screen)
        os.write(screen, typed.encode())
        status = subprocess.call([harness.CTL, "--endpoints", self.member.url, "--command-timeout=60s", *arguments],
                                 stdin=terminal, stdout=terminal, stderr=terminal, timeout=120)
        os.close(terminal)
        shown = b""
        with contextlib.suppress(OSError):  # the end of a terminal's output
            while piece := os.read(screen, 4096):
                shown += piece
        return status, shown.decode()

    def test_awkward_keys_are_shown_as_text_deleted_and_restored(self):
        def keys():
            return [kv.key for kv in self.kv.Range(key=b"\0", range_end=b"\0").kvs]
        self.start()
        awkward = sorted([b"/\xfe", b"/\xff", b"/\\xff", b'/"$(id)`', b"/\0", b"/a\n\x1b[2K", "/\x9b\u202e".encode()])
        for key in awkward:
            revision = self.kv.Put(key=key, value=b"one\ntwo\x1b[2K").header.revision
        get = ["get", "--prefix", "/"]
        self.assertEqual(subprocess.check_output([harness.CTL, "--endpoints", self.member.url, *get]),
                         b"".join(key + b"\none\ntwo\x1b[2K\n" for key in awkward))
        self.member.etcdctl("user", "add", "a\nb\x9b\u202e", "--no-password")
        for command in get, ["history", "--prefix", "/"], ["du", "/"], ["user", "list"], ["user", "list", "-w", "json"]:
            status, shown = self.in_terminal(*command)
            self.assertEqual(status, 0, shown)
            self.assertNotRegex(shown, "[\0\x1b\x9b\u202e]|a\r\n")
        self.assertIn("\n$'/\\xfe'\r\n", self.in_terminal(*get)[1])
        self.assertIn("$'a\\x0ab\\xc2\\x9b", self.in_terminal("user", "list")[1])

        for command, typed in ((["del", "--prefix", ""], ""), (["del", "--prefix", "/"], ""), (["del", "--from-key", "!"], ""),
                               (["del", "--range", " ", "~"], ""), (["txn", "-i"], '\ndel --prefix ""\n\n\n')):
            status, shown = self.in_terminal(*command, typed=typed + "no\n")
            self.assertEqual((status, "ALL keys" in shown, keys()), (1, True, awkward), shown)
        self.assertEqual(self.in_terminal("del", "--prefix", "/none"), (0, "0\r\n"))
        _, shown = self.in_terminal("del", "--prefix", "", typed="yes\n")
        self.assertEqual(keys(), [])
        self.run_tool("bash", "-c", f"{harness.PROGRAMS}/{re.search('`(.*)`', shown)[1]} --yes")
        self.assertEqual(keys(), awkward)

        table = re.findall(r'created +\S+ +(".*")', ctl(self, self.member, "history", "--prefix", "/"))
        events = history(self, self.member, "--prefix", "/")[0]
        undo = [harness.CTL, "--endpoints", self.member.url, "undo", f"--to-revision={revision}", "--yes"]
        for key, printed, event in zip(awkward, table, events):
            self.assertEqual(base64.b64decode(event["keyBase64"]) if "keyBase64" in event else event["key"].encode(), key)
            for command in ([*undo, "--exact-key", printed], [*undo, "--exact-key", event["key"]],
                            ["sh", "-c", f"{' '.join(undo)} --exact-key {printed}"]):
                ctl(self, self.member, "del", "--prefix", "")
                self.run_tool(*command)
                self.assertEqual(keys(), [key])
        self.assertEqual(min(len(table), len(events)), 2 * len(awkward))

    def test_keys_and_order_of_a_namespace(self):
        self.start()
        own = ["/k/namespaces/shop", "/k/a.io/cakes/shop/owner", "/k/secrets/shop/adopted", "/k/services/endpoints/shop/a"]
        others = ["/k/namespaces/shop-eu", "/k/pods/shop-eu/shop", "/k/clusterroles/shop", "/k/a.io/shop/b", "/k/a.io/ovens/shop", "/k/health"]
        objects = {key: {"metadata": {"uid": key}} for key in [own[2], *others, own[1], own[3], own[0]]}
        objects[own[2]]["metadata"]["ownerReferences"] = [{"uid": own[1]}]
        undo = [*self.put_and_delete(objects), "--namespace=shop"]
        self.assertIn("didn't exist", ctl(self, self.member, *undo, status=1))
        undo.append("--etcd-prefix=/k")
        self.assertIn("first restore apiextensions", ctl(self, self.member, *undo, "--dry-run"))
        self.kv.Put(key=b"/k/apiextensions.k8s.io/customresourcedefinitions/cakes.a.io")
        self.assertEqual(self.planned(*undo), own)
        for value, refusal in ((b'{"metadata":{"deletionTimestamp":"1"}}', "still Terminating"), (b"k8s:enc:", "encrypted"),
                               (b'{"metadata":{"uid":"new"}}', "created again")):
            self.kv.Put(key=b"/k/namespaces/shop", value=value)
            self.assertIn(refusal, ctl(self, self.member, *undo, "--yes", status=1))
        self.assertEqual(self.planned(*undo, "--only-deleted"), own[1:])

    def put_objects(self, objects):
        return [self.kv.Put(key=b"/registry/" + key.encode(), value=value).header.revision for key, value in objects.items()][-1]

    def test_owners_and_reruns(self):
        def plan(status=0):
            return ctl(self, self.member, "undo", "--namespace=n", f"--to-revision={revision}", "--dry-run", status=status)
        self.start()
        claim = "persistentvolumeclaims/n/data"
        before = self.put_objects({
            "namespaces/n": stored("n"), "a.io/cakes/n/a": stored("cake"), "configmaps/n/a": stored("map", "cake"),
            "statefulsets/n/db": stored("db", "map"), claim: stored("claim", "db"), "secrets/n/sealed": b"k8s:enc:",
            "configmaps/n/child": stored("child", "sealed"), "serviceaccounts/n/default": stored("account"),
            "persistentvolumeclaims/n/old": stored("old", terminating=True)})
        for _ in range(2):
            revision = self.put_objects({"namespaces/n": stored("n", terminating=True)})
        self.kv.DeleteRange(key=b"/", range_end=b"0")
        self.assertRegex(plan(), rf'(?s)back to revision {before},.*old": it was already Terminating.*db": its owners')
        self.assertNotRegex(plan(), "adopt|restore .*statefulsets")
        self.put_objects({"apiextensions.k8s.io/customresourcedefinitions/cakes.a.io": b""})
        self.assertRegex(plan(), "(?s)n/data.*n/db.*n/sealed.*n/child.*adopt")
        self.put_objects({"namespaces/n": stored("n"), claim: stored("claim"), "serviceaccounts/n/default": stored("new")})
        self.assertIn("Keys to adopt: 1", plan())
        self.put_objects({claim: stored("claim", "db")})
        self.assertNotRegex(plan(), "adopt|default")
        self.kv.Compact(revision=before + 1)
        self.assertIn(f"revision {before} is compacted", plan(1))

    def test_history(self, binary=harness.HOLDFAST):
        def events(*arguments):
            return [(each["revision"], each["event"], each["key"]) for each in history(self, self.member, *arguments)[0]]
        self.start(binary)
        self.kv.Put(key=b"/a")
        self.put_and_delete({"/a": 1, "/ab": 2, "other": 3})
        self.assertEqual(events("/a"), [(2, "created", "/a"), (3, "changed", "/a"), (6, "deleted", "/a")])
        self.assertEqual(events("/a", "--prefix", "--only-deleted"), [(6, "deleted", "/a"), (6, "deleted", "/ab")])
        self.assertEqual(events("other", "--since=6"), [])
        self.kv.Compact(revision=3)
        self.assertRegex(ctl(self, self.member, "history", "/a"),
                         r'KEY\n +6 .* deleted +--to-revision=5 +"/a"\nNot searched: revisions 2 to 3 .*\nSearched revisions 4 to 6')

    def test_history_of_etcd(self):
        harness.require(harness.ETCD_37, harness.NO_ETCD)
        self.test_history(harness.ETCD_37)


class Slow(BackupCase):
    def time_of_state(self, member):
        """Returns a time that the cluster maps to its current revision, and that revision."""
        revision = member.json("get", "none")["header"]["revision"]

        def plan():
            self.moment = now()
            return ctl(self, member, "undo", "--exact-key=none", "--to-time", self.moment, status=None)
        harness_wait(lambda: f"revision {revision}," in plan(), 60, plan)
        return self.moment, revision

    def test_follower_that_lagged(self):
        cluster = self.cluster(*[harness.HOLDFAST] * 3).start()
        leader, lagging = cluster.leader(), cluster.followers()[0]
        leader.put("/orders", "all")
        self.time_of_state(lagging)
        lagging.pause()
        leader.put("/good", "yes")
        moment, _ = self.time_of_state(leader)
        lagging.resume()
        leader.etcdctl("del", "/orders")
        ctl(self, lagging, "undo", "--cluster", "--prefix=/", "--to-time", moment, "--delete-new", "--yes")
        self.assertEqual([leader.get("/orders"), leader.get("/good")], ["all", "yes"])

    def test_member_with_a_slow_clock(self):
        harness.require(platform.machine() == "x86_64", "shifting a clock needs x86-64")
        good, _, slow = self.cluster(*[harness.HOLDFAST] * 3).start().members
        shift_clock(slow, -5)
        good.put("/orders", "all")
        time.sleep(2)
        moment, revision = self.time_of_state(good)
        good.etcdctl("del", "/orders")
        time.sleep(7)  # the slow clock passes `moment` after the mistake
        self.assertIn(f"revision {revision},", ctl(self, slow, "undo", "--cluster", "--exact-key=/orders", "--to-time", moment, "--dry-run"))
        (event,), _ = history(self, slow, "/orders", "--cluster", "--since", moment)
        self.assertGreaterEqual(event["time"][:19], moment[:19])

    def test_a_clock_within_the_tolerance_includes_no_later_write(self):
        harness.require(platform.machine() == "x86_64", "shifting a clock needs x86-64")
        good, _, slow = self.cluster(*[harness.HOLDFAST] * 3).start().members
        shift_clock(slow, -1)
        time.sleep(3)  # it notices the step
        good.put("/orders", "all")
        moment, revision = self.time_of_state(good)
        good.etcdctl("del", "/orders")
        time.sleep(3)  # the slow clock passes `moment` after the mistake
        plan = ctl(self, slow, "undo", "--exact-key=/orders", "--to-time", moment, "--dry-run", status=None)
        self.assertNotIn(f"revision {revision + 1},", plan)

    def test_ancestor_timeline(self):
        member, = self.cluster().start().members
        self.wait_for_backup(member)
        for value in "first", "second", "discarded":
            member.put("/a", value)
        old = self.wait_for_backup(member)["timeline"]
        member.stop()
        shutil.rmtree(member.data_dir)
        self.backup("restore", "--to-revision=3", "--data-dir", member.data_dir, "--name", member.name,
                    "--initial-cluster", member.cluster.initial_cluster(), "--initial-advertise-peer-urls", member.peer_url)
        self.wait_for_backup(member.start().wait_ready(), 2)
        self.assertEqual([each["revision"] for each in history(self, member, "/a", *self.access)[0]], [2, 3])
        undo = ["undo", "--exact-key=/a", "--yes", *self.access]
        ctl(self, member, *undo, "--to-revision=2")
        self.assertEqual(member.get("/a"), "first")
        self.assertIn("branched", ctl(self, member, *undo, "--to-revision=4", status=1))
        ctl(self, member, *undo, "--to-revision=4", "--timeline", old)
        self.assertEqual(member.get("/a"), "discarded")

"""Tests clusters with members of both Holdfast and the release of etcd that $HOLDFAST_ETCD names. Whoever leads, all members must
return the same responses and have the same data. RAFT-03..16 RAL-01 RAL-15 MEM-01..04 MEM-08 VER-01 MNT-07 TRP-40
TRP-41 TRP-44 TRP-45"""
import json
import pathlib
import random
import threading
import unittest

import harness
import rpc
from cluster_harness import Cluster, Member, harness_wait
from monitor_case import ctl

VERSION = harness.version_of(harness.ETCD)


@unittest.skipUnless(harness.have("etcdctl") and VERSION, "etcd or etcdctl is not installed")
@unittest.skipIf(VERSION[:2] == (3, 4), "not for this release of etcd: Holdfast refuses members of 3.4")
class Mixed(unittest.TestCase):
    etcd = harness.ETCD
    has_short_log = VERSION >= (3, 6)  # --snapshot-catchup-entries

    def start(self, *binaries):
        self.cluster = Cluster(*binaries)
        self.addCleanup(self.cluster.close)
        self.cluster.start()
        return self.cluster.members

    def write_by_all(self, seed):
        """Sends every kind of write through random members."""
        random_ = random.Random(seed)
        keys = [f"key{i}" for i in range(8)]
        for step in range(30):
            member, key = random_.choice(self.cluster.members), random_.choice(keys)
            what = random_.randrange(6)
            if what <= 2:
                member.put(key, f"value{seed}-{step}" * random_.choice((1, 1, 2000)))
            elif what == 3:
                member.etcdctl("del", key, "--prev-kv")
            elif what == 4:
                member.etcdctl("txn", stdin=f'mod("{key}") > "3"\n\nput {key} then{step}\nget {key}\n\ndel {key}\n\n')
            else:
                lease = member.etcdctl("lease", "grant", "600").stdout.split()[1]
                member.etcdctl("put", f"leased{step}", "x", f"--lease={lease}")
                if step % 2:
                    member.etcdctl("lease", "revoke", lease)
        revision = self.cluster.members[0].hash_kv()[1]
        random_.choice(self.cluster.members).etcdctl("compact", str(revision - 10))
        everything = [m.json("get", "", "--prefix").get("kvs") for m in self.cluster.members]  # waits for the compaction
        self.cluster.assert_equal_hashes(self)
        self.assertEqual(everything[0], everything[1])
        self.assertEqual(everything[0], everything[2])

    def make_lead(self, wanted):
        """Makes one of `wanted` the leader by killing other leaders."""
        leader = self.cluster.leader()
        while leader not in wanted:
            leader.kill()
            self.cluster.leader([m for m in self.cluster.members if m is not leader])
            leader.start().wait_ready()
            leader = self.cluster.leader()

    @unittest.skipIf(VERSION == (3, 7, 5), "not for this release of etcd: Holdfast reports the same version")
    def test_doctor_notes_the_versions(self):
        _, ours = self.start(self.etcd, harness.HOLDFAST)
        findings = {f["id"]: f["problem"] for f in json.loads(ctl(ours, "doctor", "-w", "json").stdout)["findings"]}
        is_unsafe = VERSION == (3, 5, 16)
        for name, expected in {"mixed-versions": True, "old-etcd": is_unsafe}.items():
            self.assertEqual("m1" in findings.get(name, ""), expected, findings)

    def test_comparison_of_an_idle_compacted_cluster_with_a_learner(self):
        theirs, ours = self.start(self.etcd, harness.HOLDFAST)
        for value in "abc":
            theirs.put("key", value)
        theirs.etcdctl("compact", "--physical", "4")
        learner = Member(self.cluster, "m3", harness.HOLDFAST)
        theirs.etcdctl_when_healthy("member", "add", "m3", "--learner", f"--peer-urls={learner.peer_url}")
        ours.get("key")
        self.cluster.members.append(learner)
        learner.start(state="existing")
        harness_wait(lambda: learner.url in ours.etcdctl("member", "list").stdout, 60, learner.log)
        result = ctl(ours, "endpoint", "hashkv", "--cluster", "--compare")
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn("The keys are equal on 2 endpoints", result.stderr)

    # VD-34 VD-35
    @unittest.skipUnless(rpc.available, "protoc or grpcio is not installed")
    def test_odd_encodings(self):
        theirs, ours = self.start(self.etcd, harness.HOLDFAST)
        client = rpc.Client(f"{ours.host}:{ours.client_port}")
        self.addCleanup(client.close)
        for key in "abc":
            ours.put(key, "v")
        for method, request in (("DeleteRange", b"\x0a\x01a\x12\x00"),  # an empty range_end
                                ("Txn", b"\x12\x0d\x12\x06\x0a\x01k\x12\x01v\x12\x03\x0a\x01k")):  # two puts in one operation
            client.channel.unary_unary("/etcdserverpb.KV/" + method)(request, 60)
        self.assertEqual([theirs.get(key) for key in "abck"], ["", "v", "v", "v"])
        self.cluster.assert_equal_hashes(self)

    def test_takeover_compares_the_data_with_the_majority(self):
        intact, corrupt, _ = self.start(*[self.etcd] * 3)
        intact.put("deployment", "replicas=1")
        self.cluster.assert_equal_hashes(self)
        corrupt.stop()
        with open(corrupt.data_dir + "/member/snap/db", "r+b") as file:
            flipped = file.read().replace(b"replicas=1", b"replicas=0")
            file.seek(0)
            file.write(flipped)
        corrupt.start().wait_ready()
        for member, text in (intact, "differs from that of a peer"), (corrupt, "differs from that of the majority"):
            member.stop()
            member.binary = harness.HOLDFAST
            member.start().wait_ready().wait_until_said(text)
        self.cluster.assert_equal_hashes(self)

    # VD-36
    def test_takeover_in_a_cluster_that_has_grown_by_learners(self):
        for snapshot_count in 3, 100_000:
            with self.subTest(snapshot_count=snapshot_count):
                self.cluster = Cluster(self.etcd, flags=[f"--snapshot-count={snapshot_count}"])
                self.addCleanup(self.cluster.close)
                first, = self.cluster.start().members
                second = Member(self.cluster, "m2", self.etcd)
                self.cluster.members.append(second)
                added = first.etcdctl_when_healthy("member", "add", "m2", "--learner", "--peer-urls", second.peer_url)
                second.start(state="existing")
                first.etcdctl_when_healthy("member", "promote", added.split()[1])
                second.wait_ready()
                for number in range(5):
                    first.put("key", str(number))
                members = first.etcdctl("member", "list").stdout
                first.stop()
                first.binary = harness.HOLDFAST
                self.assertEqual(first.start().wait_ready().etcdctl("member", "list").stdout, members)
                second.kill()
                self.assertNotEqual(first.etcdctl("put", "key", "alone", check=False, timeout="1s").returncode, 0)
                first.kill()

    def test_leader_on_either_side(self):
        theirs, ours, also_ours = self.start(self.etcd, harness.HOLDFAST, harness.HOLDFAST)
        self.make_lead([theirs])
        self.write_by_all(1)
        self.make_lead([ours, also_ours])
        self.write_by_all(2)
        version = f'"etcdcluster":"3.{VERSION[1]}.0"'
        harness_wait(lambda: all(version in m.version_json() for m in self.cluster.members), 30,
                     lambda: str([m.version_json() for m in self.cluster.members]))
        self.assertEqual(len({m.json("member", "list")["header"]["cluster_id"] for m in self.cluster.members}), 1)

    def test_with_a_majority_of_etcd_members(self):
        ours, *theirs = self.start(harness.HOLDFAST, self.etcd, self.etcd)
        # Our member catches up with the writes that it missed from an etcd leader.
        ours.kill()
        self.cluster.leader(theirs)
        for i in range(50):
            theirs[i % 2].etcdctl("put", f"while-away-{i}", "x")
        ours.start().wait_ready()
        self.assertEqual(ours.get("while-away-49"), "x")
        self.write_by_all(3)
        # And the etcd members from ours.
        self.make_lead([ours])
        theirs[0].kill()
        for i in range(50):
            ours.etcdctl("put", f"away-{i}", "x")
        theirs[0].start().wait_ready()
        self.assertEqual(theirs[0].get("away-49"), "x")
        self.write_by_all(4)


    # Unusual encodings in a client's request to our member become entries on etcd's members, which would exit if they
    # couldn't unmarshal them.
    @unittest.skipUnless(rpc.available, "protoc or grpcio is not installed")
    def test_unusual_requests_crash_no_member(self):
        theirs, *ours = self.start(self.etcd, harness.HOLDFAST, harness.HOLDFAST)
        self.make_lead(ours)
        key = b"\x0a\x01k"
        put = key + b"\x12\x01v"
        operation = lambda request: b"\x12" + bytes([len(request) + 2]) + b"\x12" + bytes([len(request)]) + request
        client = rpc.Client(f"127.0.0.1:{self.cluster.leader().client_port}")
        self.addCleanup(client.close)

        def call(method, request):
            same = lambda b: b
            try:
                client.channel.unary_unary(f"/etcdserverpb.{method}", same, same)(request, timeout=10)
            except rpc.grpc.RpcError as error:
                return error.code().name
            return "OK"
        for odd in (b"\x08\x01", b"\x0b\x0c", b"\x7b\x7c", b"\x78\x01"):  # key as a number, a group, field 15
            for method, request in (("KV/Put", put + odd), ("KV/DeleteRange", key + odd), ("KV/Txn", operation(put + odd)),
                                    ("Lease/LeaseGrant", b"\x08\x64" + b"\x12\x01x")):
                self.assertEqual(call(method, request), "OK", (method, request))
        for odd in (b"\x18" + b"\xff" * 9 + b"\x02", b"\x02\x01k", b"\x7b\x00\x00\x7c"):  # 65 bits, field 0, in a group too
            for method, request in (("KV/Put", put + odd), ("KV/DeleteRange", key + odd), ("KV/Txn", operation(put + odd))):
                self.assertEqual(call(method, request), "INTERNAL", (method, request))
        theirs.put("after", "all")
        self.assertTrue(theirs.running())
        self.cluster.assert_equal_hashes(self)

    # RAFT-17 RAFT-18 RAFT-19 TRP-46
    def test_catch_up_over_a_snapshot(self):
        self.cluster = Cluster(self.etcd, harness.HOLDFAST, harness.HOLDFAST)
        self.addCleanup(self.cluster.close)
        theirs, *ours = self.cluster.members
        short_log = ["--snapshot-count=50", "--snapshot-catchup-entries=10"]
        for member in ours:
            member.flags = short_log
        theirs.flags = short_log if self.has_short_log else ["--snapshot-count=50"]
        self.cluster.start()
        self.make_lead(ours)
        self.miss_and_catch_up(theirs, "ours")
        if self.has_short_log:
            self.make_lead([theirs])
            self.miss_and_catch_up(ours[0], "theirs")
        self.write_by_all(5)

    def miss_and_catch_up(self, member, prefix):
        """Stops the member until the Raft log has more new entries than the leader keeps."""
        member.kill()
        leader = self.cluster.leader([m for m in self.cluster.members if m is not member])

        def write(number):
            for i in range(60):
                leader.etcdctl("put", f"{prefix}-{number}-{i}", "v" * 1000)
        writers = [threading.Thread(target=write, args=(n,)) for n in range(6)]
        for w in writers:
            w.start()
        for w in writers:
            w.join()
        member.start().wait_ready()
        self.assertEqual(len(member.get(f"{prefix}-5-59")), 1000)
        self.cluster.assert_equal_hashes(self)
        log = pathlib.Path(member.log_path)
        harness_wait(lambda: b"received and saved database snapshot" in log.read_bytes(), 20, member.log)
        member.kill()
        member.start().wait_ready()
        self.assertEqual(len(member.get(f"{prefix}-5-59")), 1000)

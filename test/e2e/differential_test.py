"""Sends random requests to all members of a cluster of Holdfast and the etcd that $HOLDFAST_ETCD names, and compares all
buckets of their databases. The cluster has the history of one that an installer built. $HOLDFAST_SEED repeats a run.
VD-34..40 VD-42..47"""
import contextlib
import json
import os
import random
import subprocess
import unittest

import bbolt
import harness
import reference_etcd
import rpc
from cluster_harness import Cluster, Member, harness_wait

VERSION = harness.version_of(harness.ETCD)
SEED = int(os.environ.get("HOLDFAST_SEED", "1"))
KEYS = [b"/a/1", b"/a/2", b"/b/1", b"/b/2", b"/c/1", b"/c/2"]
LEASES = [1, 2, 3, -4]
ROLES = ["reader", "writer", "spare"]


def previous_release():
    """Returns the binary of the newest release from which etcd can be upgraded to VERSION, or None."""
    releases = [tuple(map(int, release.split("."))) for release in reference_etcd.other_releases()]
    older = [release for release in releases if release < VERSION and release[1] >= VERSION[1] - 1]
    path = older and reference_etcd.ROOT / "build" / f"etcd-{'.'.join(map(str, max(older)))}" / "etcd"
    return str(path) if path and path.exists() else None


class Requests:
    """Makes random requests, as (method, bytes). `daring` ones may end the etcd that proposes them."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.revision = 1
        self.daring = False

    def chance(self, one_in):
        return self.random.randrange(one_in) == 0

    def key_range(self):
        return {"key": self.random.choice(KEYS), "range_end": self.random.choice([b"", b"", b"", b"/b/2", b"/d", b"\0"])}

    def put(self):
        keep_value, keep_lease = self.daring and self.chance(8), self.daring and self.chance(8)
        return rpc.pb.PutRequest(key=self.random.choice(KEYS), prev_kv=self.chance(3),
                                 value=b"" if keep_value else self.random.randbytes(self.random.choice([0, 8, 3000])),
                                 lease=self.random.choice(LEASES) if self.chance(4) and not keep_lease else 0,
                                 ignore_value=keep_value, ignore_lease=keep_lease)

    def delete(self):
        return rpc.pb.DeleteRangeRequest(**self.key_range(), prev_kv=self.chance(3))

    def operation(self, depth):
        kind = self.random.randrange(7)
        if kind < 3:
            return {"request_put": self.put()}
        if kind == 3:
            return {"request_delete_range": self.delete()}
        if kind == 4 or depth == 2:
            revision = self.revision + self.random.choice([-400, -20, 0, 1000]) if self.chance(3) else 0
            return {"request_range": {**self.key_range(), "revision": revision,
                                      "sort_target": 9 if self.daring and self.chance(20) else 0}}
        return {"request_txn": self.txn(depth + 1)}

    def txn(self, depth=0):
        compares = [{**self.key_range(), "target": "VERSION", "result": self.random.choice(["EQUAL", "GREATER"]),
                     "version": self.random.randrange(2)} for _ in range(self.random.randrange(2))]
        return rpc.pb.TxnRequest(compare=compares, **{branch: [self.operation(depth) for _ in range(self.random.randrange(3))]
                                                      for branch in ("success", "failure")})

    def auth(self):
        role, pb = self.random.choice(ROLES), rpc.pb
        permission = {**self.key_range(), "permType": self.random.randrange(3)}
        return self.random.choice([
            ("RoleAdd", pb.AuthRoleAddRequest(name=role)),
            ("RoleDelete", pb.AuthRoleDeleteRequest(role="spare")),
            ("RoleGrantPermission", pb.AuthRoleGrantPermissionRequest(name=role, perm=permission)),
            ("RoleRevokePermission", pb.AuthRoleRevokePermissionRequest(role=role, **self.key_range())),
            ("UserGrantRole", pb.AuthUserGrantRoleRequest(user="narrow", role=role)),
            ("UserRevokeRole", pb.AuthUserRevokeRoleRequest(name="narrow", role="spare")),
            ("UserAdd", pb.AuthUserAddRequest(name="spare", password="pw", options={"no_password": self.chance(2)})),
            ("UserChangePassword", pb.AuthUserChangePasswordRequest(name="spare", password="other")),
            ("UserDelete", pb.AuthUserDeleteRequest(name="spare"))])

    def alarm(self):
        kind = 7 if self.daring and self.chance(10) else self.random.choice([1, 1, 2])
        return rpc.pb.AlarmRequest(action="ACTIVATE" if self.chance(4) else "DEACTIVATE", memberID=1, alarm=kind)

    def next(self):
        pb, lease = rpc.pb, self.random.choice(LEASES)
        makers = [(20, lambda: ("Put", self.put())), (6, lambda: ("DeleteRange", self.delete())),
                  (45, lambda: ("Txn", self.txn())), (10, self.auth), (10, lambda: ("Alarm", self.alarm())),
                  (5, lambda: ("LeaseGrant", pb.LeaseGrantRequest(ID=lease, TTL=3600))),
                  (3, lambda: ("LeaseRevoke", pb.LeaseRevokeRequest(ID=lease))),
                  (1, lambda: ("Compact", pb.CompactionRequest(revision=self.revision - 5, physical=True)))]
        method, request = self.random.choices([maker for _, maker in makers], [weight for weight, _ in makers])[0]()
        return method, self.encode_oddly(method, request) if self.chance(5) else request.SerializeToString()

    def encode_oddly(self, method, request):
        plain = request.SerializeToString()
        if method == "DeleteRange":
            return plain + b"\x12\x00"  # an empty range_end that replaces the first
        if method == "Txn" and self.daring:  # one operation with two members of the oneof
            both = b"".join(rpc.pb.RequestOp(**self.operation(2)).SerializeToString() for _ in range(2))
            return plain + b"\x12" + bytes([len(both) & 127 | 128, len(both) >> 7]) + both
        return plain + b"\xf8\x07\x01"  # an unknown field


@unittest.skipUnless(harness.have("etcdctl") and VERSION and rpc.available, "etcd, etcdctl or grpcio is not installed")
@unittest.skipIf(VERSION[:2] == (3, 4), "not for this release of etcd: Holdfast refuses members of 3.4")
class Differential(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(harness.ETCD, flags=["--strict-reconfig-check=false", "--snapshot-count=500", "--bcrypt-cost=4"])
        self.addCleanup(self.cluster.close)
        self.etcd, = self.cluster.members
        self.etcd.flags = ["--max-txn-ops=400", "--quota-backend-bytes=30000000"]
        self.tokens = {}

    def call(self, member, method, request, user="root"):
        """Returns the response, or the text of the error."""
        with contextlib.closing(rpc.Client(f"{member.host}:{member.client_port}")) as client:
            path = f"/etcdserverpb.{rpc.SERVICES.get(method, 'KV')}/{method}"
            data = request if isinstance(request, bytes) else request.SerializeToString()
            try:
                response = client.channel.unary_unary(path)(data, 60, self.tokens.get(user))
            except rpc.grpc.RpcError as error:
                self.assertTrue(member.running(), member.log())
                return error.details()
        return getattr(rpc.pb, rpc.REQUESTS[method].replace("Request", "Response")).FromString(response)

    def must(self, member, method, **fields):
        response = self.call(member, method, getattr(rpc.pb, rpc.REQUESTS[method])(**fields))
        self.assertNotIsInstance(response, str, f"{method} at {member.name}")
        return response

    def await_service(self, member):
        """Like wait_ready(), while a login is needed."""
        harness_wait(lambda: "name is empty" in member.etcdctl("get", "key", check=False).stderr, 60, member.log, member)

    def add_learner(self, binary):
        member = Member(self.cluster, f"m{len(self.cluster.members) + 1}", binary)
        if binary == harness.HOLDFAST:  # by default, it would send entries from its files instead of a snapshot
            member.flags = ["--snapshot-catchup-entries=4999"]
        added = self.must(self.etcd, "MemberAdd", peerURLs=[member.peer_url], isLearner=True)
        self.cluster.members.append(member)
        member.start(state="existing")
        return member, f"{added.member.ID:x}"

    def try_to_promote(self, id_):
        """Returns when the promotion was applied, or refused because the member is no learner."""
        errors = []

        def is_decided():
            errors.append(self.etcd.etcdctl("member", "promote", id_, check=False).stderr.rstrip())
            return not errors[-1] or errors[-1].endswith("can only promote a learner member")
        harness_wait(is_decided, 60, lambda: errors[-1])

    def add_voter(self, binary):
        member, id_ = self.add_learner(binary)
        self.etcd.etcdctl_when_healthy("member", "promote", id_)
        return member.wait_ready()

    def replace(self, member, binary):
        member.stop()
        member.binary = binary
        member.start().wait_ready()

    def build_cluster(self):
        """Ends with one etcd member, one Holdfast member that took over from etcd, and one that joined."""
        self.etcd.binary = previous_release() or harness.ETCD
        self.cluster.start()
        second = self.add_voter(self.etcd.binary)
        second.peer_port, = harness.free_ports(1)
        self.must(self.etcd, "MemberUpdate", ID=second.id(), peerURLs=[second.peer_url])
        self.replace(second, harness.ETCD)
        self.replace(self.etcd, harness.ETCD)
        version = f'"etcdcluster":"3.{VERSION[1]}.0"'
        harness_wait(lambda: all(version in m.version_json() for m in self.cluster.members), 60, self.etcd.log)
        third = self.add_voter(harness.HOLDFAST)
        self.replace(second, harness.HOLDFAST)
        return second, third

    def enable_auth(self):
        for user in ("root", "narrow"):
            self.must(self.etcd, "UserAdd", name=user, password="pw")
        for role, kind, prefix in (("reader", "READ", b"/a"), ("writer", "WRITE", b"/")):
            self.must(self.etcd, "RoleAdd", name=role)
            self.must(self.etcd, "RoleGrantPermission", name=role, perm={"permType": kind, "key": prefix, "range_end": b"/c"})
            self.must(self.etcd, "UserGrantRole", user="narrow", role=role)
        self.must(self.etcd, "UserGrantRole", user="root", role="root")
        self.must(self.etcd, "AuthEnable")
        for user in ("root", "narrow"):
            self.tokens[user] = [("token", self.must(self.etcd, "Authenticate", name=user, password="pw").token)]

    def disarm(self):
        for alarm in self.must(self.etcd, "Alarm", action="GET").alarms:
            self.must(self.etcd, "Alarm", action="DEACTIVATE", memberID=alarm.memberID, alarm=alarm.alarm)

    def send_random_requests(self, requests, count):
        accepted = 0
        for _ in range(count):
            member = requests.random.choice([self.etcd, *self.cluster.members])
            requests.daring = member is not self.etcd
            method, request = requests.next()
            response = self.call(member, method, request, requests.random.choice(["root", "narrow"]))
            if not isinstance(response, str):
                accepted += 1
                requests.revision = max(requests.revision, response.header.revision)
        self.assertGreater(accepted, count / 10)
        self.disarm()

    def assert_equal_databases(self):
        revision = self.must(self.etcd, "Put", key=b"/last").header.revision
        self.must(self.etcd, "Put", key=b"/last")
        states = {}
        for member in self.cluster.members:
            self.must(member, "Range", key=b"/last")
            path = os.path.join(self.cluster.folder, f"{member.name}.db")
            login = ["--user=root:pw"] if self.tokens else []
            subprocess.run([f"{harness.PROGRAMS}/holdfastctl", f"--endpoints={member.url}", *login, "snapshot", "save", path],
                           check=True, capture_output=True)
            buckets = bbolt.read_buckets(path)
            state = {name: buckets.get(name, {}) for name in ("alarm", "authRoles", "authUsers", "lease", "members_removed")}
            compacted = buckets["meta"].get(b"scheduledCompactRev", bytes(8))[:8]
            # Members delete compacted revisions at their own pace, and etcd 3.5 keeps the members elsewhere (VD-36).
            state["key"] = {key: value for key, value in buckets["key"].items() if key[:8] > compacted}
            state["hash"] = self.must(member, "HashKV", revision=revision).hash
            state["compacted"], state["version"] = compacted, buckets["cluster"][b"clusterVersion"]
            state["auth"] = buckets["auth"] if self.tokens else None
            state["members"] = sorted(map(str, self.must(member, "MemberList").members))
            states[member.name] = state
        for name, state in states.items():
            for part, content in state.items():
                self.assertEqual(content, states[self.etcd.name][part], f"{part} of {name}, seed {SEED}")

    def catch_up_by_snapshot(self, late, leader):
        self.cluster.leader().etcdctl("move-leader", leader.hex_id())
        late.stop()
        subprocess.run([f"{harness.PROGRAMS}/holdfast-bench", "put", f"--endpoint={leader.host}:{leader.client_port}",
                        "--requests=6500", "--key-space=10", "--value-size=1"], check=True, capture_output=True)
        late.start()

        known_panics = 0

        def has_snapshot():
            nonlocal known_panics
            # If etcd 3.6 looks at its log while it replays an old cluster version, our invalid enum values make it panic.
            if not late.running() and (panics := late.times_said("could not visit EnumNumber")) > known_panics:
                known_panics = panics
                late.start()
            return late.has_said("applied snapshot")
        harness_wait(has_snapshot, 60, late.log)
        # Until an entry follows the snapshot, etcd counts itself 6,500 entries behind and refuses all proposals.
        self.must(leader, "Put", key=b"/last")
        late.wait_ready()

    def test_random_requests(self):
        second, third = self.build_cluster()
        requests = Requests(SEED)
        self.send_random_requests(requests, 600)
        self.assert_equal_databases()

        self.catch_up_by_snapshot(self.etcd, third)
        self.catch_up_by_snapshot(second, self.etcd)
        self.cluster.leader().etcdctl("move-leader", third.hex_id())
        # Limits that only etcd's member has raised, or reaches.
        self.must(self.etcd, "Txn", success=[{"request_put": {"key": b"/many/%d" % i}} for i in range(400)])
        large = rpc.pb.PutRequest(key=b"/large", value=bytes(1_000_000))
        harness_wait(lambda: "space exceeded" in str(self.call(self.etcd, "Put", large)), 120, self.etcd.log)
        revision = self.must(second, "DeleteRange", key=b"/large").header.revision
        self.must(self.etcd, "Compact", revision=revision, physical=True)
        self.must(self.etcd, "Defragment")
        self.disarm()
        self.assert_equal_databases()

        for role in self.must(self.etcd, "RoleList").roles:
            self.must(self.etcd, "RoleDelete", role=role)
        self.enable_auth()
        self.send_random_requests(requests, 1500)
        self.assert_equal_databases()

    # VD-45 VD-46
    def test_updated_learner(self):
        self.cluster.start()
        ours = self.add_voter(harness.HOLDFAST)
        _, id_ = self.add_learner(harness.HOLDFAST)
        learner = self.cluster.members[-1]
        for proposer in (ours, self.etcd):
            self.must(proposer, "MemberUpdate", ID=int(id_, 16), peerURLs=[learner.peer_url])
            # Old releases list a learner that they have updated as a voter.
            is_kept = any(m.isLearner for m in self.must(self.etcd, "MemberList").members)
            self.assertTrue(is_kept or proposer is self.etcd)
        self.replace(ours, harness.HOLDFAST)
        self.try_to_promote(id_)
        ours.get("key")
        self.assertEqual(any(m.get("isLearner") for m in ours.json("member", "list")["members"]), not is_kept)

    # VD-45
    def test_learner_that_was_updated_before_the_takeover(self):
        self.cluster.start()
        ours = self.add_voter(harness.ETCD)
        learner, id_ = self.add_learner(harness.ETCD)
        self.must(self.etcd, "MemberUpdate", ID=int(id_, 16), peerURLs=[learner.peer_url])
        is_kept = any(m.isLearner for m in self.must(self.etcd, "MemberList").members)
        self.must(ours, "Range", key=b"key")
        self.replace(ours, harness.HOLDFAST)
        self.try_to_promote(id_)
        ours.get("key")
        self.assertEqual(any(m.get("isLearner") for m in ours.json("member", "list")["members"]), not is_kept)

    def put_nested_without_space(self):
        self.must(self.etcd, "Alarm", action="ACTIVATE", memberID=1, alarm="NOSPACE")
        nested = rpc.pb.TxnRequest(success=[{"request_txn": {"success": [{"request_put": {"key": b"/nested"}}]}}])
        self.call(self.etcd, "Txn", nested)
        self.disarm()
        return self.must(self.etcd, "Range", key=b"/nested").count

    # VD-38
    def test_member_that_joins_while_etcd_is_down(self):
        self.cluster.start()
        first, _ = self.add_voter(harness.HOLDFAST), self.add_voter(harness.HOLDFAST)
        count = self.put_nested_without_space()
        new = Member(self.cluster, "new", harness.HOLDFAST)
        self.must(first, "MemberAdd", peerURLs=[new.peer_url], isLearner=True)
        self.cluster.members.append(new)
        self.etcd.stop()
        new.start(state="existing")
        harness_wait(lambda: new.has_said("ready to serve client requests"), 60, new.log)
        self.assertEqual(self.must(new, "Range", key=b"/nested", serializable=True).count, count)

    # VD-38
    def test_member_that_is_down_during_an_upgrade_of_etcd(self):
        self.etcd.binary = previous_release() or harness.ETCD
        self.cluster.start()
        other, late = self.add_voter(self.etcd.binary), self.add_voter(harness.HOLDFAST)
        late.stop()
        for member in (other, self.etcd):
            self.replace(member, harness.ETCD)
        count = self.put_nested_without_space()
        self.assertEqual(self.must(late.start().wait_ready(), "Range", key=b"/nested").count, count)

    # VD-51
    def test_malformed_unknown_fields_that_etcd_accepts_are_applied(self):
        self.cluster.start()
        put = rpc.pb.PutRequest(key=b"/k").SerializeToString()
        odd = ["7b00007c", "7b74", "808080802001", "8a808080100178", "f880808080800101", "78" + "ff" * 9 + "7f", "7a" + "80" * 9 + "02",
               "7b" * 20_000 + "7c" * 20_000]
        for field in odd:
            self.call(self.etcd, "Put", put + bytes.fromhex(field))
        for member in self.etcd, self.add_voter(harness.HOLDFAST):
            self.assertEqual([pair.version for pair in self.must(member, "Range", key=b"/k").kvs], [len(odd)] if VERSION < (3, 7) else [])

    # VD-39
    def test_no_depth_hides_a_forbidden_put(self):
        self.cluster.start()
        ours = self.add_voter(harness.HOLDFAST)
        self.enable_auth()
        for depth in 1, 55:  # protobuf parses 50 by default
            request = inner = rpc.pb.TxnRequest()
            for _ in range(depth):
                inner = inner.success.add().request_txn
            inner.success.add().request_put.key = b"/forbidden"
            self.assertIn("permission denied", str(self.call(ours, "Txn", request, user="narrow")))

    # VD-39: a member that has missed the last etcd's departure still follows its rules.
    def test_member_that_is_behind(self):
        self.cluster.start()
        late, other = self.add_voter(harness.HOLDFAST), self.add_voter(harness.HOLDFAST)
        self.enable_auth()
        late.stop()
        self.etcd.flags = other.flags = [f"--max-cluster-version=3.{VERSION[1]}"]
        self.etcd.stop()
        self.etcd.binary = harness.HOLDFAST
        other.stop()
        for member in (self.etcd.start(), other.start()):
            self.await_service(member)
        nested = rpc.pb.TxnRequest(success=[{"request_txn": {"success": [{"request_put": {"key": b"/forbidden"}}]}}])
        self.assertIn("user name is empty", self.call(self.etcd, "Txn", nested, user=None))
        self.await_service(late.start())
        self.tokens["root"] = [("token", self.must(late, "Authenticate", name="root", password="pw").token)]
        self.assertEqual(self.must(late, "Range", key=b"/forbidden").count, 0)

    def test_rules_follow_the_last_etcd(self):
        self.cluster.start()
        ours = self.add_voter(harness.HOLDFAST)
        self.replace(self.etcd, harness.HOLDFAST)
        if VERSION < (3, 7, 4):
            harness_wait(lambda: ours.has_said('oldest member","version":"3.7.4"'), 60, ours.log)
        harness_wait(lambda: '"etcdcluster":"3.7.0"' in ours.version_json(), 60, ours.log)
        findings = subprocess.run([f"{harness.PROGRAMS}/holdfastctl", f"--endpoints={ours.url}", "doctor", "-w", "json"],
                                  capture_output=True).stdout
        self.assertFalse({"old-etcd", "different-data"} & {finding["id"] for finding in json.loads(findings)["findings"]})

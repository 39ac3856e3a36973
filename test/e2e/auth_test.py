"""Tests authentication against etcd 3.7: random changes of users and roles, requests of users with and without
permission, and etcdctl's commands. All responses, errors and hashes must be equal. AUT-01..05 AUT-10..19 KV-14 KV-22
KV-25 TXN-14 WAT-06 LEA-03 LEA-04 LEA-09 LEA-12 MNT-01 MNT-04 CLU-10"""
import os
import random
import subprocess
import unittest

import harness
import rpc
from beside_etcd_test import KEYS, OPEN_END, Requests
from cluster_harness import Cluster, harness_wait

UTL = harness.UTL
USERS = ["root", "ann", "bob", "eve"]
ROLES = ["root", "r1", "r2", "r3"]


def password(user):
    return f"secret of {user}"


class Changes:
    """Random changes of a few users and roles."""

    def __init__(self, seed):
        self.random = random.Random(seed)

    def range(self):
        return {"key": self.random.choice([b"", *KEYS]),
                "range_end": self.random.choice([b"", b"", OPEN_END, *KEYS])}

    def next(self):
        pb, choose = rpc.pb, self.random.choice
        user, role = choose(USERS[1:]), choose(ROLES[1:])
        rights = pb.AuthRoleGrantPermissionRequest(name=role)
        if self.random.random() < .95:
            rights.perm.permType = self.random.randrange(3)
            rights.perm.key, rights.perm.range_end = self.range().values()
        return choose([
            *[("UserAdd", pb.AuthUserAddRequest(name=user, password=password(user)))] * 3,
            ("UserAdd", pb.AuthUserAddRequest(name=choose(["eve", ""]), options={"no_password": True})),
            ("UserChangePassword", pb.AuthUserChangePasswordRequest(name=user, password=password(user))),
            ("UserDelete", pb.AuthUserDeleteRequest(name=choose(["root", "nobody", user]))),
            ("RoleAdd", pb.AuthRoleAddRequest(name=choose(["", role, role]))),
            ("RoleDelete", pb.AuthRoleDeleteRequest(role=choose([role, "root"]))),
            *[("RoleAdd", pb.AuthRoleAddRequest(name=role))] * 2,
            *[("UserGrantRole", pb.AuthUserGrantRoleRequest(user=user, role=role))] * 4,
            ("UserRevokeRole", pb.AuthUserRevokeRoleRequest(name=choose(USERS), role=choose(ROLES))),
            *[("RoleGrantPermission", rights)] * 8,
            ("RoleRevokePermission", pb.AuthRoleRevokePermissionRequest(role=role, **self.range()))])


@unittest.skipUnless(rpc.available and harness.ETCD_37, "etcd 3.7, protoc or grpcio is not installed")
class AuthBesideEtcd(unittest.TestCase):
    def setUp(self):
        self.clients, self.servers = [], []
        for binary in (harness.HOLDFAST, harness.ETCD_37):
            server = harness.Server(binary, "--bcrypt-cost=4")
            self.addCleanup(server.close)
            server.start()
            client = rpc.Client(server.url[7:])
            self.addCleanup(client.close)
            self.servers.append(server)
            self.clients.append(client)
        self.tokens = {}

    def both(self, method, request, user=None):
        """Sends the request to both servers, as `user` if it is logged in."""
        responses = []
        for client, token in zip(self.clients, self.tokens.get(user, (None, None)), strict=True):
            responses.append(client.answer(method, request, [("token", token)] if token else None))
            if "holdfast: the role would keep" in responses[0]:  # an intended difference (AUT-15)
                return responses[0]
        self.assertEqual(*responses, f"{method} {request} of {user}")
        if method in ("UserDelete", "UserChangePassword") and request.name in self.tokens:
            # The tokens may be invalid now. We report that before errors in the request, etcd after them.
            if "UNAUTHENTICATED" in self.both("Range", rpc.pb.RangeRequest(key=b"k"), request.name):
                del self.tokens[request.name]
        return responses[0]

    def log_in(self, user):
        request = rpc.pb.AuthenticateRequest(name=user, password=password(user))
        responses = []
        for client in self.clients:
            try:
                responses.append(client.call("Authenticate", request).token)
            except rpc.grpc.RpcError as error:
                responses.append(error)
        errors = [(a.code(), a.details()) if isinstance(a, rpc.grpc.RpcError) else None for a in responses]
        self.assertEqual(*errors, user)
        if errors[0] is None:
            self.tokens[user] = responses

    def compare_everything(self, user=None):
        pb = rpc.pb
        self.both("AuthStatus", pb.AuthStatusRequest())
        self.both("UserList", pb.AuthUserListRequest(), user)
        self.both("RoleList", pb.AuthRoleListRequest(), user)
        for name in USERS:
            self.both("UserGet", pb.AuthUserGetRequest(name=name), user)
        for name in ROLES:
            self.both("RoleGet", pb.AuthRoleGetRequest(role=name), user)

    def enable(self):
        pb = rpc.pb
        self.both("AuthEnable", pb.AuthEnableRequest())
        self.both("UserAdd", pb.AuthUserAddRequest(name="root", password=password("root")))
        self.both("AuthEnable", pb.AuthEnableRequest())
        self.both("UserGrantRole", pb.AuthUserGrantRoleRequest(user="root", role="root"))
        self.assertNotIn("StatusCode", self.both("AuthEnable", pb.AuthEnableRequest()))
        self.log_in("root")

    def test_random_changes_and_requests(self):
        changes, requests = Changes(20261217), Requests(20261217)
        for _ in range(60):
            self.both(*changes.next())
        self.compare_everything()
        self.enable()
        permitted = refused = 0
        for step in range(400):
            if step % 5 == 0:
                self.both(*changes.next(), user="root" if changes.random.random() < .95 else "ann")
            if step % 10 == 0:
                for user in USERS:
                    self.log_in(user)
            if step % 40 == 0:
                self.compare_everything(changes.random.choice(USERS))
            method, request = requests.next()
            response = self.both(method, request, changes.random.choice(USERS))
            refused += "PERMISSION_DENIED" in response
            permitted += "StatusCode" not in response
        self.assertGreater(min(permitted, refused), 50)
        self.compare_everything("root")
        self.both("AuthDisable", rpc.pb.AuthDisableRequest(), "root")
        self.compare_everything()
        hashes = [client.HashKV() for client in self.clients]
        self.assertEqual(*[(h.hash, h.compact_revision, h.hash_revision) for h in hashes])

    def grant(self, role, kind, key, end):
        self.both("RoleGrantPermission", rpc.pb.AuthRoleGrantPermissionRequest(
            name=role, perm={"permType": kind, "key": key, "range_end": end}), "root")

    # AUT-15
    def test_order_of_permissions_with_equal_keys(self):
        draw = random.Random(15).randrange
        for keys in (2, 3, 5, 9, 30):
            role = f"r{keys}"
            self.both("RoleAdd", rpc.pb.AuthRoleAddRequest(name=role))
            for _ in range(70):
                self.grant(role, draw(3), b"k%02d" % draw(keys), b"l%d" % draw(10))
                self.both("RoleGet", rpc.pb.AuthRoleGetRequest(role=role))

    # AUT-17
    def test_ranges_that_end_below_their_key(self):
        pb, draw = rpc.pb, random.Random(17).randrange
        self.both("UserAdd", pb.AuthUserAddRequest(name="ann", password=password("ann")))
        for role in ROLES[1:]:
            self.both("RoleAdd", pb.AuthRoleAddRequest(name=role))
            self.both("UserGrantRole", pb.AuthUserGrantRoleRequest(user="ann", role=role))
        self.enable()
        self.log_in("ann")
        self.grant("r2", 2, b"00", OPEN_END)  # she may use all keys, but etcd denies some of these ranges
        denied = []
        for _ in range(50):
            key = draw(40)
            self.grant(ROLES[1 + draw(3)], draw(3), b"%02d" % key, b"%02d" % (key + 1 + draw(5)) if draw(3) else b"")
            for method, request in [("Range", pb.RangeRequest)] * 8 + [("DeleteRange", pb.DeleteRangeRequest)] * 2:
                end, key = sorted(b"%02d" % draw(45) for _ in range(2))
                denied.append("PERMISSION_DENIED" in self.both(method, request(key=key, range_end=end), "ann"))
        self.assertGreater(min(denied.count(True), denied.count(False)), 50)

    # GHSA-rfx7-8w68-q57q, GHSA-q8m4-xhhv-38mg, GHSA-xg4h-6gfc-h4m8, CVE-2026-44283.
    def test_calls_that_lacked_a_check(self):
        pb = rpc.pb
        self.enable()
        for method, request in (
                ("UserAdd", pb.AuthUserAddRequest(name="ann", password=password("ann"))),
                ("RoleAdd", pb.AuthRoleAddRequest(name="r1")),
                ("UserGrantRole", pb.AuthUserGrantRoleRequest(user="ann", role="r1")),
                ("RoleGrantPermission", pb.AuthRoleGrantPermissionRequest(
                    name="r1", perm={"permType": 2, "key": b"a", "range_end": b"b"})),
                ("LeaseGrant", pb.LeaseGrantRequest(ID=7, TTL=1000)), ("LeaseGrant", pb.LeaseGrantRequest(ID=8, TTL=1000)),
                ("Put", pb.PutRequest(key=b"a1", lease=7)), ("Put", pb.PutRequest(key=b"x", value=b"secret", lease=8))):
            self.assertNotIn("StatusCode", self.both(method, request, "root"))
        self.log_in("ann")
        read_x = pb.RequestOp(request_range=pb.RangeRequest(key=b"x"))
        write_x = pb.RequestOp(request_put=pb.PutRequest(key=b"x"))
        calls = [("Txn", pb.TxnRequest(**{branch: [pb.RequestOp(request_txn=pb.TxnRequest(**{inner: [operation]}))]}))
                 for operation in (read_x, write_x) for branch in ("success", "failure") for inner in ("success", "failure")]
        calls += [("Txn", pb.TxnRequest(compare=[pb.Compare(key=b"x")])),
                  ("Put", pb.PutRequest(key=b"a2", lease=7)), ("Put", pb.PutRequest(key=b"a2", lease=8)),
                  ("LeaseTimeToLive", pb.LeaseTimeToLiveRequest(ID=8, keys=True)),
                  ("LeaseLeases", pb.LeaseLeasesRequest()), ("LeaseRevoke", pb.LeaseRevokeRequest(ID=8)),
                  ("LeaseRevoke", pb.LeaseRevokeRequest(ID=9)), ("LeaseGrant", pb.LeaseGrantRequest(ID=10, TTL=100)),
                  ("Compact", pb.CompactionRequest(revision=1)), ("Alarm", pb.AlarmRequest()),
                  ("Alarm", pb.AlarmRequest(action="ACTIVATE", memberID=1, alarm="NOSPACE"))]
        for method, request in calls:
            self.both(method, request)
            self.both(method, request, "ann")
        # Their responses differ between servers, but not whether there is one.
        for method in ("MemberList", "Status", "Hash", "HashKV", "Defragment"):
            for user in (None, "ann"):
                self.same_verdict(f"{method} of {user}", user, lambda client, metadata, method=method: client.call(
                    method, getattr(pb, rpc.REQUESTS[method])(), metadata=metadata))
        for key, end in ((b"a", b"b"), (b"a", OPEN_END), (b"x", b""), (b"", b""), (b"", OPEN_END), (b"a", b"a1")):
            watch = pb.WatchRequest(create_request={"key": key, "range_end": end})
            for user in (None, "ann"):
                self.same_verdict(f"watch {key} {end} of {user}", user, lambda client, metadata, watch=watch: client.first(
                    "/etcdserverpb.Watch/Watch", watch, pb.WatchResponse, metadata).cancel_reason)
        for user in (None, "ann"):
            for key in (b"a1", b"x"):
                self.same_verdict(f"range stream {key} of {user}", user, lambda client, metadata, key=key: client.first(
                    "/etcdserverpb.KV/RangeStream", pb.RangeRequest(key=key), pb.RangeStreamResponse, metadata))
            # Their requests have the name in field 1, like that of Range.
            for path in ("/v3lockpb.Lock/Lock", "/v3lockpb.Lock/Unlock", "/v3electionpb.Election/Campaign",
                         "/v3electionpb.Election/Leader"):
                self.same_verdict(f"{path} of {user}", user, lambda client, metadata, path=path: client.first(
                    path, pb.RangeRequest(key=b"x"), pb.AuthStatusRequest, metadata))
            self.same_verdict(f"snapshot of {user}", user, lambda client, metadata: client.first(
                "/etcdserverpb.Maintenance/Snapshot", pb.SnapshotRequest(), pb.SnapshotResponse, metadata) and "")
            for lease in (7, 8):
                self.same_verdict(f"keep alive {lease} of {user}", user, lambda client, metadata, lease=lease: client.first(
                    "/etcdserverpb.Lease/LeaseKeepAlive", pb.LeaseKeepAliveRequest(ID=lease), pb.LeaseKeepAliveResponse,
                    metadata).TTL)

    def same_verdict(self, what, user, call):
        verdicts = []
        for client, token in zip(self.clients, self.tokens.get(user, (None, None))):
            try:
                verdict = call(client, [("token", token)] if token else None)
                verdicts.append(verdict if isinstance(verdict, (str, int)) else "")
            except rpc.grpc.RpcError as error:
                verdicts.append((error.code(), error.details()))
        self.assertEqual(*verdicts, what)

    def test_etcdctl(self):
        root = ["--user", "root:pw"]
        ann = ["--user", "ann:pw"]
        for command in (
                ["user", "add", "root:pw"], ["user", "add", "ann:pw"], ["user", "add", "ann:pw"],
                ["user", "add", "cert", "--no-password"], ["user", "list"], ["auth", "enable"],
                ["user", "grant-role", "root", "root"], ["auth", "enable"], ["auth", "enable"], ["user", "list"],
                [*root, "role", "add", "r"], [*root, "role", "grant-permission", "r", "read", "a"],
                [*root, "role", "grant-permission", "r", "readwrite", "p", "--prefix"],
                [*root, "role", "grant-permission", "r", "write", "w", "--from-key"],
                [*root, "user", "grant-role", "ann", "r"], [*root, "user", "get", "ann", "--detail"],
                [*root, "role", "get", "r"], [*root, "role", "list"], [*ann, "role", "get", "r"], [*ann, "user", "list"],
                [*ann, "put", "p1", "v"], [*ann, "get", "p", "--prefix"], [*ann, "get", "w"], [*ann, "put", "a", "v"],
                [*ann, "put", "z", "v"], [*ann, "get", "", "--prefix"], ["--user", "ann:wrong", "get", "a"], ["get", "a"],
                [*root, "role", "revoke-permission", "r", "p", "--prefix"], [*ann, "get", "p1"],
                [*root, "user", "revoke-role", "ann", "r"], [*root, "role", "delete", "r"], [*root, "user", "delete", "ann"],
                [*root, "user", "delete", "root"], [*root, "auth", "disable"], ["user", "list"]):
            results = [server.etcdctl(*command, check=False) for server in self.servers]
            # Without etcdctl's log lines, which are JSON.
            outputs = [(r.returncode, r.stdout, [line for line in r.stderr.splitlines() if not line.startswith("{")])
                       for r in results]
            self.assertEqual(*outputs, command)

    # DIR-06, BKT-06.
    @unittest.skipUnless(os.path.exists(UTL), "no holdfastutl")
    def test_data_directory_to_holdfast_and_back(self):
        server = self.servers[1]
        for command in (["user", "add", "root:pw"], ["user", "grant-role", "root", "root"], ["user", "add", "ann:pw"],
                        ["role", "add", "r"], ["role", "grant-permission", "r", "readwrite", "a"],
                        ["user", "grant-role", "ann", "r"], ["auth", "enable"]):
            server.etcdctl(*command)
        without_user = server.etcdctl
        server.etcdctl = lambda *command, **more: without_user("--user", "root:pw", *command, **more)

        def state():
            self.assertNotEqual(without_user("--user", "ann:pw", "put", "b", "v", check=False).returncode, 0)
            without_user("--user", "ann:pw", "put", "a", "v")
            return [server.etcdctl(*command).stdout for command in (
                ["user", "list"], ["user", "get", "ann", "--detail"], ["role", "list"], ["role", "get", "r"])]

        before = state()
        for binary in (harness.HOLDFAST, harness.ETCD_37):
            server.stop()
            if binary == harness.ETCD_37:
                subprocess.run([UTL, "migrate", "--data-dir", os.path.join(server.folder, "data")], check=True)
            server.binary = binary
            server.start()
            self.assertEqual(state(), before, binary)


@unittest.skipUnless(rpc.available and harness.ETCD_37, "etcd 3.7, protoc or grpcio is not installed")
class AuthInMixedCluster(unittest.TestCase):
    def test_all_members_know_users_and_tokens(self):
        pb = rpc.pb
        cluster = Cluster(harness.HOLDFAST, harness.ETCD_37, harness.HOLDFAST, flags=["--bcrypt-cost=4"])
        self.addCleanup(cluster.close)
        cluster.start()
        clients = [rpc.Client(member.url[7:]) for member in cluster.members]
        for client in clients:
            self.addCleanup(client.close)
        rights = {"permType": 2, "key": b"a", "range_end": b"b"}
        for step, (method, request) in enumerate((
                ("UserAdd", pb.AuthUserAddRequest(name="root", password="pw")),
                ("UserGrantRole", pb.AuthUserGrantRoleRequest(user="root", role="root")),
                ("UserAdd", pb.AuthUserAddRequest(name="ann", password="pw")), ("RoleAdd", pb.AuthRoleAddRequest(name="r")),
                ("RoleGrantPermission", pb.AuthRoleGrantPermissionRequest(name="r", perm=rights)),
                ("UserGrantRole", pb.AuthUserGrantRoleRequest(user="ann", role="r")),
                ("AuthEnable", pb.AuthEnableRequest()))):
            clients[step % 3].call(method, request)

        def log_in(client, user):
            token = [("token", client.call("Authenticate", pb.AuthenticateRequest(name=user, password="pw")).token)]
            # etcd refuses a token until it has applied the login (TRP-29).
            harness_wait(lambda: "StatusCode" not in clients[1].answer("Range", pb.RangeRequest(key=b"a"), token), 30,
                         lambda: "etcd doesn't know the token")
            return token

        def put(client, key, token):
            return "StatusCode" not in client.answer("Put", pb.PutRequest(key=key), token)

        for client in clients:
            token = log_in(client, "ann")
            self.assertEqual([(put(c, b"a1", token), put(c, b"b", token)) for c in clients], [(True, False)] * 3)
        root = log_in(clients[0], "root")
        # The leader revokes an expired lease as root.
        clients[1].call("LeaseGrant", pb.LeaseGrantRequest(ID=7, TTL=6), metadata=root)
        clients[2].call("Put", pb.PutRequest(key=b"leased", lease=7), metadata=root)
        leased = pb.RangeRequest(key=b"leased")
        harness_wait(lambda: not any(c.call("Range", leased, metadata=root).kvs for c in clients), 30,
                     lambda: "the lease wasn't revoked")
        clients[2].call("RoleRevokePermission", pb.AuthRoleRevokePermissionRequest(
            role="r", key=b"a", range_end=b"b"), metadata=root)
        self.assertEqual([put(c, b"a1", token) for c in clients], [False] * 3)
        for method, request in (("AuthStatus", pb.AuthStatusRequest()), ("UserList", pb.AuthUserListRequest()),
                                ("RoleGet", pb.AuthRoleGetRequest(role="r")), ("HashKV", pb.HashKVRequest())):
            responses = {c.answer(method, request, root) for c in clients}
            self.assertEqual(len(responses), 1, responses)

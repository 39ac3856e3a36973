"""Calls each route of docs/access.md, which is generated from api/routes.h, on each port and as each kind of caller."""
import collections
import contextlib
import http.client
import importlib
import json
import pathlib
import re
import struct
import unittest
import urllib.request

import harness
import rpc
import stand_in
from authority import Authority
from monitor_case import MonitorCase, ctl, enable_auth, encoded, post, put
from proxy_harness import Proxy

Route = collections.namedtuple("Route", "path ports caller event json_paths")
ROUTES = [Route(*(cell.strip(" `") for cell in line.split("|")[1:-1]))
          for line in (pathlib.Path(__file__).parents[2] / "docs/access.md").read_text().splitlines() if line.startswith("| `/")]
RPCS = [route for route in ROUTES if "." in route.path]
USERS = {"root", "alice", "bob", "watcher", "saver"}
# "deleted" has the valid JWT of a former administrator. "stranger" and "nameless" have certificates.
CALLERS = USERS | {"anonymous", "deleted", "stranger", "nameless"}
ALLOWED = {"anyone": CALLERS, "certificate": USERS | {"stranger", "nameless"}, "user": USERS, "keys": {"root", "alice"},
           "monitor": {"root", "watcher"}, "backup": {"root", "saver"}, "root": {"root"}}
REFUSAL = re.compile("permission denied|user name is empty|user name not found|revision of auth store is old|invalid auth token")
KEY, LEASE = encoded("/alice/k"), 7


def request_for(route, caller, member_id):
    """Returns a request as JSON. It passes validation, and changes no user's rights."""
    name, leader = route.path.split("/")[-1], {"leader": {"name": KEY, "key": KEY, "rev": 1, "lease": LEASE}}
    requests = {
        "Range RangeStream Put DeleteRange Unlock": {"key": KEY}, "Txn": {"compare": [{"key": KEY}]},
        "LeaseRevoke LeaseKeepAlive LeaseTimeToLive": {"ID": LEASE}, "LeaseGrant": {"TTL": 600},
        "MemberAdd": {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True}, "MemberRemove MemberPromote": {"ID": 1},
        "MemberUpdate": {"ID": 1, "peerURLs": ["http://127.0.0.1:2"]}, "MoveLeader": {"targetID": member_id},
        "Alarm": {"action": "DEACTIVATE", "alarm": "NOSPACE"}, "Authenticate": {"name": "bob", "password": "pw"},
        "UserAdd UserChangePassword": {"name": "other", "password": "pw"}, "UserGet": {"name": "other"},
        "UserDelete RoleAdd": {"name": "root"}, "UserGrantRole": {"user": "other", "role": "none"},
        "UserRevokeRole": {"name": "other", "role": "none"}, "RoleGet RoleDelete RoleRevokePermission": {"role": "none"},
        "RoleGrantPermission": {"name": "none", "perm": {"key": KEY}}, "Lock Campaign": {"name": KEY, "lease": LEASE},
        "Leader Observe": {"name": KEY}, "Proclaim Resign": leader, "Usage": {"prefix": encoded("/all/")}}
    variants = {"LeaseTimeToLive (keys)": {"ID": LEASE, "keys": True}, "UserGet (own)": {"name": caller},
                "RoleGet (own)": {"role": "all"}, "Scrub (start)": {"start": True}, "Backup (snapshot)": {"action": "SNAPSHOT"},
                "Backup (adopt)": {"action": "ADOPT"}}
    if route.path == "/etcdserverpb.Watch/Watch":
        return {"create_request": {"key": KEY}}
    return variants.get(name) or next((fields for names, fields in requests.items() if name in names.split()), {})


def fetch(port, path, body=None, **headers):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, 60)) as connection:
        connection.request("GET" if body is None else "POST", path, body, headers)
        response = connection.getresponse()
        return response.status, response.readline() if path.startswith("/v3/") else response.read()


def audit_lines(path):
    return [json.loads(line) for line in path.read_text().split("\n")[:-1]]


@unittest.skipUnless(rpc.available and harness.have("etcdctl", "openssl"), "etcdctl, openssl or grpcio is not installed")
class Routes(unittest.TestCase):
    def setUp(self):
        for name in "monitor", "v3lock", "v3election":
            importlib.import_module(name + "_pb2")
        authority = Authority()
        self.addCleanup(authority.folder.cleanup)
        self.audit = pathlib.Path(authority.file("audit"))
        tls_port, self.metrics_port = harness.free_ports(2)
        certificate, key = authority.issue("server", subject="/O=test")
        self.server = harness.Server(
            harness.HOLDFAST, f"--cert-file={certificate}", f"--key-file={key}", f"--trusted-ca-file={authority.certificate}",
            "--client-cert-auth", f"--listen-metrics-urls=http://127.0.0.1:{self.metrics_port}", "--enable-pprof",
            f"--audit-log={self.audit}", "--audit-read-prefixes=/alice/", "--audit-write-prefixes=/alice/",
            f"--audit-key-log={self.audit}.keys", "--limit-audit-refusals=10000", "--unsafe-no-fsync")
        self.addCleanup(self.server.close)
        self.server.listen_urls = f"{self.server.url},https://127.0.0.1:{tls_port}"
        self.server.with_tokens("jwt")
        self.create_users(self.server.start())
        self.proxy = Proxy(self.server.url, "--enable-pprof", "--advertise-client-url=")
        self.addCleanup(self.proxy.stop)
        self.proxy.wait_for("started gRPC proxy")
        self.channels = {"client": rpc.grpc.insecure_channel(f"127.0.0.1:{self.server.client_port}"),
                         "proxy": rpc.grpc.insecure_channel(self.proxy.address)}
        for name, pair in ("stranger", authority.issue("stranger")), ("nameless", (certificate, key)):
            files = [pathlib.Path(path).read_bytes() for path in (authority.certificate, *reversed(pair))]
            self.channels[name] = rpc.grpc.secure_channel(f"127.0.0.1:{tls_port}", rpc.grpc.ssl_channel_credentials(*files))
        for channel in self.channels.values():
            self.addCleanup(channel.close)

    def create_users(self, server):
        roles = {"root": "root", "deleted": "root", "alice": "app", "watcher": "holdfast:monitor", "saver": "holdfast:backup"}
        for role in "all", *roles.values():
            post(server, "auth/role/add", name=role)
        for role, prefix in ("app", "/alice"), ("all", "/all"):
            post(server, "auth/role/grant", name=role,
                 perm={"permType": "READWRITE", "key": encoded(prefix + "/"), "range_end": encoded(prefix + "0")})
        for user in *USERS, "deleted", "other":
            post(server, "auth/user/add", name=user, password="pw")
            for role in "all", roles.get(user, "all"):
                post(server, "auth/user/grant", user=user, role=role)
        self.member_id = post(server, "auth/enable")["header"]["member_id"]
        self.deleted_token = self.log_in("deleted")
        post(server, "auth/user/delete", token=self.deleted_token, name="deleted")

    def log_in(self, user):
        return post(self.server, "auth/authenticate", name=user, password="pw")["token"]

    def token_of(self, caller):
        return self.log_in(caller) if caller in USERS else self.deleted_token if caller == "deleted" else ""

    def call(self, route, caller, way):
        """Returns the first response or the error, as text. `way` is "client", "proxy" or a JSON path."""
        from google.protobuf import descriptor_pool, json_format, symbol_database
        fields, token = request_for(route, caller, self.member_id), self.token_of(caller)
        if way not in self.channels:
            status, text = fetch(self.server.client_port, "/v3/" + way, json.dumps(fields), **{"Authorization": token} if token else {})
            self.assertNotIn(b'"Not Found"', text)
            return text.decode() or "permission denied"  # Observe just ends
        path, request = route.path.split()[0], b""
        if fields:
            _, service, name = path.split("/")
            message = descriptor_pool.Default().FindServiceByName(service).methods_by_name[name].input_type
            request = json_format.ParseDict(fields, symbol_database.Default().GetSymbol(message.full_name)()).SerializeToString()
        responses = self.channels.get(caller, self.channels[way]).stream_stream(path)(
            iter([request]), 60, [("token", token)] if token else None)
        try:
            return next(responses, b"permission denied")[:300].decode("latin-1")
        except rpc.grpc.RpcError as error:
            self.assertNotIn(error.code().name, ("UNIMPLEMENTED", "DEADLINE_EXCEEDED"), route)
            return error.details()
        finally:
            responses.cancel()

    def restore_state(self):
        post(self.server, "auth/enable")
        root = self.log_in("root")
        post(self.server, "lease/grant", token=root, ID=LEASE, TTL=600)
        put(self.server, f"/alice/k/{LEASE}", token=root, lease=LEASE)

    def test_rpcs(self):
        self.restore_state()
        self.assertGreater(len(RPCS), 60)
        wrong, expected_lines = [], set()
        for route in RPCS:
            for way in filter(None, [*route.ports.split(", "), *route.json_paths.split(", ")]):
                for caller in CALLERS if way == "client" else CALLERS - self.channels.keys():
                    outcome, is_allowed = self.call(route, caller, way), caller in ALLOWED[route.caller]
                    if is_allowed == bool(REFUSAL.search(outcome)):
                        wrong.append((route.path, way, caller, outcome))
                    if is_allowed and route.path.endswith(("AuthDisable", "LeaseRevoke")):
                        self.restore_state()
                    if not is_allowed:
                        expected_lines.add(("refusal", route.path.split()[0], "" if caller in ("anonymous", "nameless") else caller))
            # These two requests fail before they are proposed.
            if route.event and not route.path.endswith(("MemberPromote", "Downgrade")):
                expected_lines.add((route.event, route.path, "root"))
        self.assertFalse(wrong, "\n".join(map(str, wrong)))
        self.server.stop()
        lines = audit_lines(self.audit) + audit_lines(self.audit.with_suffix(".keys"))
        self.assertEqual(expected_lines - {(line["event"], line.get("method"), line["user"]) for line in lines}, set())

    def test_only_users_reach_the_raft_log(self):
        root = self.log_in("root")
        index = lambda: post(self.server, "maintenance/status", token=root)["raftIndex"]
        before = index()
        for route in RPCS:
            for caller in CALLERS - USERS if route.event != "login" else ():
                self.call(route, caller, "client")
            self.assertEqual(index(), before, route)

    def test_http_paths(self):
        ports = {"client": self.server.client_port, "metrics": self.metrics_port, "peer": self.server.peer_port,
                 "proxy": self.proxy.client_port}
        examples = {"/livez/": "/livez", "/readyz/": "/readyz"}
        for path in {route.path for route in ROUTES if route not in RPCS}:
            for name, port in ports.items():
                route = next((route for route in ROUTES if route.path == path and name in route.ports), None)
                for caller in CALLERS - self.channels.keys() if route and "peer" not in route.ports else ["root"]:
                    token = self.token_of(caller)
                    status, text = fetch(port, examples.get(path, path), **{"Authorization": token} if token else {})
                    self.assertEqual(text == b"404 page not found\n", route is None, (path, name, status))
                    if route and "peer" not in route.ports:
                        self.assertIn(status, [200] if caller in ALLOWED[route.caller] else [401, 403], (path, name, caller))

    def test_a_role_does_not_outlast_a_password(self):
        token = self.log_in("watcher")
        self.assertNotIn("message", post(self.server, "holdfast/top", token=token))
        post(self.server, "auth/user/changepw", token=self.log_in("root"), name="watcher", password="new")
        self.assertRegex(post(self.server, "holdfast/top", token=token)["message"], REFUSAL)


def request_repair(donor, member_id, kind):
    """Returns the response to a repair request (cluster/repair_messages.h)."""
    def varint(number):
        return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)
    cluster_id = json.loads(fetch(donor.peer_port, "/holdfast/status")[1])["cluster"]
    request, crc = b"\x08" + varint(cluster_id) + b"\x10" + varint(member_id) + b"\x18" + varint(kind), 0xffffffff
    for byte in request:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82f63b78 * (crc & 1)
    return fetch(donor.peer_port, "/holdfast/repair", request + struct.pack("<Q", crc ^ 0xffffffff))


class Members(MonitorCase):
    def findings(self, member, user):
        return {each["id"]: each["severity"] for each in json.loads(ctl(member, f"--user={user}:pw", "doctor", "-w", "json").stdout)["findings"]}

    def test_repair_data_goes_only_to_another_member(self):
        cluster = self.new_cluster(2)
        donor, other = cluster.members
        audit = pathlib.Path(cluster.folder, "audit")
        donor.flags = [f"--audit-log={audit}"]
        cluster.start()
        self.enterContext(stand_in.etcd_learner(donor))
        for member_id in donor.id(), 0, 12345:
            for kind in 0, 1, 2, 3, 5:
                self.assertIn(b"only to the other members", request_repair(donor, member_id, kind)[1])
        self.assertEqual(request_repair(donor, other.id(), 1)[0], 200)
        donor.stop()
        lines = [line for line in audit_lines(audit) if line.get("method") == "/holdfast/repair"]
        self.assertEqual([line["event"] for line in lines], ["refusal"] * 15 + ["action"])
        self.assertEqual((lines[-1]["detail"], lines[-1]["member"]), ("snapshot", other.hex_id()))

    def test_the_tools_work_with_their_roles(self):
        member = self.new_cluster(2, "--bcrypt-cost=4").start().leader()
        for user in "monitor", "backup":
            for command in f"role add holdfast:{user}", f"user add {user}:pw", f"user grant-role {user} holdfast:{user}":
                member.etcdctl(*command.split())
        enable_auth(member)
        self.eventually(lambda: self.findings(member, "monitor"),
                        lambda found: found.get("not-examined") == "note" and "peer-port-open" in found)
        self.assertEqual(ctl(member, "--user=monitor:pw", "du").returncode, 0)
        self.assertEqual(ctl(member, "--user=backup:pw", "snapshot", "save", member.data_dir + ".db").returncode, 0)

    def test_a_single_member_needs_no_peer_port(self):
        member = self.single("--listen-peer-urls=none", "--bcrypt-cost=4")
        self.assertFalse(harness.listens(member.peer_port))
        self.assertIn("no peer port", post(member, "cluster/member/add", peerURLs=["http://127.0.0.1:1"])["message"])
        enable_auth(member)
        self.assertFalse([name for name in self.findings(member, "root") if name.startswith("peer-")])

    def test_users_from_before_auth_are_named(self):
        member = self.single("--bcrypt-cost=4")
        member.etcdctl("user", "add", "intruder:pw")
        password = pathlib.Path(member.data_dir + ".password")
        password.write_text("pw")
        self.assertIn('"intruder"', ctl(member, "auth", "enable", f"--root-password-file={password}").stderr)

    def test_no_client_is_served_before_auth_is_enabled(self):
        cluster = self.new_cluster(3)  # the default bcrypt cost widens any gap
        password = pathlib.Path(cluster.folder, "password")
        cluster.flags.append(f"--root-password-file={password}")
        first = cluster.members[0]
        for text in b"\n", b"x" * 73, b"\xff":
            password.write_bytes(text)
            self.assertIn(f"{password} must be", first.start_in_vain())
        self.assertIn("replaces all flags", first.start_in_vain("--config-file=/dev/null"))
        password.write_text("pw\n")

        def read(member):
            with contextlib.suppress(OSError, http.client.HTTPException):
                return post(member, "kv/range", key=KEY, serializable=True)
        port, = harness.free_ports(1)
        first.start(f"--listen-metrics-urls=http://127.0.0.1:{port}")

        def readiness():
            with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, 60)) as connection:
                connection.request("GET", "/readyz")
                return connection.getresponse().read().decode()
        self.eventually(readiness, lambda text: "auth isn't enabled yet" in str(text))
        for member in cluster.members[1:]:
            member.start()
        for member in cluster.members:
            self.assertIn("user name is empty", str(self.eventually(lambda: read(member), bool)))
        self.assertNotIn("root-password-differs", self.findings(first, "root"))

        password.write_text("other")
        first.stop()
        first.start()
        self.eventually(lambda: read(first), bool)
        self.eventually(lambda: self.findings(first, "root"), lambda ids: "root-password-differs" in ids)

    def test_the_password_file_replaces_a_root_from_before_auth(self):
        for user in ["root:intruder"], ["root", "--no-password"]:
            member = self.single("--bcrypt-cost=4")
            member.etcdctl("user", "add", *user)
            member.stop()
            password = pathlib.Path(member.data_dir + ".password")
            password.write_text("pw")
            member.start(f"--root-password-file={password}")
            self.eventually(lambda: ctl(member, "--user=root:pw", "auth", "status").stdout, lambda text: "true" in text)

    def test_a_revocation_is_audited_without_its_proposer(self):
        cluster = self.new_cluster(2, "--bcrypt-cost=4")
        proposer, other = cluster.members
        audit = pathlib.Path(cluster.folder, "audit")
        other.flags = [f"--audit-log={audit}.main", f"--audit-key-log={audit}"]
        self.assertIn("begins with a space", other.start_in_vain("--audit-write-prefixes=/a/, /alice/"))
        other.flags.append("--audit-write-prefixes=/alice/")
        cluster.start()
        post(proposer, "lease/grant", ID=LEASE, TTL=600)
        put(proposer, "/alice/k", lease=LEASE)
        enable_auth(proposer)
        ctl(proposer, "--user=alice:pw", "lease", "revoke", str(LEASE)).check_returncode()
        self.eventually(audit.read_text, re.compile('"user":"alice".*LeaseRevoke.*"/alice/k"').search)

    def test_the_proxy_names_no_prefix(self):
        cluster = self.new_cluster(1, "--traffic-metrics=always")
        rules = pathlib.Path(cluster.folder, "rules")
        rules.write_text("/tenant/ limit=1MB")
        port, = harness.free_ports(1)
        member = cluster.members[0].start(f"--prefix-quotas-file={rules}", f"--listen-metrics-urls=http://127.0.0.1:{port}").wait_ready()
        with urllib.request.urlopen(urllib.request.Request(f"http://127.0.0.1:{port}/metrics", headers={"holdfast-proxied": "true"})) as page:
            self.assertNotIn(b"/tenant/", page.read())
        proxy = Proxy(member.url)
        self.addCleanup(proxy.stop)
        self.assertIn(b"/tenant/", fetch(member.client_port, "/metrics")[1])
        page = fetch(proxy.wait_for("started gRPC proxy").client_port, "/metrics")[1]
        self.assertEqual((b"/tenant/" in page, b"holdfast_prefix_quota_used_bytes" in page), (False, True))

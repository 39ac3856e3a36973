"""The contents of the archives in released_data: released_data/make writes them, and released_data_test.py compares them.

Only etcd's API is used, so that each release can write and describe its data. To keep the old archives valid, describe()
must never change what it returns for the same data."""
import hashlib
import random

import rpc
from cluster_harness import Cluster, harness_wait
from rpc import grpc, pb

LONG_NAME = "long-" + "n" * 600  # LMDB's keys end at 511 bytes
PASSWORDS = {"root": "pw", "alice": "secret", LONG_NAME: "long"}


def cluster_of(server, size):
    """Returns a cluster whose peers use socket files in its directory, so that the stored peer URLs are valid anywhere."""
    cluster = Cluster(*[server] * size, flags=["--bcrypt-cost=4"], peer_scheme="unix")
    for number, member in enumerate(cluster.members, 1):
        member.prefix, member.peer_port = ["env", "-C", cluster.folder], number
    return cluster


class Session:
    """Like rpc.Client, but waits until the member serves, and is root once authentication is enabled."""

    def __init__(self, member):
        self.client, self.metadata = rpc.Client(f"{member.host}:{member.client_port}", **{"grpc.max_reconnect_backoff_ms": 200}), None
        self.hashes = {}  # of each revision that write() has created
        harness_wait(self.log_in, 120, member.log, member)

    def log_in(self):
        try:
            if self.client.AuthStatus().enabled:
                return self.authenticate()
            self.client.Range(key=b"k")
            return True
        except grpc.RpcError as error:
            return "user name is empty" in error.details() and self.authenticate()

    def authenticate(self):
        self.metadata = [("token", self.client.Authenticate(name="root", password=PASSWORDS["root"]).token)]
        return True

    def __getattr__(self, method):
        return lambda **fields: self.client.call(method, getattr(pb, rpc.REQUESTS[method])(**fields), 60, self.metadata)

    def write(self, method, **fields):
        revision = getattr(self, method)(**fields).header.revision
        self.hashes[revision] = self.HashKV().hash


def write_keys(session):
    for number in range(8):
        session.write("Put", key=b"history", value=b"%d" % number)
    session.write("Put", key=b"deleted early", value=b"gone")
    session.write("DeleteRange", key=b"deleted early")
    session.write("Put", key=b"large", value=random.Random(1).randbytes(6000) * 200)
    session.write("Put", key=b"long-" + b"k" * 3000, value=b"of a long key")
    session.write("Put", key=b"\0\xff binary", value=b"")
    session.write("Put", key=b"/registry/pods/default/pod", value=b"k8s\0" + b"terminationMessagePath /dev/termination-log " * 50)
    puts = [pb.RequestOp(request_put=pb.PutRequest(key=b"app/%03d" % number, value=b"%d " % number * 30)) for number in range(120)]
    session.write("Txn", success=puts)


def write_leases_and_compact(session):
    for lease in 0x11, 0x22, 0x33:
        session.LeaseGrant(ID=lease, TTL=10**9 + lease)
    session.write("Put", key=b"leased", value=b"stays", lease=0x11)
    session.write("Put", key=b"revoked", value=b"goes", lease=0x22)
    session.write("LeaseRevoke", ID=0x22)
    session.Compact(revision=6, physical=True)
    session.write("DeleteRange", key=b"app/100", range_end=b"app/110")
    session.write("Put", key=b"deleted early", value=b"back again")


def write_users(session):
    for role in "root", "app", LONG_NAME:
        session.RoleAdd(name=role)
    session.RoleGrantPermission(name="app", perm={"permType": "READ", "key": b"app/", "range_end": b"app0"})
    session.RoleGrantPermission(name=LONG_NAME, perm={"permType": "READWRITE", "key": b"history"})
    for (user, password), role in zip(PASSWORDS.items(), ["root", "app", LONG_NAME], strict=True):
        session.UserAdd(name=user, password=password)
        session.UserGrantRole(user=user, role=role)
    session.AuthEnable()
    session.authenticate()
    session.write("Put", key=b"last", value=b"probably only in the WAL")


STAGES = write_keys, write_leases_and_compact, write_users  # each ends with a new revision


def digest(messages):
    return hashlib.sha256(b"".join(each.SerializeToString(deterministic=True) for each in messages)).hexdigest()


def keys_at(session, revision):
    try:
        found = session.Range(key=b"\0", range_end=b"\0", revision=revision).kvs
    except grpc.RpcError as error:
        return error.details()
    return f"{len(found)} keys, {digest(found)}"


def describe(session):
    """Returns all that a client can read, except the members, as JSON data."""
    revision = session.Range(key=b"k").header.revision
    leases = [session.LeaseTimeToLive(ID=each.ID, keys=True) for each in session.LeaseLeases().leases]
    return {
        "revisions": [keys_at(session, each) for each in range(1, revision + 1)],
        "hash": session.HashKV().hash,
        "leases": sorted([each.ID, each.grantedTTL, sorted(key.hex() for key in each.keys)] for each in leases),
        "users": {user: list(session.UserGet(name=user).roles) for user in session.UserList().users},
        "roles": {role: digest(session.RoleGet(role=role).perm) for role in session.RoleList().roles},
        "auth": [session.AuthStatus().enabled, session.AuthStatus().authRevision],
    }


def describe_members(session):
    found = session.MemberList()
    return [found.header.cluster_id, sorted([each.ID, each.name, list(each.peerURLs)] for each in found.members)]

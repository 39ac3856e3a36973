"""Runs each row of "Wrong results that Holdfast doesn't copy" in docs/differences.md on Holdfast and on etcd 3.7.
KV-07 KV-11 RS-02 TXN-04 TXN-06 MNT-01 MNT-07 AUT-12 AUT-15 KV-30"""
import contextlib
import pathlib
import re

import pytest

import harness
import rpc
from cluster_harness import Cluster, Member

pytestmark = pytest.mark.skipif(not (rpc.available and harness.ETCD_37), reason=harness.NO_ETCD)
CASES = {}


def row(name, etcd, holdfast):
    def add(function):
        CASES[name] = function, etcd, holdfast
    return add


def outcome(call, **fields):
    try:
        call(**fields)
    except rpc.grpc.RpcError as error:
        return error.code().name
    return "OK"


def put(key):
    return {"request_put": {"key": key}}


def clear(key):
    return {"request_delete_range": {"key": key, "range_end": b"\0"}}


@row("KV-07", etcd=[0, 0, 0], holdfast=[7, 7, 0])
def _(client):
    client.LeaseGrant(ID=7, TTL=600)
    revision = client.Put(key=b"leased", lease=7).header.revision
    leases = [client.Range(key=b"leased", keys_only=True).kvs[0].lease]
    client.Put(key=b"leased")
    return leases + [client.Range(key=b"leased", range_end=b"leasee", keys_only=True, revision=at).kvs[0].lease for at in (revision, 0)]


@row("KV-11", etcd=b"sorted/b", holdfast=b"sorted/c")
def _(client):
    for name in b"c", b"b", b"a":
        client.Put(key=b"sorted/" + name)
    return client.Range(key=b"sorted/", range_end=b"sorted0", sort_target="MOD", limit=1).kvs[0].key


@row("RS-02", etcd="OK", holdfast="UNIMPLEMENTED")
def _(client):
    return outcome(client.first, path="/etcdserverpb.KV/RangeStream", request=rpc.pb.RangeRequest(key=b"k", sort_target="MOD"),
                   response=rpc.pb.RangeStreamResponse)


@row("TXN-04", etcd=["OK", "OK", "OK"], holdfast=["INVALID_ARGUMENT", "INVALID_ARGUMENT", "OK"])
def _(client):
    siblings = [{"request_txn": {"success": [each]}} for each in (put(b"z"), {"request_delete_range": {"key": b"z"}})]
    return [outcome(client.Txn, success=each) for each in (siblings, [put(b"z"), clear(b"y")], [clear(b"y"), put(b"z")])]


@row("TXN-06", etcd=["OK", "OK"], holdfast=["INVALID_ARGUMENT", "INVALID_ARGUMENT"])
def _(client):
    return [outcome(client.Txn, compare=[{"key": b"k", **each}]) for each in ({"result": 9}, {"mod_revision": 5})]


@row("MNT-01", etcd="OK", holdfast="INVALID_ARGUMENT")
def _(client):
    return outcome(client.Alarm, action="GET", alarm=77)


@row("MNT-07", etcd=True, holdfast=False)
def _(client):
    client.Put(key=b"k")
    client.Compact(revision=client.Put(key=b"k").header.revision, physical=True)
    revision = client.DeleteRange(key=b"\0", range_end=b"\0").header.revision
    before = client.HashKV(revision=revision)
    client.Compact(revision=revision, physical=True)
    after = client.HashKV(revision=revision)
    return before.compact_revision == after.compact_revision and before.hash != after.hash


def test_the_first_hash_of_a_store_without_keys_is_etcds():
    for binary in harness.ETCD_37, harness.HOLDFAST:
        with contextlib.closing(harness.Server(binary).start()) as server, contextlib.closing(rpc.Client(server.url[7:])) as client:
            client.Put(key=b"k")
            revision = client.DeleteRange(key=b"k").header.revision
            before = client.HashKV(revision=revision)
            client.Compact(revision=revision, physical=True)
            after = client.HashKV(revision=revision)
            assert (after.hash, after.compact_revision) == (before.hash, before.compact_revision)


@row("AUT-12", etcd="OK", holdfast="FAILED_PRECONDITION")
def _(client):
    client.UserAdd(name="certified", options={"no_password": True})
    return outcome(client.UserChangePassword, name="certified", password="pw")


@row("AUT-15", etcd=["OK", "OK", "OK", "OK", "OK"], holdfast=["OK", "OK", "OK", "OK", "FAILED_PRECONDITION"])
def _(client):
    client.RoleAdd(name="app")
    grants = ("READWRITE", b""), ("READWRITE", b"/b"), ("READWRITE", b"/b"), ("READ", b""), ("READ", b"/b")
    return [outcome(client.RoleGrantPermission, name="app", perm={"permType": kind, "key": b"/a", "range_end": end})
            for kind, end in grants]


@pytest.fixture(scope="module")
def clients():
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(contextlib.closing(harness.Server(binary, "--bcrypt-cost=4"))).start()
                   for binary in (harness.ETCD_37, harness.HOLDFAST)]
        yield [stack.enter_context(contextlib.closing(rpc.Client(server.url.removeprefix("http://")))) for server in servers]


@pytest.mark.parametrize("name", CASES)
def test_row(name, clients):
    function, *expected = CASES[name]
    assert [function(client) for client in clients] == expected


def test_the_manual_has_the_same_rows():
    page = (pathlib.Path(__file__).parents[2] / "docs/differences.md").read_text()
    table = page.partition("## Wrong results that Holdfast doesn't copy")[2].partition("\n#")[0]
    assert re.findall(r"\[([A-Z]+-\d+)\]\(behaviour/", table) == list(CASES)


def test_no_compaction_makes_an_etcd_member_lose_a_key():
    with contextlib.closing(Cluster(harness.HOLDFAST, harness.ETCD_37)) as cluster:
        ours, etcd = cluster.start().members
        with contextlib.closing(rpc.Client(f"{ours.host}:{ours.client_port}")) as client:
            client.Put(key=b"k")
            revision = client.Txn(success=[clear(b"a"), {"request_put": {"key": b"k", "value": b"new"}}]).header.revision
            assert outcome(client.Compact, revision=revision) == "FAILED_PRECONDITION"
            client.Compact(revision=client.Put(key=b"other").header.revision, physical=True)
        assert etcd.get("k") == "new"


@pytest.mark.parametrize("flags", [[], ["--compaction-batch-limit=1", "--compaction-sleep-interval=1h"]], ids=["finished", "pending"])
def test_an_etcd_member_that_joins_later_replays_no_compaction(flags):
    with contextlib.closing(Cluster(harness.HOLDFAST, flags=flags)) as cluster:
        ours, = cluster.start().members
        with contextlib.closing(rpc.Client(f"{ours.host}:{ours.client_port}")) as client:
            for key in b"0", b"k":
                client.Put(key=key)
            revision = client.Txn(success=[clear(b"a"), {"request_put": {"key": b"k", "value": b"new"}}]).header.revision
            client.Compact(revision=revision)
            etcd = Member(cluster, "late", harness.ETCD_37)
            client.MemberAdd(peerURLs=[etcd.peer_url])
            cluster.members.append(etcd)
            etcd.start(state="existing").wait_until_said("ready to serve client requests")
        assert etcd.has_said("restored mvcc store")
        assert etcd.get("k", "--consistency=s") == "new"
        assert etcd.hash_kv() == ours.hash_kv()

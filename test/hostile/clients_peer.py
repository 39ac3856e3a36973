"""Hostile clients of the peer port."""
import json
import urllib.request

from clients_http1 import HEADERS, endless
from defences import closes_for_memory, logs, sees
from frame import TIMEOUT, hostile
from stand_in import etcd_learner, remove

POST = b"POST /raft HTTP/1.1\r\nHost: x\r\n"


def introduce(target):
    """Returns the member's ID, and the begin of a POST whose body it reads."""
    with urllib.request.urlopen(f"http://127.0.0.1:{target.server.peer_port}/members", timeout=TIMEOUT) as response:
        fields = ("X-Server-From: 1234\r\nX-Server-Version: 3.7.0\r\nX-Min-Cluster-Version: 3.0.0\r\n"
                  f"X-Etcd-Cluster-ID: {response.headers['X-Etcd-Cluster-ID']}\r\n")
        return json.load(response)[0]["id"], POST + fields.encode()


@hostile(sees("HTTP 413"), megabytes=1200)
def peer_bodies(target):
    "Messages of 1 GB to the peer port, from many connections."
    _, head = introduce(target)
    while not target.over():
        target.connect(head + b"Content-Length: 1073741824\r\n\r\n", peer=True).send(b"\x0a" * 10_000_000)


@hostile(sees("HTTP 204"), sees("HTTP 400"))
def peer_chunk_extension(target):
    "A chunk extension that never ends, on the peer port."
    member, head = introduce(target)
    message = proposal(member, b"")
    with etcd_learner(target.server) as learner:
        endless(target, head + b"Transfer-Encoding: chunked\r\n\r\n%x;" % len(message), b"x", b"\r\n" + message + b"\r\n0\r\n\r\n", peer=True)
        remove(target.server, learner)


@hostile(closes_for_memory("peer"), megabytes=1200)
def peer_headers(target):
    "Up to 300 unfinished header sections of 1 MB on the peer port."
    for _ in range(300):
        if target.over():
            return
        target.connect(POST, peer=True).send(HEADERS * 9)


@hostile(sees("HTTP 200"), sees("blocked"))
def peer_pipelined_requests(target):
    "Requests to the peer port whose responses nobody reads."
    target.connect(peer=True).flood(b"GET /members HTTP/1.1\r\nHost: x\r\n\r\n" * 1000)


def proposal(member, entry):
    """A MsgProp from an unknown member, with one raftpb.Entry."""
    return (b"\x08\x02\x10" + varint(member) + b"\x18" + varint(0x1234) + b"\x20\x00\x28\x00\x30\x00\x3a" +
            varint(len(entry)) + entry + b"\x40\x00\x50\x00\x58\x00")


def proposals(target, *entries):
    """A POST with one MsgProp for each raftpb.Entry."""
    member, head = introduce(target)
    for entry in entries:
        message = proposal(member, entry)
        yield head + b"Content-Length: %d\r\n\r\n" % len(message) + message


def varint(number):
    out = bytearray()
    while number > 0x7f:
        out.append(number & 0x7f | 0x80)
        number >>= 7
    return bytes(out + bytes([number]))


def raft_entry(kind, data):
    return b"\x08" + varint(kind) + b"\x10\x00\x18\x00\x22" + varint(len(data)) + data


@hostile(sees("HTTP 204"), logs("rejected a forwarded proposal"))
def peer_invalid_proposals(target):
    "Proposals that can't be applied: garbage, an unknown command, a cluster version of the future, a bad conf change."
    version = b"\xa2\x51\x08\x0a\x06" + b"99.0.0" + b"\xa2\x06\x02\x08\x07"
    requests = list(proposals(target, raft_entry(0, b"\xff" * 10), raft_entry(0, b"\xa2\x06\x02\x08\x07"),
                              raft_entry(0, version), raft_entry(1, b"\xff" * 10), raft_entry(2, b"")))
    with etcd_learner(target.server) as learner:
        target.connect(peer=True).flood(b"".join(requests))
        remove(target.server, learner)

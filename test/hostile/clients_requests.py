"""Hostile clients whose requests are small and valid, but cost the member much."""
import base64
import json
import time
import urllib.request

from clients_http2 import DATA, END_HEADERS, END_STREAM, HEADERS, OPEN, frame, message, request
from defences import Condition, counts, sees
from frame import TIMEOUT, hostile

EVERYTHING = b"d/", b"d0"  # begin and end of the keys that fill() puts
NOT_EQUAL, VALUE, DESCEND = 3, 3, 2
UNPARSED = "grpc: error unmarshalling request: proto: cannot parse invalid wire-format data"


def varint(value):
    out = b""
    while value >= 128:
        out += bytes([value % 128 + 128])
        value //= 128
    return out + bytes([value])


def field(number, value):
    """A field of a protobuf message."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def calls(path, payload, streams):
    """The frames of one call on each of the streams."""
    return b"".join(frame(HEADERS, END_HEADERS, stream, request(path)) + frame(DATA, END_STREAM, stream, message(payload))
                    for stream in streams)


def txn(*operations):
    return b"".join(field(2, operation) for operation in operations)


def fill(target):
    """Puts 5,000 keys, 100 in each transaction."""
    def text(data):
        return base64.b64encode(data).decode()
    for first in range(0, 5000, 100):
        puts = [{"request_put": {"key": text(b"d/%06d" % key), "value": text(b"v" * 100)}}
                for key in range(first, first + 100)]
        body = json.dumps({"success": puts}).encode()
        urllib.request.urlopen(target.server.url + "/v3/kv/txn", body, TIMEOUT).close()
    target.start_clock()


def small_read(stream):
    """A call that overtakes the costly ones before it, if they leave the I/O thread."""
    return calls(b"/etcdserverpb.KV/Range", field(1, b"x"), [stream])


def hashes_are_shared(target):
    started = target.growth('grpc_server_started_total{grpc_method="Hash",')
    return started >= 300 and target.growth("etcd_mvcc_hash_duration_seconds_count") < started / 2


@hostile(sees("gRPC etcdserver: too many requests", 600 - 64), megabytes=160)
def unread_snapshots(target):
    "600 snapshots that nobody reads."
    for _ in range(6):
        s = target.connect(OPEN)
        s.send(calls(b"/etcdserverpb.Maintenance/Snapshot", b"", range(1, 200, 2)))


@hostile(Condition("calls share their runs", hashes_are_shared))
def abandoned_maintenance(target):
    "Hundreds of maintenance calls, by clients that leave at once."
    while not target.over():
        for method in b"Defragment", b"Hash", b"HashKV":
            s = target.connect(OPEN)
            s.send(calls(b"/etcdserverpb.Maintenance/" + method, b"", range(1, 200, 2)))
            time.sleep(0.05)
            s.close()


@hostile(sees("overtaken"))
def compares_of_everything(target):
    "Read-only transactions of 2.4 KB that compare the value of every key 128 times."
    fill(target)
    begin, end = EVERYTHING
    compare = field(1, NOT_EQUAL) + field(2, VALUE) + field(3, begin) + field(7, b"no") + field(64, end)
    payload = field(1, compare) * 128 + txn(field(1, field(1, b"x") + field(7, 1)))
    while not target.over():
        s = target.connect(OPEN)
        s.send(calls(b"/etcdserverpb.KV/Txn", payload, range(1, 40, 2)) + small_read(41))
        time.sleep(0.2)


@hostile(sees("overtaken"))
def sorted_reads(target):
    "Ranges over everything, sorted by value, that return one key."
    fill(target)
    begin, end = EVERYTHING
    payload = field(1, begin) + field(2, end) + field(3, 1) + field(5, DESCEND) + field(6, 4)
    for _ in range(10):
        s = target.connect(OPEN)
        s.send(calls(b"/etcdserverpb.KV/Range", payload, range(1, 400, 2)) + small_read(401))


@hostile(sees("HTTP 200", 4), sees("bytes received", 65535))
def unread_lists(target):
    "Transactions that read everything 128 times, 80 MB each, and whose responses nobody reads."
    fill(target)
    begin, end = EVERYTHING
    payload = txn(field(1, field(1, begin) + field(2, end))) * 128
    target.connect(OPEN).send(calls(b"/etcdserverpb.KV/Txn", payload, range(1, 8, 2)))


@hostile(counts("etcd_debugging_mvcc_slow_watcher_total", 10_000))
def watchers_of_everything(target):
    "20,000 watchers of all keys, and one request that deletes 5,000 keys."
    fill(target)
    everything = field(1, EVERYTHING[0]) + field(2, EVERYTHING[1])
    s = target.connect(OPEN)
    for stream in range(1, 80, 2):
        s.send(frame(HEADERS, END_HEADERS, stream, request(b"/etcdserverpb.Watch/Watch")) +
               frame(DATA, 0, stream, message(field(1, everything)) * 500))
    s.send(calls(b"/etcdserverpb.KV/DeleteRange", everything, [81]))


@hostile(sees("gRPC " + UNPARSED), megabytes=1200)
def deep_transactions(target):
    "Transactions that are nested 4,990 times around a value of 900 KB."
    value = txn(field(2, field(1, b"k") + field(2, b"v" * 900_000)))
    head = b""
    for tag in [b"\x22", b"\x12"] * 4990:
        head = tag + varint(len(head) + len(value)) + head
    body = message(head + value)
    call = frame(HEADERS, END_HEADERS, 1, request(b"/etcdserverpb.KV/Txn")) + b"".join(
        frame(DATA, 0, 1, body[at:at + 16000]) for at in range(0, len(body), 16000))
    while not target.over():
        target.connect(OPEN, call)

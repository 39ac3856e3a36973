"""Hostile clients over HTTP/2, with and without gRPC."""
import gzip
import itertools
import struct
import time

from defences import acts, closes_for_memory, counts, sees
from frame import hostile

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, WINDOW_UPDATE, CONTINUATION = 0, 1, 3, 4, 6, 8, 9
ACK = END_STREAM = 1
END_HEADERS = 4


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def integer(value, bits):
    """An integer of HPACK."""
    limit = (1 << bits) - 1
    if value < limit:
        return bytes([value])
    out, value = bytes([limit]), value - limit
    while value >= 128:
        out += bytes([value % 128 + 128])
        value //= 128
    return out + bytes([value])


def literal(name, value, first=b"\0"):
    return first + integer(len(name), 7) + name + integer(len(value), 7) + value


def request(path, content_type=b"application/grpc"):
    return (b"\x83\x86" + literal(b":path", path) + literal(b":authority", b"a") + literal(b"te", b"trailers") +
            literal(b"content-type", content_type))


def message(payload, compressed=False):
    return bytes([compressed]) + struct.pack(">I", len(payload)) + payload


RANGE = request(b"/etcdserverpb.KV/Range")
OPEN = PREFACE + frame(SETTINGS, 0, 0) + frame(SETTINGS, ACK, 0)  # the server's settings allow larger windows
# With windows of 1 GiB for the connection and for each stream.
OPEN_AND_READ = OPEN + frame(WINDOW_UPDATE, 0, 0, b"\x40\0\0\0") + frame(SETTINGS, 0, 0, b"\0\4\x40\0\0\0")
WATCH_REQUESTS = 'grpc_server_msg_received_total{grpc_method="Watch"'


@hostile(sees("HTTP 200", 20), sees("GOAWAY PROTOCOL_ERROR"), megabytes=300)
def unread_answers(target):
    "Range calls whose responses, of 1.4 MB each, nobody reads; more than the 65,536 streams a connection may have."
    s = target.connect(OPEN)
    for stream in range(1, 1 << 20, 2):
        if target.over() or not s.send(frame(HEADERS, END_HEADERS, stream, RANGE) +
                                       frame(DATA, END_STREAM, stream, message(b"\x0a\x0agrpc-large"))):
            return


# If it sends faster than the member responds, up to 65,536 streams of 2 KiB are open.
@hostile(sees("gRPC OK", 4000), megabytes=200)
def thousands_of_calls(target):
    "Range calls, thousands in each packet, whose responses are read."
    while not target.over():
        s = target.connect(OPEN_AND_READ)
        for first in range(1, 1 << 20, 4000):
            if target.over() or not s.send(b"".join(
                    frame(HEADERS, END_HEADERS, i, RANGE) + frame(DATA, END_STREAM, i, message(b"\x0a\x04grpc\x38\x01"))
                    for i in range(first, first + 4000, 2))):
                break
            s.skim()


@hostile(sees("gRPC OK", 200))
def gzip_bombs(target):
    "Calls of 2 KB that become 1.5 MB."
    bomb = message(gzip.compress(b"\x0a\xc0\xc6\x5b" + b"x" * 1_500_000), compressed=True)
    head = RANGE + literal(b"grpc-encoding", b"gzip")
    while not target.over():
        s = target.connect(OPEN_AND_READ)
        for stream in range(1, 1 << 20, 2):
            if target.over() or not s.send(frame(HEADERS, END_HEADERS, stream, head) +
                                           frame(DATA, END_STREAM, stream, bomb)):
                break
            s.skim()


@hostile(counts(WATCH_REQUESTS, 300))
def idle_after_large_requests(target):
    "Streams that stay open after a request of 1.5 MB, and the first byte of the next."
    padded = message(gzip.compress(b"\x1a\x00\x7a\xc0\xc6\x5b" + b"x" * 1_500_000), compressed=True)
    head = request(b"/etcdserverpb.Watch/Watch") + literal(b"grpc-encoding", b"gzip")
    s = target.connect(OPEN_AND_READ)
    for stream in range(1, 1000, 2):
        s.send(frame(HEADERS, END_HEADERS, stream, head) + frame(DATA, 0, stream, padded + b"\0"))


@hostile(sees("HTTP 200", 20), megabytes=250)
def nearly_read_answers(target):
    "Range calls whose responses, of 400 KB each, are read except for the last bytes."
    target.put(b"grpc-medium", b"v" * 400_000)
    s = target.connect(OPEN_AND_READ, frame(SETTINGS, 0, 0, b"\0\4" + struct.pack(">I", 399_000)))
    for stream in range(1, 2000, 2):
        s.send(frame(HEADERS, END_HEADERS, stream, RANGE) + frame(DATA, END_STREAM, stream, message(b"\x0a\x0bgrpc-medium")))
        time.sleep(0.001)
        s.skim()
    while not target.over():
        s.skim()
        time.sleep(0.005)


@hostile(sees("bytes sent", 400 << 20), megabytes=300)
def cancelled_held_reads(target):
    "Range calls of 1 MB that are held back behind unread responses, and then cancelled."
    target.put(b"grpc-medium", b"v" * 400_000)
    large = message(b"\x0a\x0bgrpc-medium")
    padded = message(large[5:] + b"\x7a\xc0\x84\x3d" + b"x" * 1_000_000)
    s = target.connect(OPEN)
    for stream in range(1, 800, 2):
        s.send(frame(HEADERS, END_HEADERS, stream, RANGE) + frame(DATA, END_STREAM, stream, large))
    for stream in range(801, 1 << 20, 2):
        parts = [frame(DATA, 0, stream, padded[at:at + 16000]) for at in range(0, len(padded), 16000)]
        if target.over() or not s.send(frame(HEADERS, END_HEADERS, stream, RANGE) + b"".join(parts)):
            return
        time.sleep(0.005)
        s.send(frame(RST_STREAM, 0, stream, b"\0\0\0\x08"))
        s.skim()


@hostile(counts("etcd_debugging_mvcc_watcher_total", 20_000), counts(WATCH_REQUESTS, 25_000))
def progress_requests(target):
    "Requests for the progress of a stream with 20,000 watchers."
    create, progress = message(b"\x0a\x03\x0a\x01k") * 1000, message(b"\x1a\x00") * 1000
    s = target.connect(OPEN_AND_READ, frame(HEADERS, END_HEADERS, 1, request(b"/etcdserverpb.Watch/Watch")))
    sent = 0
    for requests in itertools.chain([create] * 20, itertools.repeat(progress)):
        sent += len(requests)
        while sent > s.events.window(1) and not target.over():  # the member resets a stream that exceeds its window
            time.sleep(0.005)
            s.decode()
        if target.over() or not s.send(frame(DATA, 0, 1, requests)):
            return
        s.skim()


@hostile(sees("gRPC grpc: too many unfinished messages on one connection"), megabytes=1200)
def unfinished_messages(target):
    "Many messages of 1 MB whose last byte is missing."
    while not target.over():
        s = target.connect(OPEN)
        for stream in range(1, 160, 2):
            if not s.send(frame(HEADERS, END_HEADERS, stream, RANGE) +
                          frame(DATA, 0, stream, b"\0\0\x10\0\0" + b"x" * 16000) +
                          frame(DATA, 0, stream, b"x" * 16000) * 64):
                break


@hostile(sees("RST_STREAM REFUSED_STREAM"), megabytes=150)
def header_lists(target):
    "Header lists of 60 KB that take a few bytes on the wire, on streams that stay open."
    big = literal(b"x", b"v" * 3900, first=b"\x40")  # entry 62 of the dynamic table
    s = target.connect(OPEN, frame(HEADERS, END_HEADERS, 1, request(b"/etcdserverpb.Watch/Watch") + big))
    for stream in range(3, 1 << 17, 2):
        if target.over() or not s.send(
                frame(HEADERS, END_HEADERS, stream, request(b"/etcdserverpb.Watch/Watch") + b"\xbe" * 14)):
            return


@hostile(closes_for_memory("client"), megabytes=1200)
def unread_refusals(target):
    "Calls of a method with a long name, which the error repeats. Once they have filled the socket, they are cancelled."
    rest = literal(b":authority", b"a") + literal(b"content-type", b"application/grpc")
    first = b"\x83\x86" + literal(b":path", b"/" + b"\xff" * 3900, first=b"\x40") + rest  # entry 62 of the dynamic table
    calls = b"".join(frame(HEADERS, END_HEADERS | END_STREAM, stream, b"\x83\x86\xbe" + rest) +
                     (frame(RST_STREAM, 0, stream, b"\0\0\0\x08") if stream > 4000 else b"") for stream in range(3, 200_000, 2))
    while not target.over():
        s = target.connect(OPEN, frame(HEADERS, END_HEADERS | END_STREAM, 1, first))
        s.decoded = True  # so that nobody reads
        s.send(calls)


@hostile(sees("bytes sent", 20 << 20), sees("PING"))
def small_frames(target):
    "Frames of one byte of data."
    while not target.over():
        s = target.connect(OPEN, frame(HEADERS, END_HEADERS, 1, RANGE), frame(DATA, 0, 1, b"\0\0\x10\0\0"))
        s.send(frame(DATA, 0, 1, b"x") * 10_000 + frame(PING, 0, 0, bytes(8)))  # the response shows they were read
        s.flood(frame(DATA, 0, 1, b"x") * 10_000)


@hostile(sees("bytes sent", 20 << 20), sees("PING"))
def window_updates(target):
    "Frames that need no response."
    frames = frame(WINDOW_UPDATE, 0, 0, b"\0\0\0\1") * 10_000
    while not target.over():
        target.connect(OPEN, frames, frame(PING, 0, 0, bytes(8))).flood(frames)  # the response shows they were read


@hostile(acts("limit-cancelled-calls"))
def resets(target):
    "Calls that are cancelled at once."
    while not target.over():
        s = target.connect(OPEN)
        for first in range(1, 100_000, 200):
            if target.over() or not s.send(b"".join(
                    frame(HEADERS, END_HEADERS, i, RANGE) + frame(RST_STREAM, 0, i, b"\0\0\0\x08")
                    for i in range(first, first + 200, 2))):
                break


@hostile(sees("HTTP 503"), megabytes=1200)
def json_bodies(target):
    "JSON bodies over HTTP/2 that never end, on many streams."
    head = request(b"/v3/kv/put", b"application/json")
    while not target.over():
        s = target.connect(OPEN, tls="h2")
        for stream in range(1, 200, 2):
            if target.over() or not s.send(frame(HEADERS, END_HEADERS, stream, head) +
                                           frame(DATA, 0, stream, b" " * 16000) * 60):
                break

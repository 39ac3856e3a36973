"""Hostile clients over HTTP/1.1."""
import base64
import json

from defences import closes_for_memory, sees
from frame import hostile

POST = b"POST /v3/kv/range HTTP/1.1\r\nHost: x\r\n"
CHUNKED = POST + b"Transfer-Encoding: chunked\r\n\r\n"
CHUNK_AND_LAST = b'{"key":"YQ=="}\r\n0\r\n'  # the first has 0xe bytes
HEADER = b"X-Y: zzzzzzzzzzzzzzzz\r\n"
HEADERS = HEADER * 5000


def endless(target, begin, piece, end, peer=False):
    """Repeats the piece for ever. Also sends the request with one piece, to show that only its length is wrong."""
    target.connect(begin + piece + end, peer=peer)
    target.connect(begin, peer=peer).flood(piece * (100_000 // len(piece)))


@hostile(sees("HTTP 200"), sees("HTTP 400"))
def chunk_extension(target):
    "A chunk extension that never ends."
    endless(target, CHUNKED + b"e;", b"x", b"\r\n" + CHUNK_AND_LAST + b"\r\n")


@hostile(sees("HTTP 200"), sees("HTTP 400"))
def chunk_size_zeros(target):
    "A chunk size with ever more leading zeros."
    endless(target, CHUNKED, b"0", b"e\r\n" + CHUNK_AND_LAST + b"\r\n")


@hostile(sees("HTTP 200"), sees("HTTP 400"))
def trailers(target):
    "Trailers without end."
    endless(target, CHUNKED + b"e\r\n" + CHUNK_AND_LAST, HEADER, b"\r\n")


@hostile(sees("HTTP 431"))
def headers(target):
    "Header sections without end, on many connections."
    while not target.over():
        target.connect(POST).flood(HEADERS)


@hostile(sees("bytes received", 150 << 20))
def idle_after_large_responses(target):
    "Connections that stay open after they have read a response of 670 KB."
    target.put(b"http-medium", b"v" * 500_000)
    body = json.dumps({"key": base64.b64encode(b"http-medium").decode()}).encode()
    for _ in range(250):
        s = target.connect(POST + b"Content-Length: %d\r\n\r\n" % len(body) + body)
        while len(s.received) < 666_000 and not target.over():
            s.skim()


@hostile(sees("blocked"))
def empty_messages(target):
    "Empty requests in a stream whose responses nobody reads."
    piece = b"%x\r\n" % 100_000 + b"{}" * 50_000 + b"\r\n"
    target.connect(CHUNKED.replace(b"kv/range", b"lease/keepalive")).flood(piece)


@hostile(closes_for_memory("client"), megabytes=1200)
def unfinished_headers(target):
    "Up to 300 header sections of 1 MB that aren't finished."
    for _ in range(300):
        if target.over():
            return
        target.connect(POST).send(HEADERS * 9)


@hostile(sees("HTTP 413"))
def one_byte_chunks(target):
    "Bodies in chunks of one byte."
    while not target.over():
        target.connect(CHUNKED).flood(b"1\r\n \r\n" * 20_000)


@hostile(sees("HTTP 200"), sees("blocked"))
def pipelined_requests(target):
    "Requests whose responses, of 1.4 MB each, nobody reads."
    body = json.dumps({"key": base64.b64encode(b"grpc-large").decode()}).encode()
    request = POST + b"Content-Length: %d\r\n\r\n" % len(body) + body
    target.connect().flood(request * 1000)

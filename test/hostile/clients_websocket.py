"""Hostile clients over websockets."""
from defences import sees
from frame import hostile

OPEN = (b"GET /v3/watch HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        b"Sec-WebSocket-Key: MDAwMDAwMDAwMDAwMDAwMA==\r\n\r\n")


def frame(opcode, payload):
    return bytes([0x80 | opcode, 0x80 | len(payload)]) + b"\0\0\0\0" + payload


@hostile(sees("HTTP 101"), sees("blocked"))
def unread_pongs(target):
    "Pings whose pongs nobody reads."
    target.connect(OPEN).flood(frame(9, b"p" * 125) * 1000)


@hostile(sees("HTTP 101"), sees("bytes received", 1 << 20))
def empty_pings(target):
    "Pings without data, as many as possible; the pongs are read."
    s = target.connect(OPEN)
    while not target.over() and s.send(frame(9, b"") * 1000):
        s.skim()

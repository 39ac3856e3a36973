"""Hostile clients over TLS."""
from defences import logs, sees
from frame import hostile


@hostile(sees("connections", 200))
def handshakes(target):
    "TLS handshakes, as many as possible."
    while not target.over():
        target.connect(tls=True).close()


@hostile(logs("i/o timeout"))
def unfinished_handshakes(target):
    "Connections that send the begin of a ClientHello."
    for _ in range(300):
        if target.over():
            return
        target.connect(b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", tls="raw")

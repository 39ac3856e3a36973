"""Runs honest clients beside hostile ones and compares memory and latencies.

A hostile client is a function with the decorator @hostile, in one of the modules that clients.py imports. It gets a
Target, attacks until target.over() is true, and may leave connections open: the frame closes them. Example:

    @hostile
    def silent_connections(target):
        "Connections that send nothing."
        while not target.over():
            target.connect()

Hostile clients use other loopback addresses than the honest ones, which are a process of their own (honest.py)."""
import itertools
import json
import os
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "e2e"))
import harness  # noqa: E402
from free_ports import free_ports  # noqa: E402

HOSTILE = []  # all hostile clients, in the order of their definition


def hostile(function):
    HOSTILE.append(function)
    return function


class Target:
    """The attacked member, as a hostile client sees it."""

    def __init__(self, server, address, seconds):
        self.server, self.address = server, address
        self.end = time.monotonic() + seconds
        self.sockets = []
        self.closed = False

    def over(self):
        return time.monotonic() >= self.end

    def connect(self, *first, peer=False, tls=False):
        """Opens a connection to the client port (the peer port, the TLS client port) and sends the given bytes."""
        port = self.server.peer_port if peer else self.server.tls_port if tls else self.server.client_port
        s = socket.create_connection(("127.0.0.1", port), timeout=1, source_address=(self.address, 0))
        if tls and tls != "raw":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            if tls == "h2":
                context.set_alpn_protocols(["h2"])
            s = context.wrap_socket(s)
        self.sockets.append(s)
        if first:
            self.send(s, b"".join(first))
        return s

    def send(self, s, data):
        """Returns False if the server closed the connection or doesn't read any more."""
        try:
            s.sendall(data)
            return True
        except OSError:
            return False

    def skim(self, s):
        """Reads and drops what has arrived."""
        patience = s.gettimeout()
        s.setblocking(False)
        try:
            while s.recv(1 << 20):
                pass
        except OSError:
            pass
        s.settimeout(patience)

    def flood(self, s, data):
        """Sends the same bytes again and again. Returns when the server has closed the connection or the time is over;
        while the server doesn't read, it waits."""
        rest = memoryview(data)
        while not self.over():
            try:
                rest = rest[s.send(rest):] or memoryview(data)
            except (TimeoutError, ssl.SSLWantWriteError):
                continue
            except OSError:
                return

    def wait(self):
        """Keeps the connections open until the time is over."""
        while not self.over():
            time.sleep(0.05)

    def close(self):
        self.closed = True
        for s in self.sockets:
            s.close()


def start(binary, *flags):
    """Starts a member with few entries in memory, so that only clients change what it occupies. It also serves TLS, with
    a certificate that it creates."""
    server = harness.Server(binary, "--auto-tls", "--snapshot-count", "100", "--snapshot-catchup-entries", "10", *flags)
    server.tls_port, = free_ports(1)
    server.listen_urls = f"{server.url},https://127.0.0.1:{server.tls_port}"
    return server.start()


class Honest:
    """The honest clients of a server. Use as a context; `report` has their errors and latencies afterwards."""

    def __init__(self, server):
        self.server = server
        self.report = {}

    def __enter__(self):
        self.out = tempfile.TemporaryFile("w+")
        self.process = subprocess.Popen(
            [sys.executable, os.path.join(os.path.dirname(os.path.abspath(__file__)), "honest.py"),
             str(self.server.client_port)], stdin=subprocess.PIPE, stdout=self.out)
        return self

    def __exit__(self, *_):
        self.process.stdin.close()  # ends it
        self.process.wait(120)
        self.out.seek(0)
        self.report = json.loads(self.out.read() or '{"errors": ["the honest clients have failed"]}')
        self.out.close()


def steady(server, patience=20):
    """Waits until the honest clients don't make the member's memory grow any more. Returns the largest amount."""
    end = time.monotonic() + patience
    most = grown = 0
    while time.monotonic() < min(end, grown + 2 if grown else end):
        if (now := server.memory()) > most * 1.02:
            most, grown = now, time.monotonic()
        time.sleep(0.05)
    return most


def attack(server, client, seconds, number=itertools.count(2)):
    """Runs one hostile client for some seconds. Returns the largest amount of memory meanwhile."""
    target = Target(server, f"127.0.0.{next(number) % 250 + 2}", seconds)
    samples = [server.memory()]

    def watch():
        while not target.closed and server.process.poll() is None:
            samples.append(server.memory())
            time.sleep(0.05)

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        client(target)
        target.wait()
    except OSError:
        pass  # the server refuses connections
    finally:
        target.close()
        watcher.join()
    return max(samples)


def allowed(before):
    """How much memory a member may have after an attack."""
    return before * 1.2


def settled(server, before, patience=20):
    """Waits until the member has no more memory than it may have. Returns the last measurement."""
    end = time.monotonic() + patience
    while (now := server.memory()) > allowed(before) and time.monotonic() < end:
        time.sleep(0.1)
    return now

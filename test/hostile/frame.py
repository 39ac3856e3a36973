"""Runs honest clients concurrently with hostile ones, and checks the member's defences and its memory.

A hostile client is a function with the decorator @hostile, in one of the modules that clients.py imports. It gets a
Target, attacks until target.over() is true, and may leave connections open: the frame closes them. The decorator names
the conditions (defences.py) that show that the attack has reached its defence. Example:

    @hostile(sees("HTTP 400"))
    def nonsense(target):
        "Requests that aren't HTTP."
        while not target.over():
            target.connect(b"nonsense\\r\\n")

Hostile clients use other loopback addresses than the honest ones, which are a process of their own (honest.py)."""
import base64
import collections
import itertools
import json
import os
import resource
import socket
import ssl
import subprocess
import sys
import threading
import time
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "e2e"))
import harness  # noqa: E402
from free_ports import free_ports  # noqa: E402
from http2_events import Http2Events  # noqa: E402

TIMEOUT = 120  # seconds for anything that must happen: the machine may be busy
MEMORY_MAX = 2 << 30  # an attack doesn't wait for its defence while the member has more
HOSTILE = []  # all hostile clients, in the order of their definition

# Some attacks keep thousands of connections open.
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def hostile(*defence, megabytes=64):
    """Registers a hostile client. It must not add more than `megabytes` to the member's memory at any time."""
    def register(function):
        function.defence, function.peak_bytes = defence, megabytes << 20
        HOSTILE.append(function)
        return function
    return register


class Connection:
    """A hostile client's connection. It counts these events in target.seen:

    "connections", "bytes sent", "bytes received"
    "blocked"     the member has taken no input for a second
    "HTTP 400"    the status of the first response over HTTP/1.1
    and those of Http2Events."""
    KEPT_BYTES = 32 << 20  # if more arrives between two calls of decode(), the rest is never decoded

    def __init__(self, target, s, http2):
        self.target, self.socket = target, s
        self.events = Http2Events() if http2 else None
        self.received, self.decoded = bytearray(), False

    def send(self, data):
        """Returns False if the member has closed the connection, or if the attack ends while it takes no input."""
        rest = memoryview(data)
        while rest:
            self.socket.settimeout(1)
            try:
                sent = self.socket.send(rest)
            except TimeoutError:
                self.target.seen["blocked"] += 1
                if self.target.over():
                    return False
            except (ConnectionError, ssl.SSLEOFError):
                return False
            else:
                self.target.seen["bytes sent"] += sent
                rest = rest[sent:]
        return True

    def flood(self, data):
        """Sends the same bytes again and again, until the member closes the connection or the attack is over."""
        while self.send(data) and not self.target.over():
            pass

    def skim(self, most=KEPT_BYTES):
        """Reads what has arrived."""
        self.socket.setblocking(False)
        try:
            while most > 0 and (data := self.socket.recv(min(most, 1 << 20))):
                most -= len(data)
                self.target.seen["bytes received"] += len(data)
                if len(self.received) < self.KEPT_BYTES:
                    self.received += data
        except (BlockingIOError, ConnectionError, ssl.SSLWantReadError, ssl.SSLEOFError):
            pass

    def decode(self):
        """Counts the member's responses. Unread responses stay with the member: over HTTP/2 no window is returned, and
        over HTTP/1.1 only the first status is read."""
        if self.decoded or self.socket.fileno() < 0:
            return
        if self.events:
            self.skim()
            self.target.seen.update(self.events.feed(self.received))
            self.decoded = len(self.received) >= self.KEPT_BYTES
            self.received.clear()
            return
        size = len("HTTP/1.1 200")
        self.skim(size - len(self.received))
        self.decoded = len(self.received) >= size
        if self.decoded and self.received.startswith(b"HTTP/"):
            self.target.seen["HTTP " + self.received[size - 3:size].decode()] += 1

    def close(self):
        self.socket.close()


class Target:
    """The attacked member, as a hostile client sees it."""
    numbers = itertools.count()

    def __init__(self, server, defence, seconds, timeout):
        self.server, self.address = server, f"127.0.0.{next(self.numbers) % 250 + 2}"
        self.connections, self.seen = [], collections.Counter()
        self.missing = list(defence)  # the conditions that haven't held yet
        self.first_metrics, self.log_start = self.metrics(), len(server.log())
        self.seconds, self.timeout, self.ended = seconds, timeout, False
        self.start_clock()

    def start_clock(self):
        """A client calls this after long preparations."""
        self.next_look = time.monotonic() + self.seconds
        self.end = self.next_look + self.timeout

    def over(self):
        """An attack lasts for its seconds, and then until all conditions have held or the timeout expires."""
        if not self.ended and time.monotonic() >= self.next_look:
            for connection in self.connections:
                connection.decode()
            alive = self.server.process.poll() is None
            self.missing = [condition for condition in self.missing if not (alive and condition.holds(self))]
            self.ended = (not self.missing or not alive or time.monotonic() >= self.end or
                          self.server.memory() > MEMORY_MAX)
            self.next_look = time.monotonic() + 0.2
        return self.ended

    def connect(self, *first, peer=False, tls=False):
        """Opens a connection to the client port (the peer port, the TLS client port) and sends the given bytes."""
        port = self.server.peer_port if peer else self.server.tls_port if tls else self.server.client_port
        s = socket.create_connection(("127.0.0.1", port), TIMEOUT, source_address=(self.address, 0))
        if tls and tls != "raw":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            if tls == "h2":
                context.set_alpn_protocols(["h2"])
            s = context.wrap_socket(s)
        self.seen["connections"] += 1
        data = b"".join(first)
        connection = Connection(self, s, http2=data.startswith(b"PRI "))
        self.connections.append(connection)
        connection.send(data)
        return connection

    def put(self, key, value):
        body = json.dumps({"key": base64.b64encode(key).decode(), "value": base64.b64encode(value).decode()})
        urllib.request.urlopen(f"{self.server.url}/v3/kv/put", body.encode(), TIMEOUT).close()

    def metrics(self):
        with urllib.request.urlopen(self.server.url + "/metrics", timeout=TIMEOUT) as response:
            return response.read().decode().splitlines()

    def growth(self, series):
        """Returns by how much the series that begin with this text have grown during the attack."""
        before, now = (sum(float(line.split()[-1]) for line in lines if line.startswith(series))
                       for lines in (self.first_metrics, self.metrics()))
        return now - before

    def wait(self):
        """Keeps the connections open until the attack is over."""
        while not self.over():
            time.sleep(0.05)


def start(binary, *flags):
    """Starts a member with few entries in memory, so that only clients change what it occupies. It also serves TLS, with
    a certificate that it creates. The peer port's timeout is long, so that slow attackers reach its limits."""
    server = harness.Server(binary, "--auto-tls", "--snapshot-count", "100", "--snapshot-catchup-entries", "10",
                            "--raft-read-timeout", "10m", *flags)
    server.tls_port, = free_ports(1)
    server.listen_urls = f"{server.url},https://127.0.0.1:{server.tls_port}"
    return server.start()


class Honest:
    """The honest clients of a server. Use as a context, which begins when each has made a call. `report` has their
    errors and latencies afterwards."""

    def __init__(self, server):
        self.server = server
        self.report = {}

    def __enter__(self):
        self.process = subprocess.Popen(
            [sys.executable, os.path.join(os.path.dirname(os.path.abspath(__file__)), "honest.py"),
             str(self.server.client_port)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        if self.process.stdout.readline() != "ready\n":
            raise RuntimeError("the honest clients did not start")
        return self

    def __exit__(self, *_):
        out = self.process.communicate(timeout=2 * TIMEOUT)[0]  # closes stdin, which makes it exit
        if self.process.returncode != 0:
            raise RuntimeError(f"the honest clients ended with status {self.process.returncode}")
        self.report = json.loads(out)


def steady(server, timeout=20):
    """Waits until the honest clients don't make the member's memory grow any more. Returns the largest amount."""
    end = time.monotonic() + timeout
    most = grown = 0
    while time.monotonic() < min(end, grown + 2 if grown else end):
        if (now := server.memory()) > most * 1.02:
            most, grown = now, time.monotonic()
        time.sleep(0.05)
    return most


# `seen`: see Connection. `missing`: the texts of the conditions that never held. `peak`: the member's most memory.
Outcome = collections.namedtuple("Outcome", "seen missing peak")


def attack(server, client, seconds, timeout=TIMEOUT):
    """Runs one hostile client, as long as Target.over() says. Returns an Outcome, or raises the client's exception."""
    target = Target(server, client.defence, seconds, timeout)
    samples, ended = [server.memory()], threading.Event()

    def watch():
        while not ended.wait(0.02) and server.process.poll() is None:
            samples.append(server.memory())

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        client(target)
        target.wait()
    finally:
        ended.set()
        watcher.join()
        for connection in target.connections:
            connection.close()
    return Outcome(dict(target.seen), [condition.text for condition in target.missing], max(samples))


def allowed(before):
    """How much memory a member may have after an attack."""
    return before * 1.2


def settled(server, before, timeout=TIMEOUT):
    """Waits until the member has no more memory than it may have. Returns the last measurement."""
    end = time.monotonic() + timeout
    while (now := server.memory()) > allowed(before) and time.monotonic() < end:
        time.sleep(0.1)
    return now

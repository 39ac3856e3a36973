"""Part of tools/benchmarks/bench: measures requests with authentication, logins, and the memory for tokens."""
import concurrent.futures
import contextlib
import json
import os
import re
import shutil
import socket
import subprocess
import time

from bench_cluster import ask, text

NAMES = ["auth-requests", "auth-logins", "auth-tokens"]
# The numbers in the performance goals. A smoke test divides them by SMALL.
USERS, ROLES, CLIENTS, TOKENS = 10_000, 1000, 1000, 1_000_000
SMALL = 500
RANGES_OF_A_ROLE = 100
LOGIN_USERS = 20  # the clients that log in at once share these
USER, PASSWORD = "user00000", "password"
CHEAP_BCRYPT = "--bcrypt-cost=4"


def ask_all(server, path, bodies, connections=100):
    """Calls the JSON gateway once for each body, on several connections. Returns the number of failed calls.
    http.client would take more CPU time than the server."""
    bodies, failed = [json.dumps(body) for body in bodies], 0
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_connection(("127.0.0.1", server.port), timeout=900))
                   for _ in bodies[:connections]]
        for first in range(0, len(bodies), connections):
            batch = list(zip(sockets, bodies[first:first + connections]))
            for link, body in batch:
                link.sendall(f"POST {path} HTTP/1.1\r\nHost: m\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            failed += sum(not read_response(link).startswith(b"HTTP/1.1 200") for link, _ in batch)
    return failed


def read_response(link):
    response = b""
    while piece := link.recv(65536):
        response += piece
        head, separator, body = response.partition(b"\r\n\r\n")
        length = re.search(rb"(?i)content-length: (\d+)", head)
        if separator and (len(body) >= int(length[1]) if length else body.endswith(b"0\r\n\r\n")):
            break
    return response


def change(server, what, bodies):
    if failed := ask_all(server, "/v3/auth/" + what, bodies):
        raise OSError(f"{server.label}: {failed} calls of {what} failed")


def add_users(server, users=USERS, roles=ROLES, with_password=1):
    """Adds users with one role each, and switches authentication on. Each role permits the keys of tools/benchmarks/bench among
    many others."""
    role_names, user_names = [f"role{i:04}" for i in range(roles)], [f"user{i:05}" for i in range(users)]
    change(server, "role/add", [{"name": role} for role in role_names])
    prefixes = lambda role: ["bench", *(f"{'ac'[i % 2]}/{role}/{i:02}" for i in range(1, RANGES_OF_A_ROLE))]
    change(server, "role/grant", [{"name": role, "perm": {"permType": "READWRITE", "key": text(f"{prefix}/".encode()),
                                                          "range_end": text(f"{prefix}0".encode())}}
                                  for role in role_names for prefix in prefixes(role)])
    change(server, "user/add", [{"name": user, "password": PASSWORD} for user in ["root", *user_names[:with_password]]])
    change(server, "user/add", [{"name": user, "options": {"no_password": True}} for user in user_names[with_password:]])
    change(server, "user/grant", [{"user": "root", "role": "root"},
                                  *({"user": user, "role": role_names[i % roles]} for i, user in enumerate(user_names))])
    change(server, "enable", [{}])
    return user_names


def log_in(server, user=USER):
    return ask(server, "/v3/auth/authenticate", {"name": user, "password": PASSWORD}, 120)["token"]


def token_flag(kind, folder):
    """Returns the flag for "simple" or "jwt". JSON web tokens are signed with ES256."""
    if kind == "simple":
        return "--auth-token=simple"
    key = os.path.join(folder, "jwt.key")
    subprocess.run(["openssl", "ecparam", "-genkey", "-name", "prime256v1", "-noout", "-out", key], check=True)
    return f"--auth-token=jwt,sign-method=ES256,priv-key={key},ttl=1h"


class AuthMeasurements:
    """Mixin of Bench."""

    def auth_size(self, count):
        return count // SMALL if self.args.smoke else count

    def directory_with_users(self):
        """Returns a data directory in etcd's format, which both servers accept. Holdfast writes it, because etcd merges
        the ranges of all users again after each change."""
        directory = os.path.join(self.folder, "users")
        if not os.path.exists(directory):
            with self.server("holdfast", flags=[CHEAP_BCRYPT]) as server:
                add_users(server, self.auth_size(USERS), self.auth_size(ROLES))
                server.stop()
                shutil.move(os.path.join(server.folder, "data"), directory)
            self.run("auth-requests (before)", [os.path.join(self.args.bin, "holdfastutl"), "migrate", "--data-dir", directory])
        return directory

    def measure_auth_requests(self, label):
        for kind in ("none", "simple", "jwt"):
            with self.server(label, start=False) as server:
                if kind != "none":
                    shutil.copytree(self.directory_with_users(), os.path.join(server.folder, "data"))
                    server.flags = [token_flag(kind, self.folder)]
                server.start()
                token = None if kind == "none" else log_in(server)
                for method in ("Put", "Range"):
                    name = f"auth-requests ({method}, {kind})"
                    measure = lambda n: self.h2load(name, server, method, method.lower(), 10, 50, n, token=token)
                    n = 500 if self.args.smoke else self.calibrated(measure, 500)
                    self.with_cpu(name, label, [server], n, lambda: measure(n))

    def measure_auth_logins(self, label):
        with self.server(label, flags=[CHEAP_BCRYPT] if self.args.smoke else []) as server:
            logins = [{"name": user, "password": PASSWORD} for user in add_users(server, LOGIN_USERS, 1, LOGIN_USERS)]

            def log_in_all(rounds):
                began = time.monotonic()
                change(server, "authenticate", logins * rounds)
                return len(logins) * rounds / (time.monotonic() - began)

            self.with_cpu("auth-logins (first)", label, [server], len(logins), lambda: log_in_all(1))
            rounds = max(1, int(log_in_all(1) * self.args.seconds / len(logins)))
            self.with_cpu("auth-logins (repeated)", label, [server], len(logins) * rounds, lambda: log_in_all(rounds))
            server.stop()
            server.start()  # so that it remembers no password
            self.put_during_logins(server, [logins[i % len(logins)] for i in range(self.auth_size(CLIENTS))])

    def put_during_logins(self, server, logins):
        token, slowest, failed = log_in(server, "root"), 0, 0
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            began = time.monotonic()
            failed_logins = pool.submit(ask_all, server, "/v3/auth/authenticate", logins, len(logins))
            while not (slowest and failed_logins.done()):
                sent = time.monotonic()
                try:
                    ask(server, "/v3/kv/put", {"key": text(self.put_key)}, 900, token)
                except OSError:
                    failed += 1
                slowest = max(slowest, time.monotonic() - sent)
                time.sleep(0.01)
            self.add("auth-logins", "seconds", server.label, time.monotonic() - began)
            self.add("auth-logins", "slowest", server.label, slowest)
            self.add("auth-logins", "failed", server.label, failed + failed_logins.result())

    def measure_auth_tokens(self, _):
        """Both servers form one cluster, so that both store all tokens. The logins go to Holdfast, because etcd would
        run bcrypt for each."""
        flags = [CHEAP_BCRYPT, "--auth-token-ttl=86400", "--election-timeout=5000"]
        with self.cluster_of(list(self.servers), flags) as servers:
            holdfast, tokens = servers[-1], self.auth_size(TOKENS)
            add_users(holdfast, 1, 1)
            load = lambda method, body, n: self.h2load("auth-tokens", holdfast, method, body, 10, 50, n, service="Auth")
            load("AuthStatus", "empty", tokens // 20)  # fills buffers and the in-memory Raft log
            before = [server.memory()["RssAnon"] for server in servers]
            load("Authenticate", "login", tokens)
            time.sleep(self.args.settle * 5)
            for server, memory in zip(servers, before):
                self.add("auth-tokens", "memory", server.label, (server.memory()["RssAnon"] - memory) / 2**20)

    def auth_rows(self, compare, forms):
        rate, micro, mebi = forms
        for method in ("Put", "Range"):
            for kind, words in (("none", "without auth"), ("simple", "with a simple token"), ("jwt", "with a JWT")):
                compare(f"CPU time a {method} {words}", f"auth-requests ({method}, {kind})", "cpu", micro, None, False)
        for kind in ("first", "repeated"):
            compare(f"Logins, {kind}", f"auth-logins ({kind})", "rate", rate, None)
            compare("  CPU time a login", f"auth-logins ({kind})", "cpu", micro, None, False)
        seconds = lambda v: f"{v:.3f} s"
        compare(f"{self.auth_size(CLIENTS):,} clients log in at once", "auth-logins", "seconds", seconds, None, False)
        compare("  slowest Put meanwhile", "auth-logins", "slowest", seconds, None, False)
        compare("  failed calls meanwhile", "auth-logins", "failed", lambda v: f"{v:.0f}", None, False)
        compare(f"Memory for {self.auth_size(TOKENS):,} tokens", "auth-tokens", "memory", mebi, 5, False)

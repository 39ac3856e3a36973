"""Tests the counts by prefix and client: in `holdfastctl top` and as metrics, and who may see them."""
import fcntl
import json
import os
import pty
import re
import struct
import subprocess
import termios
import urllib.request

import harness
from monitor_case import CTL, TIMEOUT, MonitorCase, ctl, enable_auth, encoded, post, put


def metrics(url):
    with urllib.request.urlopen(url + "/metrics", timeout=TIMEOUT) as response:
        return response.read().decode()


class Top(MonitorCase):
    def rows(self, member, *flags):
        frame = json.loads(ctl(member, "top", "-w", "json", *flags).stdout)
        return {row["name"]: row for row in frame["prefixes"] + frame["clients"]}

    def expect_metrics(self, url, *lines):
        self.eventually(lambda: set(lines) - set(metrics(url).splitlines()), lambda missing: not missing)

    def test_metrics_count_exactly(self):
        member = self.single()
        post(member, "lease/grant", "127.0.0.2", ID=7, TTL=3600)
        post(member, "lease/keepalive", "127.0.0.2", ID=7)
        for number in range(3):
            put(member, f"/app/jobs/{number}/state", source="127.0.0.2", lease=7)
        member.put("/app/jobs/grpc", "v")
        key = {"key": encoded("/app/config/a")}
        post(member, "kv/txn", success=[{"request_range": key}])
        post(member, "kv/txn", compare=[key], failure=[{"request_put": key}])
        post(member, "kv/range", revision=999, **key)
        put(member, b'\xff"\n\x1b/key')
        watcher = self.watch(member, "/app/config/a", "127.0.0.3")
        self.expect_metrics(member.url,
                            'holdfast_prefix_requests_total{kind="write",prefix="/app/jobs/"} 4',
                            'holdfast_prefix_requests_total{kind="read",prefix="/app/config/"} 2',
                            'holdfast_prefix_requests_total{kind="write",prefix="/app/config/"} 1',
                            'holdfast_prefix_errors_total{prefix="/app/config/"} 1',
                            r'holdfast_prefix_errors_total{prefix="\\xff\\x22\\x0a\\x1b/"} 0',
                            'holdfast_prefix_leases{prefix="/app/jobs/"} 1',
                            'holdfast_prefix_watchers{prefix="/app/config/"} 1',
                            'holdfast_client_watchers{client="127.0.0.3"} 1',
                            'holdfast_client_requests_total{client="127.0.0.2",kind="write"} 3',
                            'holdfast_client_requests_total{client="127.0.0.2",kind="lease_grant"} 1',
                            'holdfast_client_requests_total{client="127.0.0.2",kind="lease_renewal"} 1')
        watcher.close()
        post(member, "lease/revoke", ID=7)
        self.expect_metrics(member.url, 'holdfast_prefix_leases{prefix="/app/jobs/"} 0',
                            'holdfast_client_watchers{client="127.0.0.3"} 0')

    def test_cluster_is_added_up(self):
        members = self.new_cluster(2, "--traffic-prefix-depth=1").start().members
        post(members[0], "lease/grant", ID=7, TTL=3600)
        for member in members:
            self.watch(member, "/watched/a/b")

        def look():
            members[1].etcdctl("put", "/written/a/b", "v", "--lease=7")
            return self.rows(members[0], "--cluster")
        rows = self.eventually(look, lambda rows: rows.get("/watched/", {}).get("watchers") == 2 and all(
            rows.get("/written/", {}).get(column) for column in ("writes", "leases", "p99", "bytes")))
        self.assertEqual(rows["/written/"]["leases"], 1)
        self.assertEqual(list(self.rows(members[0], "--sort=watchers", "--limit=1")), ["/watched/", "127.0.0.1"])
        self.assertIn("--sort must be one of", ctl(members[0], "top", "--sort=size").stderr)

    def test_updates_fit_the_terminal(self):
        member = self.single()
        for number in range(30):
            self.watch(member, f"/\x1b[31m/{number:030}/key")
        self.eventually(lambda: self.rows(member), lambda rows: len(rows) > 30)
        screen, terminal = pty.openpty()
        fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 15, 80, 0, 0))
        process = subprocess.Popen([CTL, f"--endpoints={member.url}", "top", "--interval=100ms"], stdin=subprocess.DEVNULL, stdout=terminal)
        os.close(terminal)
        self.addCleanup(os.close, screen)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        output, clear = "", "\x1b[H\x1b[J"
        while output.count(clear) < 3:
            output += os.read(screen, 4096).decode()
        frame = output.split(clear)[2]
        self.assertRegex(frame, r"(?s)PREFIX .* ERROR/s .* P99 WATCHES.*CLIENT.*127\.0\.0\.1 .* 30\b")
        self.assertNotIn("\x1b", frame)
        self.assertEqual(len(frame.splitlines()), 14)
        self.assertLessEqual(max(map(len, frame.splitlines())), 80)

    def test_keys_sort_open_and_quit(self):
        member = self.single()
        self.watch(member, b"/a/\xffb/")
        for directory in b"x", b"y":
            put(member, b"/a/\xffb/" + directory + b"/" + directory * 100)
        screen, terminal = pty.openpty()
        self.addCleanup(os.close, screen)
        self.addCleanup(os.close, terminal)
        settings = termios.tcgetattr(terminal)
        process = self.enterContext(subprocess.Popen([CTL, f"--endpoints={member.url}", "top", "--interval=300ms"], stdin=terminal, stdout=terminal))
        self.addCleanup(process.kill)
        for keys, expected in (b"", "/a/"), (b"SSS", "BYTES/s"), (b"\n", "/y/"), (b"\x1b[B\n", "..yyy"), (b"\x1b[Dh", "PREFIX"):
            os.write(screen, keys)
            frame = self.eventually(lambda: os.read(screen, 65536).decode(), lambda text: expected in text)
            self.assertLessEqual(max(map(len, re.sub(r"\x1b\[\d?\w", "", frame).splitlines())), 80)
        os.write(screen, b"q")
        self.assertEqual((process.wait(TIMEOUT), termios.tcgetattr(terminal)), (0, settings))

    def test_only_root_sees_prefixes(self):
        separate = f"http://127.0.0.1:{harness.free_ports(1)[0]}"
        member = self.single(f"--listen-metrics-urls={separate}")
        self.watch(member, "/private/key")
        self.expect_metrics(member.url, 'holdfast_prefix_watchers{prefix="/private/"} 1')
        self.assertNotIn("/private/", metrics(separate))
        enable_auth(member)
        self.assertNotRegex(metrics(member.url), '/private/|client="')
        self.assertIn("user name is empty", ctl(member, "top").stderr)
        self.assertIn("permission denied", ctl(member, "top", "--user=alice:pw").stderr)
        token = post(member, "auth/authenticate", name="alice", password="pw")["token"]
        self.assertIn("permission denied", post(member, "holdfast/top", token=token)["message"])
        self.assertIn("user name is empty", post(member, "holdfast/overview")["message"])

        def look():
            put(member, "/alice/key", source="127.0.0.2", token=token)
            return ctl(member, "top", "--wide", "--user=root:pw").stdout
        self.assertIn("/private/", self.eventually(look, lambda text: "(alice)" in text))

    def test_flag_decides_about_metrics(self):
        never, always = self.single("--traffic-metrics=never"), self.single("--traffic-metrics=always")
        enable_auth(always)
        self.watch(never, "/a/key")
        self.watch(always, "/a/key", token=post(always, "auth/authenticate", name="root", password="pw")["token"])
        self.expect_metrics(always.url, 'holdfast_prefix_watchers{prefix="/a/"} 1')
        self.eventually(lambda: self.rows(never), lambda rows: "/a/" in rows)
        self.assertNotIn("holdfast_prefix", metrics(never.url))

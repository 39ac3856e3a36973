"""Tests who gets the web console, and uses it in Chromium."""
import contextlib
import pathlib
import re
import socket
import tempfile
import urllib.error
import urllib.request

import harness
from authority import Authority
from browser_case import BrowserCase, Keys
from monitor_case import MonitorCase, connect, ctl, enable_auth, encoded, post, put

FILES = pathlib.Path(__file__).resolve().parents[2] / "apps/console/page"
BROWSER = {"User-Agent": "Mozilla/5.0"}
MARKUP = "<img src=x onerror=alert(1)>"


def get(member, path="/console/", **headers):
    with contextlib.closing(connect(member)) as connection:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        response.body = response.read()
        return response


class Serving(MonitorCase):
    def test_files(self):
        member = self.single()
        for file in FILES.iterdir():
            response = get(member, "/console/" + file.name)
            self.assertEqual(response.body, file.read_bytes(), file.name)
            self.assertIn("default-src 'none'", response.headers["Content-Security-Policy"])
        self.assertLess(sum(file.stat().st_size for file in FILES.iterdir()), 300_000)
        member.wait_until_said(member.url + "/console/")
        self.assertEqual(get(member, "/console").headers["Location"], "/console/")
        self.assertEqual(get(member, "/console/../main.cc").status, 404)

    def test_browsers_need_a_known_host(self):
        member = self.single()
        for host in "localhost", "localhost:1", "127.0.0.1:2379", "[::1]:2379":
            self.assertEqual(get(member, Host=host, **BROWSER).status, 200, host)
        for host in "example.com", "127.0.0.1.example.com", "localhost.example.com:2379":
            self.assertEqual(get(member, Host=host, **BROWSER).status, 403, host)

    def test_default_needs_a_loopback_listener(self):
        member, = self.new_cluster(1).members
        path = member.data_dir + ".socket"  # tests don't listen on public addresses
        member.start(f"--listen-client-urls={member.url},unix://{path}").wait_ready()
        self.assertEqual(get(member).status, 200)
        with socket.socket(socket.AF_UNIX) as other:
            other.connect(path)
            other.sendall(b"GET /console/ HTTP/1.1\r\nHost: localhost\r\n\r\n")
            self.assertIn(b" 404 ", other.recv(100))

    def test_flags(self):
        self.assertEqual(get(self.single("--enable-console", "--host-whitelist=example.com"), Host="example.com", **BROWSER).status, 200)
        self.assertEqual(get(self.single("--enable-console=false")).status, 404)
        self.assertIn(b"needs --enable-grpc-gateway", get(self.single("--enable-grpc-gateway=false")).body)


class InBrowser(BrowserCase):
    def test_overview_follows_the_cluster(self):
        cluster = self.new_cluster(3).start()
        member, other = cluster.followers()
        self.watch(member, "/app/jobs/1")
        self.eventually(lambda: post(member, "kv/put", key=encoded("/app/jobs/1")), lambda answer: "header" in answer)
        self.open(member, "overview", "Healthy", "3 of 3", "Keys 1 ", "/app/jobs/", f"{other.name} Up", other.hex_id())
        self.eventually(self.text, lambda text: re.search(r"Mean fsync latency( m\d [\d.]+ \S?s){3} .* became the leader in term", text) or member.put("/app/jobs/1", "v"))
        self.value("document.querySelector('.plot').focus()")
        self.press(Keys.LEFT)
        self.see(" s ago")
        self.check_layout("overview")
        self.open(member, "traffic", "By client", "/app/jobs/", "127.0.0.1")
        self.click("Watchers")
        self.assertEqual(self.value("document.querySelector('[aria-sort]').innerText"), "Watchers")
        self.check_layout("traffic")

        other_id = other.id()
        self.eventually(lambda: post(member, "maintenance/alarm", action="ACTIVATE", alarm="CORRUPT",
                                     memberID=other_id),
                        lambda answer: "alarms" in answer)
        for victim in set(cluster.members) - {member}:
            victim.kill()
        self.open(member, "overview", "Critical", "has diverged", f"{other.name} is disconnected", "no-majority",
                  "1 of 3", f"{other.name} Unreachable down since", "CORRUPT alarm was raised")
        self.check_layout("alarms")
        member.kill()
        self.see("What you see may be out of date")

    def test_keys_by_keyboard(self):
        member = self.single()
        revisions = [put(member, "/app/größe", f"value-{number}") for number in range(1, 9)]
        post(member, "kv/compaction", revision=revisions[1])
        self.open(member, "overview", "Healthy")
        self.press("3")
        self.see("Choose a key", "/app/")
        self.press("/", "/app/", Keys.ENTER)
        self.see("größe")
        self.eventually(lambda: self.press(Keys.TAB) or self.value("document.activeElement.innerText"),
                        "größe".__eq__)
        self.press(Keys.ENTER)
        self.assertNotIn("value-3", self.see("Version 8", "value-8", "value-4"))
        self.check_layout("keys")
        self.click("Show earlier versions")
        self.assertNotIn("value-1", self.see("value-2", "Earlier versions were compacted"))

    def test_a_full_prefix(self):
        member, = self.new_cluster(1).members
        with open(member.data_dir + ".rules", "w") as rules:
            rules.write("/app/*/ limit=1kB weight=0.5\n/other/ weight=2")
        put(member.start(f"--prefix-quotas-file={rules.name}").wait_ready(), "/app/a/small")
        self.assertNotEqual(ctl(member, "put", "/app/a/large", "v" * 2000).returncode, 0)
        self.open(member, "overview", "Critical", '"/app/a/" uses', "prefix-full")
        self.check_layout("findings")
        self.click("Runbook: prefix-full")
        self.assertNotRegex(self.see("Impact", "Diagnose", "holdfastctl quota list", "Verify"), r"[`*]|\]\(")
        self.check_layout("runbook")
        self.open(member, "space", "Quotas", "/app/*/", "0.5", "Rejecting writes")
        self.check_layout("quotas")

    def test_space_and_values(self):
        member = self.single()
        for number in range(3):
            put(member, "/app/secrets/a", f'{{"same":0,"password":{number}}}')
        self.assertNotIn("password", self.open(member, "watch?revision=1", "3 events"))
        self.open(member, "keys", "/app/ 1 key · 303 B")
        self.open(member, "space", "303 B in 1 key", "History 202 B")
        self.check_layout("space")
        self.click("/app/secrets/a")
        self.assertNotIn("password", self.see("Version 1", "Show secret"))
        self.click("Show secret")
        self.see('"password": 2')
        self.browser.find_element("xpath", "//button[.='Copy']").click()
        self.press("/")
        self.browser.switch_to.active_element.send_keys(Keys.CONTROL, "v")
        self.assertIn('"password":2', self.value("document.activeElement.value"))
        self.click("Compare with 2")
        self.click("Compare with 1")
        self.see('"same": 0, - "password": 0 + "password": 2 }')
        directory = self.enterContext(tempfile.TemporaryDirectory())
        self.browser.execute_cdp_cmd("Page.setDownloadBehavior", {"behavior": "allow", "downloadPath": directory})
        self.click("Download")
        self.eventually(lambda: [each.read_text() for each in pathlib.Path(directory).glob("a-4.json")], ['{"same":0,"password":2}'].__eq__)

    def test_its_doctor_has_no_note_about_the_data_that_it_skips(self):
        member = self.new_cluster(3).start().members[0]
        self.open(self.local_console(f"--endpoints={member.url}"), "overview", "To compare the members' data")
        self.assertNotIn("weren't compared", self.text())

    def test_holdfastctl_serves_it_with_a_certificate(self):
        authority, (member,), (port,) = Authority(), self.new_cluster(1).members, harness.free_ports(1)
        self.addCleanup(authority.folder.cleanup)
        certificate, key = authority.issue("root")
        member.start(f"--listen-client-urls={member.url},https://127.0.0.1:{port}", "--client-cert-auth", "--enable-grpc-gateway=false",
                     f"--trusted-ca-file={authority.certificate}", f"--cert-file={certificate}", f"--key-file={key}",
                     "--backup-url=/proc/none", "--backup-unencrypted", "--listen-peer-urls=none").wait_ready()
        enable_auth(member)
        self.eventually(lambda: ctl(member, "doctor", "--user=root:pw").stdout, lambda text: "can't back up" in text)
        console = self.local_console(f"--endpoints=https://127.0.0.1:{port}", f"--cacert={authority.certificate}", f"--cert={certificate}", f"--key={key}")
        self.open(console, "overview", "m1 can't back up", "Backup none yet")
        self.check_layout("doctor")
        self.open(console, "watch", "Live")
        member.etcdctl("put", "k", "v", "--user=root:pw")
        self.see("created k v")
        self.open(console, "access", "alice app")
        for url, status in (console.url + "/v3/kv/put", 404), (console.url[:-1] + "x/v3/kv/range", 403):
            with self.assertRaisesRegex(urllib.error.HTTPError, str(status)):
                urllib.request.urlopen(url, b'{"key":"aw=="}')

    def test_many_and_strange_keys(self):
        member = self.single()
        post(member, "kv/txn", success=[{"request_put": {"key": encoded(f"many/k{n:03}")}} for n in range(70)])
        put(member, b"\xff\x00/" + MARKUP.encode(), b"\x00\xfe" + MARKUP.encode())
        self.assertEqual(self.open(member, "keys", "many/", r"\xff\x00/").count("many/"), 1)
        self.click(r"\xff\x00/")
        self.click(MARKUP)
        self.see("binary", r"\x00\xfe" + MARKUP)
        self.assertIsNone(self.value("document.querySelector('main img')"))
        self.assertNotIn("k069", self.open(member, "keys?prefix=many/", "k000"))
        self.click("Show more")
        self.see(" ".join(f"k{n:03}" for n in range(70)))

    def test_watch_continues_after_a_restart(self):
        member = self.single()
        self.open(member, "watch?prefix=/app/", "Live")
        put(member, "/elsewhere")
        put(member, "/app/a", "first")
        self.see("created /app/a first")
        member.kill()
        self.see("Reconnecting")
        member.start().wait_ready()
        put(member, "/app/a", "second")
        post(member, "kv/deleterange", key=encoded("/app/a"))
        self.see("3 events", "changed /app/a second", "deleted /app/a")
        self.check_layout("watch")

    def test_leases_and_themes(self):
        member = self.single()
        lease = 2**62 + 1  # too large for JavaScript's numbers
        post(member, "lease/grant", ID=str(lease), TTL=3600)
        put(member, "/locks/a", lease=str(lease))
        self.open(member, "leases", "1 lease", f"{lease:x}", "of 60 min", "/locks/a")
        self.check_layout("leases")
        self.click("/locks/a")
        self.see("Version 1")
        self.click(f"{lease:x}")
        self.see("of 60 min")

        def background():
            return self.value("getComputedStyle(document.body).backgroundColor")
        light = background()
        self.emulate(1280, "dark")
        self.eventually(background, light.__ne__)
        self.click("Light")
        self.browser.refresh()
        self.assertEqual(background(), light)

    def test_users_see_what_they_may(self):
        member = self.single("--listen-peer-urls=none")
        put(member, "/alice/note")
        put(member, "/private/key")
        self.watch(member, "/private/key")
        enable_auth(member)
        self.open(member, "overview", "Log in")
        self.press("alice", Keys.TAB, "p", Keys.ENTER)
        self.see("authentication failed")
        self.check_layout("login")
        self.press("w", Keys.ENTER)
        self.assertNotIn("private", self.see("Healthy", "Only users with the root"))
        for page, text in ("watch", "Permission denied"), ("access", "alice app"), ("keys", "You can read only"):
            self.assertNotIn("private", self.open(member, page, text))
        self.click("/alice/…")
        self.see("note")
        self.click("Log out alice")
        self.see("Log in")
        self.press("root", Keys.TAB, "pw", Keys.ENTER)
        self.see("note")
        self.open(member, "traffic", "/private/")
        self.open(member, "access", "Authentication is on", "alice app", "root root", "/alice/… read, write")
        self.check_layout("access")

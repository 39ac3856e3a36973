"""Tests who gets the web console, and uses it in Chromium. HOLDFAST_SCREENSHOTS=FOLDER saves a picture of each page."""
import contextlib
import os
import pathlib
import shutil
import socket
import unittest

import harness
from monitor_case import MonitorCase, connect, enable_auth, encoded, post, put

try:
    from selenium import webdriver
    from selenium.webdriver.chrome.service import Service
    from selenium.webdriver.common.keys import Keys
except ImportError:
    webdriver = None

FILES = pathlib.Path(__file__).resolve().parents[2] / "apps/holdfast/console"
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
        self.assertEqual(get(member, "/console").headers["Location"], "/console/")
        self.assertEqual(get(member, "/console/../main.cc").status, 404)

    def test_default_needs_a_local_host(self):
        member = self.single()
        for host in "localhost", "localhost:1", "127.0.0.1:2379", "[::1]:2379":
            self.assertEqual(get(member, Host=host).status, 200, host)
        for host in "example.com", "127.0.0.1.example.com", "localhost.example.com:2379", "10.0.0.1":
            self.assertEqual(get(member, Host=host).status, 404, host)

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
        self.assertEqual(get(self.single("--enable-console"), Host="example.com").status, 200)
        self.assertEqual(get(self.single("--enable-console=false")).status, 404)
        self.assertIn(b"needs --enable-grpc-gateway", get(self.single("--enable-grpc-gateway=false")).body)


@unittest.skipUnless(webdriver and harness.have("chromium", "chromedriver"),
                     "chromium, chromium-driver or python3-selenium is not installed")
class InBrowser(MonitorCase):
    @classmethod
    def setUpClass(cls):
        options = webdriver.ChromeOptions()
        for flag in "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-proxy-server":
            options.add_argument(flag)
        options.set_capability("goog:loggingPrefs", {"browser": "SEVERE"})
        service = Service(shutil.which("chromedriver"), port=harness.free_ports(1)[0])
        cls.browser = webdriver.Chrome(service=service, options=options)
        cls.addClassCleanup(cls.browser.quit)

    def setUp(self):
        self.emulate(1280, "light")

    def tearDown(self):
        # Exceptions, and violations of the content security policy.
        errors = [entry for entry in self.browser.get_log("browser") if entry["source"] != "network"]
        self.browser.get("about:blank")
        self.assertEqual(errors, [])

    def emulate(self, width, theme, height=800):
        self.browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride",
                                     {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600})
        self.browser.execute_cdp_cmd("Emulation.setEmulatedMedia",
                                     {"features": [{"name": "prefers-color-scheme", "value": theme}]})

    def value(self, expression):
        return self.browser.execute_script("return " + expression)

    def text(self):
        return " ".join(self.value("document.querySelector('main').innerText").split())

    def see(self, *parts):
        return self.eventually(self.text, lambda text: all(part in text for part in parts))

    def open(self, member, page, *parts):
        self.browser.get(f"{member.url}/console/#{page}")
        return self.see(*parts)

    def press(self, *keys):
        webdriver.ActionChains(self.browser).send_keys(*keys).perform()

    def click(self, text):
        self.eventually(lambda: self.browser.execute_script("""
            const control = [...document.querySelectorAll('a, button')].find(c => c.innerText === arguments[0]);
            control?.click();
            return Boolean(control)""", text), bool)

    def check_layout(self, name):
        """The page must fit a phone's width."""
        folder = os.environ.get("HOLDFAST_SCREENSHOTS")
        for width, theme in (375, "light"), *([(1280, "dark")] if folder else []), (1280, "light"):
            self.emulate(width, theme)
            self.eventually(lambda: self.value("document.documentElement.scrollWidth"), lambda used: used <= width)
            if folder:
                self.emulate(width, theme, self.value("document.body.scrollHeight") + 1)
                self.browser.save_screenshot(f"{folder}/{name}-{width}-{theme}.png")
        self.emulate(1280, "light")

    def test_overview_follows_the_cluster(self):
        cluster = self.new_cluster(3).start()
        member, other = cluster.followers()
        self.watch(member, "/app/jobs/1")
        self.eventually(lambda: post(member, "kv/put", key=encoded("/app/jobs/1")), lambda answer: "header" in answer)
        self.open(member, "overview", "Healthy", "3 of 3", "Keys 1 ", "/app/jobs/", f"{other.name} Up", other.hex_id())
        self.eventually(lambda: self.value("document.querySelectorAll('.plot path.second').length"), lambda n: n == 2)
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
        self.open(member, "overview", f"Alarm CORRUPT on {other.name}", f"member replace {other_id:x}", "No leader",
                  "1 of 3", f"{other.name} No answer")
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
        member = self.single()
        put(member, "/alice/note")
        put(member, "/private/key")
        self.watch(member, "/private/key")
        enable_auth(member)
        self.open(member, "overview", "Log in")
        self.press("alice", Keys.TAB, "p", Keys.ENTER)
        self.see("authentication failed")
        self.check_layout("login")
        self.press("w", Keys.ENTER)
        self.assertNotIn("private", self.see("Healthy", "Only users with the role root"))
        for page, text in ("watch", "Permission denied"), ("access", "alice app"), ("keys", "You may read only"):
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

"""BrowserCase uses the web console in Chromium. HOLDFAST_SCREENSHOTS=FOLDER saves a picture of each page."""
import os
import shutil
import subprocess
import types
import unittest

import harness
from monitor_case import MonitorCase

try:
    from selenium import webdriver
    from selenium.webdriver.chrome.service import Service
    from selenium.webdriver.common.keys import Keys
except ImportError:
    webdriver = Keys = None


@unittest.skipUnless(webdriver and harness.have("chromium", "chromedriver"),
                     "chromium, chromium-driver or selenium is not installed")
class BrowserCase(MonitorCase):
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
        directory = os.environ.get("HOLDFAST_SCREENSHOTS")
        for width, theme in (375, "light"), *([(1280, "dark")] if directory else []), (1280, "light"):
            self.emulate(width, theme)
            self.eventually(lambda: self.value("document.documentElement.scrollWidth"), lambda used: used <= width)
            if directory:
                self.emulate(width, theme, self.value("document.body.scrollHeight") + 1)
                self.browser.save_screenshot(f"{directory}/{name}-{width}-{theme}.png")
        self.emulate(1280, "light")

    def local_console(self, *flags):
        """Starts `holdfastctl console`. open() takes the result like a member."""
        process = self.enterContext(subprocess.Popen([harness.CTL, "console", "--command-timeout=20s", *flags], stdout=subprocess.PIPE, text=True))
        self.addCleanup(process.kill)
        return types.SimpleNamespace(url=process.stdout.readline().removesuffix("/console/\n"))

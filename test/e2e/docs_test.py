"""Builds the documentation site, and checks that its references are complete. test/guides runs the commands of the guides."""
import json
import os
import pathlib
import re
import subprocess
import tempfile
import unittest
import urllib.request

import harness
from cluster_harness import harness_wait
from command_reference import reference

ROOT = pathlib.Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
# Reports of results, and generated pages.
NO_GUIDES = {"flags.md", "benchmarks.md", "conformance.md"}

METRICS_HEAD = """# Metrics

Each member exports these Prometheus metrics at `/metrics`, on its client URLs and on `--listen-metrics-urls`. To scrape them, see
[Set up metrics and alerts](monitoring.md).

Names that start with `holdfast_` are specific to Holdfast; the others match etcd. Some metrics appear only after their first event,
in a cluster with several members, or with `--metrics=extensive`.

<!-- Generated. After changing a metric, run the e2e_docs test with HOLDFAST_REWRITE=1. -->

| Metric | Type | Description |
|---|---|---|
"""


def all_metrics():
    """Returns type and help by name. A new member doesn't serve all metrics yet, and the source code composes some
    names, so both are read."""
    metrics = {}
    for path in sorted([*ROOT.glob("src/**/*.[ch]*"), *ROOT.glob("apps/holdfast/*.[ch]*")]):
        for kind, name, texts in re.findall(r'(counter|gauge|histogram)\(\s*"(\w+)",((?:\s*"(?:\\.|[^"\\])*")+)',
                                            path.read_text()):
            metrics[name] = kind, "".join(re.findall(r'"((?:\\.|[^"\\])*)"', texts))
    server = harness.Server(harness.HOLDFAST)
    try:
        server.start().etcdctl("put", "/a/b", "c")

        def page():
            with urllib.request.urlopen(server.url + "/metrics", timeout=60) as response:
                return response.read().decode()
        harness_wait(lambda: 'prefix="/a/"' in page(), 60, page)  # these counts appear a second later
        for name, text, kind in re.findall(r"# HELP (\w+) (.*)\n# TYPE \w+ (\w+)", page()):
            metrics[name] = kind, text
    finally:
        server.close()
    return metrics


class Site(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        harness.require(harness.have("mkdocs"), "mkdocs is not installed")
        cls.site = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.build = subprocess.run(["mkdocs", "build", "--site-dir", cls.site], cwd=ROOT, capture_output=True, text=True)
        cls.pages = {str(path.relative_to(cls.site)): path.read_text() for path in cls.site.rglob("*.html") if path.name != "404.html"}
        assert cls.pages, cls.build.stderr
        cls.search = json.loads((cls.site / "search/search_index.json").read_text())["docs"]

    def exists(self, path, anchor):
        return f' id="{anchor}"' in self.pages.get(path, "") if anchor else path in self.pages or (self.site / path).is_file()

    def test_it_builds_without_warnings(self):
        self.assertEqual(self.build.returncode, 0, self.build.stderr)

    def test_it_loads_nothing_from_other_sites(self):
        for name, html in self.pages.items():
            # The theme would download a script for a Mermaid diagram.
            self.assertEqual(re.findall(r'<(?:script|link|img|iframe)[^>]*="(?:https?:)?//.*|<\w+ class="mermaid"', html), [], name)

    def test_links_and_anchors_exist(self):
        broken = {}
        for name, html in self.pages.items():
            for path, anchor in re.findall(r'<\w[^<>]* (?:href|src)="(?![a-z]+:)([^"#]*)#?([^"]*)"', html):
                target = os.path.normpath(os.path.join(os.path.dirname(name), path)) if path else name
                if not self.exists(target, anchor):
                    broken[target, anchor] = f"{name}: {target}#{anchor}"
        self.assertFalse(bool(broken), "\n".join(["", *sorted(broken.values())]))

    def test_links_in_code_exist(self):
        broken, directories = [], ("apps", "cmake", "contrib", "dev", "examples", "src", "test", "tools")
        for path in (path for top in directories for path in (ROOT / top).rglob("*")):
            # The tests of the tools make up pages.
            if path.is_file() and path.suffix != ".pyc" and not path.is_relative_to(ROOT / "test/tools"):
                for page, anchor in re.findall(r"docs/([\w/-]+)\.md(?:#([\w-]+))?", path.read_text(errors="replace")):
                    if not self.exists(page.replace("README", "index") + ".html", anchor):
                        broken.append(f"{path.relative_to(ROOT)}: {page}.md#{anchor}")
        self.assertFalse(bool(broken), "\n".join(["", *broken]))

    def test_the_navigation_and_the_search_cover_exactly_the_guides(self):
        self.assertEqual({entry["location"].partition("#")[0] for entry in self.search},
                         {f"{page.stem}.html" for page in DOCS.glob("*.md")} | {"repository/CHANGELOG.html"})
        words = set(re.findall(r"\w+", str(self.search).lower()))
        self.assertEqual({"troubleshooting", "hardware", "pitr", "migration", "corruption", "throughput"} - words, set())

    def test_markup_and_hidden_steps_are_not_shown(self):
        for name, text in [*self.pages.items(), ("the search", str(self.search))]:
            if "/" not in name:
                self.assertEqual(re.findall(r"!-- test\b.{,60}|```.{,60}|!!! \w+|\|---\|", text), [], name)


class Runbooks(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        code = "".join(path.read_text() for top in ("src", "apps") for path in ROOT.glob(f"{top}/**/*.[ch]*"))
        cls.code = re.sub(r'"\s+"', "", re.sub(r"(?m)^ *//.*", "", code))  # joins adjacent string literals
        cls.findings = set(re.findall(r'(?:Severity::\w+|severity),\s+"([a-z-]+)"', cls.code))
        cls.alerts = dict(re.findall(r"(?s)- alert: (\w+)(.*?)(?=- alert:|\Z)", (ROOT / "contrib/monitoring/alerts.yaml").read_text()))
        cls.sections = re.findall(r"(?ms)^### (\S+)\n(.*?)(?=\n#|\Z)", (DOCS / "runbooks.md").read_text())

    def test_there_is_one_for_each_finding_and_alert(self):
        self.assertCountEqual([name for name, _ in self.sections], [*self.findings, *self.alerts])

    def test_each_is_complete_or_refers_to_another(self):
        for name, text in self.sections:
            self.assertRegex(text, r"\A\n(\w.*\n|[`[(].*\n)+\n(- \*\*.*\n(  .*\n)*)+\Z", "the console renders one paragraph and one list")
            self.assertLessEqual(set(re.findall(r"]\(#(.*?)\)", text)), {each.lower() for each, _ in self.sections})
            if name in self.findings or "\n\n- **Fix:** Follow the [" not in text:
                self.assertEqual(re.findall(r"\*\*(\w+):", text), ["Impact", "Diagnose", "Fix", "Verify"], name)

    def test_each_alert_links_to_its_runbook(self):
        for name, rule in self.alerts.items():
            anchor = "{{ $labels.id }}" if "holdfast_finding" in rule else name.lower()
            self.assertIn(f'runbook_url: "file:///usr/share/doc/holdfast/runbooks.md#{anchor}"', rule)

    def test_doctor_prints_them_without_a_cluster(self):
        def explain(name):
            return subprocess.run([harness.CTL, "doctor", f"--explain={name}"], capture_output=True, text=True)
        for name, text in self.sections[0], self.sections[-1]:
            self.assertEqual(explain(name.lower()).stdout, f"### {name}\n{text}")
        self.assertEqual(explain("member").returncode, 1)

    def test_troubleshooting_quotes_real_messages(self):
        source = self.code + "".join(path.read_text() for path in ROOT.glob("contrib/helm/holdfast/templates/*.*"))
        composed = {"bind: address already in use": '"bind"', "remote error: tls: certificate required": '"remote error: tls: {}"',
                    "error validating peerURLs …: member count is unequal": 'co_return "member count is unequal"'}
        messages = re.findall(r"(?m)^### `(.*)`", (DOCS / "troubleshooting.md").read_text())
        self.assertTrue(messages)
        self.assertEqual([each for each in messages if not re.search(re.escape(composed.get(each, each)).replace("…", r"\S+"), source)], [])


class Pages(unittest.TestCase):
    def test_every_decision_is_indexed_with_its_status(self):
        index = (DOCS / "decisions/README.md").read_text()
        entries = re.findall(r"(?m)^- \[\d+\]\((.*?)\)(.*(?:\n  .*)*)", index)
        self.assertCountEqual([name for name, _ in entries], [path.name for path in DOCS.glob("decisions/[0-9]*.md")])
        status = re.compile(r"\*\*(?:Partly s|S)uperseded by .*?\*\*")
        for name, entry in entries:
            record = re.sub(r"\[(\d+)\]\(.*?\)", r"\1", (DOCS / "decisions" / name).read_text())
            self.assertEqual(status.findall(entry), status.findall(record), name)

    def test_no_command_is_hidden_from_this_test(self):
        for page in {path.name for path in DOCS.glob("*.md")} - NO_GUIDES:
            text = re.sub(r"(?ms)^```(sh|cpp|cmake|go|java|python|yaml|json|text)\n.*?^```", "", (DOCS / page).read_text())
            self.assertEqual(re.findall(r"\n\n {4,}\S.*|```.*", text), [], f"{page}: use ```sh, ```cpp or ```text")

    def test_every_metric_is_listed(self):
        metrics, page = all_metrics(), DOCS / "metrics.md"
        if os.environ.get("HOLDFAST_REWRITE"):
            page.write_text(METRICS_HEAD + "".join(f"| `{name}` | {kind} | {text} |\n"
                                                   for name, (kind, text) in sorted(metrics.items())))
        self.assertEqual(set(re.findall(r"(?m)^\| `(\w+)`", page.read_text())), set(metrics), "run with HOLDFAST_REWRITE=1")
        for guide in "tuning.md", "alarms.md", "monitoring.md", "runbooks.md", "troubleshooting.md":
            self.assertEqual(set(re.findall(r"`((?:etcd|holdfast|go)_\w+)`", (DOCS / guide).read_text())) - set(metrics), set())

    def test_the_references_of_the_tools_are_current(self):
        for program in harness.CTL, harness.UTL:
            page = DOCS / f"{os.path.basename(program)}.md"
            if os.environ.get("HOLDFAST_REWRITE"):
                page.write_text(reference(program))
            self.assertEqual(page.read_text(), reference(program), "run with HOLDFAST_REWRITE=1")

    def test_every_guarantee_links_to_an_existing_test_case(self):
        text = (DOCS / "guarantees.md").read_text()
        promises = [paragraph for paragraph in text.split("\n\n") if paragraph.startswith("**")]
        self.assertTrue(promises)
        self.assertEqual([promise for promise in promises if "](../test/" not in promise], [])
        for case, path in re.findall(r"\[`?([^]`]*)`?]\((\.\./test/.*?)\)", text):
            cases = re.findall(r"(?m)^(?: *def |TEST\w*\(\w+, )(\w+)", (DOCS / path).read_text())
            self.assertIn(case, cases, path)

    def test_every_alarm_is_explained(self):
        types = re.search(r"enum class AlarmType.*?{(.*?)}", (ROOT / "src/state/apply/alarm_store.h").read_text())[1]
        self.assertEqual(re.findall(r"(?m)^## (\w+)", (DOCS / "alarms.md").read_text().lower()),
                         re.findall(r"(\w+) = [1-9]", types))

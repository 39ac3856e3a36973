"""Builds the documentation site, and checks that its references are complete. test/guides runs the commands of the guides."""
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

Each member serves these metrics for Prometheus under `/metrics`, on its client ports and on `--listen-metrics-urls`. Names
that start with `holdfast_` are Holdfast's own; the others are etcd's. Some appear only after their first event, in a
cluster of several members, or with `--metrics=extensive`.

This page is generated. After adding a metric, run the test `e2e_docs` with `HOLDFAST_REWRITE=1`.

| metric | type | meaning |
|---|---|---|
"""


def all_metrics():
    """Returns type and help by name. A new member doesn't serve all metrics yet, and the source code composes some
    names, so both are read."""
    metrics = {}
    for path in sorted([*ROOT.glob("src/*/*.[ch]*"), *ROOT.glob("apps/holdfast/*.[ch]*")]):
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
    def test_it_builds_and_loads_nothing_from_elsewhere(self):
        harness.require(harness.have("mkdocs"), "mkdocs is not installed")
        with tempfile.TemporaryDirectory() as site:
            result = subprocess.run(["mkdocs", "build", "--site-dir", site], cwd=ROOT, capture_output=True, text=True)
            self.assertEqual(result.returncode, 0, result.stderr)
            index = pathlib.Path(site, "index.html").read_text()
            self.assertNotIn('"decisions/', pathlib.Path(site, "search/search_index.json").read_text())
            for page in pathlib.Path(site).glob("*.html"):
                scripts = re.findall(r'<script src="\.?/?(.*?)"', page.read_text())
                self.assertTrue(any("jquery" in script for script in scripts), page)
                self.assertEqual([script for script in scripts if not pathlib.Path(site, script).exists()], [], page)
        self.assertNotRegex(index, r'<(script|link)[^>]*="(https?:)?//')
        for page in DOCS.glob("*.md"):
            self.assertIn(f'href="{page.stem}.html"', index)

    def test_no_command_is_hidden_from_this_test(self):
        for page in set(re.findall(r"- (\S+\.md)", (ROOT / "mkdocs.yml").read_text())) - NO_GUIDES:
            text = re.sub(r"(?ms)^```(sh|cpp|cmake|yaml|json|text)\n.*?^```", "", (DOCS / page).read_text())
            self.assertEqual(re.findall(r"\n\n {4,}\S.*|```.*", text), [], f"{page}: use ```sh, ```cpp or ```text")

    def test_every_metric_is_listed(self):
        metrics, page = all_metrics(), DOCS / "metrics.md"
        if os.environ.get("HOLDFAST_REWRITE"):
            page.write_text(METRICS_HEAD + "".join(f"| `{name}` | {kind} | {text} |\n"
                                                   for name, (kind, text) in sorted(metrics.items())))
        self.assertEqual(set(re.findall(r"(?m)^\| `(\w+)`", page.read_text())), set(metrics), "run with HOLDFAST_REWRITE=1")
        for guide in "tuning.md", "alarms.md":
            self.assertEqual(set(re.findall(r"`((?:etcd|holdfast|go)_\w+)`", (DOCS / guide).read_text())) - set(metrics), set())

    def test_the_references_of_the_tools_are_current(self):
        for program in harness.CTL, harness.UTL:
            page = DOCS / f"{os.path.basename(program)}.md"
            if os.environ.get("HOLDFAST_REWRITE"):
                page.write_text(reference(program))
            self.assertEqual(page.read_text(), reference(program), "run with HOLDFAST_REWRITE=1")

    def test_every_alarm_is_explained(self):
        types = re.search(r"enum class AlarmType.*?{(.*?)}", (ROOT / "src/apply/alarm_store.h").read_text())[1]
        self.assertEqual(re.findall(r"(?m)^## (\w+)", (DOCS / "alarms.md").read_text().lower()),
                         re.findall(r"(\w+) = [1-9]", types))

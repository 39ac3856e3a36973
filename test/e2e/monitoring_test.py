"""Runs Prometheus against a cluster. Every query of the Grafana dashboard in contrib/monitoring must return data, and
each alert must find the metrics that it needs. alerts_test.yaml shows when the alerts fire."""
import json
import os
import re
import shutil
import subprocess
import tempfile
import unittest
import urllib.parse
import urllib.request

import harness
from bench_case import BENCH
from cluster_harness import Cluster, harness_wait

HERE = os.path.dirname(os.path.abspath(__file__))
MONITORING = os.path.join(HERE, "..", "..", "contrib", "monitoring")
ONLY_WITH_A_PROBLEM = {"etcd_debugging_server_alarms", "holdfast_finding"}
CONFIGURATION = """
global: {{scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 500ms}}
rule_files: [{rules}]
scrape_configs:
  - job_name: etcd
    static_configs: [{{targets: {targets}}}]
"""


def dashboard_queries():
    with open(os.path.join(MONITORING, "dashboard.json")) as file:
        panels = json.load(file)["panels"]
    for panel in panels:
        for target in panel.get("targets", []):
            query = target["expr"].replace("$__rate_interval", "5s").replace("$job", "etcd")
            yield panel["title"], query


@unittest.skipUnless(shutil.which("prometheus") and shutil.which("promtool"), "prometheus is not installed")
class MonitoringTest(unittest.TestCase):
    def test_alerts(self):
        test = os.path.join(HERE, "alerts_test.yaml")
        result = subprocess.run(["promtool", "test", "rules", test], capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def start(self):
        """Returns a cluster, and a function that calls the API of the Prometheus that scrapes it."""
        cluster = Cluster(*[harness.HOLDFAST] * 3)
        with open(f"{cluster.folder}/rules", "w") as rules:
            rules.write("/ limit=1GB")
        cluster.flags += ["--initial-cluster-state=auto", f"--backup-url={cluster.folder}", "--backup-unencrypted",
                          f"--prefix-quotas-file={rules.name}"]
        cluster.start()
        self.addCleanup(cluster.close)
        directory = tempfile.TemporaryDirectory(prefix="holdfast-prometheus-")
        self.addCleanup(directory.cleanup)
        configuration = os.path.join(directory.name, "prometheus.yaml")
        with open(configuration, "w") as file:
            targets = json.dumps([member.url.removeprefix("http://") for member in cluster.members])
            file.write(CONFIGURATION.format(rules=os.path.abspath(os.path.join(MONITORING, "alerts.yaml")), targets=targets))
        port, = harness.free_ports(1)
        url = f"http://127.0.0.1:{port}/api/v1"
        prometheus = subprocess.Popen(
            ["prometheus", f"--config.file={configuration}", f"--storage.tsdb.path={directory.name}/data",
             f"--web.listen-address=127.0.0.1:{port}"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(prometheus.wait)
        self.addCleanup(prometheus.kill)

        def get(path, **arguments):
            with urllib.request.urlopen(f"{url}/{path}?{urllib.parse.urlencode(arguments)}", timeout=5) as response:
                return json.load(response)["data"]
        return cluster, get

    def test_a_rolling_restart_under_load_fires_no_alert(self):
        """An alert that is still pending afterwards would fire later."""
        cluster, get = self.start()

        def query(text):
            try:
                return [each["metric"] for each in get("query", query=text)["result"]]
            except OSError:  # Prometheus is starting
                return []
        harness_wait(lambda: len(query("etcd_server_has_leader")) == 3, 60)
        for member in cluster.members:
            loads = [subprocess.Popen([BENCH, "put", f"--endpoint={each.url}", "--duration=10m", "--key-space=1000000000", "--rate=700"],
                                      stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for each in cluster.members]
            for load in loads:
                self.addCleanup(load.wait), self.addCleanup(load.kill)
            puts = member.metric("etcd_mvcc_put_total")
            harness_wait(lambda: member.metric("etcd_mvcc_put_total") > puts + 5000, 60)
            member.stop()
            harness_wait(lambda: query('ALERTS{alertname="EtcdMemberDown"}'), 60)
            member.start().wait_ready()
            # A busy test machine may really be slow, and a new member has six hours for its first scrub. EtcdRequestsFail
            # forgets a failure before it can fire.
            pending = 'ALERTS{alertname!~"EtcdSlow(Disk|Peer)|HoldfastScrubOverdue|EtcdRequestsFail", id!="slow-disk"}'
            harness_wait(lambda: not query(pending), 90, lambda: query(pending))
            for load in loads:
                load.kill()
        self.assertEqual(query('max_over_time(ALERTS{alertstate="firing"}[1h])'), [])

    def test_queries(self):
        cluster, get = self.start()

        def has_data(query):
            cluster.members[0].put("key", "value")
            try:
                return len(get("query", query=query)["result"]) > 0
            except OSError:  # Prometheus is starting
                return False

        for title, query in dashboard_queries():
            with self.subTest(panel=title):
                harness_wait(lambda: has_data(query), 20, lambda: query)

        # A healthy cluster triggers no alert, and no rule refers to a metric that doesn't exist.
        rules = [rule for group in get("rules")["groups"] for rule in group["rules"]]
        self.assertGreater(len(rules), 10)
        for rule in rules:
            with self.subTest(alert=rule["name"]):
                # An alert may be pending, because a busy machine has a slow disk.
                self.assertEqual(rule["health"], "ok", rule)
                self.assertNotEqual(rule["state"], "firing", rule)
                for metric in set(re.findall(r"\b(?:etcd|grpc_server|process|holdfast)_\w+", rule["query"])) - ONLY_WITH_A_PROBLEM:
                    self.assertTrue(has_data(metric), metric)

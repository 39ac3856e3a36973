"""Builds the documentation site, runs the commands of its guides, and checks that its references are complete.
HACKING.md describes the comments that say where a block of commands runs."""
import os
import pathlib
import re
import shlex
import subprocess
import tempfile
import unittest
import urllib.request

import harness
from cluster_harness import harness_wait
from command_reference import reference

ROOT = pathlib.Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"


def blocks(page):
    """Returns a shell command for each block of the page that can be run."""
    commands = []
    for block in re.findall(r"(?ms)^```sh\n(.*?)^```", (DOCS / page).read_text()):
        if awaited := re.match(r'#.*, after (".*")', block):
            commands.append(f"until grep -qs {awaited[1]} terminal.log; do sleep 0.05; done")
        if block.startswith("# On each machine"):
            commands.append(f"on {shlex.quote(block)} 1 2 3")
        elif machine := re.match(r"# On m(\d)", block):
            commands.append(f"on {shlex.quote(block)} {machine[1]}")
        elif block.startswith("# In a terminal of its own"):
            commands.append(f"({block}) > >(tee -a terminal.log) & terminal=$!")
        elif not block.startswith("# Needs: "):
            commands.append(block)
    return commands


MEMBER = ["systemctl start holdfast", "holdfastctl put greeting hello"]
CLUSTER = blocks("cluster.md")
ETCD_CLUSTER = [*CLUSTER[:2], """
    for n in 1 2 3; do sed "s|/var/lib/holdfast|/var/lib/etcd|; s|etcd/m1|etcd/default|" /etc/holdfast/m$n.yml \\
        >/etc/holdfast/etcd-m$n.yml; done
    mv /etc/holdfast/etcd-m1.yml /etc/holdfast/etcd.yml
    on 'if [ $NAME = m1 ]; then systemctl start etcd; else systemctl start etcd@etcd-$NAME; fi' 1 2 3
    holdfastctl put greeting hello"""]
KUBERNETES = ROOT / "build/kubernetes-1.34/bin"
API_SERVER = f"""
    install -d -o holdfast /var/lib/backup
    printf 'backup-url: /var/lib/backup\\nbackup-unencrypted: true\\nbackup-interval: 1s\\n' >>/etc/holdfast/holdfast.yml
    systemctl start holdfast
    until holdfastutl backup verify --backup-url=/var/lib/backup; do sleep 0.2; done
    openssl genrsa -out accounts.key; echo token,admin,1,system:masters >tokens
    {KUBERNETES}/kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=. --advertise-address=10.0.0.1 --token-auth-file=tokens \\
        --service-account-issuer=test --service-account-{{,signing-}}key-file=accounts.key &>$machine/units/api.log &
    kubectl() {{ HOME=. {KUBERNETES}/kubectl --server=https://127.0.0.1:6443 --insecure-skip-tls-verify --token=token "$@"; }}
    until kubectl get --raw /readyz; do sleep 1; done
    echo '{{"current-context": "c", "contexts": [{{"name": "c", "context": {{"cluster": "c", "user": "c"}}}}],
        "clusters": [{{"name": "c", "cluster": {{"server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": true}}}}],
        "users": [{{"name": "c", "user": {{"token": "token"}}}}]}}' >kubeconfig
    {KUBERNETES}/kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 \\
        --controllers=namespace,garbagecollector,serviceaccount &>$machine/units/controllers.log &
    until kubectl get serviceaccount default; do sleep 1; done"""
DELETE_NAMESPACE = """
    kubectl create namespace shop
    kubectl -n shop create configmap prices --from-literal=apple=3
    kubectl -n shop create service nodeport web --tcp=80
    kubectl delete namespace shop
    holdfastctl compaction $(holdfastctl get / -w fields | sed -n 's/"Revision" : //p')"""
HAS_DATA = "prints hello holdfastctl get greeting"
HAS_NEW_REVISION = "prints 1000000002 holdfastctl get greeting -w json"

# What runs before and after the commands of a page. Other pages get MEMBER before.
AROUND = {
    "first-steps.md": ([], ["prints green holdfastctl get /app/colour", "until grep -q alive terminal.log; do sleep 0.05; done"]),
    "cluster.md": ([], [HAS_DATA]),
    "auto.md": (CLUSTER[:1], [HAS_DATA]),
    "from-etcd.md": (ETCD_CLUSTER, [HAS_DATA]),
    "replace-member.md": (CLUSTER, ["wait $terminal", "ETCDCTL_ENDPOINTS=10.0.0.3:2379", HAS_DATA]),
    "backup.md": (CLUSTER, [HAS_DATA, HAS_NEW_REVISION]),
    "continuous-backup.md": (CLUSTER, [HAS_DATA, 'prints "$REVISION" holdfastctl get greeting -w json']),
    "undo.md": ([API_SERVER, DELETE_NAMESPACE],
                ["prints prices kubectl -n shop get configmaps", "prints green holdfastctl get /app/colour"]),
    "lost-majority.md": ([*CLUSTER, "on 'stop_unit holdfast@$NAME KILL; rm -r /var/lib/holdfast/$NAME' 2 3"],
                         [HAS_DATA, HAS_NEW_REVISION]),
    # A call would otherwise come from the address that it goes to, which the caller's certificate doesn't name. The restart
    # makes the members meet with their new certificates.
    "tls.md": (["for n in 1 2 3; do ip route replace local 10.0.0.$n dev lo table local src 127.0.0.1; done"],
               ["systemctl restart holdfast@m2", "prints 'open: nothing' holdfastctl doctor",
                "APP='--cert certs/clients/app/client.crt --key certs/clients/app/client.key'",
                "unset ETCDCTL_CERT ETCDCTL_KEY", "holdfastctl $APP put /app/a b", "! holdfastctl $APP put a b"]),
    "tuning.md": (CLUSTER, ["gzip -t cpu.pprof heap.pprof"]),
    "security.md": ([*MEMBER, "ROOT_PASSWORD=one APP_PASSWORD=two"], ["! holdfastctl --user app:two get greeting"]),
}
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


class Guides(unittest.TestCase):
    """Has one test for each page with commands, and one for a cluster's whole life."""

    def test_one_after_another(self):
        """Later guides meet the files and variables that earlier ones have left."""
        replace = [*blocks("replace-member.md"), "wait $terminal", "rm terminal.log"]
        restore = [*blocks("backup.md"), "sleep 1"]  # it names the old directory by the second
        lose_majority = ["on 'stop_unit holdfast@$NAME KILL; rm -r /var/lib/holdfast/$NAME' 2 3", *blocks("lost-majority.md")]
        follow_advice = """stop_unit holdfast@m3; rm -r /var/lib/holdfast/m3
            advice=$({ ETCDCTL_COMMAND_TIMEOUT=5s holdfastctl doctor -w json || true; } | grep -o '`[^`]*member replace[^`]*`' | tr -d '`')
            (eval "$advice --yes") > >(tee terminal.log) & terminal=$!
            until grep -qs 'Start the new member' terminal.log; do sleep 0.05; done
            systemctl start holdfast@m3; wait $terminal; rm terminal.log"""
        console = re.search(r"`(http://10\.0\.0\.1\S*/console/)`", (DOCS / "cluster.md").read_text())[1]
        self.run_commands([*MEMBER, "systemctl stop holdfast", *CLUSTER, f"prints '<html' curl -fs {console}", *blocks("monitoring.md"), *blocks("tuning.md"),
                           *replace, *replace, follow_advice, *restore, *restore, *lose_majority, HAS_DATA])

    def run_page(self, page):
        harness.require(page != "undo.md" or KUBERNETES.exists(), "no Kubernetes: `make test-long backup` installs it with micromamba")
        before, after = AROUND.get(page, (MEMBER, []))
        self.run_commands([*before, *blocks(page), *after])

    def run_commands(self, commands):
        harness.require(os.geteuid() == 0 and harness.have("ip", "curl") and harness.ETCD_37, "needs root, ip, curl and etcd 3.7")
        script = "\n".join(['. "$SOURCE/test/e2e/docs_machine.sh"', *commands])
        environment = {**os.environ, "SOURCE": str(ROOT), "PROGRAMS": harness.PROGRAMS, "ETCD_PROGRAMS": os.path.dirname(harness.ETCD_37)}
        # All processes of the namespace end with the shell.
        result = subprocess.run(
            ["timeout", "--signal=KILL", "400", "unshare", "--net", "--pid", "--mount-proc", "--kill-child", "bash", "-c", script],
            env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.assertEqual(result.returncode, 0, result.stdout[-8000:])


for guide in DOCS.glob("*.md"):
    if guide.name not in NO_GUIDES and blocks(guide.name):
        setattr(Guides, "test_" + guide.stem.replace("-", "_"), lambda self, page=guide.name: self.run_page(page))

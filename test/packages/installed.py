#!/usr/bin/env python3
"""installed.py PREFIX: uses the Holdfast in PREFIX as an operator would, with nothing of the source or the build.

It needs only Python's standard library, so that it also runs where only the package is installed."""
import contextlib
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tools"))
from free_ports import free_ports

PROGRAMS = "holdfast", "holdfastctl", "holdfastutl", "holdfast-bench", "holdfast-migrate"


def attempt(prefix, *command):
    environment = {"PATH": f"{prefix}/bin:/usr/bin:/bin", "MANPATH": f"{prefix}/share/man", "LANG": "C.UTF-8", "MANWIDTH": "1000"}
    return subprocess.run(command, capture_output=True, text=True, check=False, env=environment, cwd="/")


def run(prefix, *command):
    result = attempt(prefix, *command)
    assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"
    return result.stdout


def unit_command(prefix, unit, instance=""):
    """Returns the binary that systemd would start, and its configuration file."""
    line = re.search(r"(?m)^ExecStart=(.*)", (prefix / "lib/systemd/system" / unit).read_text())[1]
    binary, flag = shlex.split(re.sub("%(.)", lambda match: {"%": "%", "i": instance}[match[1]], line))
    return pathlib.Path(binary), pathlib.Path(flag.removeprefix("--config-file="))


def check_files(prefix):
    binary, settings = unit_command(prefix, "holdfast.service")
    assert binary == prefix / "bin/holdfast"
    assert "\ndata-dir: " in settings.read_text()
    assert (prefix / "lib/sysusers.d/holdfast.conf").read_text().startswith("u holdfast ")
    assert (prefix / "share/doc/holdfast/runbooks.md").stat().st_size and (prefix / "share/doc/holdfast/alerts.yaml").stat().st_size
    for name in PROGRAMS:
        run(prefix, prefix / "bin" / name, "--help")
        assert f"{name} - " in run(prefix, "man", name)
    page = run(prefix, "man", "holdfast")
    assert "--listen-client-urls" in page and str(settings) in page


def check_completions(prefix):
    for name, typed, completed in ("holdfastctl", "snaps", "snapshot"), ("holdfastutl", "defr", "defrag"):
        zsh, = prefix.glob(f"share/zsh/*/_{name}")
        assert zsh.read_text() == run(prefix, name, "completion", "zsh")
        assert (prefix / f"share/fish/vendor_completions.d/{name}.fish").read_text() == run(prefix, name, "completion", "fish")
        script = """source "$0"
            COMP_WORDS=("$@") COMP_CWORD=1 COMP_LINE="$*" COMP_POINT=${#COMP_LINE}
            [[ $(complete -p "$1") =~ -F\\ ([^ ]+) ]] && "${BASH_REMATCH[1]}" "$1" "$2" "$1"
            echo "${COMPREPLY[@]}" """
        assert completed in run(prefix, "bash", "-c", script, prefix / "share/bash-completion/completions" / name, name, typed).split()


def check_cluster(prefix):
    """Starts three members with the command of holdfast@.service."""
    names = [f"installed-test-{number}" for number in range(3)]
    clients, peers = ([f"http://127.0.0.1:{port}" for port in free_ports(3)] for _ in range(2))
    cluster = ",".join(f"{name}={peer}" for name, peer in zip(names, peers, strict=True))
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        log = stack.enter_context(open(f"{directory}/log", "a"))
        members = []
        for name, client, peer in zip(names, clients, peers, strict=True):
            binary, settings = unit_command(prefix, "holdfast@.service", name)
            settings.write_text(f"name: {name}\ndata-dir: {directory}/{name}\ninitial-cluster: {cluster}\n"
                                f"listen-client-urls: {client}\nadvertise-client-urls: {client}\n"
                                f"listen-peer-urls: {peer}\ninitial-advertise-peer-urls: {peer}\n")
            stack.callback(settings.unlink)
            members.append(stack.enter_context(
                subprocess.Popen([binary, f"--config-file={settings}"], env={}, cwd="/", stdout=log, stderr=log)))
            stack.callback(members[-1].kill)
        deadline = time.monotonic() + 180
        while attempt(prefix, "holdfastctl", f"--endpoints={','.join(clients)}", "endpoint", "health").returncode != 0:
            assert time.monotonic() < deadline and all(each.poll() is None for each in members), pathlib.Path(log.name).read_text()
            time.sleep(0.2)
        run(prefix, "holdfastctl", f"--endpoints={clients[0]}", "--command-timeout=60s", "put", "greeting", "hello")
        assert run(prefix, "holdfastctl", f"--endpoints={clients[1]}", "--command-timeout=60s", "get", "greeting") == "greeting\nhello\n"
        browser = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        page = browser.open(f"{clients[2]}/console/").read().decode()
        assert "Holdfast" in page
        script = re.search(r'<script[^>]* src="([^"]+)"', page)[1]
        assert browser.open(urllib.parse.urljoin(f"{clients[2]}/console/", script)).read()


def check(prefix):
    check_files(prefix)
    check_completions(prefix)
    check_cluster(prefix)


if __name__ == "__main__":
    check(pathlib.Path(sys.argv[1]))

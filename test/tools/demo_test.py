"""tools/demo passes, fails when data is missing, and always cleans up. tools/cluster serves the console."""
import contextlib
import os
import pathlib
import re
import shlex
import signal
import subprocess
import time
import urllib.request

import pytest

ROOT = pathlib.Path(__file__).resolve().parents[2]
BINARIES = pathlib.Path(os.environ.get("HOLDFAST_TOOLS", ROOT / "build/dev/bin")).resolve()
# The scripts must ignore these.
USER_SETTINGS = {"http_proxy": "http://127.0.0.1:1", "https_proxy": "http://127.0.0.1:1", "ETCD_NAME": "other",
                 "ETCDCTL_API": "2", "ETCDCTL_ENDPOINTS": "127.0.0.1:1"}


def processes_using(tmpdir):
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"TMPDIR={tmpdir}\0".encode() in (path / "environ").read_bytes():
                yield path.name


@contextlib.contextmanager
def running(script, tmp_path, binaries=BINARIES):
    """Starts the script. Afterwards, checks that it left no process or file behind."""
    tmpdir = tmp_path / "path with spaces"
    tmpdir.mkdir()
    environment = os.environ | USER_SETTINGS | {"TMPDIR": str(tmpdir), "HOLDFAST_TOOLS": str(binaries)}
    with subprocess.Popen([ROOT / "tools" / script], env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                          text=True) as process:
        try:
            yield process
        finally:
            process.terminate()
    assert not list(tmpdir.iterdir())
    deadline = time.monotonic() + 30  # the script kills the children of its shells, but can't wait for them
    while left := list(processes_using(tmpdir)):
        assert time.monotonic() < deadline, f"still running: {left}"
        time.sleep(0.05)


def read_until(process, pattern):
    for line in process.stdout:
        if match := re.search(pattern, line):
            return match[0]
    pytest.fail(process.stderr.read())


def test_demo_passes(tmp_path):
    with running("demo", tmp_path) as demo:
        output, errors = demo.communicate()
    assert (demo.returncode, errors) == (0, ""), output + errors
    assert "acknowledged writes are on all three members" in output
    assert "/console/" in output


@pytest.mark.parametrize("wrapper, error", [
    pytest.param("true", r"step 6 .* missing or wrong keys, such as /docs/", id="undo does nothing"),
    pytest.param('etcdctl del --prefix /writes/1 && {holdfastctl} "$@"', r"step 7 .* missing or wrong keys, such as /writes/1",
                 id="writes are lost")])
def test_demo_fails(tmp_path, wrapper, error):
    (tmp_path / "holdfast").symlink_to(BINARIES / "holdfast")
    (tmp_path / "holdfastctl").write_text("#!/bin/sh\n" + wrapper.format(holdfastctl=shlex.quote(f"{BINARIES}/holdfastctl")))
    (tmp_path / "holdfastctl").chmod(0o755)
    with running("demo", tmp_path, binaries=tmp_path) as demo:
        _, errors = demo.communicate()
    assert demo.returncode == 1
    assert re.search(error, errors), errors
    assert "Server log of m3" in errors


@pytest.mark.parametrize("number, moment", [(signal.SIGINT, "etcdctl watch"), (signal.SIGTERM, "m1.yml"), (signal.SIGHUP, "m3.yml")])
def test_demo_cleans_up_after_a_signal(tmp_path, number, moment):
    with running("demo", tmp_path) as demo:
        read_until(demo, moment)
        demo.send_signal(number)
        assert (demo.wait(), demo.stderr.read()) == (128 + number, "")


def test_demo_cleans_up_when_stdout_is_closed(tmp_path):
    with running("demo", tmp_path) as demo:
        read_until(demo, "m3.yml")
        demo.stdout.close()
        assert (demo.wait(), demo.stderr.read()) == (128 + signal.SIGPIPE, "")


def test_cluster_serves_the_console_until_ctrl_c(tmp_path):
    with running("cluster", tmp_path) as cluster:
        url = read_until(cluster, r"http://\S+/console/")
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=60) as page:
            assert b"Holdfast" in page.read()
        cluster.send_signal(signal.SIGINT)
        assert cluster.wait() == 0

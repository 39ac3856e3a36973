"""Fails a file of tests if one of its servers has crashed, even after the last assertion or while it stopped.

With HOLDFAST_NO_SKIPS=1, a skip fails the run. That is for runs without tools/run-tests, which has its own rule.
"""
import os
import sys

import pytest

# The temporary directory may be on tmpfs or an overlay, which members would report.
os.environ["HOLDFAST_ALLOW_VOLATILE_STORAGE"] = "1"


@pytest.fixture(scope="module", autouse=True)
def no_server_crashes():
    yield
    if crashes := getattr(sys.modules.get("harness"), "CRASHES", None):
        pytest.fail("a server crashed with " + "\n".join(crashes), pytrace=False)


def pytest_sessionfinish(session):
    if os.environ.get("HOLDFAST_NO_SKIPS") and session.config.pluginmanager.get_plugin("terminalreporter").stats.get("skipped"):
        session.exitstatus = pytest.ExitCode.TESTS_FAILED

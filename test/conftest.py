"""Fails a file of tests if one of its servers has crashed, also after the last assertion or while it stopped."""
import sys

import pytest


@pytest.fixture(scope="module", autouse=True)
def no_server_crashes():
    yield
    if crashes := getattr(sys.modules.get("harness"), "CRASHES", None):
        pytest.fail("a server crashed with " + "\n".join(crashes), pytrace=False)

"""Unoptimized binaries say so in their version output and in the server log. Optimized binaries don't."""
import contextlib
import os
import subprocess

import pytest

import harness

IS_UNOPTIMIZED = os.environ["HOLDFAST_UNOPTIMIZED"] == "1"
NOTICE = "unoptimized development build"


@pytest.mark.parametrize("binary", [harness.HOLDFAST, harness.CTL, harness.UTL])
def test_version(binary):
    assert (NOTICE in subprocess.check_output([binary, "--version"], text=True)) == IS_UNOPTIMIZED


def test_server_log():
    with contextlib.closing(harness.Server(harness.HOLDFAST)) as server:
        assert (NOTICE in server.start().log()) == IS_UNOPTIMIZED

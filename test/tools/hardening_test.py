"""Checks that the binaries that users run are built with all hardening options."""
import os
import platform
import re
import subprocess

import pytest

CONTROL_FLOW = {"x86_64": "-fcf-protection=full", "aarch64": "-mbranch-protection=standard"}


@pytest.mark.parametrize("program", ["holdfast", "holdfastctl", "holdfastutl", "holdfast-bench"])
def test_program_is_hardened(program):
    def readelf(*options):
        return subprocess.run(["readelf", "--wide", *options, os.path.join(os.environ["HOLDFAST_TOOLS"], program)],
                              capture_output=True, check=True, text=True, errors="replace").stdout
    headers = readelf("--segments", "--dynamic")
    assert re.search(r"FLAGS_1.* NOW PIE", headers)
    assert "GNU_RELRO" in headers and "TEXTREL" not in headers
    assert re.search(r"GNU_STACK.* RW ", headers)
    symbols = readelf("--syms")
    assert "NEEDED" not in headers and "INTERP" not in headers, "it must be static"
    assert not re.search(r" __nss_lookup_function\n", symbols), "it would load modules"
    assert "__stack_chk_fail" in symbols
    assert re.search(r"__(mem|str|v?sn?printf|read|explicit_bzero|longjmp)\w*_chk", symbols), "_FORTIFY_SOURCE"
    assert "__glibcxx_assert_fail" in symbols, "_GLIBCXX_ASSERTIONS"
    assert re.search(r" FUNC .* pthread_join\n", symbols), "cmake/link-static must resolve libstdc++'s weak references"
    # The compiler records its options for each of our source files. Debian's static libraries have no such records, and
    # libstdc++'s have GNU's dialects.
    compilations = re.findall(r"GNU C\+\+23 .* -std=c\+\+23\b.*", readelf("--string-dump=.debug_str"))
    assert compilations
    for options in compilations:
        assert {"-fstack-protector-strong", "-fstack-clash-protection", CONTROL_FLOW.get(platform.machine(), "GNU")} <= set(options.split())

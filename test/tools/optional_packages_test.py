"""Configures README's targets on machines with other software: the commands that build them must always be the same.
Each machine is an overlay of /usr in a mount namespace."""
import os
import pathlib
import re
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
TARGETS = ["demo", "run", "cluster", "package"]
OPTIONAL = ["libgtest-dev", "libgmock-dev", "libgrpc++-dev", "libbenchmark-dev", "libclang-rt-22-dev"]

# Copies of our libraries and their tools that can't work, in a prefix such as /usr/local.
FOREIGN_SOFTWARE = """
    mkdir -p "$prefix"/{bin,include/fmt,lib/pkgconfig}
    for program in protoc pkg-config; do
      printf '#!/bin/sh\\nexit 1\\n' >"$prefix/bin/$program" && chmod +x "$prefix/bin/$program"
    done
    for package in absl fmt Boost; do
      mkdir -p "$prefix/lib/cmake/$package"
      echo 'message(FATAL_ERROR foreign)' >"$prefix/lib/cmake/$package/${package}Config.cmake"
    done
    for library in lmdb libnghttp2 openssl; do
      printf 'Name: x\\nDescription: x\\nVersion: 9\\nLibs: -lforeign\\n' >"$prefix/lib/pkgconfig/$library.pc"
    done
    touch "$prefix"/lib/lib{protobuf,z,ssl,crypto}.so "$prefix/lib/libjemalloc.so.2"
    echo '#error foreign' >"$prefix/include/fmt/format.h"
"""


def remove(*packages):
    return f"dpkg -L {' '.join(packages)} 2>/dev/null | while read -r f; do [ -d \"$f\" ] || echo \"$f\"; done | xargs -r rm -f"


def on_machine(changes, commands):
    """Runs the shell commands with an empty build directory, after `changes` have been made to /usr."""
    with tempfile.TemporaryDirectory(prefix="holdfast-machine-") as directory:
        script = f"""set -e
            mount -t tmpfs none {directory} && mkdir {directory}/upper {directory}/work && mount -t tmpfs none build
            mount -t overlay -o lowerdir=/usr,upperdir={directory}/upper,workdir={directory}/work none /usr
            {changes}
            {commands}"""
        return subprocess.run(["unshare", "--mount", "bash", "-c", script], cwd=ROOT, capture_output=True, text=True)


class OptionalPackages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        if os.geteuid() != 0 or on_machine("", "true").returncode != 0:
            raise unittest.SkipTest("an overlay of /usr can't be mounted here")
        recipes = subprocess.run(["make", "--dry-run", *TARGETS], cwd=ROOT, capture_output=True, text=True, check=True).stdout
        builds = re.findall(r"(?m)^tools/build (\w+) (.*)", recipes)
        assert len(builds) == len(TARGETS), recipes
        cls.list_commands = " && ".join(
            f"tools/build {preset} -t commands {' '.join(targets for each, targets in builds if each == preset)}" for preset in dict(builds))
        cls.usual = on_machine("", cls.list_commands).stdout

    def assert_same_build(self, changes):
        result = on_machine(changes, self.list_commands)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn("-o bin/holdfast ", result.stdout)
        self.assertEqual(result.stdout.split(), self.usual.split())

    def test_without_any(self):
        self.assert_same_build(remove(*OPTIONAL))

    def test_with_gtest_but_not_gmock(self):
        self.assert_same_build(remove("libgmock-dev"))

    def test_with_grpc_but_not_gtest(self):
        self.assert_same_build(remove("libgtest-dev", "libgmock-dev"))

    def test_with_other_versions_in_usr_local(self):
        changes = "prefix=/usr/local" + FOREIGN_SOFTWARE
        self.assert_same_build(changes)
        for preset in "dev", "release":
            result = on_machine(changes, f"CCACHE_DISABLE=1 tools/build {preset} src/foundation/base/CMakeFiles/holdfast_base.dir/check.cc.o")
            self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_with_a_newer_gcc_that_has_no_cpp_headers(self):
        self.assert_same_build("gcc=/usr/lib/gcc/$(uname -m)-linux-gnu/99 && mkdir -p $gcc && touch $gcc/crtbegin.o")

    def test_in_a_conda_environment(self):
        self.assert_same_build("prefix=/usr/conda" + FOREIGN_SOFTWARE + """
            export PATH=$prefix/bin:$PATH CMAKE_PREFIX_PATH=$prefix PKG_CONFIG_PATH=$prefix/lib/pkgconfig \\
              CXX=$prefix/bin/c++ CXXFLAGS=-I$prefix/include LDFLAGS=-L$prefix/lib""")

    def test_the_tests_name_the_package_that_they_miss(self):
        for package, words in ("libgmock-dev", "libgmock-dev"), ("libgrpc++-dev", "grpc++"):
            result = on_machine(remove(package), "tools/build test -n")
            self.assertNotEqual(result.returncode, 0)
            self.assertIn(words, result.stderr.partition("CMake Error")[2])

"""Checks --help and --version of all binaries: the layout, and that the examples use existing commands and flags."""
import os
import re
import shlex
import subprocess
import unittest

import harness

BIN = os.path.dirname(harness.CTL)
ROOTS = ["holdfast", "holdfast check", "holdfast gateway", "holdfast grpc-proxy", "holdfastctl", "holdfastutl", "holdfast-bench"]


class Help(unittest.TestCase):
    def output(self, program, *words):
        result = subprocess.run([os.path.join(BIN, program), *words], capture_output=True, text=True, timeout=60)
        self.assertEqual((result.returncode, result.stderr), (0, ""), words)
        return result.stdout

    def check(self, *command):
        text = self.output(*command, "--help")
        self.assertEqual([line for line in text.splitlines() if len(line) > 100], [])
        examples = re.findall(r"(?m)^  (holdfast.*)", text.replace("\\\n", "").partition("\nExamples:")[2])
        if re.search(r"Usage:\n.*<", text):
            self.assertTrue(examples, f"{command} takes arguments, but has no example")
        for example in examples:  # flags are parsed before --help takes effect
            self.assertEqual(self.output(*shlex.split(example.partition(" -- ")[0]), "--help"), text, example)
        shown = set(examples)
        for name in re.findall(r"(?m)^  (\S+)", "".join(re.findall(r"(?m)^.*[cC]ommands:?\n((?:  .*\n)+)", text))):
            shown |= self.check(*command, name)
        return shown

    def test_help_and_version(self):
        shown = set()
        for root in ROOTS:
            self.assertRegex(self.output(*root.split(), "--version"), r"[vV]ersion: \d")
            shown |= self.check(*root.split())
        for program in "holdfastctl", "holdfastutl":
            with open(os.path.join(os.path.dirname(__file__), "../../apps", program, f"{program[-3:]}_examples.h")) as file:
                table = file.read().partition('R"(')[2]
            self.assertEqual({f"{program} {line}" for line in re.findall(r"(?m)^[a-z].*", table)} - shown, set())

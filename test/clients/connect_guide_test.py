"""Compiles the programs in docs/connect.md, and runs them against the reference deployment with the guide's certificate."""
import contextlib
import importlib.util
import pathlib
import random
import re
import shutil
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "guides"))
from guide import DOCS, Guide  # noqa: E402
from machines import Machines, harness  # noqa: E402
import go_etcd_test  # noqa: E402
import java_jetcd_test  # noqa: E402


class ConnectGuide(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.machines = cls.enterClassContext(contextlib.closing(Machines()))
        cls.directory = cls.machines.directory / "mnt"
        cluster, guide = Guide("cluster.md"), Guide("connect.md")
        cluster.steps = [step for step in cluster.steps if "doctor" not in step.text]  # it reports a busy machine's disk
        guide.steps.remove(guide.named["clean-up"])
        for each in cluster, guide:
            each.follow(cls.machines, random.Random(1))

    def save(self, language, name):
        [code] = re.findall(rf"(?ms)^```{language}\n(.*?)^```", (DOCS / "connect.md").read_text())
        (self.directory / name).write_text(re.sub(r"\b30\b", "180", code))  # longer timeouts, for a busy machine
        return self.directory / name

    def check(self, language, command):
        for machine, text in ("admin", f"cd ~/holdfast/certs/clients/hello && {command}"), ("m1", "holdfastctl get /hello/message"):
            self.assertIn(f"Hello from {language}", self.machines.run(machine, text).splitlines())

    def test_go(self):
        harness.require(harness.have("go"), "go is not installed")
        built = go_etcd_test.go("build", "-o", self.directory / "hello", self.save("go", "hello.go"), seconds=900)
        self.assertEqual(built.returncode, 0, built.stderr)
        self.check("Go", "/mnt/hello")

    def test_python(self):
        harness.require(importlib.util.find_spec("etcd3"), "etcd3 is not installed")
        self.save("python", "hello.py")
        self.check("Python", "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION=python python3 /mnt/hello.py")

    def test_java(self):
        java = harness.require_current("java").resolve()
        harness.require(java_jetcd_test.fetch(), "jetcd can't be fetched from Maven Central")
        shutil.copytree(f"{java_jetcd_test.FOLDER}/jars", self.directory / "jars")
        subprocess.run([java.with_name("javac"), "-J-XX:TieredStopAtLevel=1", "-cp", self.directory / "jars/*",
                        self.save("java", "Hello.java")], check=True)
        if not java.is_relative_to("/usr"):  # the test machines have their own /root and /tmp
            shutil.copytree(java.parents[1], self.directory / "jdk", ignore_dangling_symlinks=True)
            java = "/mnt/jdk/bin/java"
        self.check("Java", f"{java} -XX:TieredStopAtLevel=1 -cp '/mnt:/mnt/jars/*' Hello")

"""Compiles examples/ with what libholdfast-client-dev installs, and runs them against holdfast. CLI-01 CLI-14"""
import os
import select
import subprocess
import sys
import tempfile
import unittest

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "e2e"))
import harness  # noqa: E402

EXAMPLES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "examples")
BUILD = os.path.dirname(harness.PROGRAMS)


class Examples(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = tempfile.TemporaryDirectory(prefix="holdfast-examples-")
        cls.addClassCleanup(folder.cleanup)
        installed, cls.programs = (os.path.join(folder.name, name) for name in ("installed", "programs"))
        for command in (["cmake", "--install", BUILD, "--prefix", installed, "--component", "client"],
                        ["cmake", "-S", EXAMPLES, "-B", cls.programs, f"-DCMAKE_PREFIX_PATH={installed}"],
                        ["cmake", "--build", cls.programs, "-j2"]):
            result = subprocess.run(command, capture_output=True, text=True)
            if result.returncode != 0:
                raise AssertionError(f"{command}: {result.stdout[-3000:]}{result.stderr[-3000:]}")
        cls.server = harness.Server(harness.HOLDFAST).start()
        cls.addClassCleanup(cls.server.close)

    def command(self, name, *arguments):
        return [os.path.join(self.programs, name), f"127.0.0.1:{self.server.client_port}", *arguments]

    def test_put_get_watch(self):
        with subprocess.Popen(self.command("watch", "greeting"), stdout=subprocess.PIPE, text=True) as watch:
            self.addCleanup(watch.kill)
            # The watch may begin after the first puts.
            seen = ""
            for i in range(1000):
                put = subprocess.run(self.command("put", "greeting", f"hello {i}"), capture_output=True, text=True)
                self.assertEqual((put.returncode, put.stdout), (0, "OK\n"))
                if select.select([watch.stdout], [], [], 0)[0]:
                    seen = watch.stdout.readline()
                    break
            self.assertRegex(seen, r"^hello \d+\n")
            watch.kill()
        got = subprocess.run(self.command("get", "greeting"), capture_output=True, text=True)
        self.assertEqual(got.stdout, f"hello {i}\n")

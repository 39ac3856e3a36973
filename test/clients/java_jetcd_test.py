"""jetcd (Java) against holdfast. Its jars are fetched into the build directory once; without a JDK, Maven or a registry the
test is skipped. KV-02 KV-20 KV-10 TXN-03 TXN-09 WAT-07 WAT-11 WAT-12 WAT-13 LEA-04 LEA-05
LCK-01 LCK-02 ELC-01 ELC-02 ELC-03 ELC-04 ELC-05"""
import glob
import os
import pathlib
import shutil
import subprocess
import sys
import unittest
import zlib

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "e2e"))
import harness  # noqa: E402
import over_a_restart  # noqa: E402

SOURCES = os.path.join(HERE, "java")
POM = pathlib.Path(SOURCES, "pom.xml")
FOLDER = os.environ.get("HOLDFAST_JETCD_FOLDER") or \
    os.path.join(harness.PROGRAMS, f"jetcd-{zlib.crc32(POM.read_bytes()):08x}")


def fetch():
    """Whether the jars are there. Half of them are not enough, so they get their place when all have come."""
    jars = os.path.join(FOLDER, "jars")
    if os.path.isdir(jars):
        return True
    coming = os.path.join(FOLDER, "coming")
    shutil.rmtree(coming, ignore_errors=True)
    maven = harness.require_current("mvn")
    try:
        subprocess.run([maven, "-q", "-B", "-f", POM, "dependency:copy-dependencies", f"-DoutputDirectory={coming}",
                        "-DincludeScope=runtime"], check=True, capture_output=True, timeout=240)
        os.rename(coming, jars)
    except (OSError, subprocess.SubprocessError):
        return False
    return True


@unittest.skipUnless(harness.have("etcdctl"), "etcdctl is not installed")
class JavaJetcd(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.launcher = harness.require_current("java").resolve()
        if not fetch():
            raise unittest.SkipTest("jetcd can't be fetched from Maven Central")
        cls.classes = os.path.join(FOLDER, "classes")
        cls.class_path = os.pathsep.join([cls.classes, *sorted(glob.glob(os.path.join(FOLDER, "jars", "*.jar")))])
        subprocess.run([cls.launcher.with_name("javac"), "--release", "25", "-cp", cls.class_path,
                        "-d", cls.classes, os.path.join(SOURCES, "Jetcd.java")], check=True)

    def java(self, server, what):
        return [self.launcher, "-XX:TieredStopAtLevel=1", "-cp", self.class_path, "Jetcd", server.url, what]

    def test_calls(self):
        server = harness.Server(harness.HOLDFAST).start()
        self.addCleanup(server.close)
        ran = subprocess.run(self.java(server, "calls"), capture_output=True, text=True, timeout=120)
        self.assertEqual(ran.stdout, "done\n", ran.stderr)

    # AUT-05 GEN-11
    def test_user_with_password(self):
        self.check_user("simple")

    # AUT-07
    def test_user_with_json_web_token(self):
        self.check_user("jwt")

    def check_user(self, tokens):
        server = harness.Server(harness.HOLDFAST).with_tokens(tokens).start().enable_auth()
        self.addCleanup(server.close)
        ran = subprocess.run(self.java(server, "users"), capture_output=True, text=True, timeout=120)
        self.assertEqual(ran.stdout, "done\n", ran.stderr)

    def test_watch_over_a_restart(self):
        server = harness.Server(harness.HOLDFAST).start()
        self.addCleanup(server.close)
        java = subprocess.Popen(self.java(server, "restart"), stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                stderr=subprocess.DEVNULL, text=True)
        self.assertEqual(over_a_restart.drive(self, server, java), "[w/0, w/1, w/2, w/3, w/4, w/5]\n")

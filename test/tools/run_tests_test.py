"""tools/run-tests counts the cases that ctest, GoogleTest and pytest report, and lets no failure or skip pass unseen."""
import pathlib
import re
import sys
import tempfile
import unittest

import script

run_tests = script.load("run-tests")

PYTEST = f'{sys.executable} -m pytest -c "{run_tests.ROOT}/test/pytest.ini" cases_test.py --junitxml=reports/t.xml'
GTEST = """<testsuites><testsuite>
<testcase name="A" classname="S" status="run" result="completed"/>
<testcase name="B" classname="S" status="run" result="skipped"><skipped message="a_test.cc:7&#x0A;no curl&#x0A;"/></testcase>
<testcase name="C" classname="S" status="notrun" result="suppressed"/>
</testsuite></testsuites>"""


class Results(unittest.TestCase):
    def run_ctest(self, command, cases=""):
        """Returns the results of a ctest with one test: a shell command. `cases` is the body of a TestCase."""
        with tempfile.TemporaryDirectory() as name:
            directory = pathlib.Path(name)
            (directory / "gtest.xml").write_text(GTEST)
            (directory / "cases_test.py").write_text("import threading, unittest\nclass C(unittest.TestCase):\n" + cases)
            (directory / "CTestTestfile.cmake").write_text(
                f"add_test(t {command})\nset_tests_properties(t PROPERTIES SKIP_RETURN_CODE 77)" if command else "")
            run_tests.folder_of = lambda preset: directory
            run = run_tests.Run()
            run.ctest("test")
            return run.results

    def run_pytest(self, cases):
        return self.run_ctest(PYTEST, cases)

    def test_commands(self):
        self.assertEqual(self.run_ctest("true").line(), "1 passed, 0 failed")
        for failing in "false", "/no/such/program", "":
            self.assertEqual(self.run_ctest(failing).line(), "0 passed, 1 failed", failing)
        self.assertEqual(self.run_ctest('sh -c "echo a; echo needs root; exit 77"').skipped, [("t", "needs root")])

    def test_gtest(self):
        results = self.run_ctest("cp gtest.xml reports/t.xml")
        self.assertEqual(results.line(), "1 passed, 0 failed, 2 skipped")
        self.assertEqual(results.skipped, [("t: S.B", "no curl"), ("t: S.C", "the case is disabled")])

    def test_a_program_that_fails_after_its_cases_passed(self):
        self.assertEqual(self.run_ctest('sh -c "cp gtest.xml reports/t.xml; exit 1"').failed, ["t"])

    def test_a_program_that_exits_before_its_report(self):
        self.assertEqual(self.run_pytest("    def test_exits(self): import os; os._exit(0)").failed, ["t reported no case"])

    def test_a_report_of_a_sanitizer(self):
        self.assertEqual(self.run_ctest("touch reports/sanitizer.1").line(), "1 passed, 1 failed")

    def test_pytest(self):
        results = self.run_pytest("""
            def test_passes(self): pass
            def test_fails(self): self.fail()
            def test_thread_fails(self): t = threading.Thread(target=self.fail); t.start(); t.join()""")
        self.assertEqual((results.passed, results.failed), (1, ["t: C.test_fails", "t: C.test_thread_fails"]))

    def test_a_failed_subtest(self):
        self.assertTrue(self.run_pytest("""
            def test_all(self):
                for n in 1, 0, 1:
                    with self.subTest(n): self.assertTrue(n)""").failed)

    def test_a_file_without_cases(self):
        self.assertEqual(self.run_pytest(" pass").failed, ["t reported no case"])

    def test_each_kind_of_skip_keeps_its_reason(self):
        for cases in ('    @classmethod\n    def setUpClass(cls): raise unittest.SkipTest("no curl")\n    def test(self): pass',
                      '    def test(self):\n        with self.subTest(1): self.skipTest("no curl")',
                      '    def test(self): pass\ndef setUpModule(): raise unittest.SkipTest("no curl")',
                      '    def test(self): pass\nraise unittest.SkipTest("no curl")'):
            with self.subTest(cases):
                self.assertEqual([reason for _, reason in self.run_pytest(cases).skipped], ["no curl"])

    def test_only_listed_skips_are_allowed(self):
        results = self.run_pytest("""
            @unittest.skip("not for this release of etcd: why")
            def test_listed(self): pass
            def test_other(self): self.skipTest("etcd is not installed")""")
        results.fail_unexpected_skips()
        self.assertEqual(results.skipped, [("t: C.test_listed", "not for this release of etcd: why")])
        self.assertEqual(results.failed, ["t: C.test_other may not be skipped: etcd is not installed"])


class Parts(unittest.TestCase):
    def test_each_part_in_cmake_is_run(self):
        source = (script.TOOLS / "run-tests").read_text()
        for path in run_tests.ROOT.glob("test/**/CMakeLists.txt"):
            for parts in re.findall(r"PARTS ((?:[a-z0-9-]+ ?)+)", path.read_text()):
                for name in parts.split():
                    self.assertRegex(source, rf'run\.test\(.*"{name}"', path)

"""tools/lint finds the changed lines, and fails on a finding and when its time runs out."""
import json
import pathlib
import subprocess
import tempfile
import unittest
import unittest.mock

import script

FAULTY = "int divide(int a) { return a / 0; }\n"


class Lint(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.lint, self.root = script.load("lint"), pathlib.Path(directory.name)
        self.write(".clang-tidy", (self.lint.ROOT / ".clang-tidy").read_text())
        self.lint.ROOT, self.lint.BUILD = self.root, self.root / "build"
        self.write("build/compile_commands.json",
                   json.dumps([{"directory": directory.name, "file": "src/a.cc", "command": "c++ -o a.o -c src/a.cc"}]))
        self.write("src/a.h", "#pragma once\n")
        self.write("src/b.h", '#include "a.h"\n')
        self.write("src/a.cc", '#include "b.h"\n' + FAULTY)
        self.lint.git("init", "-q")
        self.commit("a")
        self.base = self.lint.git("rev-parse", "HEAD").strip()

    def commit(self, message):
        subprocess.run('git add src && git -c user.name=t -c user.email=t@t -c commit.gpgsign=false commit -qF -', input=message,
                       text=True, shell=True, cwd=self.root, check=True)

    def write(self, path, text):
        (self.root / path).parent.mkdir(exist_ok=True)
        with open(self.root / path, "a") as file:
            file.write(text)

    def passes(self, seconds=600):
        texts = {path: (self.root / path).read_text() for path in self.lint.cpp_files("src")}
        return self.lint.check_with_clang_tidy(self.lint.plan(self.lint.changed_lines(self.base), texts), seconds)

    def test_the_base_advances_only_to_published_commits(self):
        lint_base = self.lint.lint_base
        self.write(lint_base.FILE, f"# A comment.\n{self.base}\n")
        self.assertFalse(lint_base.advance(self.root), "there is no origin/main")
        self.assertEqual(lint_base.read(self.root), self.base)
        for name in "published", "local":
            self.write("src/a.h", f"// {name}\n")
            self.commit(name)
        self.lint.git("update-ref", "refs/remotes/origin/main", "HEAD~1")
        self.assertTrue(lint_base.advance(self.root))
        self.assertEqual((self.root / lint_base.FILE).read_text(), "# A comment.\n" + self.lint.git("rev-parse", "HEAD~1"))

    def test_all_commits_since_the_base_are_checked_in_a_fresh_clone(self):
        self.write("test/lint-base.txt", self.base)
        self.write(".clang-format", "DisableFormat: true\n")
        for tool in "tools/build", "tools/lint-new-files":
            self.write(tool, "#!/bin/sh\n")
            (self.root / tool).chmod(0o755)
        with unittest.mock.patch("sys.argv", ["lint"]):
            self.assertEqual(self.lint.main(), 0)
            for code in FAULTY.replace("divide", "again"), "int one() { return 1; }\n":
                self.write("src/a.cc", code)
                self.commit("more")
            self.assertEqual(self.lint.main(), 1)
            self.lint.git("update-ref", "refs/remotes/origin/main", "HEAD")
            self.assertEqual(self.lint.main(), 1)

    def test_moved_lines_are_skipped(self):
        block = "".join(FAULTY.replace("divide", f"divide{number}") for number in range(6))
        self.write("src/a.h", block)
        self.commit("old code")
        self.base = self.lint.git("rev-parse", "HEAD").strip()
        (self.root / "src/a.h").write_text("#pragma once\n")
        self.write("src/a.cc", "int one() { return 1; }\n" + block)
        self.commit("move, and add a line")
        self.assertEqual(self.lint.changed_lines(self.base), {"src/a.cc": [[3, 3]]})

    def test_only_changed_lines_count(self):
        self.write("src/a.cc", "int one() { return 1; }\n")
        self.assertTrue(self.passes())
        self.write("src/a.cc", FAULTY.replace("divide", "again"))
        self.assertFalse(self.passes())

    def test_the_analyzer_sees_the_sources_of_a_batch(self):
        self.write("src/a.cc", "int null() { int* p = nullptr; return *p; }\n")
        self.assertFalse(self.passes())

    def test_mechanical_commits_are_skipped(self):
        self.write("src/a.cc", FAULTY.replace("divide", "moved"))
        self.commit("move\n\nMechanical: yes")
        self.assertTrue(self.passes())
        self.write("src/a.cc", FAULTY.replace("divide", "again"))
        self.assertFalse(self.passes())

    def test_reworded_strings_are_skipped(self):
        self.write("src/a.h", 'f("old", 1);\n')
        self.commit("string")
        for code, is_checked in ('f("new \\" "\n  "text", 1);', False), ('f("new", 2);', True), ('f("new", "text", 1);', True):
            (self.root / "src/a.h").write_text(f"#pragma once\n{code}\n")
            self.assertEqual("src/a.h" in self.lint.changed_lines("HEAD"), is_checked, code)

    def test_a_header_is_checked_through_a_source_file(self):
        self.write("src/a.h", "int defined_in_a_header = 1;\n")
        self.assertFalse(self.passes())

    def test_a_source_file_that_cmake_does_not_know_fails(self):
        self.write("src/unknown.cc", "int one() { return 1; }\n")
        with self.assertRaisesRegex(SystemExit, "no compiler flags for src/unknown.cc"):
            self.passes()

    def test_it_fails_when_the_time_runs_out(self):
        self.write("src/a.cc", "int one() { return 1; }\n")
        self.assertFalse(self.passes(seconds=0))
        self.assertTrue(self.passes())
        self.assertTrue(self.passes(seconds=0), "the result is kept")

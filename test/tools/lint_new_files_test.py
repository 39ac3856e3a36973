"""tools/lint-new-files fails on a fault in a new file of each language, and exempts the old files, even after a move."""
import re
import shutil
import subprocess

import pytest

import script

ROOT = script.TOOLS.parent
UNTYPED_PYTHON = "def double(number):\n    return 2 * number\n"
UNTYPED_JAVASCRIPT = "export function double(number) {\n  return 2 * number;\n}\n"
OLD = {
    "tools/old.py": "import os\n" + UNTYPED_PYTHON + "".join(f"name{number} = {number}\n" for number in range(20)),
    "tools/old-script": "#!/bin/sh\nrm $1\n",
    "apps/console/page/old.js": UNTYPED_JAVASCRIPT + "missing();\n",
}


class Repository:
    def __init__(self, root):
        self.root = root
        for path in "tools/lint-new-files", "tools/new_files.py", "pyproject.toml", "eslint.config.mjs", "tsconfig.json", ".gitignore":
            self.write(path, (ROOT / path).read_text())
            shutil.copymode(ROOT / path, root / path)
        for path in ".venv", "node_modules":
            (root / path).symlink_to(ROOT / path)
        for path, text in OLD.items():
            self.write(path, text)
        self.git("init", "--quiet")
        self.commit()
        self.git("tag", "old")

    def git(self, *arguments):
        subprocess.run(["git", "-c", "user.name=t", "-c", "user.email=t@t", "-c", "commit.gpgsign=false", "-c", "tag.gpgsign=false",
                        *arguments], cwd=self.root, check=True)

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message=change")

    def write(self, path, text):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)
        (self.root / path).chmod(0o755 if text.startswith("#!") else 0o644)

    def lint(self, since="old"):
        return subprocess.run([self.root / "tools/lint-new-files", f"--since={since}"], capture_output=True, text=True, check=False)

    def failed_linters(self):
        result = self.lint()
        print(result.stdout, result.stderr)
        failed = re.findall(r"lint: (\w+) FAILED", result.stdout)
        assert result.returncode == bool(failed)
        return failed


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


@pytest.mark.parametrize(("path", "text", "linter", "finding"), [
    ("tools/new.py", "import os\n", "ruff", "F401"),
    ("test/new_test.py", "import os\n", "ruff", "F401"),
    ("test/new", "#!/usr/bin/env -S python3 -I\nimport os\n", "ruff", "F401"),
    ("tools/new.py", UNTYPED_PYTHON, "mypy", "no-untyped-def"),
    ("tools/new-script", '#!/usr/bin/env python3\nnumber: int = "one"\n', "mypy", "assignment"),
    ("test/new.sh", "# shellcheck shell=sh\nrm $1\n", "shellcheck", "SC2086"),
    ("tools/new script", "#!/usr/bin/env bash\nrm $1\n", "shellcheck", "SC2086"),
    ("contrib/debian/new.postinst", "#!/bin/sh\nrm $1\n", "shellcheck", "SC2086"),
    ("test/new.js", "missing();\n", "ESLint", "no-undef"),
    ("apps/console/page/new.js", "process.exit();\n", "ESLint", "no-undef"),
    ("apps/console/page/new.js", UNTYPED_JAVASCRIPT, "tsc", "TS7006"),
    ("tools/new.mjs", "Math.abs('one');\n", "tsc", "TS2345"),
])
def test_a_fault_in_a_new_file_fails(repository, path, text, linter, finding):
    repository.write(path, text)
    repository.commit()
    result = repository.lint()
    assert (result.returncode, re.findall(r"lint: (\w+) FAILED", result.stdout)) == (1, [linter]), result.stdout
    assert finding in result.stdout


def test_tests_need_no_types(repository):
    repository.write("test/new_test.py", UNTYPED_PYTHON)
    repository.write("test/new.js", UNTYPED_JAVASCRIPT + "process.exit();\n")
    assert repository.failed_linters() == []


def test_new_files_may_use_old_ones(repository):
    repository.write("tools/new.py", "import old\n\nprint(old.double(1))\n")
    repository.write("apps/console/page/new.js", "import {double} from './old.js';\ndocument.title = `${double(1)}`;\n")
    assert repository.failed_linters() == []


def test_old_files_are_exempt_after_edits_and_moves(repository):
    for path in OLD:
        repository.git("mv", path, path.replace("old", "moved"))
    assert repository.failed_linters() == []
    repository.commit()
    repository.write("tools/moved.py", "import sys\n")
    repository.commit()
    assert repository.failed_linters() == []


def test_a_copy_of_an_old_file_is_new(repository):
    for path, text in OLD.items():
        repository.write(path.replace("old", "copy"), text)
    assert repository.failed_linters() == ["ruff", "mypy", "shellcheck", "ESLint", "tsc"]


def test_a_new_file_with_the_name_of_a_deleted_one_is_new(repository):
    repository.git("rm", "tools/old-script")
    repository.commit()
    repository.write("tools/old-script", "#!/bin/sh\nls $1\n")
    assert repository.failed_linters() == ["shellcheck"]


def test_a_missing_linter_fails(repository):
    (repository.root / "node_modules").unlink()
    repository.write("tools/new.mjs", "export const one = 1;\n")
    assert repository.failed_linters() == ["ESLint", "tsc"]


def test_missing_history_fails(repository):
    result = repository.lint(since="0123abc")
    assert result.returncode == 1
    assert "Use a full clone" in result.stderr

"""Reads and advances the commit in test/lint-base.txt. clang-tidy checks the lines that have changed since that commit."""
import subprocess
from pathlib import Path

FILE = "test/lint-base.txt"


def read(root: Path) -> str:
    return (root / FILE).read_text().split()[-1]


def advance(root: Path) -> bool:
    """Moves the base to the last commit that HEAD shares with origin/main. Call it only after clang-tidy has passed.

    Later commits are still to be checked by CI, and a rebase would change their names."""
    old = read(root)
    shared = subprocess.run(["git", "merge-base", "HEAD", "origin/main"], cwd=root, stdout=subprocess.PIPE, text=True, check=False)
    if shared.returncode != 0:
        print(f"lint: can't advance {FILE}, because HEAD shares no commit with origin/main. Fetch that branch.")
        return False
    new = shared.stdout.strip()
    (root / FILE).write_text((root / FILE).read_text().replace(old, new))
    print(f"lint: {FILE} now names {new}; commit it")
    return True

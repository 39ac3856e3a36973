"""Finds the files that were added to a git repository after a commit. A file that was only moved isn't new."""
import subprocess
from collections.abc import Iterator
from pathlib import Path


def git(root: Path, *arguments: str) -> list[str]:
    """Returns the fields of a command's output. The arguments must include -z."""
    output = subprocess.run(["git", *arguments], cwd=root, stdout=subprocess.PIPE, text=True, errors="surrogateescape", check=True)
    return [field for field in output.stdout.split("\0") if field]


def departures(root: Path, since: str) -> Iterator[tuple[str, str | None]]:
    """Yields each deletion as (path, None) and each move as (path, new path), from the oldest to the uncommitted ones.

    It reads one commit at a time, because git no longer recognizes a move after half of the file has been edited."""
    options = "-z", "--name-status", "--find-renames", "-l0", "--diff-filter=DR"
    fields = iter(git(root, "log", *options, "--format=", "--reverse", "--first-parent", f"{since}..HEAD") +
                  git(root, "diff", *options, "HEAD"))
    for status in fields:
        yield next(fields), next(fields) if status.startswith("R") else None


def new_files(root: Path, since: str) -> list[str]:
    """Returns paths relative to root. Untracked files count, unless git ignores them."""
    old = set(git(root, "ls-tree", "-z", "-r", "--name-only", since))
    for path, destination in departures(root, since):
        if path in old:
            old.remove(path)
            if destination:
                old.add(destination)
    present = set(git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard"))
    return sorted(path for path in present - old if (root / path).is_file(follow_symlinks=False))

"""Build describes the static binaries in a build directory. Files collects the contents of a reproducible tar file."""
import datetime
import functools
import gzip
import io
import os
import pathlib
import re
import subprocess
import sys
import tarfile
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
PROGRAMS = {"holdfast": "etcd", "holdfastctl": "etcdctl", "holdfastutl": "etcdutl"}  # with etcd's names for them
MIGRATE_SCRIPT = ROOT / "apps/holdfast-migrate/holdfast-migrate"
# Installers and kubeadm take this for etcd's version, and replace older ones. The number rises with each release.
ETCD_VERSION = "3.7.5-holdfast.3"
# By readelf's name of the machine: Debian's name of the architecture, and the kernel's.
MACHINES = {"Advanced Micro Devices X86-64": ("amd64", "x86_64"), "AArch64": ("arm64", "aarch64")}


def fail(text):
    sys.exit(f"{pathlib.Path(sys.argv[0]).name}: {text}")


def run(*command, **options):
    """Returns the output of a command, and exits if it fails."""
    result = subprocess.run(command, capture_output=True, text=True, env={**os.environ, "LC_ALL": "C.UTF-8"}, **options)
    if result.returncode != 0:
        fail(f"{' '.join(map(str, command))} failed:\n{result.stdout[-3000:]}{result.stderr[-3000:]}")
    return result.stdout


def git(*arguments):
    """Returns an empty text outside a repository."""
    result = subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, text=True)
    return result.stdout.strip() if result.returncode == 0 else ""


@functools.cache
def epoch():
    """Returns the time of all files in a release."""
    return int(os.environ.get("SOURCE_DATE_EPOCH") or git("log", "-1", "--format=%ct") or (ROOT / "LICENSE").stat().st_mtime)


@functools.cache
def ignored_files():
    listing = git("ls-files", "-z", "--others", "--ignored", "--exclude-standard", "contrib", "docs", "examples")
    return {ROOT / path for path in listing.split("\0") if path}


def date():
    return datetime.datetime.fromtimestamp(epoch(), datetime.timezone.utc)


class Build:
    def __init__(self, folder):
        self.folder = pathlib.Path(folder).resolve()
        for name in PROGRAMS:
            if not (self.folder / "bin" / name).exists():
                fail(f"there is no {self.folder}/bin/{name}; `make release` builds it")
        header = run("readelf", "-hlW", self.folder / "bin/holdfast")
        if "program interpreter" in header:
            fail(f"the binaries in {self.folder} aren't static")
        self.architecture, self.machine = MACHINES[re.search(r"Machine:\s+(.*)", header)[1].strip()]
        self.version = re.search(r"(?m)^CMAKE_PROJECT_VERSION:\w+=(.+)$", (self.folder / "CMakeCache.txt").read_text())[1]
        self.name = f"holdfast-v{self.version}-linux-{self.architecture}"

    def copy(self, name, *options):
        with tempfile.NamedTemporaryFile() as file:
            run(f"{self.machine}-linux-gnu-objcopy", *options, self.folder / "bin" / name, file.name)
            return pathlib.Path(file.name).read_bytes()

    def program(self, name):
        """Returns the binary as it is shipped. It keeps the names of its functions, for profiles."""
        return self.copy(name, "--strip-debug")

    def debug_symbols(self, name):
        return self.copy(name, "--only-keep-debug")


class Files:
    """All files belong to root and have the time epoch()."""

    def __init__(self):
        self.entries = {}

    def add(self, path, content=None, mode=0o644, symlink=None, hard_link=None):
        """Adds a file with `content`, a link, or else a directory. A hard link must sort behind its target."""
        entry = tarfile.TarInfo(path.strip("/"))
        entry.mode, entry.mtime = mode, epoch()
        if symlink:
            entry.type, entry.linkname, entry.mode = tarfile.SYMTYPE, symlink, 0o777
        elif hard_link:
            entry.type, entry.linkname = tarfile.LNKTYPE, hard_link
        elif content is None:
            entry.type = tarfile.DIRTYPE
        else:
            entry.size = len(content)
        if (parent := os.path.dirname(entry.name)) and parent not in self.entries:
            self.add(parent, mode=0o755)
        self.entries[entry.name] = entry, content

    def add_sources(self, path, folder, *patterns):
        """Adds the files of a repository directory that match one of the patterns, except those that git ignores."""
        for pattern in patterns:
            for file in (each for each in (ROOT / folder).glob(pattern) if each.is_file() and each not in ignored_files()):
                self.add(f"{path}/{file.relative_to(ROOT / folder)}", file.read_bytes())

    def tar(self):
        result = io.BytesIO()
        with tarfile.open(fileobj=result, mode="w", format=tarfile.USTAR_FORMAT) as archive:
            for _, (entry, content) in sorted(self.entries.items()):
                archive.addfile(entry, None if content is None else io.BytesIO(content))
        return result.getvalue()

    def tar_gz(self):
        return compress(self.tar())


def compress(content):
    return gzip.compress(content, 6, mtime=0)

"""Machines runs shell commands on the machines of machines.sh, as if an operator pasted them into a terminal."""
import pathlib
import subprocess
import sys
import sysconfig
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "test/e2e"))
import harness  # noqa: E402

MEMBERS = ["m1", "m2", "m3"]
TIMEOUT = 240  # seconds for one block


class Paste:
    """A block that is running."""

    def __init__(self, command, text):
        self.log = tempfile.TemporaryFile("a+", errors="replace")  # a background process would keep a pipe open
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=self.log, stderr=subprocess.DEVNULL, text=True,
                                        start_new_session=True)
        with self.process.stdin as keyboard:
            keyboard.write(text + "\n_end_of_block\n")

    def output(self):
        self.log.seek(0)
        return self.log.read()

    def wait(self):
        """Returns true if every command has succeeded."""
        try:
            status = self.process.wait(TIMEOUT)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"the block hangs:\n{self.output()}") from None
        assert status in (0, 1), f"the block has closed the terminal, or a command has read the rest of it:\n{self.output()}"
        return status == 0


class Machines:
    def __init__(self, etcd=harness.ETCD_37, storage="memory"):
        """With `storage="disk"`, /var/lib is on the real disk, which doctor reports as slow if other tests are running."""
        harness.require(harness.have("ip", "curl") and etcd and harness.ETCD_37
                        and subprocess.run(["unshare", "--net", "true"]).returncode == 0,
                        "needs root, ip, curl and etcd 3.7")
        self.temporary = tempfile.TemporaryDirectory(dir="/var/tmp")  # /tmp may be a tmpfs
        self.directory = pathlib.Path(self.temporary.name)
        self.namespaces = subprocess.Popen(
            ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", ROOT / "test/guides/machines.sh"], cwd=self.directory,
            env={"PATH": "/usr/bin:/usr/sbin", "SOURCE": ROOT, "PROGRAMS": harness.PROGRAMS, "ETCD_SERVER": etcd,
                 "ETCD_PROGRAMS": pathlib.Path(harness.ETCD_37).parent, "STORAGE": storage, "PYTHON_HOME": sys.base_prefix,
                 "PYTHON_VERSION": sysconfig.get_config_var("LDVERSION"), "PYTHON_PACKAGES": sysconfig.get_path("platlib")},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.namespaces.stdout.readline() == b"ready\n"

    def close(self):
        self.namespaces.communicate()
        self.temporary.cleanup()

    def paste(self, machine, text, terminal="/dev/null"):
        """Starts the commands. Blocks with the same `terminal`, which is a path on the machine, share their variables."""
        namespaces, pid = f"/proc/{self.namespaces.pid}/ns", (self.directory / machine / "pid").read_text().strip()
        return Paste(["nsenter", f"--mount={namespaces}/mnt", f"--pid={namespaces}/pid_for_children",
                      "nsenter", f"--target={pid}", "--net", "--mount", "--uts",
                      "env", "-i", "-C", "/root", "HOME=/root", "PATH=/usr/bin:/usr/sbin", "LANG=C.UTF-8", f"terminal={terminal}",
                      "HOLDFAST_ALLOW_VOLATILE_STORAGE=1",
                      "bash", "--noediting", "--rcfile", "/srv/source/test/guides/terminal.bashrc", "-i"], text)

    def run(self, machine, text):
        """Runs the commands in a new terminal, and returns their output. All must succeed."""
        paste = self.paste(machine, text)
        assert paste.wait(), f"on {machine}:\n{text}\n{paste.output()}"
        return paste.output()

    def logs(self, lines=6):
        return "\n".join(f"{log.parents[2].name} {log.stem}: {line[:400]}" for log in sorted(self.directory.glob("[a-z]*/run/units/*.log"))
                         for line in log.read_text(errors="replace").splitlines()[-lines:])

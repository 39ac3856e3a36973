#!/usr/bin/env python3
"""Runs the commands in ctl_commands.txt with holdfastctl, and compares output and exit code with those of etcdctl 3.7.5,
which are in the same file.

    test/e2e/ctl_test.py    # writes the file again, with the output of etcdctl and etcd in build/etcd-3.7.*

The file looks like a terminal. A command begins with "$ "; after "$~ ", all numbers count as equal. "< " precedes the
command's input, "! " the first error on standard error, "= " the exit code unless it is 0."""
import contextlib
import os
import re
import shlex
import signal
import subprocess
import tempfile
import unittest

import harness

PROGRAM = harness.CTL
COMMANDS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "ctl_commands.txt")


class Case:
    """A command, the lines of its input, and the lines that follow it in the file."""

    def __init__(self, command):
        self.command, self.input, self.answer = command, [], []


def read_file():
    """Returns the cases, and the comments between them as strings."""
    parts = []
    with open(COMMANDS, encoding="utf-8") as file:
        for line in file.read().splitlines():
            if line.startswith("#"):
                parts.append(line)
            elif line.startswith(("$ ", "$~ ")):
                parts.append(Case(line))
            elif line.startswith("<"):
                parts[-1].input.append(line[2:])
            else:
                parts[-1].answer.append(line)
    return parts


class Runner:
    """Runs cases against one server. Values that differ from run to run have names in the file, such as {MEMBER}."""

    def __init__(self, program, server, folder):
        # Help and errors contain the program's name.
        self.program = os.path.join(folder, "etcdctl")
        os.symlink(os.path.abspath(program), self.program)
        self.folder = folder
        self.server = harness.Server(server, "--bcrypt-cost=4").start()
        self.names = {"{URL}": self.server.url, "{PORT}": str(self.server.client_port),
                      "{PEER}": str(self.server.peer_port), "{FOLDER}": folder}
        header = self.server.json("endpoint", "status")[0]["Status"]["header"]
        self.add_id("MEMBER", header["member_id"])
        self.add_id("CLUSTER", header["cluster_id"])
        self.leases = 0

    def add_id(self, name, number):
        self.names[f"{{{name}}}"] = f"{number:x}"
        self.names[f"{{{name}_NUMBER}}"] = str(number)

    def run(self, case):
        """Returns the lines that the file must have below the command."""
        line = case.command.split(" ", 1)[1]
        for name, value in self.names.items():
            line = line.replace(name, value)
        words = shlex.split(line)
        environment = {**os.environ, "ETCDCTL_ENDPOINTS": self.server.url}
        while re.match(r"[A-Z_]+=", words[0]):
            name, value = words.pop(0).split("=", 1)
            environment[name] = value
        if any(word.startswith("--endpoints") for word in words):
            del environment["ETCDCTL_ENDPOINTS"]
        text = "".join(line + "\n" for line in case.input)
        result = subprocess.run([self.program, *words], input=text.encode(), capture_output=True, env=environment,
                                cwd=self.folder, timeout=60)
        output = result.stdout.decode("utf-8", "backslashreplace")
        for lease in re.findall(r"^lease ([0-9a-f]{16}) granted with TTL\(\d+s\)$", output, re.MULTILINE):
            self.leases += 1
            self.add_id(f"LEASE{self.leases}", int(lease, 16))
            self.names[f"{{LEASE{self.leases}}}"] = lease
        lines = self.with_names(output, case).splitlines()
        errors = re.findall(r"^(?:Error|Warning|Failed|watch was|.* is unhealthy).*", result.stderr.decode(), re.MULTILINE)
        lines += ["! " + self.with_names(error, case) for error in errors[:1]]
        return lines + ([f"= {result.returncode}"] if result.returncode != 0 else [])

    def with_names(self, text, case):
        for name, value in sorted(self.names.items(), key=lambda item: -len(item[1])):
            text = text.replace(value, name)
        text = re.sub(r'([Tt]ook(?: = |":"| |" : ))[0-9.]+[mnµ]?s', r"\1TIME", text)
        # The width of columns depends on the length of ids and ports.
        text = re.sub("─+", "─", text)
        text = re.sub(r"(?<=[│a-z]) +| +(?=│)", " ", text)
        return text if case.command.startswith("$ ") else re.sub(r"\d+(\.\d+)?", "N", text)


@unittest.skipUnless(os.path.exists(PROGRAM), "holdfastctl is missing")
class Ctl(unittest.TestCase):
    maxDiff = None

    def test_prints_what_etcdctl_prints(self):
        with tempfile.TemporaryDirectory() as directory:
            runner = Runner(PROGRAM, harness.HOLDFAST, directory)
            self.addCleanup(runner.server.close)
            for case in read_file():
                if isinstance(case, Case):
                    with self.subTest(case.command):
                        self.assertEqual(case.answer, runner.run(case))


@unittest.skipUnless(os.path.exists(PROGRAM), "holdfastctl is missing")
class LongCommands(unittest.TestCase):
    """Commands that run until something happens."""

    @classmethod
    def setUpClass(cls):
        cls.server = harness.Server(harness.HOLDFAST).start()
        cls.addClassCleanup(cls.server.close)

    def start(self, *arguments, server=None):
        process = subprocess.Popen([PROGRAM, "--endpoints", (server or self.server).url, *arguments], stdin=subprocess.PIPE,
                                   stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def run_now(self, *arguments, **more):
        process = self.start(*arguments, **more)
        output = process.communicate(timeout=60)[0]
        return process.returncode, output

    def test_a_lock_passes_on_when_its_holder_is_interrupted(self):  # CMD-18
        first = self.start("lock", "l")
        self.assertRegex(first.stdout.readline(), "^l/[0-9a-f]+$")
        second, third = self.start("lock", "l"), self.start("lock", "l", "--", "sh", "-c", "echo $ETCD_LOCK_KEY; exit 3")
        while self.run_now("get", "--prefix", "l/", "--count-only", "-w", "fields")[1].splitlines()[-1] != '"Count" : 3':
            pass
        self.assertEqual(self.run_now("lease", "list")[1].splitlines()[0], "found 3 leases")
        second.send_signal(signal.SIGINT)
        self.assertEqual((second.wait(60), second.stdout.read()), (1, "Error: context canceled\n"))
        first.send_signal(signal.SIGTERM)
        self.assertEqual(first.wait(60), 0)
        self.assertRegex(third.stdout.readline(), "^l/[0-9a-f]+$")
        self.assertEqual((third.wait(60), third.stdout.read()), (3, "Error: exit status 3\n"))
        self.assertEqual(self.run_now("lease", "list")[1], "found 0 leases\n")

    def test_an_observer_sees_each_leader(self):  # CMD-19
        observer = self.start("elect", "e", "-l")
        for name in ("one", "two"):
            leader = self.start("elect", "e", name)
            for process in (leader, observer):
                self.assertRegex(process.stdout.readline(), "^e/[0-9a-f]+$")
                self.assertEqual(process.stdout.readline(), name + "\n")
            leader.send_signal(signal.SIGINT)
            self.assertEqual(leader.wait(60), 0)

    def test_an_interactive_watch_runs_several_watches(self):  # CMD-07
        watch = self.start("watch", "-i")
        watch.stdin.write("watch w1 --rev=1\nwatch w2 --prefix --rev=1 -- sh -c 'echo $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY'\n")
        watch.stdin.flush()
        self.run_now("put", "w1", "a")
        self.assertEqual([watch.stdout.readline() for _ in range(3)], ["PUT\n", "w1\n", "a\n"])
        self.run_now("put", "w22", "b")
        self.assertEqual([watch.stdout.readline() for _ in range(4)], ["PUT\n", "w22\n", "b\n", '"PUT" "w22"\n'])
        watch.stdin.write("progress\n")
        watch.stdin.flush()
        self.assertRegex(watch.stdout.readline(), r"^progress notify: \d+$")

    def test_a_mirror_follows_changes(self):  # CMD-17
        copy = harness.Server(harness.HOLDFAST).start()
        self.addCleanup(copy.close)
        for i in range(2):
            self.run_now("put", f"m/{i}", "x")
        self.start("make-mirror", "--prefix", "m/", "--dest-prefix", "copy/", copy.url)
        self.wait_for_pairs(copy, {"copy/0": "x", "copy/1": "x"})
        self.run_now("put", "m/2", "new")
        self.run_now("del", "m/0")
        self.wait_for_pairs(copy, {"copy/1": "x", "copy/2": "new"})

    def wait_for_pairs(self, server, pairs):
        """Waits until the server has these pairs. The test's time limit aborts it otherwise."""
        while server.pairs() != pairs:
            pass

    def test_completion_knows_the_keys(self):  # CTL-03
        self.run_now("put", "complete/a:b", "1")
        output = subprocess.run([PROGRAM, "__complete", "--endpoints", self.server.url, "get", "complete/"],
                                capture_output=True, text=True).stdout
        self.assertEqual(output, "complete/a:b\n:4\n")

    def test_an_empty_line_is_an_empty_password(self):  # CMD-21
        process = self.start("user", "add", "empty", "--interactive=false")
        process.stdin.write("\n")
        process.stdin.flush()
        self.assertEqual(process.wait(60), 0)

    def pipe(self, data, *arguments, server=None):
        command = [PROGRAM, "--endpoints", (server or self.server).url, "--command-timeout=60s", "--dial-timeout=60s", *arguments]
        return subprocess.run(command, input=data, capture_output=True, check=False)

    def test_a_script_may_be_saved_on_windows(self):  # CMD-05
        script = 'version("script") = "-1"\n\nput script no\n\nput script "a b"'
        for data in script.replace("\n", " \r").encode("utf-8-sig"), script.replace("\n", "\r\n").encode("utf-16"):
            self.assertEqual(self.pipe(data, "txn").stdout, b"FAILURE\n\nOK\n")
        self.assertIn(b"line 6 follows", self.pipe(script.replace("\n", "\n\n", 1).encode(), "txn").stderr)
        still_open = self.start("txn")
        still_open.stdin.write("\nget script --print-value-only\n\n\n")
        still_open.stdin.flush()
        self.assertEqual(still_open.wait(60), 0)
        self.assertIn("\na b\n", still_open.stdout.read())

    def test_passwords_from_files_and_pipes(self):  # CMD-21
        server = harness.Server(harness.HOLDFAST, "--bcrypt-cost=4").start()
        self.addCleanup(server.close)
        saved = "\ufeffa long secret \r\n"
        path = os.path.join(server.folder, "password")
        with open(path, "wb") as file:
            file.write(saved.encode())

        def works(*arguments, data=""):
            return self.pipe(data.encode(), *arguments, server=server).returncode == 0

        # Root's stored password has the invisible characters, and the other two don't.
        self.assertTrue(works("user", "add", "root:" + saved.rstrip("\r\n")) and works("auth", "enable"))
        root = ["--user=root", f"--password-file={path}"]
        self.assertTrue(works(*root, "user", "add", "piped", "--interactive=false", data=saved))
        self.assertTrue(works(*root, "user", "add", "filed", f"--new-user-password-file={path}"))
        self.assertTrue(works("auth", "enable", f"--root-password-file={path}"))
        for user in "piped", "filed":
            self.assertTrue(works(f"--user={user}:a long secret", "user", "get", user))
            self.assertTrue(works(f"--user={user}", f"--password={saved}", "user", "get", user))
            self.assertTrue(works(f"--user={user}", "user", "get", user, data=saved))
            self.assertFalse(works(f"--user={user}:a", "user", "get", user))

    def test_a_password_leaves_the_process_list(self):
        watch = self.start("--user", "ann:hunter2", "watch", "listed", "--rev=1")
        self.run_now("put", "listed", "v")
        self.assertEqual(watch.stdout.readline(), "PUT\n")
        with open(f"/proc/{watch.pid}/cmdline") as file:
            self.assertIn("\0--user\0ann:xxxxxxx\0watch\0", file.read())

    def test_a_dial_timeout_of_zero_is_none(self):  # CTL-01
        subprocess.run([PROGRAM, f"--endpoints=localhost:{self.server.client_port}", "--dial-timeout=0s",
                        "--command-timeout=30s", "get", "missing"], check=True)

    def test_short_commands_use_all_endpoints(self):
        other = harness.Server(harness.HOLDFAST).start()
        self.addCleanup(other.close)
        self.run_now("put", "only-there", "v", server=other)
        get = [PROGRAM, f"--endpoints={self.server.url},{other.url}", "--command-timeout=30s", "get", "only-there"]
        self.assertEqual({subprocess.check_output(get) for _ in range(40)}, {b"", b"only-there\nv\n"})

    def test_long_work_shows_progress_on_a_terminal_only(self):
        snapshot = ["snapshot", "save", os.path.join(self.server.folder, "saved")]
        for command, progress in ((["defrag"], r"\(1 of 1\)"), (snapshot, r"B of \d")):
            self.assertNotRegex(self.run_now(*command)[1], progress)
            screen, terminal = os.openpty()
            self.addCleanup(os.close, screen)
            subprocess.run([PROGRAM, "--endpoints", self.server.url, *command], stdout=terminal, stderr=terminal, check=True)
            os.close(terminal)
            shown = b""
            with contextlib.suppress(OSError):  # the end of a terminal's output
                while piece := os.read(screen, 4096):
                    shown += piece
            self.assertRegex(shown.decode(), progress)

    def test_an_unreachable_member_is_explained(self):  # CTL-05
        result = subprocess.run([PROGRAM, "--endpoints=127.0.0.1:1", "--command-timeout=100ms", "get", "a"],
                                capture_output=True, text=True)
        self.assertEqual(result.returncode, 1)
        lines = result.stderr.splitlines()
        self.assertEqual(lines[0], "Error: context deadline exceeded")
        self.assertIn("127.0.0.1:1", lines[1])


def record():
    parts = read_file()
    with tempfile.TemporaryDirectory() as directory:
        runner = Runner(harness.ETCDCTL_37, harness.ETCD_37, directory)
        try:
            for case in parts:
                if isinstance(case, Case):
                    case.answer = runner.run(case)
        finally:
            runner.server.close()
    with open(COMMANDS, "w", encoding="utf-8") as file:
        for part in parts:
            lines = [part] if isinstance(part, str) else [part.command, *("< " + line for line in part.input), *part.answer]
            file.writelines(line + "\n" for line in lines)


if __name__ == "__main__":
    record()

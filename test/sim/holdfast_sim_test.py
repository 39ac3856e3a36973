#!/usr/bin/env python3
"""holdfast-sim as its users call it: same seed, same run; flags; what it says."""
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import time
import unittest
import unittest.mock

SIM = os.environ["HOLDFAST_TOOLS"] + "/holdfast-sim"
LINE = re.compile(r"^seed (\d+) members (\d) virtual ([\d.]+) s events (\d+) operations (\d+) acknowledged (\d+) "
                  r"unknown (\d+) faults (\d+) snapshots (\d+)/(\d+) members \+(\d+)/-(\d+) digest ([0-9a-f]{16})"
                  r"(( EXCUSED \S+ \S+)*)$")


def run(*flags, binary=SIM):
    return subprocess.run([binary, *flags], capture_output=True, text=True, check=False)


def runs_in(result):
    return [line for line in result.stdout.splitlines() if line.startswith("seed ")]


def children_of(parent):
    children = set()
    for status in pathlib.Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError):
            if f"\nPPid:\t{parent}\n" in status.read_text(errors="replace"):
                children.add(int(status.parent.name))
    return children


class HoldfastSim(unittest.TestCase):
    def test_same_seed_same_run(self):
        # Two processes: addresses and hash seeds differ, the run may not.
        first, second = run("--seeds=101..104"), run("--seeds=101..104", "--jobs=2")
        self.assertEqual(first.returncode, 0, first.stdout)
        lines = runs_in(first)
        self.assertEqual(len(lines), 4)
        self.assertEqual(sorted(lines), sorted(runs_in(second)))
        self.assertEqual(lines[-1:], runs_in(run("--seed=104")), "earlier seeds have no influence")
        self.assertRegex(first.stdout, r"\nexcused: \d of 4 runs, ceiling 3\nfailed: 0 of 4 runs\n$")
        for line in lines:
            self.assertRegex(line, LINE)
        self.assertEqual(len({LINE.match(line)[13] for line in lines}), 4, "other seeds, other runs")

    def test_a_crash_fails_only_its_seed(self):
        with subprocess.Popen([SIM, "--seeds=1..2", "--hours=1000"], stdout=subprocess.PIPE, text=True) as batch:
            aborted = set()
            while len(aborted) < 2 and batch.poll() is None:
                for pid in children_of(batch.pid) - aborted:
                    os.kill(pid, signal.SIGABRT)
                    aborted.add(pid)
                time.sleep(0.01)
            output = batch.stdout.read()
        self.assertEqual(batch.returncode, 1)
        self.assertIn("seed 1 crashed\nVIOLATION: the run has received SIGABRT", output)
        self.assertIn("repeat: holdfast-sim --seed=2 --hours=1000 --trace", output)

    def test_trace_changes_nothing(self):
        quiet, traced = run("--seed=11"), run("--seed=11", "--trace")
        self.assertEqual(quiet.stdout, traced.stdout)
        self.assertEqual(quiet.stderr, "")
        self.assertIn("became leader", traced.stderr)

    def test_members_and_hours(self):
        result = run("--seed=7", "--members=4", "--hours=0.02")
        self.assertEqual(result.returncode, 0, result.stdout)
        match = LINE.match(result.stdout.strip())
        self.assertEqual(match[2], "4")
        self.assertGreater(float(match[3]), 72)

    def test_probes_come_from_the_source(self):
        sources = [path for top in ("src", "dev") for path in (pathlib.Path(__file__).resolve().parents[2] / top).glob("**/*.*")]
        code = "".join(path.read_text() for path in sources if path.suffix in (".h", ".cc") and path.name != "coverage_probe.h")
        result = run("--seeds=1..4", "--all-modes", "--jobs=2", "--require-coverage")
        runs = {name: int(count) for name, count in re.findall(r" (\S+): (\d+) runs$", result.stdout, re.MULTILINE)}
        self.assertEqual(sorted(runs), sorted(re.findall(r'\bcoverage_probe<"(.*?)">', code)))
        self.assertGreater(max(runs.values()), 2, "both processes count")
        self.assertRegex(result.stdout, r"NEVER REACHED \S+: 0 runs")
        self.assertNotRegex(result.stdout, r"(?m)^probe \S+: 0 runs")
        self.assertNotIn("VIOLATION", result.stdout)
        self.assertEqual(result.returncode, 1, "four runs can't reach all probes")

    def test_until(self):
        match = LINE.match(run("--seed=7", "--until=10.5").stdout.strip())
        self.assertEqual(float(match[3]), 10.5)

    def test_bad_flags(self):
        for flags in [[], ["--seed=x"], ["--seeds=5..1"], ["--seed=1", "--members=8"], ["--seed=1", "--hours=0"],
                      ["--seed=1", "--what"], ["--seed=1", "--jobs=0"], ["--seed=1", "--hours=inf"],
                      ["--seed=1", "--until=nan"], ["--seed=1", "--auth", "--direct"],
                      ["--seed=1", "--all-modes", "--leases"], ["--seed=1", "--check-history=x"]]:
            result = run(*flags)
            self.assertEqual(result.returncode, 2, flags)
            self.assertIn("usage", result.stderr)
            if flags[1:] and "history" not in flags[1]:
                self.assertIn(flags[1].split("=")[0], result.stderr.splitlines()[0])

    def test_help(self):
        result = run("--help")
        self.assertEqual((result.returncode, result.stderr), (0, ""))
        self.assertIn("--seeds=A..B", result.stdout)

    def test_largest_seeds(self):
        result = run(f"--seeds={2**64 - 2}..{2**64 - 1}", "--until=1")
        self.assertEqual((result.returncode, len(runs_in(result))), (0, 2))


class ManySeeds(unittest.TestCase):
    # LEA-08 LEA-13 TRP-25 TRP-27
    def test_no_lease_ends_early(self):
        result = run("--leases", "--seeds=1..12")
        self.assertEqual(result.returncode, 0, result.stdout)
        self.assertEqual(result.stdout, run("--leases", "--seeds=1..12").stdout)

    def test_a_run_depends_neither_on_addresses_nor_on_unused_memory(self):
        # Each execution has other addresses and hash seeds. glibc fills new and freed memory with this byte.
        batch = runs_in(run("--all-modes", "--seeds=1..30"))
        with unittest.mock.patch.dict(os.environ, MALLOC_PERTURB_="85"):
            self.assertEqual(batch, [runs_in(run("--all-modes", f"--seed={seed}"))[0] for seed in range(1, 31)])

    def test_engine_survives_full_disks_and_flipped_meta_pages(self):
        result = run("--engine", "--seeds=1..20")
        self.assertEqual(result.returncode, 0, result.stdout)
        self.assertEqual(result.stdout, run("--engine", "--seeds=1..20").stdout)

    # AUT-17 AUT-18 CLI-06
    def test_rights_change_under_load(self):
        result = run("--auth", "--seeds=1..8")
        self.assertEqual((result.returncode, result.stderr), (0, ""), result.stdout)
        self.assertEqual(result.stdout, run("--auth", "--seeds=1..8").stdout)
        for counter in ("rights", "denied", "acknowledged"):
            self.assertGreater(sum(map(int, re.findall(rf" {counter} (\d+)", result.stdout))), 30, counter)

    def test_seeds_reproduce_in_the_development_build(self):
        # g++ and clang evaluate function arguments in opposite orders, so two arguments must not both draw random numbers.
        other = os.environ["HOLDFAST_DEV_SIM"]
        if not os.path.exists(other) or os.path.samefile(other, SIM):
            self.skipTest("needs both builds: `make test-long optimized`")
        for flags in ["--seeds=1..16", "--all-modes"], ["--seeds=1..2", "--engine"], ["--seeds=1..2", "--direct", "--rules"]:
            result = run(*flags)
            self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
            self.assertEqual(result.stdout, run(*flags, binary=other).stdout)

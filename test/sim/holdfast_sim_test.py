#!/usr/bin/env python3
"""holdfast-sim as its users call it: same seed, same run; flags; what it says."""
import os
import pathlib
import re
import subprocess
import unittest

SIM = os.environ["HOLDFAST_TOOLS"] + "/holdfast-sim"
LINE = re.compile(r"^seed (\d+) members (\d) virtual ([\d.]+) s events (\d+) operations (\d+) acknowledged (\d+) "
                  r"unknown (\d+) faults (\d+) snapshots (\d+)/(\d+) members \+(\d+)/-(\d+) digest ([0-9a-f]{16})"
                  r"( UNDECIDED| without a majority| without a copy of .*)?$")


def run(*flags, binary=SIM):
    return subprocess.run([binary, *flags], capture_output=True, text=True, check=False)


class HoldfastSim(unittest.TestCase):
    def test_same_seed_same_run(self):
        # Two processes: addresses and hash seeds differ, the run may not.
        first, second = run("--seeds=101..104"), run("--seeds=101..104", "--jobs=2")
        self.assertEqual(first.returncode, 0, first.stdout)
        lines = first.stdout.splitlines()
        self.assertEqual(len(lines), 4)
        self.assertEqual(sorted(lines), sorted(second.stdout.splitlines()))
        for line in lines:
            self.assertRegex(line, LINE)
        self.assertEqual(len({LINE.match(line)[13] for line in lines}), 4, "other seeds, other runs")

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
        self.assertEqual((result.returncode, len(result.stdout.splitlines())), (0, 2))


class ManySeeds(unittest.TestCase):
    # LEA-08 LEA-13 TRP-25 TRP-27
    def test_no_lease_ends_early(self):
        result = run("--leases", "--seeds=1..12")
        self.assertEqual(result.returncode, 0, result.stdout)
        self.assertEqual(result.stdout, run("--leases", "--seeds=1..12").stdout)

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

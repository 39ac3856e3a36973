"""Compares Holdfast's verdicts on generated certificate chains with Go's. tools/reference_etcd.py builds the generator
(test/etcd-programs/random-chains) with the same Go as etcd. HOLDFAST_CHAIN_SEEDS=1..100000 names other seeds than the usual
ones. (TLS-18 to TLS-20)"""
import os
import pathlib
import re
import subprocess
import sys
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path[:0] = [str(ROOT / "tools"), str(ROOT / "test" / "e2e")]
import harness  # noqa: E402
import reference_etcd  # noqa: E402

GENERATOR = reference_etcd.find_program("random-chains")
SEEDS = os.environ.get("HOLDFAST_CHAIN_SEEDS", "1..2000")


class RandomChains(unittest.TestCase):
    @unittest.skipUnless(GENERATOR, "random-chains is not built: run tools/reference_etcd.py (needs Go)")
    def test_same_verdicts_as_go(self):
        with subprocess.Popen([GENERATOR, f"--seeds={SEEDS}"], stdout=subprocess.PIPE) as generator:
            compared = subprocess.run([harness.PROGRAMS + "/compare_chains"], stdin=generator.stdout, stdout=subprocess.PIPE, text=True)
        print(compared.stdout)
        self.assertEqual((generator.returncode, compared.returncode), (0, 0))
        totals = {outcome: int(count) for count, outcome in re.findall(r"(?m)^(\d+) (.*)", compared.stdout)}
        self.assertGreater(totals["both accept"], sum(totals.values()) / 5, "too few chains are valid")

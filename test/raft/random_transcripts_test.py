#!/usr/bin/env python3
"""Runs random transcripts of etcd's raft through Holdfast's: the outputs must be the same, byte for byte. tools/reference_etcd.py
builds the program that generates them (test/etcd-programs/random-raft-transcripts); without it the test is skipped.
HOLDFAST_RAFT_SEEDS=1..5000 names other seeds than the usual ones. (RAL-01 to RAL-16)"""
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tools"), str(ROOT / "test" / "e2e")]
import harness  # noqa: E402
import reference_etcd  # noqa: E402

GENERATOR = reference_etcd.find_program("random-raft-transcripts")
TOOL = harness.PROGRAMS + "/raft-transcript"
SEEDS = os.environ.get("HOLDFAST_RAFT_SEEDS", "1..300")


class RandomTranscripts(unittest.TestCase):
    @unittest.skipUnless(GENERATOR, "random-raft-transcripts is not built: run tools/reference_etcd.py (needs Go)")
    def test_same_output_as_etcd(self):
        with tempfile.TemporaryDirectory() as directory:
            subprocess.run([GENERATOR, f"--seeds={SEEDS}", directory], check=True)
            transcripts = sorted(pathlib.Path(directory).iterdir(), key=lambda path: int(path.stem))
            self.assertTrue(transcripts)
            # Groups of files: the command line has a limit.
            for first in range(0, len(transcripts), 1000):
                checked = subprocess.run([TOOL, "--check", *transcripts[first:first + 1000]], capture_output=True, text=True)
                self.assertEqual(checked.returncode, 0, (checked.stdout + checked.stderr)[:5000])

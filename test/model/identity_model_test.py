"""Spin checks identity.pml: its properties hold, and need each rule and assumption. `pytest -s` prints the counterexamples."""
import pathlib
import re
import shutil
import subprocess

import pytest

MODEL = pathlib.Path(__file__).with_name("identity.pml")
pytestmark = pytest.mark.skipif(not shutil.which("spin"), reason="spin isn't installed")

# The name in the model, the property that fails without it, and the faults that show this.
RULES = [
    ("random_ids", "no_lost_write", "WIPE"),
    ("all_respond", "one_cluster", "WIPE"),
    ("two_rounds", "one_cluster", "WIPE"),
    ("foreign_settings", "one_process", "COPY"),
    ("history_check", "no_lost_write", "ROLLBACK"),
    ("directory_check", "quorum_survives", "LATE"),
    ("stay_for_quorum", "quorum_survives", "LATE"),
    ("incarnations", "one_process", "COPY"),
    ("remember_duplicate", "one_process", "COPY"),
    ("remember_acks", "no_lost_write", "ROLLBACK"),
]
ASSUMPTIONS = [
    ("data_remains", "one_cluster", "WIPE"),
    ("witness", "no_lost_write", "ROLLBACK"),
    ("one_of_two", "no_lost_write", "ROLLBACK"),
    ("sole_witness", "no_lost_write", "ROLLBACK"),
    ("original_first", "one_process", "COPY"),
    ("no_sole_clone", "one_process", "COPY"),
    ("time_to_repair", "quorum_survives", "LATE"),
]
MILESTONES = [("formed", "WIPE"), ("written", "WIPE"), ("replaced", "WIPE"), ("grown", "WIPE"), ("moved", "(COPY|WIPE)"),
              ("caught_up", "ROLLBACK"), ("gave_up", "ROLLBACK"), ("repaired", "LATE")]


@pytest.fixture
def search(tmp_path):
    """A function that returns the name of the failed check, or None after an exhaustive search."""
    def run(*command):
        result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=500)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def function(large=False, **macros):
        shutil.copy(MODEL, tmp_path)
        (tmp_path / "case.pml").write_text("".join(f"#define {name} {value}\n" for name, value in macros.items()) +
                                           f'#include "{MODEL.name}"\n')
        run("spin", "-a", "case.pml")
        # A breadth-first search finds the shortest counterexample, but needs more memory.
        run("gcc", "-w", "-DSAFETY", "-DNOREDUCE", "-DMEMLIM=1900", "-O2" if large else "-DBFS", "pan.c", "-o", "pan")
        report = run("./pan", "-E", "-n")  # -E: it is no error if all processes wait
        print("", macros, re.search(r"\S+ states, stored", report)[0], sep="\n")
        if "errors: 0" in report:
            assert "Full statespace search" in report and not re.search("not completed|too small|MEMLIM|out of memory", report), report
            return None
        trace = run("spin", "-T", "-t", "case.pml")
        failure = re.search(r"FAILED: (\w+)", trace)
        assert failure, report + trace
        print(trace[:failure.end()])
        return failure[1]
    return function


def test_the_properties_hold_with_any_two_faults(search):
    assert search(large=True) is None


def test_a_quorum_survives_two_late_mounts(search):
    assert search(FAULTS="LATE") is None


@pytest.mark.parametrize("rule, broken, faults", RULES)
def test_each_rule_is_needed(search, rule, broken, faults):
    assert search(WITHOUT=rule, ONLY=broken, FAULTS=faults) == broken


def test_rule_9_keeps_the_last_copy_after_an_undetected_rollback(search):
    undetected = dict(DROP="witness", ONLY="copy_kept", FAULTS="ROLLBACK", BUDGET=1)
    assert search(**undetected) is None
    assert search(**undetected, WITHOUT="keep_committed") == "copy_kept"


@pytest.mark.parametrize("assumption, broken, faults", ASSUMPTIONS)
def test_each_assumption_is_needed(search, assumption, broken, faults):
    assert search(DROP=assumption, ONLY=broken, FAULTS=faults) == broken


@pytest.mark.parametrize("milestone, faults", MILESTONES)
def test_the_model_reaches(search, milestone, faults):
    assert search(ONLY=milestone, FAULTS=faults) == milestone

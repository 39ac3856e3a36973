"""tools/build-cost notices more translation units, heavier headers and more generated code."""
import subprocess

import pytest

import script

build_cost = script.load("build-cost")

NINJA = """
rule compile
  command = g++ -MD -MF $out.d -c $in -o $out
  depfile = $out.d
  deps = gcc
rule link
  command = touch $out
build a.o: compile a.cc
build b.o: compile b.cc
build one: link a.o
build both: link a.o b.o
"""
SMALL = "int f() { return 1; }"


@pytest.mark.parametrize("target, source, within_budget", [
    ("one", SMALL, True),
    ("both", SMALL, False),
    ("one", "#include <cstdlib>", False),
    ("one", 'void f() { asm(".fill 4000"); }', False)])
def test_budget(tmp_path, target, source, within_budget):
    for name, text in ("build.ninja", NINJA), ("a.cc", source), ("b.cc", SMALL):
        (tmp_path / name).write_text(text)
    subprocess.run(["ninja", "both"], cwd=tmp_path, check=True)
    limits = build_cost.Cost(units=1, parsed_kb=20, generated_kb=1)
    assert build_cost.check("example", build_cost.measure(tmp_path, [target]), limits) == within_budget

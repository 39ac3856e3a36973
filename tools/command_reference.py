#!/usr/bin/env python3
"""Prints the reference of holdfastctl or holdfastutl in Markdown, from its help: tools/command_reference.py PROGRAM"""
import os
import re
import subprocess
import sys


def help_of(program, *words):
    result = subprocess.run([program, *words], check=True, capture_output=True, text=True, env={})
    return re.sub(r"(?m)^(Use \".*|\s*-h, --help .*)\n", "", result.stdout + result.stderr).replace("Flags:\n\n", "").strip()


def sections(program, words):
    text = help_of(program, *words, "--help")
    listed = re.findall(r"(?m)^.*[cC]ommands:?\n((?:  .*\n?)+)", text)
    if words:
        yield f"{'#' * min(len(words) + 1, 3)} {' '.join(words)}\n\n```text\n{text.partition('Global Flags:')[0].removesuffix('Flags:').strip()}\n```\n"
    else:
        yield f"```text\n{text}\n```\n"
    for command in sorted(set(re.findall(r"(?m)^  (\S+)", "".join(listed))) - {"help"}):
        if command == "options":
            yield f"## options\n\n```text\n{help_of(program, command)}\n```\n"
        else:
            yield from sections(program, [*words, command])


def reference(program):
    head = (f"# {os.path.basename(program)}\n\n"
            "<!-- Generated from --help. To update it, run the e2e_docs test with HOLDFAST_REWRITE=1. -->\n\n"
            f"This page shows the output of `{os.path.basename(program)} COMMAND --help` for every command. "
            "A subcommand also accepts the flags of its parent command.\n")
    return "\n".join([head, *sections(program, [])])


if __name__ == "__main__":
    print(reference(sys.argv[1]), end="")

"""Counts test cases in the JUnit reports of ctest, GoogleTest and pytest, and judges the reasons for skipping."""
import ast
import dataclasses
import pathlib
import re
import xml.etree.ElementTree as ET

ALLOWED_SKIPS = pathlib.Path(__file__).resolve().parents[1] / "test" / "allowed-skips.txt"


@dataclasses.dataclass
class Results:
    passed: int = 0
    failed: list = dataclasses.field(default_factory=list)  # names
    skipped: list = dataclasses.field(default_factory=list)  # (name, reason)

    def add(self, other):
        self.passed += other.passed
        self.failed += other.failed
        self.skipped += other.skipped

    def fail_unexpected_skips(self):
        """Turns each skipped case whose reason isn't in test/allowed-skips.txt into a failure."""
        allowed = [line for line in ALLOWED_SKIPS.read_text().splitlines() if line and not line.startswith("#")]
        for name, reason in list(self.skipped):
            if not reason.startswith(tuple(allowed)):
                self.skipped.remove((name, reason))
                self.failed.append(f"{name} may not be skipped: {reason}")

    def line(self):
        return f"{self.passed} passed, {len(self.failed)} failed" + (f", {len(self.skipped)} skipped" if self.skipped else "")


def reason_of(skipped):
    if skipped.get("message") == "collection skipped":  # pytest skipped a whole file, and the text is (path, line, "Class: reason")
        return ast.literal_eval(skipped.text)[2].partition(": ")[2]
    # GoogleTest puts the source location on a line before the reason.
    return re.sub(r"^\S+:\d+\n", "", skipped.get("message", "")).strip()


def cases_of(test, report):
    """Returns the results in a report of GoogleTest or pytest. A missing, corrupt or empty report is a failure."""
    results = Results()
    try:
        cases = list(ET.parse(report).getroot().iter("testcase"))
    except (ET.ParseError, FileNotFoundError):
        cases = []
    for case in cases:
        name = f"{test}: {case.get('classname', '').rpartition('.')[2]}.{case.get('name')}"
        skipped = case.find("skipped")
        if case.find("failure") is not None or case.find("error") is not None:
            results.failed.append(name)
        elif skipped is not None:
            results.skipped.append((name, reason_of(skipped)))
        elif case.get("status") == "notrun":
            results.skipped.append((name, "the case is disabled"))
        else:
            results.passed += 1
    if not cases:
        results.failed.append(f"{test} reported no case")
    return results


def of_ctest(report, folder, with_cases):
    """Returns the results of a run of ctest. A test counts once, unless it is one of `with_cases`, whose reports are in
    `folder`. A test that fails although its cases passed (a leak found at its end, a timeout, a crash) counts as one
    more failure."""
    results = Results()
    for test in ET.parse(report).getroot().iter("testcase"):
        name, skipped = test.get("name"), test.find("skipped")
        own_report = folder / f"{name}.xml"
        cases = cases_of(name, own_report) if name in with_cases else Results(passed=int(test.get("status") == "run"))
        # ctest also calls a test skipped if its binary is missing.
        if skipped is not None and skipped.get("message", "").startswith("SKIP_RETURN_CODE"):
            cases.skipped.append((name, (test.findtext("system-out") or "").strip().rpartition("\n")[2]))
        elif test.get("status") != "run" and not cases.failed:
            cases.failed.append(name)
        results.add(cases)
    return results

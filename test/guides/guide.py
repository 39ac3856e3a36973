"""Guide reads the steps of a page in docs/, and follows them on Machines. README.md describes the markup."""
import dataclasses
import os
import re
import textwrap
import time
import uuid

from machines import MEMBERS, ROOT, TIMEOUT

DOCS = ROOT / "docs"
STEP = re.compile(r"""(?msx)
    ^[ ]*<!--[ ]test(?::[ ](?P<options>[^\n]*?))?(?:[ ]|\n(?P<hidden>.*?)^[ ]*)-->
  | ^(?P<indent>[ ]*)```sh\n(?P<shown>.*?)^[ ]*```\n(?:\n[ ]*```text\n(?P<output>.*?)^[ ]*```)?""")
OPTIONS = {"fails", "may-fail", "retry", "name", "repeat", "on", "until", "join", "skip", "standalone", "kubernetes", "s3"}
# What a block that is meant for another member must leave alone.
MEMBER_STATE = "cat /run/units/*.pid; find /etc/holdfast -type f -exec cksum {} +; stat -c '%n %i' /var/lib/{holdfast,etcd}/*/member; true"


@dataclasses.dataclass
class Step:
    line: int
    text: str
    options: dict
    is_shown: bool = False
    match: re.Match = None  # if the page shows the output

    def machines(self, default):
        place = self.options.get("on") or "".join(re.findall(r"\A# On ([^:\n]*)", self.text))
        return MEMBERS if place.startswith("each member") else re.findall(r"\b(m\d|admin)\b", place) or [default]


def words_of(text):
    """Omits words with digits, because IDs, sizes, times and the leader differ from run to run."""
    return set(re.findall(r"\b[A-Za-z_]{2,}\b", text))


def resembles(documented, actual):
    expected = words_of(documented)
    return bool(documented.strip()) and bool(actual.strip()) and len(expected & words_of(actual)) >= 0.8 * len(expected)


class Guide:
    def __init__(self, page):
        self.page, self.steps = page, []
        text, pending, named = (DOCS / page).read_text(), {}, {}
        self.is_standalone = "<!-- test: standalone -->" in text
        self.services = [each for each in ("kubernetes", "s3") if f"<!-- test: {each} -->" in text]
        for match in STEP.finditer(text):
            line = text.count("\n", 0, match.start()) + 1
            pending |= dict(each.partition(" ")[::2] for each in (match["options"] or "").split(", ") if each)
            assert set(pending) <= OPTIONS, f"{page}:{line}: unknown option in {pending}"
            if "repeat" in pending:
                step = Step(line, "", pending)  # the named block may come later
            elif "join" in pending or match["hidden"] or match["shown"]:
                step = Step(line, textwrap.dedent(match["hidden"] or match["shown"] or ""), pending, bool(match["shown"]),
                            match if match["output"] is not None else None)
            else:
                continue  # the options are for the next block
            named[pending.get("name")], pending = step, {}
            if "skip" not in step.options:
                self.steps.append(step)
        self.named = named
        for step in self.steps:
            if "repeat" in step.options:
                other, _, name = step.options["repeat"].rpartition("#")
                step.text = (Guide(other).named if other else named)[name].text

    def follow(self, machines, random):
        terminal, default, background = f"/run/terminal-{uuid.uuid4()}", random.choice(MEMBERS), []
        for step in self.steps:
            places, began = step.machines(default), time.monotonic()
            try:
                if step.is_shown and re.match(r"# On m\d", step.text) and (others := sorted(set(MEMBERS) - set(places))):
                    self.paste_by_mistake(machines, step, random.choice(others), terminal)
                if "join" in step.options:
                    started, paste = background.pop()
                    assert paste.wait() != ("fails" in started.options), paste.output()
                    self.check_output(started, paste.output())
                elif "until" in step.options:
                    paste = machines.paste(places[0], step.text, terminal)
                    background.append((step, paste))
                    while step.options["until"] not in paste.output():
                        assert time.monotonic() < began + TIMEOUT, paste.output()
                        time.sleep(0.1)
                else:
                    self.run(machines, step, places, terminal)
            except AssertionError as error:
                raise AssertionError(f"docs/{self.page}:{step.line}, on {places}:\n{step.text}\n{error}\n{machines.logs()}") from None
            print(f"{self.page}:{step.line} on {' '.join(places)}: {time.monotonic() - began:.1f} s", flush=True)
        for step, paste in background:
            self.check_output(step, paste.output())

    def run(self, machines, step, places, terminal):
        pastes = ((place, machines.paste(place, step.text, terminal)) for place in places)
        for place, paste in pastes if "one at a time" in step.text.partition("\n")[0] else list(pastes):
            def has_expected_status():
                return paste.wait() != ("fails" in step.options) or "may-fail" in step.options
            documented = step.match["output"] if step.match and place == places[0] else ""
            deadline = time.monotonic() + ("retry" in step.options) * TIMEOUT / 2
            while not (has_expected_status() and (not documented or resembles(documented, paste.output()))) and time.monotonic() < deadline:
                time.sleep(1)
                paste = machines.paste(place, step.text, terminal)
            assert has_expected_status(), f"unexpected {'success' if paste.wait() else 'failure'} on {place}:\n{paste.output()}"
            if place == places[0]:
                self.check_output(step, paste.output())

    @staticmethod
    def paste_by_mistake(machines, step, member, terminal):
        before = machines.run(member, MEMBER_STATE)
        machines.paste(member, step.text, terminal).wait()
        assert machines.run(member, MEMBER_STATE) == before, f"pasted on {member} by mistake, the block changes that member"

    def check_output(self, step, output):
        if (match := step.match) and (missing := words_of(match["output"]) - words_of(output)):
            print(f"note: {self.page}:{step.line} shows {sorted(missing)}, but the output is:\n{output}")
        if not match or resembles(match["output"], output):
            return
        assert os.environ.get("HOLDFAST_REWRITE") and output.strip(), f"the page shows other output (see HOLDFAST_REWRITE):\n{output}"
        lines = textwrap.indent("".join(line.rstrip() + "\n" for line in output.strip("\n").splitlines()), match["indent"])
        new = match.string[match.start():match.start("output")] + lines + match.string[match.end("output"):match.end()]
        (DOCS / self.page).write_text((DOCS / self.page).read_text().replace(match[0], new, 1))

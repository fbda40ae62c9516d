"""The samples of the guides. Each is a `console` block with one command, and its output in the next `text` block."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.e2e.site.pages import GAP

_SAMPLE = re.compile(
    r"^```console\n\$ (?P<command>(?:.*\\\n)*.*)\n```\n+```text\n(?P<output>(?:(?!```).*\n)*)```$", re.MULTILINE
)
_HEADING = re.compile(r"^#{2,} (.*)$", re.MULTILINE)
_PLACEHOLDER = re.compile(r"\{\w+\}")
_SPAN = r"\d[\d.]* ?(?:ms|s|min|m|h|d|seconds?|minutes?|hours?|days?)"
_DURATION = rf"\b{_SPAN}(?: ?{_SPAN})*\b"
_VARYING = re.compile(
    "|".join(
        (
            r"\b(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun)\b(?: +[A-Z][a-z]{2} +\d+ [\d:]+ UTC \d+)?",
            r"b?\d{8}[-T]\d{6}Z?",
            r"\d{4}-\d\d-\d\d(?:[ T][\d:.]{5,}Z?)?",
            r"\b\d\d:\d\d(?::\d\d)?Z?",
            r"\b[0-9a-f]{7,}\b",
            r"\b(?=[a-z]*\d)[0-9a-z]{12}\b|\b[0-9a-z]{25}\b",
            r"\bage1\w+",
            _DURATION,
            r"\b\d[\d.,]* ?(?:[kKMGT]i?B|B|%|rows?|files?|requests?)(?![a-z])",
            r"(?<=_web)\.\d\b",
            r"\bhost\d\b",
            r"\b\d+\.\d+\.\d+(?:\.\d+|\.dev\d)?\b",
            r"(?<!\S)\d+(?!\S)",
        )
    )
)
"""Times, IDs, keys, durations, sizes and counts, replicas, hosts, addresses and versions."""

_CRASH_SEEN_BY_SKEP = "a new container has crashed: "
"""Either Swarm or skep is the first to notice the crash of a release. Only skep puts these words before the error."""


@dataclass(frozen=True)
class Sample:
    """`place` counts the samples of the page from 0."""

    page: Path
    place: int
    heading: str
    command: str
    output: str

    def rewrite(self, command: str, output: str) -> None:
        """Put another command and its output into the page."""
        text = self.page.read_text()
        found = list(_SAMPLE.finditer(text))[self.place]
        blocks = f"```console\n$ {command}\n```\n\n```text\n{output}\n```"
        self.page.write_text(text[: found.start()] + blocks + text[found.end() :])

    def with_values(self, start: str, values: Mapping[str, str]) -> str:
        """The command, with the values in place of the words for which `start` has placeholders."""
        return _pattern(start).sub(start.format_map(values), self.command, count=1)


def samples(page: Path) -> list[Sample]:
    """All samples of a page, in its order."""
    text = page.read_text()
    found = []
    for place, match in enumerate(_SAMPLE.finditer(text)):
        headings = ["", *_HEADING.findall(text[: match.start()])]
        found.append(Sample(page, place, headings[-1], match["command"], match["output"].rstrip("\n")))
    return found


def find(page: Path, start: str, under: str = "") -> Sample:
    """The sample whose command is `start`, or else the only one that begins so.

    A placeholder such as `{backup}` stands for a word. `under` is the heading, for a command that the page shows twice.
    """
    found = [one for one in samples(page) if _pattern(start).match(one.command) and under in ("", one.heading)]
    found = [one for one in found if one.command == start] or found
    assert len(found) == 1, f"{page.name} has {len(found)} samples of `{start}`"
    return found[0]


def _pattern(start: str) -> re.Pattern[str]:
    return re.compile(r"\S+".join(map(re.escape, _PLACEHOLDER.split(start))))


def form(output: str) -> list[str]:
    """The words of an output, with `#` for all that varies between runs. Line breaks vary too, so they are dropped."""
    text = " ".join(output.split()).replace(_CRASH_SEEN_BY_SKEP, "")
    return _VARYING.sub(" # ", text).split()


def without(output: str, *passages: str) -> str:
    """Leave out the lines that these regular expressions match. One `…` stands for neighbouring lines."""
    for passage in passages:
        output, count = re.subn(rf"^(?:{passage}).*$", GAP, output, flags=re.MULTILINE)
        assert count, f"no line matches `{passage}`:\n{output}"
    return re.sub(rf"^{GAP}(?:\n+{GAP}$)+", GAP, output, flags=re.MULTILINE)


def replaced(output: str, names: Mapping[str, str]) -> str:
    """Replace each name. The next gap between two columns makes up for the new length, so that tables stay aligned."""
    pattern = re.compile("|".join(map(re.escape, names)))
    lines = []
    for line in output.splitlines():
        new = ""
        old_width = 0
        for cell in re.split(r"(?<=\S)(?=  )", line):
            if new:
                gap = len(cell) - len(cell.lstrip())
                new += " " * max(2, old_width + gap - len(new))
            new += pattern.sub(lambda name: names[name[0]], cell.lstrip() if new else cell)
            old_width += len(cell)
        lines.append(new)
    return "\n".join(lines)

"""Summarise the JUnit reports in a folder: test_report.py FOLDER prints the tests that did not pass, counts, and
whether a real Terraform or OpenTofu was tested. It writes the times of the files and the slowest tests to
FOLDER/times.txt.

Each report is named after its stage. Exits 1 if a test failed or was skipped, or if none ran.
"""

import re
import sys
import xml.etree.ElementTree as ET
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

SLOWEST = 5
LISTED_S = 5.0
"""Files that take less time share one line."""
BAD = ("failure", "error", "skipped")
REAL = re.compile(r"real-(terraform|tofu)")
"""Matches the names of tests that ran the real program instead of the fake."""


@dataclass(frozen=True, slots=True)
class Case:
    """One test as it ran. `outcome` is passed, failure, error or skipped; `why` is pytest's own words."""

    run: str
    file: str
    name: str
    seconds: float
    cpu_s: float
    outcome: str
    why: str


def outcome_of(element: ET.Element) -> tuple[str, str]:
    """The first thing that is wrong with a test case, or passed."""
    for kind in BAD:
        found = element.find(kind)
        if found is not None:
            return kind, found.get("message", "").split("\n")[0]
    return "passed", ""


def read(path: Path) -> list[Case]:
    """The cases of one report."""
    cases = []
    for element in ET.parse(path).iter("testcase"):
        outcome, why = outcome_of(element)
        file = element.get("classname", "")
        name = f"{file}::{element.get('name', '')}"
        cpu_s = sum(float(one.attrib["value"]) for one in element.iterfind("properties/property[@name='cpu_s']"))
        cases.append(Case(path.stem, file, name, float(element.get("time", "0")), cpu_s, outcome, why))
    return cases


def file_times(cases: list[Case]) -> list[str]:
    """A table of wall and CPU time, with the slowest file first. tests/conftest.py measures the CPU time."""
    files: dict[str, list[Case]] = defaultdict(list)
    for case in cases:
        files[f"{case.run}: {case.file}"].append(case)
    rows = [(sum(c.seconds for c in own), sum(c.cpu_s for c in own), name) for name, own in files.items()]
    listed = sorted((row for row in rows if row[0] >= LISTED_S), reverse=True)
    if rest := [row for row in rows if row[0] < LISTED_S]:
        listed.append((sum(row[0] for row in rest), sum(row[1] for row in rest), f"other files: {len(rest)}"))
    heading = "     wall       CPU  (without that of engines and their containers)"
    return [heading, *(f"{wall_s:7.1f} s {cpu_s:7.1f} s  {name}" for wall_s, cpu_s, name in listed)]


def times(cases: list[Case]) -> list[str]:
    """The lines of times.txt."""
    slowest = sorted(cases, key=lambda case: -case.seconds)[:SLOWEST]
    lines = [*file_times(cases), f"The slowest {len(slowest)}:"]
    return lines + [f"  {case.seconds:7.2f} s  {case.run}: {case.name}" for case in slowest]


def report(runs: dict[str, list[Case]]) -> tuple[list[str], bool]:
    """Return the lines to print, and whether the suite passed."""
    cases = [case for run in runs.values() for case in run]
    bad = [case for case in cases if case.outcome != "passed"]
    lines = [f"{case.outcome}: {case.run}: {case.name}: {case.why}" for case in bad]
    for name, run in runs.items():
        counts = {kind: sum(case.outcome == kind for case in run) for kind in ("passed", *BAD)}
        told = ", ".join(f"{count} {kind}" for kind, count in counts.items() if count or kind == "passed")
        lines.append(f"{name}: {told}")
    if any(case.file.endswith(".test_terraform") for case in cases):
        real = sorted({found[1] for case in cases if (found := REAL.search(case.name))})
        lines.append(f"Terraform or OpenTofu: {' and '.join(real) or 'only the fake'} ran.")
    return lines, not bad


def main() -> int:
    """Print the report of the folder named on the command line."""
    folder = Path(sys.argv[1])
    runs = {path.stem: cases for path in sorted(folder.glob("*.xml")) if (cases := read(path))}
    if not runs:
        print("No test ran.")
        return 1
    (folder / "times.txt").write_text("\n".join(times([case for run in runs.values() for case in run])) + "\n")
    lines, well = report(runs)
    print("\n".join(lines))
    return 0 if well else 1


if __name__ == "__main__":
    sys.exit(main())

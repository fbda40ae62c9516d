"""Compare skep's requests for stack files with the recorded requests of `docker stack deploy`.

Usage: python scripts/compare_stacks.py FOLDER...

Each `expected.json` below a folder is one recording for the stack `st`. It has `files`, `environment`, `exit`,
`networks`, `configs`, `secrets` and `services`. Paths use /STACK for its own folder and /PARENT for the one above.
Exits 1 if skep refuses a file that Docker accepts, or sends something else.

Docker overlooks a missing `${NAME?}` if another variable follows it, and skep does not. Such a recording is compared
with the variable empty, and counted separately.
"""

import json
import re
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from skep.model.errors import InvalidError
from skep.specs.compose.host import Host
from skep.specs.compose.reader import Stack, create_requests, read_stack

ABSENT = "(absent)"
FILLER = "overlooked-variable"
"""Stands for an empty value, which `${NAME:?}` would refuse. It is removed before comparing."""


def read_recorded(folder: Path, recording: dict[str, Any]) -> Stack:
    """Read the files of a recording, with its environment."""
    host = Host(
        lambda path: Path(path).read_bytes(), {"HOME": "/home/u", **recording.get("environment", {})}, str(folder)
    )
    return read_stack(recording.get("files", ["s.yml"]), "st", host)


def differences(folder: Path, recording: dict[str, Any], stack: Stack) -> dict[str, tuple[Any, Any]]:
    """Docker's value and skep's value for each path at which they differ."""
    text = json.dumps(create_requests(stack.contents)).replace(FILLER, "")
    requests = json.loads(text.replace(str(folder), "/STACK").replace(f"{folder.parent}/", "/PARENT/"))
    return dict(found for kind, bodies in requests.items() for found in _compare(recording[kind], bodies, kind))


def _compare(docker: Any, skep: Any, path: str) -> Iterator[tuple[str, tuple[Any, Any]]]:
    if isinstance(docker, dict) and isinstance(skep, dict):
        for key in docker | skep:
            yield from _compare(docker.get(key, ABSENT), skep.get(key, ABSENT), f"{path}.{key}")
    elif isinstance(docker, list) and isinstance(skep, list) and len(docker) == len(skep):
        for index, pair in enumerate(zip(docker, skep, strict=True)):
            yield from _compare(*pair, f"{path}[{index}]")
    elif docker != skep or type(docker) is not type(skep):
        yield path, (docker, skep)


def _verdict(file: Path, recording: dict[str, Any]) -> tuple[str, list[str]]:
    try:
        stack = read_recorded(file.parent, recording)
    except InvalidError as error:
        if recording["exit"]:
            return "refused by both", []
        if not (missing := re.findall(r"required variable (\w+) is", str(error))):
            return "refused by skep", str(error).splitlines()
        environment = recording.get("environment", {}) | dict.fromkeys(missing, FILLER)
        verdict, details = _verdict(file, recording | {"environment": environment})
        return verdict.replace("equal", "equal except for a required variable"), [*str(error).splitlines(), *details]
    if recording["exit"]:
        return "refused by Docker", []
    if recording.get("after_previous_case"):
        return "not a first deploy", []
    found = differences(file.parent, recording, stack)
    lines = [f"{path}: Docker {docker!r}, skep {skep!r}" for path, (docker, skep) in found.items()]
    reasons = [str(warning) for warning in stack.warnings if "can restart tasks" in warning.message]
    return ("different", lines + reasons) if found else ("equal", [])


def main(folders: list[str]) -> int:
    """Print each disagreement and the totals. Returns the exit code."""
    totals: Counter[str] = Counter()
    for file in sorted(file for folder in folders for file in Path(folder).resolve().rglob("expected.json")):
        verdict, details = _verdict(file, json.loads(file.read_text()))
        totals[verdict] += 1
        if details:
            print(f"{file.parent.name}: {verdict}", *details, sep="\n  ")
    print(", ".join(f"{number} {verdict}" for verdict, number in totals.most_common()) or __doc__)
    return int(not totals or "different" in totals or "refused by skep" in totals)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

"""ShellCheck sees every script that a Python string holds, and the check can fail. `tests/shell` says how."""

import asyncio
import re
import shlex
from itertools import chain
from pathlib import Path

import pytest

from tests.shell import accepted
from tests.shell.findings import Accepted, Script, shellcheck
from tests.shell.rendered import all_scripts
from tests.shell.search import suspects

pytestmark = pytest.mark.slow  # scripts/check runs them

SOURCE = Path(__file__).parent.parent / "src/skep"
ACCEPTED = list(chain(*accepted.FINDINGS.values()))


@pytest.fixture(scope="module")
def scripts(tmp_path_factory: pytest.TempPathFactory) -> list[Script]:
    return asyncio.run(all_scripts(tmp_path_factory.mktemp("scratch")))


def test_shellcheck_finds_no_fault(scripts: list[Script], tmp_path: Path) -> None:
    findings = chain(*(shellcheck(script, tmp_path / f"{script.name}.{index}") for index, script in enumerate(scripts)))
    faults = [str(finding) for finding in findings if not any(entry.covers(finding) for entry in ACCEPTED)]
    assert not faults, "\n".join(["Fix these, or give the reason in tests/shell/accepted.py:", *faults])


def test_no_script_is_missing(scripts: list[Script]) -> None:
    unseen = {suspect.owner for suspect in suspects(SOURCE) if not suspect.is_in(scripts)}
    others = set(chain(*accepted.STRINGS.values()))
    assert not unseen - others, f"Add to rendered.py in tests/shell, or to accepted.py if no script: {unseen - others}"
    assert not others - unseen, f"Remove from tests/shell/accepted.py: {others - unseen}"


def test_no_exception_outlives_its_code(scripts: list[Script]) -> None:
    """An exception needs no finding, because the versions of ShellCheck differ in theirs."""
    for entry in ACCEPTED:
        assert any(entry.excerpt in script.text for script in scripts if script.name == entry.script), entry


def test_no_script_flushes_every_disk_for_one_file(scripts: list[Script]) -> None:
    """uutils' `sync FILE` does that. A container's own script has busybox, and a dump's chooses its flags itself."""
    texts = (script.text for script in scripts if script.name != "instance-docker")
    assert {call for text in texts for call in re.findall(r"""(?<![\w-])sync ["$./]\S*""", text)} <= {'sync "$@"'}


# --- The check can fail


@pytest.mark.parametrize(
    ("text", "shell", "codes"),
    [
        ('rm -r "$1"', "sh", []),
        ("rm -r $1", "sh", ["SC2086"]),
        ('rm -r "$folder"', "sh", ["SC2154"]),
        ("[[ -e file ]]", "sh", ["SC3010"]),
        ("[[ -e file ]]", "bash", []),
    ],
)
def test_a_fault_is_found(tmp_path: Path, text: str, shell: str, codes: list[str]) -> None:
    assert [finding.code for finding in shellcheck(Script("new", text, shell), tmp_path / "new")] == codes


@pytest.mark.parametrize(
    ("entry", "covered"),
    [
        (Accepted("new", "SC2086", "$1;"), [True, False]),
        (Accepted("new", "SC2086", "rm $"), [False, True]),
        (Accepted("new", "SC2086", "1; rm "), [False, False]),
        (Accepted("new", "SC2046", "$1"), [False, False]),
        (Accepted("other", "SC2086", "$1"), [False, False]),
    ],
)
def test_an_exception_covers_only_its_place(tmp_path: Path, entry: Accepted, covered: list[bool]) -> None:
    findings = shellcheck(Script("new", "true\n\techo $1; rm $1"), tmp_path / "new")
    assert [entry.covers(finding) for finding in findings] == covered


@pytest.mark.parametrize(
    ("source", "text"),
    [
        ('NEW = """\nsync\nreboot\n"""', "\nsync\nreboot\n"),
        ('NEW = b"rm $1"', "rm $1"),
        ('NEW = f"cd {FOLDER} && sync"', "cd /tmp && sync"),
        ('def act():\n    "Runs $1."\n    run("ls | wc")', "ls | wc"),
        ('run("date >file")', "date >file"),
        ('run(["/bin/sh", "-c", "rm *"])', "rm *"),
        ('NEW = "rm *"\nrun("bash", "-c", NEW)', "rm *"),
    ],
)
def test_a_new_script_is_found(tmp_path: Path, source: str, text: str) -> None:
    (tmp_path / "new.py").write_text(source)
    [suspect] = suspects(tmp_path)
    assert suspect.is_in([Script("new", f"set -e\n{text}")])
    assert not suspect.is_in([Script("other", "sync")])
    assert not suspect.is_in([Script("quoted", f"eval {shlex.quote(text)}")])

"""The problems of `skep status`, each said once."""

import sys
from dataclasses import replace

import pytest

from skep.cli.views.problem_lines import problem_lines
from skep.model.state import Condition, ConditionType
from skep.model.views.overview import Attention, ProblemView
from tests.api.bodies import as_json
from tests.api.front_double import STACK, FrontDouble
from tests.cli.problems import report_problems
from tests.cli.shell import Shell

RESTORE = "skep stack restore shop --from offsite --at 5e7a0000 --wait"
HOST = ProblemView("n", Attention.NEEDS_YOU, "node", "n", "h2", "HostDown", "down")


def test_a_rollback_has_its_restore_once(shell: Shell, front: FrontDouble) -> None:
    notice = Condition(ConditionType.DATA_NOT_ROLLED_BACK, True, "DataNotRolledBack", f"run `{RESTORE}`")
    stack = replace(STACK, converged=True, conditions=(notice,))
    front.script.append((stack,))
    assert shell.skep("status").out.count(RESTORE) == 1
    report_problems(front, stack)
    table, problems = shell.skep("status").out.split("Needs you:")
    assert "was rolled back, but its data was not" in table
    assert (table.count(RESTORE), problems.count(RESTORE)) == (0, 1)


@pytest.mark.parametrize("wide", [False, True])
def test_only_a_wide_status_lists_the_parts(wide: bool) -> None:
    part = replace(HOST, id="p", part_of=HOST.id, advice="Wait.")
    assert ("    To do:   Wait." in problem_lines([as_json(HOST), as_json(part)], (), wide=wide)) is wide


def test_a_narrow_terminal_breaks_no_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "40")
    host = replace(HOST, advice=f"To lose an hour: `{RESTORE}`. Then have a look at `skep volume ls`.")
    assert problem_lines([as_json(host)], (), wide=False)[3:] == [
        "    To do:   To lose an hour:",
        f"               {RESTORE}",
        "             Then have a look at",
        "             `skep volume ls`.",
    ]

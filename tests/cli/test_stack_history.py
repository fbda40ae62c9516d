"""The output of `stack history`, `stack rollback` and `stack free`."""

import pytest

from skep.model.spec import Key
from skep.model.views.views import Caller, ChangeView, ObjectPlanView, RevisionView
from tests.api.front_double import STACK, FrontDouble
from tests.cli.shell import Shell

CHANGES = tuple(f"web{n}.Image web:1 -> web:2" for n in range(5))


class HistoryFront(FrontDouble):
    async def history(self, key: Key, hidden: bool) -> tuple[RevisionView, ...]:
        return (RevisionView(1, "ann", 0.0, False, "{}", "sale", CHANGES, result="failed"),)

    async def free(self, key: Key, by: Caller) -> ChangeView:
        site = ObjectPlanView("config", "shop_site", "rotated", "shop_site-1a")
        return ChangeView(str(key), "freed", 1, rotated=(site, ObjectPlanView("secret", "tls", "rotated", "tls-2b")))


@pytest.fixture
def front() -> HistoryFront:
    return HistoryFront([STACK])


def test_history_shows_the_result_and_counts_omitted_changes(shell: Shell) -> None:
    assert f"failed  {CHANGES[0]}; {CHANGES[1]} (+3 more)  sale" in shell.skep("stack", "history", "shop").out
    assert "; ".join(CHANGES) in shell.skep("stack", "history", "shop", "--no-trunc").out


def test_a_dry_run_names_the_target_and_does_not_roll_back(shell: Shell, front: HistoryFront) -> None:
    assert "Rollback to generation 3" in shell.skep("stack", "rollback", "shop", "--to", "3", "--dry-run").out
    assert shell.skep("stack", "rollback", "shop", "--to", "2", "-q").code == 0
    assert front.rolled_to == [2]


def test_free_prints_the_names_that_docker_needs(shell: Shell) -> None:
    assert shell.skep("stack", "free", "shop").out.splitlines()[-6:] == [
        "configs:",
        "  site:",
        "    name: shop_site-1a",
        "secrets:",
        "  # in the entry that has `name: tls`",
        "    name: tls-2b",
    ]

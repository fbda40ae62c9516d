"""Whose machine is away, as the records and the last looks tell it: nobody waits for ever."""

from dataclasses import replace

import pytest

from skep.controller.loop.reconciler import is_awaited
from skep.model.plan import ActionKind, Reason
from skep.model.state import Entry, Ledger
from tests.planner.notation import cattle, observed


def creation(began_s: float) -> Ledger:
    return Ledger((Entry("r", ActionKind.CREATE, Reason.MISSING, 1, began_s=began_s),))


@pytest.mark.parametrize(
    ("members", "ledger", "awaited"),
    [
        ("m1 m2", Ledger(), False),
        ("m1 m2 m3+", creation(990.0), False),
        ("m1", Ledger(), False),
        ("m1", creation(990.0), True),
        ("m1", creation(300.0), False),
        ("m1", creation(2000.0), False),
        ("m1 m2+", Ledger(), True),
        ("m1 m2.", Ledger(), True),
        ("m1 m2!!", Ledger(), False),
    ],
    ids=[
        "all serve",
        "only the surge is missing",
        "nobody makes it",
        "it is being made",
        "making it takes too long",
        "the clock was set back",
        "it starts",
        "it is about to join",
        "it has been sick for too long",
    ],
)
def test_n15_a_missing_machine_is_awaited_while_it_may_come(members: str, ledger: Ledger, awaited: bool) -> None:
    assert is_awaited(cattle(2), observed(members), ledger, 1000.0) is awaited


def test_a_failed_machine_that_stays_for_its_data_is_not_awaited() -> None:
    desired = cattle(2, limits=replace(cattle(2).limits, startup_s=1000.0))
    assert is_awaited(desired, observed("m1 m2!$"), Ledger(), 1000.0)
    assert not is_awaited(desired, observed("m1 m2!!$"), Ledger(), 1000.0)

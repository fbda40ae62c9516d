"""Totals of a change, and that the planner does just that when it is followed to the end."""

from dataclasses import replace
from itertools import count

import pytest

from skep.model.plan import REMOVALS, Action, ActionKind
from skep.model.spec import Key
from skep.model.state import Desired, Health, Ledger, Life, Member, Observed
from skep.planner.planner import member_effects, plan, replica_effects
from tests.planner.notation import NEW, cattle, managers, numbered, observed, pets
from tests.planner.row import NOW_S

TURNS_MAX = 100

ROWS: list[tuple[str, Desired, str, str]] = [
    ("a new group", cattle(3), "", "create 3"),
    ("nothing to do", cattle(2), "m1 m2", "keep 2"),
    ("other machines for three workers", cattle(3), "m1~ m2~ m3~", "replace 3"),
    ("fewer and others", cattle(2), "m1~ m2~ m3~", "replace 2, remove 1"),
    ("more and others", cattle(3), "m1~ m2~", "create 1, replace 2"),
    ("fewer", cattle(1), "m1 m2 m3", "remove 2, keep 1"),
    ("a roll half done", cattle(3), "m1~ m2~ m3 m4", "replace 1, remove 1, keep 2"),
    ("a change that needs no new machines", cattle(2), "m1^ m2^", "keep 2"),
    ("a stopped machine is started", cattle(2), "m1 m2-", "keep 2"),
    ("one machine gone for good", cattle(2), "m1 m2x", "create 1, keep 1"),
    ("named machines", pets("ab"), "a=m1~ b=m2~", "replace 2"),
    ("another name", pets("ac"), "a=m1 b=m2", "create 1, remove 1, keep 1"),
    ("managers one at a time", managers("abc", 1), "a=m1~* b=m2~ c=m3~", "replace 3"),
    ("everything removed", cattle(0), "m1 m2", "remove 2"),
    ("containers", numbered(3, "ab"), "1=c1~@a 2=c2~@b", "create 1, replace 2"),
    ("containers that run on", numbered(2, "ab"), "1=c1@a 2=c2@b 3=c3@b", "remove 1, keep 2"),
]


def _told(desired: Desired, members: Observed) -> str:
    return ", ".join(f"{one.effect} {one.count}" for one in member_effects(desired, members, Ledger()))


@pytest.mark.parametrize(("desired", "members", "told"), [row[1:] for row in ROWS], ids=[row[0] for row in ROWS])
def test_the_totals_are_what_the_planner_does(desired: Desired, members: str, told: str) -> None:
    seen = observed(members)
    assert _told(desired, seen) == told
    created, removed, left = _followed(desired, seen)
    totals = {one.effect: one.count for one in member_effects(desired, seen, Ledger())}
    replaced = totals.get("replace", 0)
    assert created == replaced + totals.get("create", 0)
    assert removed == replaced + totals.get("remove", 0)
    assert _told(desired, left) in ("", f"keep {desired.size}")


def _followed(desired: Desired, seen: Observed) -> tuple[int, int, Observed]:
    """How many members are created and removed until nothing is left to do, and which there are then."""
    numbers, there = count(100), {member.id: member for member in seen.members}
    created = removed = 0
    for _ in range(TURNS_MAX):
        actions = plan(desired, Observed(tuple(there.values())), Ledger(streak=100), NOW_S).actions
        if not actions:
            return created, removed, Observed(tuple(there.values()))
        for action in actions:
            if action.kind in REMOVALS:
                removed += there.pop(action.member).life is not Life.GONE
            elif action.kind is ActionKind.CREATE:
                created += 1
                new = _made(action, f"new{next(numbers)}")
                there[new.id] = new
            else:
                there[action.member] = replace(there[action.member], life=Life.RUNNING, health=Health.HEALTHY)
    raise AssertionError("the planner never comes to an end")


def _made(action: Action, name: str) -> Member:
    return Member(name, action.slot, NEW, health=Health.HEALTHY, source=action.source, well_s=100.0, created_s=200.0)


def test_machines_are_named_with_their_disks_and_containers_have_none() -> None:
    (machines,) = member_effects(pets("ab"), observed("b=m2~ a=m1~"), Ledger())
    assert (machines.what, machines.disks, machines.members) == ("machine", True, ("a", "b"))
    (containers,) = member_effects(numbered(1), observed("1=c1~@a"), Ledger())
    assert (containers.what, containers.disks, containers.members) == ("container", False, ())


def test_a_roll_that_is_paused_replaces_nothing() -> None:
    assert _told(cattle(3, paused="by ann"), observed("m1~ m2~")) == "create 1, keep 2"


@pytest.mark.parametrize(
    ("there", "wanted", "replaced", "told"),
    [
        (0, 3, False, "create 3"),
        (5, 3, False, "keep 3, remove 2"),
        (3, 5, True, "create 2, replace 3"),
        (5, 0, True, "remove 5"),
        (3, 3, True, "replace 3"),
    ],
)
def test_replicas_of_a_service(there: int, wanted: int, replaced: bool, told: str) -> None:
    effects = replica_effects(there, wanted, current=0 if replaced else there)
    assert ", ".join(f"{one.effect} {one.count}" for one in effects) == told


def test_a_workload_on_an_unreachable_cluster_counts_containers() -> None:
    unresolved = Desired(Key.parse("workload/web"), 1, 3, "")
    assert member_effects(unresolved, Observed(), Ledger()) == replica_effects(0, 3, current=0)

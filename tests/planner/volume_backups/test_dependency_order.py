"""The order in which a stack's transfer stops and starts its services."""

from dataclasses import replace

import pytest

from skep.model.spec import StackSpec
from skep.model.stack import Dependency, StackContents, StackService
from skep.model.volume_backups.transfers import Dependant
from skep.planner.volume_backups import dependency_order, steps, transitions
from skep.planner.volume_backups.observation import VolumeUser
from tests.planner.volume_backups.test_steps import NOW_S, STOPPED, UP, at, seen

STARTING = replace(STOPPED, is_starting=True)
HEALTHY = Dependency("db", "healthy")


def starting(need: Dependency, waited_s: float):
    order = {"dependants": (Dependant("web", (need,)),), "queued": ("web",), "turn_s": NOW_S - waited_s}
    return at("backup", "start", stack="shop", services=("db", "web"), **order)


@pytest.mark.parametrize(
    ("need", "db", "waited_s", "starts"),
    [
        (HEALTHY, UP, 0, True),
        (HEALTHY, STARTING, 599, False),
        (HEALTHY, VolumeUser("db"), 0, True),
        (Dependency("db"), STARTING, 59, False),
        (Dependency("db"), STARTING, 60, True),
        (Dependency("db"), STOPPED, 60, False),
        (replace(HEALTHY, required=False), STOPPED, 59, False),
        (replace(HEALTHY, required=False), STOPPED, 60, True),
        (Dependency("db", "completed"), VolumeUser("db", is_busy=True), 60, False),
        (Dependency("db", "completed"), VolumeUser("db"), 0, True),
    ],
)
def test_a_dependant_starts_when_its_condition_is_met(
    need: Dependency, db: VolumeUser, waited_s: int, starts: bool
) -> None:
    turn = steps.advance(starting(need, waited_s), seen(db))
    assert turn.queued == () if starts else turn == transitions.Wait("waiting for db to be ready before starting web")


def test_a_dependency_that_never_gets_healthy_is_reported_and_passed() -> None:
    after = steps.advance(steps.advance(starting(HEALTHY, 600), seen(STARTING)), seen(STARTING))
    assert (after.queued, after.transfer.warning) == ((), "db was not ready after 10m, so web started without it")


MIGRATED = (Dependant("migrate", (HEALTHY,)), Dependant("web", (Dependency("migrate", "completed"),)))
WEB = replace(UP, name="web")
COMPLETED = VolumeUser("migrate")
UNSETTLED = replace(COMPLETED, is_unsettled=True)


@pytest.mark.parametrize(
    ("before", "users", "after"),
    [
        (("db", "migrate"), (WEB, UNSETTLED), ("db",)),
        (("db", "migrate"), (WEB, replace(UNSETTLED, is_active=True)), ("db", "migrate")),
        (("db",), (WEB, COMPLETED), ("db",)),
        (("db",), (UNSETTLED,), ("db",)),
        (("db",), (COMPLETED,), ()),
    ],
)
def test_a_completed_job_takes_no_turn_to_stop_but_passes_the_order_on(before, users, after) -> None:
    stored = at("backup", "stop", stack="shop", dependants=MIGRATED, queued=before)
    assert dependency_order.queued_to_stop(stored, seen(UP, *users).observed) == after


def test_a_service_with_a_domain_serves_until_the_workers_have_stopped() -> None:
    web = replace(WEB, has_domain=True)
    worker = replace(UP, name="worker")
    stored = at("backup", "stop", stack="shop", dependants=(*MIGRATED, Dependant("worker", (HEALTHY,))))
    queued = dependency_order.queued_at_stop(stored, seen(UP, web, worker).observed)
    assert queued == ("db", "migrate", "web")
    stored = replace(stored, queued=queued)
    assert dependency_order.queued_to_stop(stored, seen(UP, web, worker).observed) == queued
    assert dependency_order.queued_to_stop(stored, seen(UP, web, VolumeUser("worker")).observed) == ("db", "migrate")


@pytest.mark.parametrize(
    ("migrate", "queued"),
    [
        (COMPLETED, ()),
        (replace(COMPLETED, is_busy=True), ("web",)),
        (replace(STOPPED, name="migrate"), ("web",)),
    ],
)
def test_a_completed_job_takes_no_turn_to_start(migrate: VolumeUser, queued: tuple[str, ...]) -> None:
    order = {"dependants": MIGRATED, "queued": ("migrate", "web"), "turn_s": NOW_S}
    stored = at("backup", "start", stack="shop", services=("db", "migrate", "web"), **order)
    assert steps.advance(stored, seen(UP, migrate)).queued == queued


def stack(**needs: str) -> StackSpec:
    services = (StackService(name, {}, tuple(map(Dependency, names.split()))) for name, names in needs.items())
    return StackSpec("s", StackContents(tuple(services)))


@pytest.mark.parametrize(
    ("revisions", "expected"),
    [
        ([stack(db="dns", web="db cache", proxy="web", mail="cache")], ["s_proxy", "s_web"]),
        ([stack(old="db"), stack(new="db")], ["s_new", "s_old"]),
        ([stack(web="db"), stack(db="web")], ["s_web"]),
    ],
)
def test_dependants_come_from_all_revisions_that_may_run(revisions: list[StackSpec], expected: list[str]) -> None:
    assert [
        dependant.name for dependant in dependency_order.dependants_of(["s_db"], dependency_order.graph_of(revisions))
    ] == expected

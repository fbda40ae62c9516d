"""The planner of stacks: order, pruning, readiness and failure."""

from dataclasses import replace
from typing import Any

import pytest

from skep.model.stack import Dependency
from skep.model.state import Condition, ConditionType
from skep.model.views.views import KeyView
from skep.planner.stacks.deploy import (
    OBJECT_ERROR_S,
    TOLERATED_S,
    ClusterFacts,
    ServiceFacts,
    StackFacts,
    StackPlan,
    plan_stack,
)

GENERATION, NOW_S = 5, 1000.0

READY = KeyView("workload/shop_db", "workload", "shop_db", "c", "", "db:1", 2, 2, 2, 0, 3, 3, True, False)
READY = replace(READY, observed_age_s=0.0)
STARTED = replace(READY, converged=False, ready=0)
OLD = replace(STARTED, outdated=2)
UNOBSERVED = replace(STARTED, observed_generation=2)
UNPROVEN = replace(READY, unproven_s=3.0)
COMPLETED = replace(READY, completed=2)
ERROR = "this release failed (fix the spec, or use skep workload rollback or retry): exit 1"
FAILED = replace(STARTED, conditions=(Condition(ConditionType.PROGRESSING, False, "RevisionFailed", ERROR),))


def db(view: KeyView, **facts: Any) -> ServiceFacts:
    return replace(ServiceFacts("db", view=view, generation=GENERATION), **facts)


def web(condition: Any = "healthy", required: bool = True) -> ServiceFacts:
    return ServiceFacts("web", depends_on=(Dependency("db", condition, required),))


def plan(*services: ServiceFacts, after_s: float = 0.0, **facts: Any) -> StackPlan:
    return plan_stack(StackFacts(GENERATION, services, **facts), NOW_S + after_s)


def progress(planned: StackPlan) -> tuple[bool, str]:
    return next((c.status, c.reason) for c in planned.conditions if c.type is ConditionType.PROGRESSING)


@pytest.mark.parametrize(
    ("dependency", "met"),
    [
        (ServiceFacts("db"), ""),
        (db(COMPLETED, generation=4), ""),
        (db(UNOBSERVED), ""),
        (db(OLD), ""),
        (db(FAILED), ""),
        (db(STARTED), "started"),
        (db(UNPROVEN), "started"),
        (db(READY), "started healthy"),
        (db(COMPLETED), "started healthy completed"),
        (db(replace(READY, desired=0, current=0, ready=0)), "started healthy completed"),
    ],
)
def test_a_service_waits_for_its_dependency_in_this_generation(dependency: ServiceFacts, met: str) -> None:
    conditions = ("started", "healthy", "completed")
    assert [one for one in conditions if "web" in plan(dependency, web(one)).deploy] == met.split()


def test_a_failed_deploy_names_the_service_and_takes_no_more_steps() -> None:
    failed = plan(db(FAILED), web())
    assert failed.failure == "service db: this release failed: exit 1"
    recovered = plan(db(READY), web(), conditions=failed.conditions)
    assert (recovered.deploy, recovered.failure) == ((), failed.failure)
    assert progress(recovered) == (False, "DeployFailed")


def test_a_failed_deploy_succeeds_if_all_services_recover() -> None:
    assert progress(plan(db(READY), conditions=plan(db(FAILED)).conditions)) == (True, "Complete")


@pytest.mark.parametrize(("required", "restores"), [(False, 0), (True, 3)], ids=["optional", "rollback"])
def test_some_failures_count_only_after_all_services_were_deployed(required: bool, restores: int) -> None:
    waiting = web(required=required)
    assert plan(db(FAILED), waiting, restores=restores).deploy == ("web",)
    assert plan(db(FAILED), replace(waiting, view=READY, generation=GENERATION), restores=restores).failure


@pytest.mark.parametrize("kind", [kind for kind, seconds in TOLERATED_S.items() if seconds])
def test_a_lasting_error_fails_the_deploy_counting_from_its_start(kind: ConditionType) -> None:
    service = db(replace(STARTED, conditions=(Condition(kind, True, kind, "no luck", 1.0),)), written_s=NOW_S)
    early = plan(service, after_s=TOLERATED_S[kind] - 1)
    assert (early.failure, early.services["db"].detail) == ("", "no luck")
    assert plan(service, after_s=TOLERATED_S[kind]).failure == "service db: no luck"


@pytest.mark.parametrize(
    ("service", "facts", "expected"),
    [
        (db(READY), {}, (True, "Complete")),
        (db(READY, generation=4), {}, (True, "Updating")),
        (db(UNPROVEN), {}, (True, "Updating")),
        (db(replace(FAILED, observed_generation=2)), {}, (True, "Updating")),
        (db(STARTED), {"restores": 2}, (True, "RollingBack")),
        (db(STARTED), {"succeeded": True}, (True, "Repairing")),
        (db(FAILED), {"succeeded": True}, (False, "ServiceFailed")),
        (db(FAILED), {"removed": True}, (True, "Removing")),
        (db(FAILED, declared=False), {}, (True, "Complete")),
        (db(READY, declared=False), {"prune": True}, (True, "Updating")),
        (db(STARTED), {"paused": "by ann"}, (False, "Paused")),
        (db(replace(STARTED, paused="by ann")), {}, (False, "Paused")),
        (db(replace(STARTED, given_up=True)), {}, (False, "DeployFailed")),
        (
            db(replace(READY, conditions=(Condition(ConditionType.ROLLED_BACK, True, "x"),))),
            {},
            (False, "DeployFailed"),
        ),
        (ServiceFacts("db", conflict="taken"), {}, (False, "DeployFailed")),
    ],
)
def test_progress(service: ServiceFacts, facts: dict[str, Any], expected: tuple[bool, str]) -> None:
    assert progress(plan(service, **facts)) == expected


@pytest.mark.parametrize(
    ("facts", "removed"),
    [
        ({}, ()),
        ({"prune": True}, ("db", "shop_stray")),
        ({"prune": True, "paused": "by ann"}, ()),
        ({"restores": 4}, ()),
        ({"restores": 2}, ("db",)),
        ({"removed": True, "paused": "by ann"}, ("db",)),
    ],
)
def test_removals(facts: dict[str, Any], removed: tuple[str, ...]) -> None:
    planned = plan(db(READY, declared=False, created_in=3), cluster=ClusterFacts(unmanaged=("shop_stray",)), **facts)
    assert planned.remove + planned.remove_unmanaged == removed


def test_a_renamed_service_waits_until_its_volume_is_released() -> None:
    claims = frozenset({"volume data"})
    old, new = db(READY, declared=False, claims=claims), ServiceFacts("postgres", claims=claims)
    planned = plan(old, new, ServiceFacts("web"), prune=True)
    assert (planned.deploy, planned.services["postgres"].detail) == (("web",), "waits for db to be removed")


@pytest.mark.parametrize(
    ("cluster", "failures"),
    [
        (ClusterFacts(hold="unreachable"), ("", "")),
        (ClusterFacts(object_error="no pool"), ("", "no pool")),
        (ClusterFacts(object_error="lost", needs_deploy=True), ("lost", "lost")),
    ],
)
def test_nothing_is_deployed_until_the_cluster_is_prepared(cluster: ClusterFacts, failures: tuple[str, str]) -> None:
    first = plan(ServiceFacts("web"), cluster=cluster)
    later = plan(ServiceFacts("web"), cluster=cluster, conditions=first.conditions, after_s=OBJECT_ERROR_S)
    assert (first.deploy, later.deploy) == ((), ())
    assert (first.failure, later.failure) == failures

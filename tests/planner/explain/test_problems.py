"""Problems: every unready object has one, each says who acts next, and each cause is reported once."""

import re
from collections.abc import Sequence
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from skep.model.plan import Cause, Note, NoteKind
from skep.model.state import Condition, ConditionType, Life
from skep.model.swarm.nodes import Drain
from skep.model.views.overview import Attention, ClusterSummary, NodeState, NodeSummary, Remedy
from skep.model.views.views import KeyView
from skep.planner.explain.object_problems import (
    AutomaticStep,
    ObjectFacts,
    Shortfall,
    object_problems,
)
from skep.planner.explain.problems import Causes, Incident, NodeFacts, Symptom, aged, by_urgency, node_problem
from skep.planner.explain.reasons import RULES, SIDE_RULES

YOU, SKEP, PURPOSE = Attention
NOW_S = 1000.0
WEB = KeyView("workload/web", "workload", "web", "prod", "", "web:2", 3, 2, 2, 0, 2, 2, False, False, observed_age_s=0)
WORKERS: dict[str, Any] = {"key": "group/workers", "kind": "group", "name": "workers"}


def view(*reasons: str, **fields: Any) -> KeyView:
    conditions = tuple(Condition(ConditionType.WAITING, True, reason, "message", NOW_S) for reason in reasons)
    return replace(WEB, conditions=conditions, **fields)


def documented_reasons() -> set[str]:
    text = (Path(__file__).parents[3] / "docs/reference/problems.md").read_text()
    section = text.partition("\n## Conditions and reasons")[2].partition("\n## ")[0]
    cells = re.findall(r"^\| [^|]+ \| ([^|]+) \|", section, re.MULTILINE)
    return {reason for cell in cells for reason in cell.split(", ")} - {"Reason"}


# --- Objects


def test_every_reason_has_a_rule() -> None:
    """Some reasons only ever accompany another one. A skipped backup is a warning of its release, and no problem."""
    reasons = documented_reasons() | set(NoteKind)
    accompanying = {
        "MinimumReplicasUnavailable",
        "BackingOff",
        "CheckFailing",
        "CheckFailed",
        "Pulling",
        "SpecRestored",
    }
    assert reasons - RULES.keys() - SIDE_RULES.keys() == {*accompanying, "BackupSkipped"}


@pytest.mark.parametrize(
    ("stack", "advice"), [("", "Apply a corrected spec"), ("shop", "Correct the stack and deploy")]
)
def test_a_failed_release_is_advised_in_its_users_words(stack: str, advice: str) -> None:
    [problem] = object_problems(ObjectFacts(view("RevisionFailed", stack=stack)))
    assert problem.advice.startswith(advice)


def test_no_unready_object_is_without_a_problem() -> None:
    reasons = [*RULES, *SIDE_RULES, "Complete", "SomethingNew"]
    for reason, paused, removed, ready in product(reasons, ("", "by ann"), (False, True), (2, 3)):
        problems = object_problems(ObjectFacts(view(reason, paused=paused, removed=removed, ready=ready)))
        assert problems, (reason, paused, removed, ready)
        assert all(p.cause and p.command.startswith("skep ") and p.services == ("web",) for p in problems)
        assert len({p.id for p in problems}) == len(problems)


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        (ObjectFacts(view("Complete", converged=True)), []),
        (ObjectFacts(view("Updating")), [("Updating", SKEP)]),
        (ObjectFacts(view("CrashLooping", generation=3)), [("Pending", SKEP)]),
        (ObjectFacts(view("DeployFailed", kind="stack")), [("DeployFailed", YOU)]),
        (ObjectFacts(view("DeployFailed", "RollFailed", "RemovedElsewhere", kind="stack", generation=3)), []),
        (ObjectFacts(view("LookFailed", "RollFailed", generation=3)), [("LookFailed", SKEP)]),
        (ObjectFacts(view("ProgressDeadlineExceeded", "ImagePullFailed")), [("ImagePullFailed", YOU)]),
        (ObjectFacts(view("RevisionFailed", "CrashLooping")), [("RevisionFailed", YOU)]),
        (ObjectFacts(view("CrashLooping", converged=True)), [("CrashLooping", YOU)]),
        (ObjectFacts(view("CrashLooping", converged=True), stable=True), []),
        (ObjectFacts(view("Held")), [("Held", SKEP)]),
        (ObjectFacts(view("Held"), blocked=True), [("Held", YOU)]),
        (ObjectFacts(view("Paused", paused="by ann", ready=3)), [("Paused", PURPOSE)]),
        (ObjectFacts(view("Paused", paused="by ann")), [("Repairing", SKEP), ("Paused", PURPOSE)]),
        (ObjectFacts(view("Paused", paused="by skep", given_up=True)), [("RolloutFailed", YOU)]),
        (ObjectFacts(view("RolledBack", "RollFailed")), [("RolledBack", SKEP)]),
        (ObjectFacts(view("RollFailed", converged=True)), [("RollFailed", YOU)]),
        (
            ObjectFacts(replace(WEB, conditions=(Condition(ConditionType.NAME_CONFLICT, True, "FailedCreate"),))),
            [("NameConflict", YOU)],
        ),
    ],
)
def test_an_objects_problem_says_who_acts(facts: ObjectFacts, expected: list[tuple[str, Attention]]) -> None:
    assert [(p.reason, p.attention) for p in object_problems(facts)] == expected


def test_the_earliest_step_is_next_unless_nothing_will_happen() -> None:
    short = tuple(Shortfall("web.1", step=AutomaticStep(f"at {at_s}", at_s)) for at_s in (0, 30, 20))
    note = Note(NoteKind.IMAGE_PULL_FAILED, detail="manifest unknown")
    facts = ObjectFacts(view("ImagePullFailed"), (note,), short, deadline=AutomaticStep("rollback", 90))
    [p] = object_problems(facts)
    assert (p.error, p.next, p.next_at_s, p.then, p.then_at_s) == ("manifest unknown", "at 20", 20, "rollback", 90)
    [p] = object_problems(replace(facts, view=view("RevisionFailed"), can_roll_back=True))
    assert (p.next, p.then, p.command) == ("", "", "skep workload rollback web")
    assert p.remedy == Remedy("rollback", "workload", "web")


@pytest.mark.parametrize(
    ("reason", "lasted_s", "attention"),
    [("FailedCreate", 59, SKEP), ("FailedCreate", 60, YOU), ("Repairing", 600, YOU), ("Running", 9999, SKEP)],
)
def test_a_problem_needs_a_user_once_waiting_has_not_helped(reason: str, lasted_s: int, attention: Attention) -> None:
    [problem] = object_problems(ObjectFacts(view(reason)))
    later = aged(problem, aged(problem, None, NOW_S), NOW_S + lasted_s)
    assert (later.attention, later.since_s) == (attention, NOW_S)


# --- Nodes


def node(state: str, life: Life | None = None, drain: Drain | None = None, **fields: Any) -> NodeFacts:
    summary = NodeSummary("n1", "n1", NodeState(state), "prod", "workers" if life else "", node_id="1", role="worker")
    return NodeFacts(replace(summary, **fields), life, drain=drain)


LOST, DRAINED = node("lost", Life.GONE), node("ready", drain=Drain("ann", "disk", 5, done=True), availability="drain")


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        (node("ready", Life.RUNNING), None),
        (node("joining", Life.RUNNING), None),
        (node("leaving", Life.RUNNING, availability="drain"), None),
        (replace(node("joining", Life.RUNNING), overdue=True), ("MachineNotReady", YOU)),
        (replace(node("unknown", Life.RUNNING), overdue=True), ("MachineUnhealthy", SKEP)),
        (node("down", Life.STOPPED), ("MachineStopped", SKEP)),
        (LOST, ("MachineLost", SKEP)),
        (node("down"), ("NodeDown", YOU)),
        (replace(node("down", node_id=""), step=AutomaticStep("lost", 30)), ("EngineUnreachable", SKEP)),
        (node("lost", node_id=""), ("EngineLost", YOU)),
        (DRAINED, ("NodeDrained", PURPOSE)),
        (node("down", availability="drain"), ("NodeDrained", PURPOSE)),
        (node("ready", availability="pause"), ("NodePaused", PURPOSE)),
        (node("ready", drain=Drain("ann", "", 5), availability="pause"), ("NodeDraining", SKEP)),
    ],
)
def test_a_nodes_problem_says_who_acts(facts: NodeFacts, expected: tuple[str, Attention] | None) -> None:
    problem = node_problem(facts)
    assert (problem and (problem.reason, problem.attention)) == expected


@pytest.mark.parametrize(("role", "commands"), [("worker", ["rm"]), ("manager", ["demote", "rm"])])
def test_a_dead_manager_is_demoted_before_it_is_removed(role: str, commands: list[str]) -> None:
    problem = node_problem(node("down", role=role))
    assert problem is not None
    assert problem.advice.split("`")[1::2] == [f"docker node {command} 1" for command in commands]


# --- One cause, one problem


def test_a_swarm_whose_manager_is_being_restarted_is_not_to_be_recovered() -> None:
    facts = replace(node("down", Life.STOPPED, role="manager", group="managers"), error="no space left")
    stopped = node_problem(facts)
    assert stopped is not None
    outage = ClusterSummary("prod", "swarm", stale=True, error="no quorum. If they are gone: skep recover prod")
    [problem] = Causes([outage], [Incident(facts.node, stopped)], [], NOW_S).problems()
    assert (problem.error, problem.command) == ("no space left", "skep group describe managers")
    assert "recover" not in problem.advice


def symptom(reason: str, *origins: str, **fields: Any) -> Symptom:
    facts = ObjectFacts(view(reason, **fields), shortfalls=tuple(Shortfall("web.1", "", one) for one in origins))
    return Symptom(facts.view.kind, facts.view.name, "prod", object_problems(facts)[0], facts.shortfalls)


def incidents(*nodes: NodeFacts) -> list[Incident]:
    return [Incident(one.node, aged(problem, None, NOW_S)) for one in nodes if (problem := node_problem(one))]


def merged(causes: Causes, symptoms: Sequence[Symptom]) -> list[str]:
    for one in symptoms:
        causes.add(one)
    return [" ".join((p.attention, p.reason, *p.services)) for p in by_urgency(causes.problems())]


@pytest.mark.parametrize(
    ("facts", "symptoms", "expected"),
    [
        (LOST, [symptom("Repairing", **WORKERS), symptom("Repairing", "n1")], ["under-way MachineLost web"]),
        (LOST, [symptom("Unplaceable", "n1")], ["under-way MachineLost web"]),
        (LOST, [symptom("Repairing", "n1", "n2")], ["under-way Repairing web", "under-way MachineLost"]),
        (LOST, [symptom("CrashLooping", "n1")], ["needs-you CrashLooping web", "under-way MachineLost"]),
        (LOST, [symptom("FailedCreate", **WORKERS), symptom("Repairing", "n1")], ["under-way FailedCreate web"]),
        (LOST, [symptom("Updating", "n1")], ["under-way Updating web", "under-way MachineLost web"]),
        (DRAINED, [symptom("Repairing", "n1")], ["on-purpose NodeDrained web"]),
        (DRAINED, [symptom("Unplaceable", "n1")], ["needs-you NodeDrained web"]),
        (DRAINED, [symptom("Unplaceable", "")], ["needs-you Unplaceable web", "on-purpose NodeDrained"]),
    ],
)
def test_a_node_explains_only_its_own_effects(facts: NodeFacts, symptoms: list[Symptom], expected: list[str]) -> None:
    assert merged(Causes([], incidents(facts), [], NOW_S), symptoms) == expected


@pytest.mark.parametrize(
    ("symptoms", "expected"),
    [
        ([], []),
        ([symptom("Repairing", "n1")], ["under-way NodeRecovering web"]),
        ([symptom("Repairing", **WORKERS), symptom("Unplaceable", "n1")], ["under-way NodeRecovering web"]),
        ([symptom("Unplaceable", "n1")], ["needs-you Unplaceable web"]),
    ],
)
def test_a_removed_node_stays_a_problem_until_recovery(symptoms: list[Symptom], expected: list[str]) -> None:
    assert merged(Causes([], [], incidents(LOST), NOW_S + 100), symptoms) == expected


def test_an_outage_explains_its_managers_groups_and_services() -> None:
    manager = replace(node("down", Life.STOPPED, role="manager"), step=AutomaticStep("skep restarts it"))
    causes = Causes([ClusterSummary("prod", "swarm", stale=True)], incidents(manager), [], NOW_S)
    symptoms = [symptom("Unreachable", **WORKERS), symptom("SourceSilent")]
    assert merged(causes, symptoms) == ["under-way ClusterUnreachable web"]
    assert [(p.next, p.nodes) for p in causes.problems()] == [("n1: skep restarts it", ("n1",))]


@pytest.mark.parametrize("cause", [Cause.NOT_STARTED, Cause.OUT_OF_MEMORY])
def test_a_crash_loop_with_a_known_cause_does_not_point_to_the_output(cause: Cause) -> None:
    [problem] = object_problems(ObjectFacts(view("CrashLooping"), (Note(NoteKind.CRASH_LOOPING, cause=cause),)))
    assert (problem.reason, problem.command) == ("CrashLooping", "skep workload describe web")
    assert "output" not in problem.advice


def test_nobody_is_advised_to_remove_a_node_with_data() -> None:
    problem = node_problem(replace(node("down"), volumes=("shop_data",)))
    assert problem is not None
    assert problem.advice == "Start its machine: it holds the data of shop_data."

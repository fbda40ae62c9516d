"""The decisions of a round that the simulation does not reach, or only slowly."""

import math
from dataclasses import replace
from typing import Any

import pytest

from skep.model.docker.engine import EngineInfo, Node, Service, Task
from skep.model.hosts.hosts import CommandState, EngineVersions, HostBoot, HostCommand
from skep.model.json import JsonObject
from skep.model.maintenance import (
    Maintenance,
    PortReply,
    PublishedPort,
    Reboot,
    Round,
    RoundNode,
    RoundRequest,
    RoundStep,
    StoredRound,
    Visit,
    Work,
)
from skep.model.runs.runs import RUN_LABEL
from skep.model.swarm.service_drain import OWN_LABELS
from skep.planner.explain.drain_effects import drain_effects
from skep.planner.maintenance import blocks, checks, plans, published_ports, spreading, steps
from skep.planner.maintenance.steps import RoundFacts, Wait, WaitTimer
from skep.planner.volumes.sites import SwarmData

DATA: JsonObject = {"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "data", "Target": "/data"}]}}
ENGINE = EngineInfo("e", "a", "26.1.5", "1.45", "Debian", "active", "a", "", False, "", "", "2", "overlay2")


def node(name: str, **fields: Any) -> Node:
    return replace(Node(name, 1, name, "", "worker", "active", "ready", "", "", False, "", {}, {}), **fields)


def service(count: int, **fields: JsonObject) -> Service:
    spec: JsonObject = {"Mode": {"Replicated": {"Replicas": count}}, "UpdateConfig": {"Order": "start-first"}, **fields}
    return Service("s", 1, "web", dict.fromkeys(OWN_LABELS, "x"), spec, "", "", 0)


def swarm(nodes: str, one: Service | None = None, replicas: str = "") -> SwarmData:
    tasks = [Task(f"t{n}", "s", id, n, "running", "running", "", "", "", 1) for n, id in enumerate(replicas, 1)]
    return SwarmData([*map(node, nodes)], [one] if one else [], tasks, {})


def stored(step: RoundStep = RoundStep.CHECK, visit: Visit | None = None, **fields: Any) -> StoredRound:
    nodes = (RoundNode("a", "a", "worker"), RoundNode("b", "b", "worker"))
    round = Round("r", "prod", Work("true", "always"), "ann", "", 0.0, nodes, step=step, **fields)
    return StoredRound(round, visit or Visit())


def plan(data: SwarmData, **fields: Any) -> tuple[RoundNode, ...]:
    def predict(one: Node, now: SwarmData) -> Any:
        return drain_effects(one, now.nodes, now.services, now.tasks)

    survey = plans.RoundSurvey(data, predict, {one.id for one in data.nodes})
    return plans.plan(RoundRequest("prod", Work("true"), "ann", **fields), survey).nodes


# --- Plans


@pytest.mark.parametrize(
    ("fields", "update_state", "needs_force"),
    [({}, "", False), ({"TaskTemplate": DATA}, "", True), ({}, "paused", True)],
    ids=["stateless", "with data", "failed rollout"],
)
def test_a_single_replica_needs_force_only_at_a_risk(fields: Any, update_state: str, needs_force: bool) -> None:
    single = replace(service(1, UpdateConfig={}, **fields), update_state=update_state)
    [outage] = next(one for one in plan(swarm("ab", single, "a")) if one.name == "a").outages
    assert (outage.needs_force, outage.is_brief) == (needs_force, not needs_force)


def test_the_node_of_a_single_replica_goes_last_so_that_it_moves_once() -> None:
    nodes = plan(swarm("abc", service(1, UpdateConfig={}), "a"))
    assert [(one.name, len(one.outages)) for one in nodes] == [("b", 0), ("c", 0), ("a", 1)]


@pytest.mark.parametrize(
    ("count", "down", "is_refused"),
    [
        (1, 0, False),
        (2, 0, False),
        (2, 1, True),
        (3, 0, False),
        (3, 1, True),
        (4, 1, True),
        (5, 1, False),
        (5, 2, True),
    ],
)
def test_a_manager_goes_only_if_the_others_have_a_quorum(count: int, down: int, is_refused: bool) -> None:
    nodes = [node(f"m{n}", reachability="unreachable" if 0 < n <= down else "reachable") for n in range(count)]
    assert bool(checks.quorum_fault(nodes[0], nodes)) == is_refused
    assert not checks.quorum_fault(node("worker"), nodes)


@pytest.mark.parametrize(
    ("reachability", "fault"),
    [
        ("reachable", "waiting for b, c to report to the Swarm's new leader"),
        ("unreachable", "the Swarm would lose its quorum without manager a, because b, c are not up"),
    ],
)
def test_an_election_is_awaited_but_is_no_loss_of_managers(reachability: str, fault: str) -> None:
    nodes = [node(name, state="unknown", reachability=reachability if name == "c" else "reachable") for name in "abc"]
    assert checks.quorum_fault(nodes[0], nodes) == fault


def test_a_plan_foresees_the_outage_of_replicas_that_an_earlier_drain_brings_together() -> None:
    first, second = plan(swarm("ab", replace(service(2), labels={}), "ab"))
    assert (first.outages, [one.service for one in second.outages]) == ((), ["web"])


def test_no_schedule_lets_a_service_start_without_its_data() -> None:
    first, second = plan(swarm("ab", service(1, TaskTemplate=DATA), "a"), group="workers", force=True)
    assert (first.state, "leave its data behind" in first.note, second.state) == ("skipped", True, "pending")


@pytest.mark.parametrize(
    ("before", "after", "told"),
    [
        ("26.1.5", "26.1.6", ""),
        ("26.1.5", "", ""),
        ("20.10.24", "26.1.5", "major"),
        ("28.5.2", "29.0.1", "Encrypted"),
        ("29.1.3", "29.2.1", "Encrypted"),
        ("29.2.0+dfsg1", "29.10.0", "Encrypted"),
        ("29.0.1", "29.2.0", ""),
        ("29.2.1", "29.3.0", ""),
        ("28.5.2", "29.2.1", "major"),
        ("29.1.3", "", ""),
    ],
)
def test_another_major_version_or_encryption_is_a_warning(before: str, after: str, told: str) -> None:
    warning = checks.version_warning(["a"], before, after)
    assert (told in warning, bool(warning)) == (True, bool(told))


def test_a_plan_names_the_settings_that_keep_a_node_from_returning() -> None:
    hosts = {id: plans.HostSurvey(HostBoot("1", "", id == "a"), EngineVersions(), id == "b") for id in "abc"}
    survey = plans.RoundSurvey(swarm("abc"), lambda *_: (), "abc", hosts=hosts)
    live_restore, autolock = plans.plan(RoundRequest("prod", Work("true"), "ann"), survey).warnings
    assert "on a, because live-restore" in live_restore
    assert "autolock, so b will not return" in autolock


# --- Steps


@pytest.mark.parametrize(("reboot", "visit"), [("never", Visit()), ("if-required", Visit(boot_id="0"))])
def test_a_host_that_still_runs_old_code_gets_a_note(reboot: Reboot, visit: Visit) -> None:
    before = stored(RoundStep.REBOOT, visit, node_id="a")
    before = replace(before, round=replace(before.round, work=Work("true", reboot)))
    visit = steps.advance(before, RoundFacts(0, boot=HostBoot("1", "an old kernel"))).visit
    done = steps.advance(stored(RoundStep.SETTLE, visit, node_id="a"), RoundFacts(0, swarm=swarm("ab"))).then
    assert done.round.nodes[0].note.endswith("rebooted; it still needs a reboot: an old kernel")


def test_a_flapping_state_never_counts_as_steady_and_still_meets_its_limit() -> None:
    patience, now, steady = WaitTimer(), stored(), Wait("steady", 3, then=stored(RoundStep.DRAIN))
    waits = [(at_s, steady if at_s % 3 else Wait("down", 120)) for at_s in range(121)]
    *before, last = (patience.outcome(now, wait, RoundFacts(0), at_s) for at_s, wait in waits)
    assert all(isinstance(one, Wait) for one in before)
    assert (last.round.state, last.round.error) == ("stopped", "down, for 2m")


@pytest.mark.parametrize("round", [stored(), stored(RoundStep.RETURN, node_id="a")])
def test_one_list_without_a_node_does_not_give_it_up(round: StoredRound) -> None:
    wait = steps.advance(round, RoundFacts(0, swarm=swarm("b")))
    assert (wait.limit_s, wait.then.round.nodes[0].state) == (steps.MISSING_S, "skipped")


def test_a_node_with_a_transfer_waits_and_a_schedule_waits_until_its_window_closes() -> None:
    facts = RoundFacts(0, swarm=swarm("ab"), transfers={"a": "the backup of volume data"})
    assert steps.advance(stored(), facts).then.round.node_id == "b"
    busy, impatient = replace(facts, transfers=dict.fromkeys("ab", "a move")), Visit(is_impatient=True)
    assert steps.advance(stored(visit=impatient), busy).limit_s == steps.TURN_S
    assert steps.advance(stored(visit=impatient, window_end_s=9), busy).limit_s == math.inf


@pytest.mark.parametrize("step", [RoundStep.RUN, RoundStep.REBOOT])
def test_no_container_is_created_before_a_reboot_and_started_after_it(step: RoundStep) -> None:
    round = stored(step, Visit(boot_id="1"), node_id="a")
    drained = SwarmData([node("a", availability="drain")], (), (), {})
    facts = RoundFacts(0, swarm=drained, boot=HostBoot("1"), command=HostCommand(CommandState.ABSENT))
    assert (bool(steps.advance(round, facts).act), steps.advance(round, replace(facts, tasks_here=1)).act) == (
        True,
        None,
    )


def test_a_node_is_back_only_if_its_own_engine_says_so_and_nobody_has_activated_it() -> None:
    round = stored(RoundStep.RETURN, Visit(has_rebooted=True, version="20.10.24"), node_id="a")
    facts = RoundFacts(0, swarm=SwarmData([node("a", availability="drain")], (), (), {}), engine=ENGINE)
    assert steps.advance(round, replace(facts, engine=replace(ENGINE, swarm_state="pending"))).then is None
    back = steps.advance(round, facts).then.round
    assert (back.step, "has changed from 20.10.24 to 26.1.5" in back.warnings[0]) == (RoundStep.ACTIVATE, True)
    assert "may lack their secrets" in steps.advance(round, replace(facts, swarm=swarm("a"))).round.error


def test_a_command_whose_files_are_gone_is_not_started_again() -> None:
    round = stored(RoundStep.RUN, Visit(is_started=True), node_id="a")
    after = steps.advance(round, RoundFacts(0, command=HostCommand(CommandState.ABSENT)))
    assert (after.round.state, after.visit.attempt) == ("stopped", 1)


# --- Spreading


@pytest.mark.parametrize(
    ("one", "replicas", "source"),
    [
        (service(3), "abb", "b"),
        (service(2), "ab", None),
        (service(2, UpdateConfig={"Parallelism": 1}), "aa", "a"),
        (service(2, UpdateConfig={"Parallelism": 0}), "aa", None),
        (service(3), "aa", None),
        (service(2, TaskTemplate=DATA), "aa", None),
        (service(2, TaskTemplate={"Placement": {"Constraints": ["node.id!=c"]}}), "aa", None),
        (replace(service(2), labels={}), "aa", None),
        (replace(service(2), update_state="paused"), "aa", None),
    ],
)
def test_a_replica_returns_only_if_that_is_safe_and_evens_out(one: Service, replicas: str, source: str | None) -> None:
    move = spreading.next_move(swarm("abc", one, replicas), ["c"], ())
    assert (move and move.source) == source


# --- Published ports

MESH = replace(service(1), mesh_ports=(80,))
HOST = service(1, EndpointSpec={"Ports": [{"TargetPort": 8080, "PublishMode": "host"}]})
UDP = service(1, EndpointSpec={"Ports": [{"TargetPort": 8080, "PublishMode": "host", "Protocol": "udp"}]})


@pytest.mark.parametrize(
    ("web", "before", "after", "lost"),
    [
        (MESH, ("b", "+++"), ("b", "+++"), ""),
        (MESH, ("b", "+++"), ("b", "-++"), "port 80 of web on node a"),
        (MESH, ("b", "+++"), ("b", "?++"), "port 80 of web on node a"),
        (MESH, ("b", "?++"), ("b", "?+-"), ""),
        (MESH, ("b", "-++"), ("b", "-++"), ""),
        (MESH, ("b", "+++"), ("", "---"), ""),
        (HOST, ("a", "+--"), ("a", "---"), "port 97 of web on node a"),
        (HOST, ("a", "+--"), ("b", "-+-"), ""),
        (HOST, ("a", "+--"), ("b", "---"), "port 98 of web on node b"),
        (HOST, ("ab", "+--"), ("ab", "+--"), ""),
        (UDP, ("a", "+--"), ("a", "---"), ""),
    ],
)
def test_a_port_must_answer_as_before(web: Service, before: tuple[str, str], after: tuple[str, str], lost: str) -> None:
    """Each state has the nodes of the replicas, and the replies of the nodes a, b and c. It is the turn of a."""

    def tried(ports: list[PublishedPort], marks: str) -> list[PublishedPort]:
        replies = {id: [*PortReply]["-?+".index(mark)] for id, mark in zip("abc", marks, strict=True)}
        return [replace(port, reply=replies[port.node_id]) for port in ports]

    def serving(replicas: str) -> SwarmData:
        data = swarm("abc", web, replicas)
        return replace(data, tasks=[replace(task, ports=((ord(task.node_id), 8080),)) for task in data.tasks])

    known, now = tried(published_ports.before_turn(serving(before[0]), "a", ()), before[1]), serving(after[0])
    fault = published_ports.fault(now, known, tried(published_ports.after_turn(now, (), known), after[1]))
    assert fault == (lost and f"{lost} no longer answers from outside the host")


# --- Jobs

BACKEND: JsonObject = {"Networks": [{"Target": "backend"}]}


@pytest.mark.parametrize(
    ("template", "down", "waits"),
    [
        ({}, ["db"], False),
        (BACKEND, ["db"], True),
        (BACKEND, [], False),
        ({"Placement": {"Constraints": ["node.hostname==a"]}}, [], True),
        ({"Placement": {"Constraints": ["node.hostname==b"]}}, [], False),
    ],
)
def test_only_a_job_that_needs_the_node_waits(template: JsonObject, down: list[str], waits: bool) -> None:
    db = replace(service(1, TaskTemplate=BACKEND), id="db", name="db")
    data = replace(swarm("ab"), services=[db, service(0, TaskTemplate=template)])
    assert ("web" in checks.dependants(node("a"), data, down)) == waits


def test_the_node_of_a_database_waits_for_its_clients_runs_elsewhere() -> None:
    job = replace(service(1, TaskTemplate=BACKEND), labels={RUN_LABEL: "dump-1"})
    data, db = swarm("ab", job, "b"), replace(job, id="db", name="db", labels={})
    data = replace(data, services=[job, db], tasks=[replace(data.tasks[0], run="dump-1")])
    assert (checks.jobs_on(node("a"), data), checks.jobs_on(node("a"), data, down=["db"])) == ([], ["dump-1"])


@pytest.mark.parametrize(
    ("round", "waits"),
    [
        (stored(), False),
        (stored(visit=Visit(is_impatient=True)), True),
        (stored(RoundStep.SETTLE, node_id="a"), True),
        (steps.stopped(stored(RoundStep.RUN, node_id="a"), "", 1), True),
        (steps.stopped(stored(RoundStep.RUN, node_id="a"), "", 0), False),
        (steps.stopped(stored(RoundStep.SETTLE, node_id="a"), "", 1), False),
    ],
)
def test_backups_wait_while_a_node_is_about_to_return(round: StoredRound, waits: bool) -> None:
    assert bool(blocks.block_of_backup(round, 3600)) == waits


@pytest.mark.parametrize(
    ("late_s", "now_s", "is_excused"),
    [(-1, 5, False), (1, 5, True), (1, 3601, False), (900, 905, True), (901, 905, False)],
)
def test_a_round_excuses_only_its_own_delays_for_an_hour(late_s: float, now_s: float, is_excused: bool) -> None:
    assert blocks.excuses(Maintenance("prod", steps.ended(stored(), 600)), late_s, now_s) == is_excused

"""What is wrong with a Swarm service, told in the terms in which containers are told of (semantics.md W30, W32)."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from skep.controller.workloads.swarm.status import Trouble, counted, trouble_of
from skep.model.docker.engine import Service, Task
from skep.model.plan import Cause
from skep.model.plan import NoteKind as N
from skep.model.spec import WorkloadSpec

NOW_S, WINDOW_S = 10_000.0, 600.0
NO_IMAGE = "No such image: skep/web:9"
NOWHERE = "no suitable node (insufficient resources on 2 nodes)"
EXIT = "task: non-zero exit (3)"
KILLED, MOVED = "task: non-zero exit (255)", "assigned node no longer meets constraints"
GONE = "No such container: web.1.x"
NOT_STARTED = "container cannot be started"
NO_PATH = 'invalid mount config for type "bind": bind source path does not exist: /data'
NO_LOG = "starting container failed: failed to initialize logging driver: unauthorized"


def task(state: str, error: str = "", ago_s: float = 5.0) -> Task:
    return Task("t", "s1", "n1", 1, state, "running", "", error, "", 0, since_s=NOW_S - ago_s)


ENDED, REJECTED = task("failed", EXIT), task("rejected", NO_IMAGE)
PENDING, COMING, RUNS = task("pending", NOWHERE), task("ready"), task("running")
PORT_TAKEN = task("pending", "no suitable node (host-mode port already in use on 1 node)")
STOPPING = replace(RUNS, desired_state="shutdown")
LASTED, MOVING = task("shutdown"), replace(COMING, created_s=60)


@pytest.mark.parametrize(
    ("why", "replicas", "kind", "text"),
    [
        ("all is well", [[RUNS]], None, ""),
        ("the old task still has its port", [[replace(PORT_TAKEN, desired_state="ready")]], None, ""),
        ("another task keeps its port", [[PORT_TAKEN]], N.UNPLACEABLE, PORT_TAKEN.error),
        ("its node has just returned", [[STOPPING, PORT_TAKEN]], None, ""),
        ("the old task has ended", [[LASTED, PORT_TAKEN]], N.UNPLACEABLE, PORT_TAKEN.error),
        ("the other nodes are full", [[STOPPING, replace(PORT_TAKEN, node_id="")]], N.UNPLACEABLE, PORT_TAKEN.error),
        ("one ended, which is an accident", [[ENDED, RUNS]], None, EXIT),
        ("it ends again and again", [[ENDED, ENDED, COMING]], N.CRASH_LOOPING, EXIT),
        ("and lives for a moment", [[ENDED, ENDED, RUNS]], N.CRASH_LOOPING, EXIT),
        ("its machine was killed twice", [[*[task("failed", KILLED)] * 2, COMING]], None, KILLED),
        ("one exit and one drain", [[ENDED, task("rejected", MOVED), COMING]], None, EXIT),
        ("the program keeps exiting with 255", [[*[task("failed", KILLED)] * 4, COMING]], N.CRASH_LOOPING, KILLED),
        ("four drains", [[*[task("rejected", MOVED)] * 4, COMING]], None, MOVED),
        ("four restarts of its machine", [[*[task("failed", GONE)] * 4, COMING]], None, GONE),
        ("a drain hides no crashes", [[ENDED, ENDED, task("rejected", MOVED)]], N.CRASH_LOOPING, EXIT),
        ("it is rejected", [[task("rejected", NO_PATH)] * 2], N.CRASH_LOOPING, f"{NOT_STARTED}: {NO_PATH}"),
        ("it does not start", [[task("failed", NO_LOG)] * 2], N.CRASH_LOOPING, f"{NOT_STARTED}: {NO_LOG}"),
        ("our clock was set back", [[*[task("failed", EXIT, -300.0)] * 2, RUNS]], N.CRASH_LOOPING, EXIT),
        ("it was set back far", [[*[task("failed", EXIT, -7000.0)] * 2, RUNS]], None, EXIT),
        ("that was long ago", [[*[task("failed", EXIT, 700.0)] * 3, RUNS]], None, EXIT),
        ("its image can't be had", [[REJECTED, COMING]], N.IMAGE_PULL_FAILED, NO_IMAGE),
        ("it was got at last", [[REJECTED, RUNS]], None, NO_IMAGE),
        ("it was got after many attempts", [[*[REJECTED] * 4, RUNS]], None, NO_IMAGE),
        ("one failed pull and one exit", [[REJECTED, ENDED, COMING]], None, EXIT),
        ("a failed pull hides no crashes", [[ENDED, ENDED, REJECTED, RUNS]], N.CRASH_LOOPING, EXIT),
        ("it was fixed, and then moved", [[ENDED, ENDED, LASTED, MOVING]], None, EXIT),
        ("it got its image, and then moved", [[REJECTED, LASTED, MOVING]], None, NO_IMAGE),
        ("it was moved between two crashes", [[ENDED, ENDED, LASTED, COMING]], N.CRASH_LOOPING, EXIT),
        ("no node fits", [[PENDING]], N.UNPLACEABLE, NOWHERE),
        ("it waits its turn", [[task("pending")]], None, ""),
        ("most decide", [[REJECTED, COMING], [ENDED, ENDED], [ENDED, ENDED]], N.CRASH_LOOPING, EXIT),
        (
            "of as many, what has to be fixed first",
            [[ENDED, ENDED], [PENDING], [REJECTED]],
            N.IMAGE_PULL_FAILED,
            NO_IMAGE,
        ),
        ("what is over is no part of it", [[ENDED, RUNS], [ENDED, RUNS], [PENDING]], N.UNPLACEABLE, NOWHERE),
        ("nothing was made yet", [], None, ""),
    ],
)
def test_what_befalls_most_replicas_is_told(
    why: str, replicas: Sequence[Sequence[Task]], kind: N | None, text: str
) -> None:
    places = {(slot, ""): tasks for slot, tasks in enumerate(replicas, 1)}
    found = trouble_of(places, NOW_S, WINDOW_S)
    assert (found.kind, found.text) == (kind, text)


@pytest.mark.parametrize(
    "error",
    [
        'failed to resolve reference "docker.io/library/web:9": docker.io/library/web:9: not found',
        "toomanyrequests: You have reached your unauthenticated pull rate limit",
        "unauthorized: authentication required",
        "error from registry: access to the requested resource is not authorized",
        "denied: requested access to the resource is denied",
        'Get "https://registry.example.com/v2/": dial tcp: lookup registry.example.com: no such host',
        "no matching manifest for linux/arm64 in the manifest list entries",
    ],
)
def test_the_error_of_a_pull_is_not_a_crash(error: str) -> None:
    tasks = [task("rejected", error)] * 3
    assert trouble_of({(1, ""): tasks}, NOW_S, WINDOW_S) == Trouble(N.IMAGE_PULL_FAILED, error)


@pytest.mark.parametrize(
    ("crash", "cause"),
    [
        (task("rejected", NO_PATH), Cause.NOT_STARTED),
        (task("failed", NO_LOG), Cause.NOT_STARTED),
        (replace(ENDED, oom_killed=True), Cause.OUT_OF_MEMORY),
        (ENDED, None),
    ],
)
def test_a_crash_loop_carries_its_cause(crash: Task, cause: Cause | None) -> None:
    found = trouble_of({(1, ""): [crash] * 2}, NOW_S, WINDOW_S)
    assert (found.kind, found.cause) == (N.CRASH_LOOPING, cause)


DIED, BRIEF = task("failed", KILLED), replace(task("failed", EXIT, 200), created_s=NOW_S - 210)


@pytest.mark.parametrize(
    ("why", "replicas", "expected"),
    [
        ("its successor runs", [[DIED, RUNS], [COMING]], Trouble(None, KILLED, is_over=True)),
        ("its successor was moved", [[DIED, task("shutdown"), COMING]], Trouble(None, KILLED, is_over=True)),
        ("its place is gone", [[replace(DIED, desired_state="shutdown")]], Trouble(None, KILLED, is_over=True)),
        ("its successor has yet to run", [[DIED, COMING]], Trouble(None, KILLED)),
        ("another replica fails now", [[DIED, RUNS], [DIED, RUNS], [DIED, ENDED, COMING]], Trouble(None, EXIT)),
        ("a crash loop has ended", [[BRIEF, BRIEF, task("running", "", 40)]], Trouble(None, EXIT, is_over=True)),
        (
            "a slow crash loop may go on",
            [[*[replace(BRIEF, created_s=NOW_S - 250)] * 2, task("running", "", 40)]],
            Trouble(N.CRASH_LOOPING, EXIT),
        ),
    ],
)
def test_an_error_is_over_once_its_replica_runs(why: str, replicas: list[list[Task]], expected: Trouble) -> None:
    assert trouble_of({(slot, ""): tasks for slot, tasks in enumerate(replicas, 1)}, NOW_S, WINDOW_S) == expected


@pytest.mark.parametrize(
    ("error", "added"),
    [
        ("no suitable node (scheduling constraints not satisfied on 3 nodes)", "; constraints: node.id==a"),
        (NOWHERE, ""),
    ],
)
def test_an_unplaced_replica_names_its_constraints(error: str, added: str) -> None:
    spec = WorkloadSpec(name="web", image="web:1", count=1, constraints=("node.id==a",))
    service = Service("s1", 1, "web", {}, {}, "", "", 0.0)
    assert counted(spec, service, [task("pending", error)], ()).trouble == Trouble(N.UNPLACEABLE, error + added)


def test_the_error_of_a_node_that_has_left_is_over() -> None:
    agent, service = WorkloadSpec("agent", "web:1", 0, mode="global"), Service("s1", 1, "agent", {}, {}, "", "", 0)
    left, joining = replace(REJECTED, slot=0, desired_state="shutdown"), replace(COMING, slot=0, node_id="n2")
    assert counted(agent, service, [left, joining], (), NOW_S).trouble == Trouble(None, NO_IMAGE, is_over=True)

"""When a Swarm service counts as rolled out: only what runs the newest template does (semantics.md W50)."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from random import Random
from typing import Any, cast

import pytest

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.workloads.ownership import Owner
from skep.controller.workloads.swarm.actuator import ServiceActuator, Timers
from skep.controller.workloads.swarm.workload import SLOT, ServiceWorkload
from skep.model.docker.engine import Node, Service, Task
from skep.model.json import Json, JsonObject
from skep.model.spec import Key, Kind, Restart, WorkloadSpec
from skep.model.state import Desired, Member
from skep.planner.render.service_spec import DOUBLED, FAILED, INTERRUPTED, MISCOUNTED, MOVED, NO_NAMES, render
from skep.ports import Engine
from skep.store.memory import MemoryStore
from tests.controller.lab import Lab, nobody, removal
from tests.fakes.engine import FakeEngines
from tests.sim.loop import run

WEB = WorkloadSpec("web", "skep/web:2", 2, "lab")
LABELS = {"skep.controller": "skep", "skep.workload": "web", "skep.fingerprint": "f2"}
GLOBAL = replace(WEB, mode="global", count=0)
NODE = Node("n1", 1, "box", "10.0.0.9", "worker", "active", "ready", "", "", False, "", {"zone": "a"}, {})
SERVICE = Service("s1", 1, "web", LABELS, {}, "", "", 1.0, template="new")


class OneService:
    """The part of an engine that observing a service asks."""

    def __init__(self, service: Service, tasks: Sequence[Task], nodes: Sequence[Node]) -> None:
        self._service, self._tasks, self._nodes = service, tasks, nodes
        self.sent: JsonObject = {}

    async def services(self, filters: Mapping[str, Sequence[str]]) -> Sequence[Service]:
        return [self._service]

    async def tasks(self, filters: Mapping[str, Sequence[str]]) -> Sequence[Task]:
        return self._tasks

    async def nodes(self) -> Sequence[Node]:
        return self._nodes

    async def earlier_specs(self, service: str) -> Mapping[str, JsonObject]:
        return {task.template: {} for task in self._tasks}

    async def update_service(self, service: str, version: int, spec: JsonObject, login: str | None = None) -> None:
        self.sent = spec


def tasks(*templates: str, state: str = "running", desired: str = "running") -> list[Task]:
    return [
        Task(f"t{n}", "s1", "n1", n, state, desired, "", "", "", 0, template=template)
        for n, template in enumerate(templates, 1)
    ]


def made(created_s: float, *templates: str) -> list[Task]:
    return [replace(task, created_s=created_s) for task in tasks(*templates)]


def ended(*templates: str, state: str = "complete") -> list[Task]:
    return tasks(*templates, state=state, desired="shutdown")


def member(
    service: Service,
    shown: Sequence[Task],
    spec: WorkloadSpec = WEB,
    nodes: Sequence[Node] = (),
    timers: Timers | None = None,
    at_s: float = 0.0,
) -> Member:
    async def main() -> Member:
        lab = Lab("alpha")
        await lab.clock.sleep(at_s)
        engines, told = FakeEngines(lab), list[str]()
        static = StaticClusters([], engines, lab.clock, told.append)
        book = ClusterRegistry(MemoryStore(), engines, lab.clock, told.append, static)
        engine = cast("Engine", OneService(service, shown, nodes))
        workload = ServiceWorkload(spec, "lab", Owner("skep", "u1"), engine, {}, adopt=False, gone=False, formed=True)
        actuator = ServiceActuator(workload, book, lab.clock, Random(1), timers)
        observed = await actuator.observe(Desired(Key(Kind.WORKLOAD, "web"), 1, 1, "f2", slots=(SLOT,)))
        (found,) = observed.members
        return found

    return run(main)


@pytest.mark.parametrize(
    ("why", "update_state", "shown", "healthy"),
    [
        ("all run the newest", "", tasks("new", "new"), True),
        ("the update is accepted, and nothing tells that it is to begin", "", tasks("old", "old"), False),
        ("half of it", "", tasks("new", "old"), False),
        ("it has begun", "updating", tasks("new", "old"), False),
        ("an old one is on its way out", "", [*tasks("new", "new"), *tasks("old", desired="shutdown")], True),
        ("the Swarm says that it is through", "completed", tasks("new", "old"), True),
        ("a Swarm that tells no templates", "", tasks("", ""), True),
        ("one is missing", "", tasks("new"), False),
        ("one that scaling down takes is still there", "", tasks("new", "new", "new"), False),
    ],
)
def test_a_service_is_well_when_all_its_tasks_are_of_the_newest_template(
    why: str, update_state: str, shown: list[Task], healthy: bool
) -> None:
    """W50."""
    assert member(replace(SERVICE, update_state=update_state), shown).healthy is healthy


@pytest.mark.parametrize(
    ("why", "update_state", "shown", "completed", "failed"),
    [
        ("all have", "", ended("new", "new"), 2, 0),
        ("the update is accepted, and nothing tells that it is to begin", "", ended("old", "old"), 0, 0),
        ("one is done anew", "", ended("new", "old"), 1, 0),
        ("what failed before is not tried again twice", "", ended("old", "old", state="failed"), 0, 0),
        ("what failed since", "", ended("new", "old", state="failed"), 0, 1),
        ("the Swarm says that it is through", "completed", ended("old", "old"), 2, 0),
        ("a Swarm that tells no templates", "", ended("", ""), 2, 0),
    ],
)
def test_a_job_has_ended_when_tasks_of_the_newest_template_have(
    why: str, update_state: str, shown: list[Task], completed: int, failed: int
) -> None:
    """W50, W54."""
    found = member(replace(SERVICE, update_state=update_state), shown, replace(WEB, restart=Restart(policy="never")))
    assert (found.completed, found.failed, found.healthy) == (completed, failed, completed == 2)


@pytest.mark.parametrize(
    ("why", "update_state", "began_s", "shown", "updated"),
    [
        ("it was never updated", "", 0.0, tasks("new", "new"), 2),
        ("the update is accepted, and nothing tells that it is to begin", "", 0.0, tasks("old", "old"), 0),
        ("it has begun", "updating", 5.0, [*made(6.0, "new"), *tasks("old")], 1),
        ("other ports are asked for, of the same template", "updating", 5.0, [*made(6.0, "new"), *tasks("new")], 1),
        ("a Swarm that tells no templates", "updating", 5.0, [*made(6.0, ""), *tasks("")], 1),
    ],
)
def test_tasks_are_updated_that_an_update_has_made_of_the_newest_template(
    why: str, update_state: str, began_s: float, shown: list[Task], updated: int
) -> None:
    """W46."""
    assert member(replace(SERVICE, update_state=update_state, update_began_s=began_s), shown).updated == updated


@pytest.mark.parametrize(
    ("why", "state", "node", "desired", "failed"),
    [
        ("its node was drained", "shutdown", NODE, "shutdown", 1),
        ("its node stops it still", "running", NODE, "shutdown", 0),
        ("its node is down, and tells no more", "running", replace(NODE, state="down"), "shutdown", 1),
        ("its node was removed", "orphaned", replace(NODE, id="n2"), "shutdown", 1),
        ("its node was removed while it was down", "running", replace(NODE, id="n2"), "shutdown", 1),
        ("it was scaled down", "shutdown", NODE, "remove", 0),
        ("its node is down, and Swarm waits", "running", replace(NODE, state="down"), "running", 0),
    ],
)
def test_a_task_of_a_job_that_was_stopped_has_failed_when_its_node_will_say_no_more(
    why: str, state: str, node: Node, desired: str, failed: int
) -> None:
    """W38: Swarm does not make it anew."""
    [one] = tasks("new", state=state, desired=desired)
    done = replace(one, id="t2", slot=2, state="complete", desired_state="shutdown")
    found = member(SERVICE, [one, done], replace(WEB, restart=Restart(policy="never")), [node])
    assert (found.completed, found.failed, found.healthy) == (1, failed, False)
    assert bool(found.detail) is bool(failed)


LAST = replace(ended("new", state="failed")[0], error="exit 3", created_s=9.0)
"""Of slot 1 on NODE; Swarm wants it to run no more."""


@pytest.mark.parametrize(
    ("why", "others", "last", "failed"),
    [
        ("no other follows", ended("new", state="failed"), LAST, 1),
        ("it ended well, which is the same", [], replace(LAST, state="complete"), 1),
        ("it could not be started", [], replace(LAST, state="rejected"), 1),
        ("the next waits", [replace(LAST, id="t9", state="ready", desired_state="ready", created_s=10.0)], LAST, 0),
        ("Swarm has not looked at its end yet", [], replace(LAST, desired_state="running"), 0),
        (
            "its slot is one that scaling down took, and another comes",
            tasks("new", "new", "new", state="new")[1:],
            LAST,
            0,
        ),
        ("scaling down took it", [], replace(LAST, desired_state="remove"), 0),
        ("its template is tried no more", [], replace(LAST, template="old"), 0),
        ("the one before it still serves", [replace(LAST, id="t9", state="running", desired_state="running")], LAST, 0),
        ("others serve in its stead", tasks("new", "new", "new")[1:], LAST, 0),
    ],
)
def test_w38_a_replica_that_ended_as_often_as_it_may_is_given_up(
    why: str, others: list[Task], last: Task, failed: int
) -> None:
    found = member(SERVICE, [*others, last], replace(WEB, restart=Restart(attempts_max=3)))
    assert (found.failed, found.wanted) == (failed, 2)
    assert not (failed and found.healthy)
    assert member(SERVICE, [*others, last]).failed == 0, "it is tried without end"


@pytest.mark.parametrize("state", ["shutdown", "orphaned", "running"])
def test_w38_a_replica_that_was_moved_as_often_as_it_may_end_is_tried_again_unasked(state: str) -> None:
    """A Swarm counts moves from nodes that are drained, down or removed. It has failed nobody's template."""
    tried = replace(WEB, restart=Restart(attempts_max=3))
    found = member(SERVICE, [*tasks("new", "new")[1:], replace(LAST, state=state, error="")], tried)
    assert (found.failed, found.drift, found.healthy) == (0, (MOVED,), False)
    assert not member(SERVICE, [*tasks("new", "new")[1:], LAST], tried).drift
    assert not member(SERVICE, [replace(LAST, state=state), *tasks("old", "old")], tried).drift


CULPRIT = replace(LAST, id="t7", state="shutdown")
PAUSED = "update paused due to failure or early termination of task t7"


@pytest.mark.parametrize(
    ("why", "state", "message", "node", "interrupted"),
    [
        ("its node was drained", "paused", PAUSED, replace(NODE, availability="drain"), True),
        ("its node is down", "paused", PAUSED, replace(NODE, state="down"), True),
        ("its node was removed", "rollback_completed", f"{PAUSED} ", replace(NODE, id="n2"), True),
        ("its node is well", "paused", PAUSED, NODE, False),
        ("nobody knows the task", "paused", PAUSED.replace("t7", "t8"), replace(NODE, state="down"), False),
        ("the Swarm does not say", "paused", "", replace(NODE, state="down"), False),
        ("the update goes on", "updating", PAUSED, replace(NODE, state="down"), False),
    ],
)
def test_w47_an_update_that_a_swarm_stopped_for_a_node_that_went_is_told_again_and_has_not_failed(
    why: str, state: str, message: str, node: Node, interrupted: bool
) -> None:
    told = replace(SERVICE, update_state=state, update_message=message)
    found = member(told, [*tasks("new", "old"), CULPRIT], WEB, [node])
    assert found.drift == ((INTERRUPTED,) if interrupted else ())
    assert found.rolled_back is (state != "updating" and not interrupted)


@pytest.mark.parametrize(
    ("error", "interrupted"), [("task: non-zero exit (1)", False), ("task: non-zero exit (255)", True)]
)
def test_a_later_drain_resumes_no_release_that_crashed_by_itself(error: str, interrupted: bool) -> None:
    told = replace(SERVICE, update_state="paused", update_message=PAUSED)
    culprit = replace(CULPRIT, state="failed", error=error)
    found = member(told, [*tasks("new", "old"), culprit], WEB, [replace(NODE, availability="drain")])
    assert found.drift == ((INTERRUPTED,) if interrupted else (FAILED,))


TWICE = [*tasks("new", "new"), replace(LAST, id="t9", slot=2, state="running", desired_state="running")]
OLD_BESIDE = [*TWICE[:2], replace(TWICE[2], template="old")]


@pytest.mark.parametrize(
    ("why", "looks", "drift"),
    [
        ("for a moment", [(0.0, 1, "", TWICE), (9.0, 1, "", TWICE)], ()),
        ("for long", [(0.0, 1, "", TWICE), (10.0, 1, "", TWICE)], (DOUBLED,)),
        ("the service was told of again", [(0.0, 1, "", TWICE), (10.0, 2, "", TWICE)], ()),
        ("and that was of no use", [(0.0, 1, "", TWICE), (5.0, 2, "", TWICE), (15.0, 2, "", TWICE)], (DOUBLED,)),
        ("it was over meanwhile", [(0.0, 1, "", TWICE), (5.0, 1, "", TWICE[:2]), (15.0, 1, "", TWICE)], ()),
        ("an update is under way", [(0.0, 1, "", TWICE), (10.0, 1, "updating", TWICE)], ()),
        ("two replicas", [(0.0, 1, "", tasks("new", "new")), (10.0, 1, "", tasks("new", "new"))], ()),
        (
            "an old one goes",
            [(0.0, 1, "", TWICE[:2]), (10.0, 1, "", [*TWICE[:2], replace(TWICE[2], template="old")])],
            (),
        ),
    ],
)
def test_the_swarm_is_told_again_of_a_service_that_runs_a_replica_twice(
    why: str, looks: list[tuple[float, int, str, list[Task]]], drift: tuple[str, ...]
) -> None:
    timers = Timers()
    found = [
        member(replace(SERVICE, version=version, update_state=state), shown, timers=timers, at_s=at_s)
        for at_s, version, state, shown in looks
    ]
    assert [m.drift for m in found] == [()] * (len(looks) - 1) + [drift]


@pytest.mark.parametrize(
    ("why", "kept", "restart", "state", "after_s", "is_drift"),
    [
        ("one too many", 3, Restart(), "", 10.0, True),
        ("one too few", 1, Restart(), "completed", 10.0, True),
        ("for a moment", 3, Restart(), "", 9.0, False),
        ("as many as it should", 2, Restart(), "", 10.0, False),
        ("the other may have completed", 1, Restart(policy="on-failure"), "", 10.0, False),
        ("the other may have used up its attempts", 1, Restart(attempts_max=1), "", 10.0, False),
        ("an update is under way", 3, Restart(), "updating", 10.0, False),
        ("another update would resume the failed one", 3, Restart(), "paused", 10.0, False),
    ],
)
def test_a_count_that_swarm_has_missed_is_drift(
    why: str, kept: int, restart: Restart, state: str, after_s: float, is_drift: bool
) -> None:
    service = replace(SERVICE, spec={"Mode": {"Replicated": {"Replicas": 2}}}, update_state=state)
    timers, spec, shown = Timers(), replace(WEB, restart=restart), tasks(*["new"] * kept)
    found = [member(service, shown, spec, timers=timers, at_s=at_s).drift for at_s in (0.0, after_s)]
    assert found == [(), (MISCOUNTED,) * is_drift]


@pytest.mark.parametrize(("fingerprint", "told"), [("f2", "No such image: web:none"), ("f1", "")])
def test_an_earlier_release_s_trouble_is_not_the_newest_one_s(fingerprint: str, told: str) -> None:
    """A newer spec is accepted, and the Swarm has not heard of it yet."""
    labels = LABELS | {"skep.fingerprint": fingerprint}
    failed = [replace(task, error="No such image: web:none") for task in ended("new", "new", state="rejected")]
    found = member(replace(SERVICE, labels=labels), failed)
    undone = member(replace(SERVICE, labels=labels | {"skep.undone": "No such image: web:none"}), tasks("new", "new"))
    assert found.detail == undone.detail == told


@pytest.mark.parametrize(("state", "drift"), [("paused", (FAILED,)), ("rollback_paused", ())])
def test_a_rollback_that_the_swarm_stopped_stays_so(state: str, drift: tuple[str, ...]) -> None:
    """After a release that it stopped, what served before is to serve on."""
    failed = ended("new", state="failed")
    found = member(replace(SERVICE, update_state=state), [*tasks("old", "old"), *failed])
    assert (found.drift, found.rolled_back) == (drift, not drift)


@pytest.mark.parametrize("state", ["rejected", "failed"])
def test_w50_an_old_task_that_serves_for_a_new_one_that_never_ran_is_no_part_of_what_is_complete(state: str) -> None:
    """Started first, and FailureAction continue: the Swarm says that it is through all the same."""
    through = replace(SERVICE, update_state="completed")
    olds = made(5.0, "old", "old")
    news = [replace(t, id=f"n{t.slot}", state=state, created_s=9.0) for t in tasks("new", "new")]
    assert not member(through, [*olds, *news]).healthy
    assert member(through, olds).healthy


@pytest.mark.parametrize(
    ("nodes", "wanted"),
    [([NODE], 1), ([replace(NODE, availability="drain")], 0), ([], 0)],
    ids=["its node is open", "its node is drained", "its node is gone"],
)
def test_w38_a_global_service_lacks_what_was_given_up_on_the_nodes_that_shall_run_it(
    nodes: list[Node], wanted: int
) -> None:
    found = member(SERVICE, [replace(LAST, slot=0)], replace(GLOBAL, restart=Restart(attempts_max=3)), nodes)
    assert (found.failed, found.wanted, found.healthy) == (wanted, wanted, not wanted)


@pytest.mark.parametrize("update_state", ["", "updating", "completed"])
def test_a_node_that_has_no_part_in_another_run_of_a_job_is_not_waited_for(update_state: str) -> None:
    """W38: after a retry, the Swarm still tells how it went there."""
    [one] = tasks("new", state="complete", desired="shutdown")
    [two] = ended("old", state="shutdown")
    shut = replace(NODE, id="n2", availability="drain")
    job = replace(GLOBAL, restart=Restart(policy="never"))
    told = [one, replace(two, id="t2", node_id="n2")]
    found = member(replace(SERVICE, update_state=update_state), told, job, [NODE, shut])
    assert (found.completed, found.wanted, found.failed) == (1, 1, 0)
    found = member(replace(SERVICE, update_state=update_state), told[1:], job, [NODE, shut])
    assert (found.completed, found.wanted, found.healthy) == (0, 1, False)


def test_a_node_whose_task_waits_to_be_made_anew_shall_have_one_still() -> None:
    """Of a global service the nodes are counted: the next task is only ready while the Swarm waits with it."""
    one, two = tasks("new", "new")
    ended = replace(two, node_id="n2", state="failed", desired_state="shutdown")
    coming = replace(two, id="t3", node_id="n2", state="ready", desired_state="ready")
    found = member(SERVICE, [one, ended, coming], GLOBAL)
    assert (found.wanted, found.running, found.healthy) == (2, 1, False)


@pytest.mark.parametrize(
    ("why", "nodes", "constraint", "wanted", "wanted_of_a_job"),
    [
        ("two nodes will run it", [NODE, NODE], "node.labels.zone==A", 2, 2),
        ("one is down, one drained", [replace(NODE, state="down"), replace(NODE, availability="drain")], "", 0, 1),
        ("its label is another", [NODE], "node.labels.zone!=a", 0, 1),
        ("it has no such label", [NODE], "engine.labels.gpu==yes", 0, 1),
        ("it is no manager", [NODE], "node.role==manager", 0, 1),
        ("its address is in the network", [NODE], "node.ip==10.0.0.0/8", 1, 1),
        ("its address is not", [NODE], "node.ip==192.168.0.0/16", 0, 1),
    ],
)
def test_a_global_service_waits_for_its_first_tasks_where_nodes_fit_and_a_job_also_where_none_does(
    why: str, nodes: list[Node], constraint: str, wanted: int, wanted_of_a_job: int
) -> None:
    """W50: nothing of nothing would pass for done."""
    spec = replace(GLOBAL, constraints=(constraint,) if constraint else ())
    found = member(SERVICE, [], spec, nodes)
    assert (found.wanted, found.healthy) == (wanted, not wanted)
    found = member(SERVICE, [], replace(spec, restart=Restart(policy="never")), nodes)
    assert (found.wanted, found.healthy) == (wanted_of_a_job, False)


# --- upgrades ---------------------------------------------------------------------------------------------------


def carried_out(
    live: JsonObject, rendered: Mapping[int, JsonObject], wanted: str, **more: Any
) -> tuple[tuple[str, ...], JsonObject]:
    """What an observation finds to be other than wanted, and the template that an update then sends."""

    async def main() -> tuple[tuple[str, ...], JsonObject]:
        lab = Lab("alpha")
        engines, told = FakeEngines(lab), list[str]()
        static = StaticClusters([], engines, lab.clock, told.append)
        book = ClusterRegistry(MemoryStore(), engines, lab.clock, told.append, static)
        labels = cast("Mapping[str, str]", live["Labels"])
        engine = OneService(replace(SERVICE, labels=labels, spec=live), tasks("new", "new"), ())
        reached, asked = cast("Engine", engine), {"adopt": False, **more}
        workload = ServiceWorkload(WEB, "lab", Owner("skep", "u1"), reached, rendered, gone=False, formed=True, **asked)
        actuator = ServiceActuator(workload, book, lab.clock, Random(1))
        desired = Desired(Key(Kind.WORKLOAD, "web"), 1, 1, wanted, slots=(SLOT,))
        (found,) = (await actuator.observe(desired)).members
        await actuator.update(desired, found, removal(), nobody)
        return found.drift, cast("JsonObject", engine.sent["TaskTemplate"])

    return run(main)


def written(format: int, image: str = "skep/web:2") -> JsonObject:
    container: JsonObject = {"Image": image, "Init": True} if format == 2 else {"Image": image}
    labels: JsonObject = {"skep.format": "2"} if format == 2 else {}
    return {"Labels": labels, "TaskTemplate": {"ContainerSpec": container, "Placement": {"Constraints": []}}}


@pytest.mark.parametrize(
    ("why", "labels", "image", "wanted", "more", "drift", "sent"),
    [
        ("the spec is the same", {}, "skep/web:2", "f2", {}, (), 1),
        ("it is scaled", {}, "skep/web:2", "f3", {}, (), 1),
        (
            "it has another image",
            {},
            "skep/web:3",
            "f3",
            {},
            ("Labels.skep.format", "TaskTemplate.ContainerSpec.Image", "TaskTemplate.ContainerSpec.Init"),
            2,
        ),
        (
            "it is to be stopped without a grace, which the first format can't say",
            {},
            "skep/web:2",
            "f3",
            {"drops_grace": True},
            ("Labels.skep.format", "TaskTemplate.ContainerSpec.Init"),
            2,
        ),
        ("it is of the newest", {"skep.format": "2"}, "skep/web:2", "f2", {}, ("TaskTemplate.ContainerSpec.Init",), 2),
    ],
)
def test_a_service_stays_as_it_was_written_until_its_containers_are_to_be_others(
    why: str,
    labels: dict[str, str],
    image: str,
    wanted: str,
    more: dict[str, bool],
    drift: tuple[str, ...],
    sent: int,
) -> None:
    """A newer skep that writes something else restarts no task."""
    live = {"Labels": LABELS | labels, "TaskTemplate": written(1)["TaskTemplate"]}
    changed, template = carried_out(live, {1: written(1, image), 2: written(2, image)}, wanted, **more)
    assert changed == drift
    assert template["ContainerSpec"] == cast("JsonObject", written(sent, image)["TaskTemplate"])["ContainerSpec"]


def test_a_service_that_others_made_is_adopted_as_it_is() -> None:
    rendered = {f: render(WEB, WEB.image, "skep", NO_NAMES, f) for f in (1, 2)}
    theirs: JsonObject = {"Image": WEB.image, "Hostname": "box", "Init": False, "StopGracePeriod": 10_000_000_000}
    template: JsonObject = {"ContainerSpec": theirs, "LogDriver": {"Name": "local"}, "ForceUpdate": 3}
    live: JsonObject = {"Labels": {}, "TaskTemplate": template, "EndpointSpec": {"Mode": "dnsrr"}}
    told, sent = carried_out(live, rendered, "f2", adopt=True)
    assert sent == template
    assert [path for path in told if path.startswith("TaskTemplate")] == []
    assert told[-1] == "keeps Hostname, StopGrace, Logging, EndpointMode"


AMD64, ARM64 = ({"Architecture": name, "OS": "linux"} for name in ("amd64", "arm64"))


@pytest.mark.parametrize(
    ("why", "before", "image", "platforms", "sent"),
    [
        ("a newer image", [AMD64], "skep/web:3", ("linux/amd64", "linux/arm64"), [AMD64, ARM64]),
        ("a newer one of which nobody knows", [AMD64], "skep/web:3", (), None),
        ("the same", [ARM64], "skep/web:2", ("linux/amd64",), [ARM64]),
        ("the same, made before platforms were sent", None, "skep/web:2", ("linux/amd64",), None),
        ("one for hosts that a Swarm calls otherwise", None, "skep/web:3", ("linux/386",), ["i686", "i386", "amd64"]),
    ],
)
def test_a_swarm_is_told_what_an_image_is_made_for(
    why: str, before: list[Json] | None, image: str, platforms: tuple[str, ...], sent: list[Any] | None
) -> None:
    """That is no drift, and moves nothing while the image stays."""
    template = cast("JsonObject", written(2)["TaskTemplate"])
    placement: JsonObject = {"Constraints": [], **({"Platforms": before} if before else {})}
    live: JsonObject = {"Labels": LABELS | {"skep.format": "2"}, "TaskTemplate": {**template, "Placement": placement}}
    told, new = carried_out(live, {1: written(1, image), 2: written(2, image)}, "f3", platforms=platforms)
    found = cast("Mapping[str, Any]", new.get("Placement") or {}).get("Platforms")
    wanted = [{"Architecture": one, "OS": "linux"} if isinstance(one, str) else one for one in sent or ()]
    assert found == (wanted or None)
    assert not any("Placement" in path for path in told)

"""The predicted effects of a drain."""

from dataclasses import replace

import pytest

from skep.model.docker.engine import Compute, Node, Service, Task
from skep.model.json import JsonObject
from skep.model.swarm.nodes import DRAIN_LABEL, Availability, availability_of
from skep.model.swarm.service_drain import OWN_LABELS, with_nodes_excluded
from skep.model.volumes.volumes import with_pins, with_volumes
from skep.planner.explain.drain_effects import drain_effects, harm, only_copies

A = Node("a", 1, "a", "10.0.0.1", "worker", "active", "ready", "", "", False, "", {}, {}, 0, "linux", "x86_64")
B = replace(A, id="b", hostname="b", architecture="aarch64")
STOP_FIRST: JsonObject = {"Order": "stop-first", "Parallelism": 1}
VOLUME: JsonObject = {"ContainerSpec": {"Mounts": [{"Source": "data"}, {"Source": "/etc", "ReadOnly": True}]}}


def service(count: int, **fields: JsonObject) -> Service:
    spec: JsonObject = {"Mode": {"Replicated": {"Replicas": count}}, "UpdateConfig": {"Order": "start-first"}, **fields}
    return Service("s", 1, "web", dict.fromkeys(OWN_LABELS, "x"), spec, "", "", 0)


def tasks(nodes: str) -> list[Task]:
    return [Task(f"t{n}", "s", node, n, "running", "running", "", "", "", 1) for n, node in enumerate(nodes, 1)]


@pytest.mark.parametrize(
    ("one", "nodes", "effect", "needs_force", "detail"),
    [
        (service(1), "a", "move", False, "after its replacement"),
        (service(1, TaskTemplate=VOLUME), "a", "replace", True, "would be down"),
        (service(2, UpdateConfig=STOP_FIRST), "aa", "replace", False, "pace of a rollout"),
        (service(3, UpdateConfig=STOP_FIRST), "ab", "replace", True, "only 2 of 3"),
        (replace(service(2), labels={}), "aa", "replace", True, "would be down"),
        (replace(service(2), labels={}), "ab", "replace", False, "at once"),
        (replace(service(2), update_state="paused"), "ab", "replace", True, "rollout is unfinished"),
        (service(0, Mode={"Global": {}}), "ab", "stop", False, "keeps running"),
        (service(0, Mode={"Global": {}}), "a", "stop", True, "no other node"),
        (service(2, TaskTemplate={"RestartPolicy": {"Condition": "none"}}), "ab", "stop", True, "job"),
        (service(3, TaskTemplate={"Placement": {"MaxReplicas": 2}}), "aab", "stop", True, "2 per node"),
        (
            service(1, TaskTemplate={"Placement": {"Platforms": [{"OS": "linux", "Architecture": "amd64"}]}}),
            "a",
            "stop",
            True,
            "platform",
        ),
        (
            service(2, EndpointSpec={"Ports": [{"PublishMode": "host", "PublishedPort": 80}]}),
            "ab",
            "stop",
            True,
            "80/tcp",
        ),
    ],
)
def test_the_effect_on_a_service(one: Service, nodes: str, effect: str, needs_force: bool, detail: str) -> None:
    [found] = drain_effects(A, [A, B], [one], tasks(nodes))
    assert (found.effect, found.needs_force) == (effect, needs_force)
    assert detail in found.detail


@pytest.mark.parametrize(("memory", "effect"), [(299, "stop"), (300, "move")])
def test_all_reservations_must_fit(memory: int, effect: str) -> None:
    reserving = [replace(task, reserved=Compute(0, 100)) for task in tasks("aab")]
    assert drain_effects(A, [A, replace(B, capacity=Compute(1, memory))], [service(3)], reserving)[0].effect == effect


def mounting(count: int, **mount: object) -> Service:
    return service(count, TaskTemplate={"ContainerSpec": {"Mounts": [{"Type": "volume", "Target": "/data", **mount}]}})


def driven(name: str, **options: str) -> dict[str, object]:
    return {"Source": "data", "VolumeOptions": {"DriverConfig": {"Name": name, "Options": options}}}


@pytest.mark.parametrize(
    ("mount", "left"),
    [
        ({"Source": "data"}, "data"),
        ({"Source": "/srv", "Type": "bind"}, "/srv"),
        ({}, "the anonymous volume at /data"),
        (driven("local", type="none", o="bind", device="/srv"), "data"),
        (driven("local", type="nfs", device=":/srv"), ""),
        (driven("rexray"), ""),
        ({"Source": "shared"}, ""),
        ({"Source": "data", "ReadOnly": True}, ""),
        ({"Type": "tmpfs"}, ""),
        ({"Source": "/var/run/docker.sock", "Type": "bind"}, ""),
    ],
)
def test_data_that_stays_behind_is_named_first(mount: dict[str, object], left: str) -> None:
    [found] = drain_effects(A, [A, B], [mounting(2, **mount)], tasks("ab"), lambda volume: volume == "shared")
    assert found.volumes == ((left,) if left else ())
    assert found.detail.startswith(
        f"it would start empty elsewhere, and its data stays on the node ({left})" if left else "each"
    )


@pytest.mark.parametrize(("nodes", "is_lost"), [("aa", True), ("ab", False)])
def test_leaving_the_only_copy_of_a_host_folder_is_a_loss(nodes: str, is_lost: bool) -> None:
    [found] = drain_effects(A, [A, B], [mounting(2, Source="/srv", Type="bind")], tasks(nodes))
    assert (found.effect, found.needs_force, found.loses_files) == ("move", False, is_lost)


@pytest.mark.parametrize(("nodes", "leaving", "holders"), [("aa", "a", "a"), ("ab", "a", ""), ("ab", "ab", "ab")])
def test_a_copy_on_a_node_that_stays_is_enough(nodes: str, leaving: str, holders: str) -> None:
    found = only_copies(leaving, [A, B], [mounting(2, Source="/srv", Type="bind")], tasks(nodes), lambda _: False)
    assert found == {node: {"web": ("/srv",)} for node in holders}


def test_a_refusal_begins_with_lost_data_and_goes_on_with_waiting_services() -> None:
    node, pinned = with_volumes(A, ["db"]), mounting(1, Source="db")
    services = [
        replace(service(1), id="1", name="a", labels={}),
        replace(pinned, id="2", name="b", spec=with_pins(pinned.spec, ["db"])),
        replace(mounting(1, Source="files"), id="3", name="c"),
    ]
    running = [replace(tasks("a")[0], service_id=one.id) for one in services]
    assert harm(drain_effects(node, [node, B], services, running)).split("; ") == [
        "c: it would start empty elsewhere, and its data stays on the node (files)",
        "it would be down until a replacement has started",
        "b: it would stop, and wait for volume db until the node is active again",
        "a: it would be down until a replacement has started",
    ]


def test_an_empty_node_is_needed_by_replicas_that_leave_another() -> None:
    nodes, web = [A, replace(B, availability="pause")], service(1)
    assert drain_effects(A, nodes, [web], tasks("b")) == ()
    assert drain_effects(A, nodes, [replace(web, spec=with_nodes_excluded(web.spec, ["b"]))], tasks("b"))[0].needs_force


@pytest.mark.parametrize("label", ["", "[]", '{"Who": 1}'])
def test_a_malformed_drain_label_is_ignored(label: str) -> None:
    assert availability_of(replace(A, availability="pause", labels={DRAIN_LABEL: label})) is Availability.PAUSED

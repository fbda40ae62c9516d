"""What an adopted service keeps: all that the spec does not speak of, to the letter, so that its tasks run on."""

from dataclasses import replace
from typing import Any

import pytest

from skep.model.spec import Mount, Restart, Rolling, WorkloadSpec
from skep.planner.render import service_adoption
from skep.planner.render.service_adoption import over_adopted, staying
from skep.planner.render.service_spec import NO_NAMES, labelled, render

SMALL = WorkloadSpec("web", "web:1", 2)
CONTAINER: dict[str, Any] = {
    "Image": "web:1",
    "Labels": {"x": "y"},
    "Hostname": "h{{.Task.Slot}}",
    "Env": ["A=b", "T={{.Task.ID}}"],
    "Init": False,
    "ReadOnly": True,
    "Mounts": [{"Type": "volume", "Source": "data", "Target": "/data", "VolumeOptions": {"Labels": {"a": "b"}}}],
    "StopGracePeriod": 10_000_000_000,
    "DNSConfig": {},
    "Isolation": "default",
    "Sysctls": {"net.core.somaxconn": "512"},
    "CapabilityAdd": ["CAP_NET_ADMIN"],
}
LIVE: dict[str, Any] = {
    "Name": "web",
    "Labels": {"team": "a"},
    "TaskTemplate": {
        "ContainerSpec": CONTAINER,
        "Resources": {"Limits": {"MemoryBytes": 1 << 26}, "Reservations": {}},
        "RestartPolicy": {"Condition": "any", "Delay": 5_000_000_000, "MaxAttempts": 5},
        "Placement": {"Constraints": ["node.role==manager"], "Platforms": [{"Architecture": "amd64", "OS": "linux"}]},
        "LogDriver": {"Name": "json-file", "Options": {"max-size": "1m"}},
        "ForceUpdate": 0,
        "Runtime": "container",
    },
    "Mode": {"Replicated": {"Replicas": 2}},
    "UpdateConfig": {"Parallelism": 1, "Order": "stop-first"},
    "EndpointSpec": {"Mode": "dnsrr"},
}
"""As `docker service create` makes one."""


def followed(live: dict[str, Any] = LIVE, **said: Any) -> Any:
    """The live service after skep has sent a spec."""
    spec = replace(SMALL, **said)
    rendered = render(spec, spec.image, "skep", NO_NAMES)
    return over_adopted(live, service_adoption.said(rendered, spec), labelled(rendered, "u1", "f1"))


@pytest.mark.parametrize(
    "said",
    [
        {},
        {"labels": (("team", "b"),)},
        {"count": 5},
        {"env": (("A", "b"), ("T", "{{.Task.Slot}}"))},
    ],
)
def test_tasks_run_on_unless_the_spec_says_something_else(said: dict[str, Any]) -> None:
    live = followed(**said)
    assert (live["TaskTemplate"] == LIVE["TaskTemplate"]) is ("env" not in said)
    assert live["EndpointSpec"] == LIVE["EndpointSpec"]
    assert followed(live, **said) == live


def test_another_image_changes_nothing_else() -> None:
    container = followed(followed(), image="web:2")["TaskTemplate"]["ContainerSpec"]
    assert container == {**CONTAINER, "Image": "web:2", "Labels": {"x": "y", "swarm.cluster.state": "web"}}


def test_a_field_of_specs_is_the_specs_from_the_first_time_on_that_it_says_it() -> None:
    live = followed(followed(), env=(("A", "c"),), stop_grace_s=3, restart=Restart(3, 60.0))
    container, policy = live["TaskTemplate"]["ContainerSpec"], live["TaskTemplate"]["RestartPolicy"]
    assert (container["Env"], container["StopGracePeriod"]) == (["A=c"], 3_000_000_000)
    assert (policy["MaxAttempts"], policy["Window"], policy["Delay"]) == (3, 60_000_000_000, 5_000_000_000)
    template = followed(live)["TaskTemplate"]
    assert {"Env", "StopGracePeriod"}.isdisjoint(template["ContainerSpec"])
    assert "RestartPolicy" not in template
    assert template["ContainerSpec"]["Sysctls"] == CONTAINER["Sysctls"]


def test_the_pace_is_the_specs_once_it_speaks_of_that() -> None:
    live = followed(count=8)
    assert live["UpdateConfig"] == LIVE["UpdateConfig"]
    live = followed(live, updating=Rolling(2))
    assert live["UpdateConfig"]["Order"] == followed(live)["UpdateConfig"]["Order"] == "start-first"


def test_a_mount_that_is_added_leaves_the_options_of_another() -> None:
    mounts = (Mount("volume", "/data", "data"), Mount("tmpfs", "/t"))
    container = followed(mounts=mounts)["TaskTemplate"]["ContainerSpec"]
    assert container["Mounts"] == [*CONTAINER["Mounts"], {"Type": "tmpfs", "Target": "/t"}]


def test_what_stays_is_named() -> None:
    spec = replace(SMALL, env=(("A", "c"),))
    assert staying(LIVE, service_adoption.said(render(spec, "web:1", "skep", NO_NAMES), spec)) == (
        "TaskTemplate.ContainerSpec.Hostname",
        "TaskTemplate.ContainerSpec.ReadOnly",
        "TaskTemplate.ContainerSpec.Mounts",
        "TaskTemplate.ContainerSpec.StopGracePeriod",
        "TaskTemplate.ContainerSpec.Sysctls",
        "TaskTemplate.ContainerSpec.CapabilityAdd",
        "TaskTemplate.Resources.Limits.MemoryBytes",
        "TaskTemplate.RestartPolicy",
        "TaskTemplate.Placement.Constraints",
        "TaskTemplate.Placement.Platforms",
        "TaskTemplate.LogDriver",
        "EndpointSpec.Mode",
        "UpdateConfig",
    )


@pytest.mark.parametrize(
    ("found", "said", "stays"),
    [
        ({"Env": ["Z=1", "A=2"]}, {"env": (("A", "2"), ("Z", "1"))}, True),
        ({"Env": ["Z=1", "A=2"]}, {"env": (("A", "1"), ("Z", "2"))}, False),
        ({"Env": ["Z=1", "A=2"]}, {"env": (("A", "2"),)}, False),
        (
            {"Mounts": [{"Type": "tmpfs", "Target": "/b"}, {"Type": "tmpfs", "Target": "/a"}]},
            {"mounts": (Mount("tmpfs", "/a"), Mount("tmpfs", "/b"))},
            True,
        ),
        ({}, {"constraints": ("node.role == manager",)}, True),
        ({"Args": ["b", "a"]}, {"args": ("a", "b")}, False),
    ],
)
def test_another_order_or_spacing_replaces_no_task(found: dict[str, Any], said: dict[str, Any], stays: bool) -> None:
    template = {**LIVE["TaskTemplate"], "ContainerSpec": {**CONTAINER, **found}}
    assert (followed({**LIVE, "TaskTemplate": template}, **said)["TaskTemplate"] == template) is stays

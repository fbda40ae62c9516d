"""Comparing a stack's service with the live one, and updating it without needless restarts."""

import json
from dataclasses import replace
from typing import Any

import pytest

from skep.model.docker.engine import Node, PinnedImage, Service
from skep.model.json import object_at, value_at
from skep.model.stack import IMAGE_LABEL, StackService
from skep.model.swarm.service_drain import with_nodes_excluded
from skep.model.views.views import FieldView
from skep.planner.render.service_spec import Names
from skep.planner.render.stack_service import ServiceChange, differences, service_change, update_spec, with_ids
from skep.specs.stack_service import workload_of

Spec = dict[str, Any]
NETWORKS = {"shop_default": "n1"}
MOUNTS = [{"Type": "bind", "Source": "/a", "Target": "/a"}, {"Type": "volume", "Target": "/b"}]
NODE = Node("id", 1, "box", "10.0.0.9", "worker", "active", "ready", "", "", False, "", {}, {})
UNCHANGED = ServiceChange((), restarts=False, recreates=False)


def merged(base: Spec, more: Spec) -> Spec:
    """Merge objects recursively."""
    return base | {k: merged(base.get(k) or {}, v) if isinstance(v, dict) else v for k, v in more.items()}


def template(**fields: object) -> Spec:
    return {"TaskTemplate": fields}


def container(**fields: object) -> Spec:
    return template(ContainerSpec=fields)


BODY: Spec = {
    "Name": "shop_web",
    "Labels": {IMAGE_LABEL: "web"},
    "Mode": {"Replicated": {}},
    "EndpointSpec": {},
    **template(ContainerSpec={"Image": "web:latest"}, Placement={}, Networks=[{"Target": "shop_default"}]),
}
LIVE = merged(
    BODY,
    {
        "Labels": {"skep.uid": "u1"},
        "Mode": {"Replicated": {"Replicas": 1}},
        "EndpointSpec": {"Mode": "vip"},
        **template(
            ContainerSpec={"Image": "web:latest@sha256:1", "Isolation": "default"},
            Placement={"Platforms": [{"Architecture": "amd64", "OS": "linux"}, {"OS": "linux"}]},
            Networks=[{"Target": "n1"}],
            Runtime="container",
            ForceUpdate=7,
        ),
    },
)


def change(live: Spec, file: Spec, **options: Any) -> ServiceChange:
    service = Service("s1", 1, "shop_web", {}, merged(LIVE, live), "", "", 0.0)
    return service_change(
        service, workload_of(StackService("web", merged(BODY, file)), "shop", ""), NETWORKS, **options
    )


@pytest.mark.parametrize(
    ("live", "file"),
    [
        ({}, {}),
        (container(Mounts=MOUNTS), container(Mounts=MOUNTS[::-1])),
        (container(Mounts=MOUNTS[:1]), container(Mounts=[{**MOUNTS[0], "Consistency": "cached", "BindOptions": {}}])),
        (container(Env=["A1=x", "A=y"]), container(Env=["A=y", "A1=x"])),
        (container(DNSConfig={}), container(Privileges={"CredentialSpec": None, "NoNewPrivileges": False})),
        (container(Secrets=[{"SecretName": "s", "SecretID": "1"}]), container(Secrets=[{"SecretName": "s"}])),
        (template(RestartPolicy={"Condition": "any", "MaxAttempts": 0}), template(RestartPolicy={})),
        ({"UpdateConfig": {"FailureAction": "pause", "Order": "stop-first"}}, {"UpdateConfig": {"Order": ""}}),
        ({"UpdateConfig": {"MaxFailureRatio": 0.33333334}}, {"UpdateConfig": {"MaxFailureRatio": 1 / 3}}),
        ({}, template(Networks=[{"Target": "n1"}])),
        (dict(with_nodes_excluded(LIVE, ["drained"])), {}),
    ],
)
def test_specs_that_mean_the_same_do_not_differ(live: Spec, file: Spec) -> None:
    assert change(live, file) == UNCHANGED


@pytest.mark.parametrize(
    ("live", "file", "field", "restarts"),
    [
        ({}, {"Mode": {"Replicated": {"Replicas": 0}}}, FieldView("Replicas", "changed", "1", "0"), False),
        ({}, {"Labels": {"a": ""}}, FieldView("Labels.a", "added"), False),
        ({}, {"UpdateConfig": {"Parallelism": 0}}, FieldView("UpdateConfig.Parallelism", "added", "", "0"), False),
        ({}, container(Labels={"Mode": "vip"}), FieldView("ContainerLabels.Mode", "added", "", "vip"), True),
        ({}, container(StopGracePeriod=0), FieldView("StopGracePeriod", "added", "", "0"), True),
        ({}, {"EndpointSpec": {"Mode": "dnsrr"}}, FieldView("EndpointSpec.Mode", "added", "", "dnsrr"), True),
        (container(User="ann"), {}, FieldView("User", "removed", "ann"), True),
        (container(Env=["A"]), container(Env=["A="]), FieldView("Env.A", "changed", secret=True), True),
        (
            container(Args=["a", ""]),
            container(Args=["", "a"]),
            FieldView("Args", "changed", '["a",""]', '["","a"]'),
            True,
        ),
    ],
)
def test_a_difference_has_a_name_values_and_an_effect(live: Spec, file: Spec, field: FieldView, restarts: bool) -> None:
    assert change(live, file) == ServiceChange((field,), restarts, recreates=False)


def test_a_new_tag_or_digest_is_one_difference() -> None:
    retagged = change({}, {**container(Image="web:2"), "Labels": {IMAGE_LABEL: "web:2"}})
    moved = change({}, {}, image=PinnedImage("web:latest@sha256:2"))
    assert retagged.fields == (FieldView("Image", "changed", "web:latest@sha256:1", "web:2"),)
    assert moved.fields == (replace(retagged.fields[0], new="web:latest@sha256:2"),)


@pytest.mark.parametrize(("api_version", "restarts"), [("1.41", False), ("1.45", False), ("1.46", True)])
def test_a_field_counts_only_if_the_engine_keeps_it(api_version: str, restarts: bool) -> None:
    assert change({}, container(OomScoreAdj=5), api_version=api_version).restarts is restarts


@pytest.mark.parametrize(("role", "restarts"), [("worker", False), ("manager", True)])
def test_a_constraint_restarts_only_tasks_that_violate_it(role: str, restarts: bool) -> None:
    assert change({}, template(Placement={"Constraints": [f"node.role=={role}"]}), nodes=[NODE]).restarts is restarts


def test_any_change_runs_a_job_again() -> None:
    job: Spec = {"Mode": {"Replicated": None, "GlobalJob": {}}}
    assert change(job, job) == UNCHANGED
    assert change(job, {**job, "Labels": {"a": "b"}}).restarts
    assert change({}, job).recreates


def test_an_update_keeps_the_live_form_of_an_equivalent_template() -> None:
    live = merged(LIVE, container(Mounts=MOUNTS, Image="web:latest"))
    desired = merged(BODY, container(Mounts=MOUNTS[::-1]))
    sent = update_spec(live, desired, differences(live, desired, NETWORKS), force=False)
    assert object_at(sent, "TaskTemplate") == {**live["TaskTemplate"], "Placement": {}}


@pytest.mark.parametrize(("force", "counter"), [(False, 7), (True, 8)])
def test_a_changed_template_has_dockers_form(force: bool, counter: int) -> None:
    sent = update_spec(LIVE, BODY, differences(LIVE, BODY, NETWORKS), force=force)
    assert sent == merged(BODY, template(ForceUpdate=counter))


def test_the_config_of_a_credential_spec_is_sent_by_id() -> None:
    used = container(Configs=[{"ConfigName": "gmsa", "Runtime": {}}], Privileges={"CredentialSpec": {"Config": "gmsa"}})
    sent = with_ids(used, Names({}, {"gmsa": "c1"}, {}))
    assert value_at(sent, "TaskTemplate", "ContainerSpec", "Privileges", "CredentialSpec", "Config") == "c1"
    assert not differences(json.loads(json.dumps(sent)), used, {})

"""A workload's optional fields: validation, drift, removal, adoption, and the clusters that refuse them."""

import json
from typing import Any

import pytest

from skep.model.docker.engine import ClusterKind, EngineState
from skep.model.errors import InvalidError
from skep.model.json import JsonObject
from skep.model.spec import WorkloadSpec
from skep.planner.render import container_spec
from skep.planner.render.docker_limits import faults_on, swarm_refusal, version_refusal
from skep.planner.render.service_adoption import over_adopted, said
from skep.planner.render.service_spec import Names, changes, drift, labelled, render, spec_fields, updating_of
from skep.specs.canonical import from_json

BASE = {
    "Name": "web",
    "Image": "web:1",
    "Count": 4,
    "Networks": ["back"],
    "Mounts": ["data:/data"],
    "HealthCheck": {"Test": "true"},
    "Restart": "on-failure",
}

OPTIONS: dict[str, Any] = {
    "Hostname": "web",
    "WorkingDir": "/srv",
    "Groups": ["44"],
    "Init": True,
    "ReadOnly": True,
    "TTY": True,
    "Stdin": True,
    "StopSignal": "SIGINT",
    "Capabilities": {"Add": ["net_admin"], "Drop": ["ALL"]},
    "Ulimits": {"core": 0},
    "Sysctls": {"net.ipv4.ip_local_reserved_ports": ""},
    "OomScoreAdj": 5,
    "Logging": {"Driver": "local", "Options": {"tag": ""}},
    "DNS": "127.0.0.53",
    "ExtraHosts": ["db=::1"],
    "Isolation": "process",
    "CredentialSpec": {"File": "web.json"},
    "EndpointMode": "dnsrr",
    "Spread": ["node.labels.zone"],
    "MaxPerNode": 2,
    "Resources": {"Reservations": {"Generic": {"ssd": 1}}},
    "Networks": [{"Name": "back", "Aliases": ["www"], "Options": {"a": "1"}}],
    "Mounts": [{"Source": "data", "Target": "/data", "NoCopy": True}],
    "HealthCheck": {"Test": "true", "StartInterval": 1},
    "Restart": {"Policy": "on-failure", "Delay": 3},
}


def workload(**fields: object) -> WorkloadSpec:
    spec = from_json(json.dumps(BASE | fields).encode())
    assert isinstance(spec, WorkloadSpec)
    return spec


def wanted(**fields: object) -> JsonObject:
    return render(workload(**fields), "web:1", "skep", Names({}, {}, {"back": "n1"}))


def live(**fields: object) -> Any:
    return json.loads(json.dumps(labelled(wanted(**fields), "uid", "fingerprint")))


def adopted(service: JsonObject, **fields: object) -> Any:
    return over_adopted(service, said(wanted(**fields), workload(**fields)), live(**fields))


def tasks_of(service: Any) -> object:
    return service["TaskTemplate"], service.get("EndpointSpec", {})


def named(paths: tuple[str, ...]) -> set[str]:
    return {name.partition(".")[0] for name in spec_fields(paths)} - {"Updating", "Labels"}


@pytest.mark.parametrize("field", OPTIONS)
def test_drift_and_removal_of_an_option_are_reported_by_its_name(field: str) -> None:
    option = {field: OPTIONS[field]}
    assert changes(wanted(**option), live(**option)) == ()
    assert named(drift(wanted(**option), live())) == {field}
    assert named(changes(wanted(), live(**option))) == {field}


def test_options_that_no_spec_has_set_are_not_drift() -> None:
    assert named(changes(wanted(), live(**OPTIONS) | {"Labels": live()["Labels"]})) == set()


def test_adoption_keeps_options_that_no_spec_has_set() -> None:
    foreign = live(**OPTIONS) | {"Labels": {}}
    assert tasks_of(adopted(adopted(foreign))) == tasks_of(adopted(foreign, **OPTIONS)) == tasks_of(foreign)


@pytest.mark.parametrize(
    ("field", "value"),
    [
        *OPTIONS.items(),
        ("ContainerLabels", {"a": "1"}),
        ("Init", False),
        ("Restart", {"Policy": "on-failure", "Delay": 0}),
    ],
)
def test_an_adopted_service_gains_and_loses_an_option(field: str, value: object) -> None:
    gained = json.loads(json.dumps(adopted(adopted(live() | {"Labels": {}}), **{field: value})))
    assert tasks_of(gained) == tasks_of(live(**{field: value})) != tasks_of(live())
    assert tasks_of(adopted(gained)) == tasks_of(live())


def test_an_entry_is_removed_from_a_map_of_options() -> None:
    before = live(Sysctls=["a=1", "b=2"])
    assert named(drift(wanted(Sysctls=["a=1"]), before)) == {"Sysctls"}
    assert tasks_of(adopted(before, Sysctls=["a=1"])) == tasks_of(live(Sysctls=["a=1"]))


def test_service_labels_do_not_change_the_tasks() -> None:
    service = live(ServiceLabels=["a=1"])
    assert (service["Labels"]["a"], tasks_of(service)) == ("1", tasks_of(live()))


def test_a_limit_per_node_stops_first_because_all_nodes_may_be_full() -> None:
    assert [live(MaxPerNode=n)["UpdateConfig"]["Order"] for n in (0, 1)] == ["start-first", "stop-first"]


@pytest.mark.parametrize(
    ("updating", "limits"),
    [({"Parallelism": 2}, (0, 2)), ({"Parallelism": 0}, (0, 4)), ({"Order": "start-first"}, (1, 0))],
)
def test_dockers_update_settings_limit_a_rollout_on_engines(updating: object, limits: tuple[int, int]) -> None:
    assert container_spec.rollout_limits(4, 1, False, updating_of(workload(Updating=updating))) == limits


@pytest.mark.parametrize(
    "field", sorted(OPTIONS.keys() - {"EndpointMode", "Spread", "MaxPerNode", "Resources", "Restart"})
)
def test_a_container_without_an_option_does_not_match_a_spec_with_it(field: str) -> None:
    def inspected(body: Any) -> JsonObject:
        networks = {"Networks": body["NetworkingConfig"]["EndpointsConfig"]}
        return {"Config": body, "HostConfig": body["HostConfig"], "NetworkSettings": networks}

    bare, body = (container_spec.render(workload(**more), "web:1", "skep") for more in ({}, {field: OPTIONS[field]}))
    assert container_spec.matches_body(body, inspected(body), {})
    assert not container_spec.matches_body(body, inspected(bare), {})


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"Spread": ["engine.labels.zone"]}, "Spread: only a Swarm"),
        ({"Resources": OPTIONS["Resources"]}, "Resources.Reservations.Generic: only a Swarm"),
        ({"CredentialSpec": {"Config": "a"}}, "CredentialSpec.Config: only a Swarm"),
        ({"Mounts": [{"Type": "cluster", "Source": "a", "Target": "/a"}]}, "Mounts: only a Swarm"),
        ({"GoTemplates": True, "Hostname": "{{.Task.ID}}"}, "Hostname: only a Swarm"),
        ({"HealthCheck": OPTIONS["HealthCheck"]}, "HealthCheck.StartInterval: needs Docker 25"),
        ({"Mounts": [{"Source": "data", "Target": "/a", "Subpath": "a"}]}, "Mounts.Subpath: needs Docker 26"),
    ],
)
def test_engines_refuse_by_name(fields: dict[str, object], reason: str) -> None:
    engines = [EngineState(name, name, ClusterKind.ENGINE, heard=True, api_version="1.41") for name in "ab"]
    assert container_spec.refusal(workload(**fields), engines).startswith(reason)


def test_a_swarm_refuses_by_name() -> None:
    fields = {
        "ShmSize": "1g",
        "Mounts": [{"Type": "image", "Source": "web:1", "Target": "/a"}],
        "SecurityOptions": ["no-new-privileges"],
        "PidMode": "host",
        "IpcMode": "host",
        "Ports": [{"Target": 80, "HostIP": "::1"}],
    }
    assert all(swarm_refusal(workload(**{name: value})).startswith(name) for name, value in fields.items())
    old, new = (version_refusal(workload(OomScoreAdj=1), "prod", api, swarm=True) for api in ("1.45", "1.46"))
    assert (old, new) == ("OomScoreAdj: needs Docker 27 (API 1.46); leave it out, or upgrade prod (API 1.45)", "")
    assert [f.path for f in faults_on(ClusterKind.SWARM, workload(EndpointMode="dnsrr", Ports=[80]))] == [
        "EndpointMode"
    ]


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"Capabilities": {"Add": ["NET_ADMN"]}}, "Capabilities.Add[0]: must be a Linux capability"),
        ({"Ulimits": {"files": 1}}, "Ulimits.files: must be core, cpu"),
        ({"Ulimits": {"nofile": "many"}}, "Ulimits.nofile: must be a number, -1 for unlimited"),
        ({"Ulimits": {"nofile": {"Soft": -1, "Hard": 5}}}, "Ulimits.nofile.Soft: must not be more than Hard"),
        ({"DNS": ["resolver"]}, "DNS.Servers[0]: must be an IP address"),
        ({"ExtraHosts": ["db"]}, "ExtraHosts[0]: must look like db="),
        ({"Hostname": "a" * 65}, "Hostname: must have at most 64"),
        ({"WorkingDir": "srv"}, "WorkingDir: must be an absolute path"),
        ({"StopSignal": "SIGEND"}, "StopSignal: must be a signal"),
        ({"Spread": ["zone"]}, "Spread[0]: must look like node.labels.NAME"),
        ({"CredentialSpec": {}}, "CredentialSpec: needs exactly one"),
        ({"ServiceLabels": {"skep.uid": "1"}}, "is reserved for skep"),
        ({"ContainerLabels": {"com.docker.stack.namespace": "a"}}, "is reserved for Docker"),
        ({"Env": ["A=1"], "UnsetEnv": ["A"]}, "UnsetEnv[0]: is also set in Env"),
        ({"Networks": [{"Name": "host", "Aliases": ["a"]}]}, "Networks[0].Aliases: only user-defined networks"),
        ({"Mounts": [{"Target": "/a", "Size": 1}]}, "Mounts[0].Size: is used only with Type tmpfs"),
        ({"Mounts": [{"Source": "data", "Target": "/a", "Subpath": "../b"}]}, "Subpath: must be a relative path"),
        ({"Updating": {"Order": "stop-first", "MaxSurge": 1}}, "Updating.Order: can't be combined with MaxSurge"),
        ({"Updating": {"Delay": "1h"}}, "Updating.Delay: must be shorter than ProgressDeadline"),
    ],
)
def test_an_invalid_option_gives_one_error(fields: dict[str, object], error: str) -> None:
    with pytest.raises(InvalidError) as raised:
        workload(**fields)
    [fault] = raised.value.faults
    assert error in f"{fault.path}: {fault.message}"

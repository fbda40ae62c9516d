"""A stack's service as a workload: it survives storage, hides its secrets, and can be written as a user's spec."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from skep.controller.state.revisions import changes, shown_spec
from skep.model.errors import InvalidError
from skep.model.spec import Mount, Port, StackSpec, WorkloadSpec
from skep.model.stack import StackContents, StackData, StackService
from skep.planner.render.service_spec import Names, config_names, render
from skep.specs.canonical import from_json, hidden_faults, shown_text, to_json
from skep.specs.parse import SourceFile, parse
from skep.specs.stack_service import workload_of

RECORDED = {
    f"{file.parent.name}/{body['Name']}": body
    for file in sorted((Path(__file__).parents[1] / "data" / "stacks").glob("*/expected.json"))
    for body in json.loads(file.read_text()).get("services", ())
}

NONSENSE = {case for case in RECORDED if case.startswith("unusual-")}
"""These cases test the reader with values such as a DNS server that is no address. They only have to be stored."""

CANNOT_RUN = {
    "cpus-text-memory-512m-1-5g-reservation/st_a": "Reservations.Memory: must not be more than the limit",
    "merge/st_a": r"Constraints\[0\]: must start with node.id",
    "volumes/st_a": "Target: must be an absolute path",
    "volumes2/st_a": "Source: must be the name of a volume",
}
"""Docker's client sends these mistakes unchecked. A workload's schema reports them."""


def service(container: dict[str, Any], **task: object) -> dict[str, Any]:
    return {
        "Name": "st_a",
        "Mode": {"Replicated": {}},
        "TaskTemplate": {"ContainerSpec": {"Image": "x:1", **container}, **task},
    }


RARE = {
    "windows": service(
        {
            "Isolation": "hyperv",
            "Dir": "C:\\app",
            "Privileges": {"CredentialSpec": {"Config": "account"}},
            "Configs": [{"ConfigName": "account", "Runtime": {}}],
            "Mounts": [{"Type": "npipe", "Source": "\\\\.\\pipe\\a", "Target": "\\\\.\\pipe\\a"}],
        }
    ),
    "mounts": service(
        {
            "Mounts": [
                {"Type": "image", "Source": "x:2", "Target": "/a", "ImageOptions": {"Subpath": "bin"}},
                {"Type": "cluster", "Source": "group:db", "Target": "/b"},
                {"Type": "tmpfs", "Target": "/c", "TmpfsOptions": {"SizeBytes": 100, "Mode": 0o700}},
                {"Type": "bind", "Source": "/", "Target": "/d", "BindOptions": {"Propagation": "rslave"}},
                {
                    "Type": "volume",
                    "Source": "v-{{.Task.ID}}",
                    "Target": "/e",
                    "VolumeOptions": {
                        "Subpath": "a",
                        "NoCopy": True,
                        "Labels": {"a": "b"},
                        "DriverConfig": {"Name": "nfs", "Options": {"o": "ro"}},
                    },
                },
            ]
        }
    ),
    "process": service({"Groups": ["44"], "OomScoreAdj": -5, "Init": False, "DNSConfig": {"Options": ["ndots:2"]}}),
    "network options": service({}, Networks=[{"Target": "a"}, {"Target": "b", "DriverOpts": {"x": "1"}}]),
    "global start-first": service({})
    | {"Mode": {"Global": {}}, "UpdateConfig": {"Parallelism": 3, "Order": "start-first", "Delay": 3600 * 10**9}},
}
BODIES = RECORDED | RARE

ODD = {
    "names": service({"Env": ["=x", "A", "A=1", "a b=\ud800"], "Labels": {"skep.uid": "1", "": ""}}) | {"Name": "A.b_"},
    "duplicates": service({"Mounts": [{"Target": "x"}] * 2}) | {"EndpointSpec": {"Ports": [{"PublishedPort": 1}] * 2}},
    "types": service({"Env": 1, "Hosts": [""], "Ulimits": [None], "StopGracePeriod": 10**400}, Networks=[3]),
    "empty": {},
}


def workload(body: dict[str, Any], **engine_only: Any) -> WorkloadSpec:
    return workload_of(StackService("a", body, engine_only=engine_only), "st", "prod", "changed")


def as_user_spec(body: dict[str, Any]) -> WorkloadSpec:
    [parsed] = parse([SourceFile("a.json", shown_spec(to_json(replace(workload(body), stack=None)), None))], asked=True)
    assert isinstance(parsed.spec, WorkloadSpec)
    return parsed.spec


def rendered(spec: WorkloadSpec) -> Any:
    kinds = ([ref.source for ref in spec.secrets], config_names(spec), spec.networks)
    return render(spec, spec.image, "skep", Names(*({name: name for name in names} for names in kinds)))


DEFAULTS = {
    "Protocol": "tcp",
    "PublishMode": "ingress",
    "Order": "stop-first",
    "FailureAction": "pause",
    "Condition": "any",
    "Mode": "vip",
}
IGNORED = ("skep.", "swarm.cluster.state", "com.docker.stack.", "SecretID", "ConfigID")


def without_defaults(value: Any) -> Any:
    if isinstance(value, list):
        return [without_defaults(item) for item in value]
    if not isinstance(value, dict):
        return value
    parts = {key: without_defaults(part) for key, part in value.items() if not key.startswith(IGNORED)}
    return {key: part for key, part in parts.items() if (part and part != DEFAULTS.get(key)) or key == "Init"}


def meaning(body: Any) -> Any:
    """A service spec without the differences that have no effect. A job is a service whose tasks may complete."""
    body = json.loads(json.dumps(body))
    task, [(mode, size)] = body["TaskTemplate"], body["Mode"].items()
    restart = task.setdefault("RestartPolicy", {})
    if mode.endswith("Job") and restart.get("Condition") != "none":
        restart["Condition"] = "on-failure"
    if restart.get("Condition") == "none":
        task["RestartPolicy"] = {"Condition": "none"}
    if not restart.get("MaxAttempts"):
        restart.pop("Window", None)
    body["Mode"] = [mode.removesuffix("Job"), size.get("Replicas", size.get("TotalCompletions", 1))]
    for section in ("UpdateConfig", "RollbackConfig"):
        pace = body.setdefault(section, {"Parallelism": 1})
        if mode.endswith("Job"):
            pace["FailureAction"] = "continue"
    if body["RollbackConfig"].get("FailureAction") == "rollback":  # Swarm never rolls back a rollback
        body["RollbackConfig"]["FailureAction"] = "pause"
    task["ContainerSpec"].get("Env", []).sort()
    ports = without_defaults(body.setdefault("EndpointSpec", {}).get("Ports", []))
    body["EndpointSpec"]["Ports"] = {frozenset(port.items()) for port in ports}
    return without_defaults(body)


@pytest.mark.parametrize("case", sorted(BODIES.keys() - CANNOT_RUN.keys() - NONSENSE))
def test_a_workload_can_say_what_the_service_says(case: str) -> None:
    assert meaning(rendered(as_user_spec(BODIES[case]))) == meaning(BODIES[case])


@pytest.mark.parametrize("case", CANNOT_RUN)
def test_a_workload_reports_mistakes_that_dockers_client_sends(case: str) -> None:
    with pytest.raises(InvalidError, match=CANNOT_RUN[case]):
        as_user_spec(BODIES[case])


@pytest.mark.parametrize("case", BODIES | ODD)
def test_every_body_survives_storage_with_its_count(case: str) -> None:
    spec = replace(workload((BODIES | ODD)[case], Devices=["/dev/fuse"]), count=7)
    assert from_json(to_json(spec)) == spec


def test_a_damaged_stored_service_is_invalid() -> None:
    with pytest.raises(InvalidError):
        from_json(b'{"StackService":{"Body":{}}}')


def test_a_service_cannot_set_skeps_labels_on_containers() -> None:
    assert workload(ODD["names"]).container_labels == ()


def test_users_cannot_send_the_origin_of_a_workload() -> None:
    spec = workload(service({}))
    with pytest.raises(InvalidError, match="Stack: is set by skep"):
        parse([SourceFile("a.json", shown_text(spec))])
    with pytest.raises(InvalidError):
        parse([SourceFile("a.json", to_json(spec).decode())])


def test_engine_fields_add_mounts_and_replace_ports_and_networks() -> None:
    body = service({"Mounts": [{"Target": "/a"}]}, Networks=[{"Target": "st_default", "Aliases": ["a"]}])
    spec = workload(
        body, Mounts=[{"Type": "tmpfs", "Target": "/b"}], Ports=[{"Target": 80, "HostIP": "::1"}], Networks=["bridge"]
    )
    assert spec.mounts == (Mount("volume", "/a"), Mount("tmpfs", "/b"))
    assert (spec.ports, spec.networks, spec.attachments) == ((Port(80, host_ip="::1"),), ("bridge",), ())
    with pytest.raises(InvalidError, match="Image: unknown field"):
        workload(body, Image="other")


def with_secret(value: str) -> WorkloadSpec:
    options, labels = {"o": value}, {"token": value}
    mount = {"Target": "/a", "VolumeOptions": {"DriverConfig": {"Options": options}, "Labels": labels}}
    body = service(
        {"Env": [f"A={value}"], "Labels": labels, "Mounts": [mount]},
        LogDriver={"Options": options},
        Networks=[{"Target": "a", "DriverOpts": options}],
    )
    return workload(body | {"Labels": labels})


def test_viewers_and_diffs_get_no_secret_values() -> None:
    old, new = to_json(with_secret("hunter1")), to_json(with_secret("hunter2"))
    assert shown_spec(new, None).count("hunter2") == 7
    assert len(changes(old, new)) == 6
    assert "hunter" not in shown_spec(new, lambda _: "0" * 12) + str(changes(old, new))


def test_hashes_of_hidden_options_are_rejected_as_input() -> None:
    hidden = shown_spec(to_json(replace(with_secret("hunter1"), stack=None)), lambda _: "0" * 12)
    assert len(hidden_faults(*parse([SourceFile("a.json", hidden)]))) == 7


def test_the_name_of_a_stacks_config_is_not_taken_for_a_file_mode() -> None:
    body: Any = {"Name": "st_Models", "Labels": {"com.docker.stack.namespace": "st"}}
    stack = StackSpec("st", StackContents(configs=(StackData("st_Models", body),)))
    assert "st_Models" in shown_spec(to_json(stack), lambda _: "")

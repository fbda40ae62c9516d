"""The reading with --compose equals that of `docker compose config`, and the default reading warns where it differs."""

import json
from typing import Any

import pytest

from skep.model.errors import InvalidError
from skep.model.stack import NAMESPACE_LABEL
from skep.planner.render import anonymous_volumes, container_spec
from skep.specs.compose.host import Host
from skep.specs.compose.reader import ServiceChange, Stack, read_stack
from skep.specs.stack_service import workload_of
from tests.specs.compose.compose_cases import CASES, RECORDING, SHELL, Case
from tests.specs.compose.reading import container, errors, read, task, web

RECORDED = json.loads(RECORDING.read_text())


def read_case(case: Case, *, compose: bool) -> Stack:
    return read(*case.stack_files, files=case.files, env=SHELL, name=case.name, compose=compose)


def ours(stack: Stack) -> dict[str, Any]:
    """The values of the service web, in the terms of `docker compose config`."""
    spec, body = container(stack), json.loads(json.dumps(stack.contents.services[0].body))
    ports = body["EndpointSpec"].get("Ports", ())
    return {
        "name": stack.name,
        "environment": dict(one.split("=", 1) for one in spec.get("Env", ()) if "=" in one),
        "labels": _own(spec["Labels"]),
        "command": spec.get("Args", []),
        "entrypoint": spec.get("Command", []),
        "user": spec.get("User", ""),
        "read_only": spec.get("ReadOnly", False),
        "test": spec.get("Healthcheck", {}).get("Test"),
        "ports": {(one.get("PublishedPort", 0), one["TargetPort"], one["Protocol"]) for one in ports},
        "aliases": task(stack)["Networks"][0]["Aliases"][:-1],
        "volume labels": [_own(one["VolumeOptions"]["Labels"]) for one in spec.get("Mounts", ())],
    }


def _own(labels: dict[str, str]) -> dict[str, str]:
    return {name: value for name, value in labels.items() if name != NAMESPACE_LABEL}


def theirs(project: Any) -> dict[str, Any]:
    spec = project["services"]["web"]
    return {
        "name": project["name"],
        "environment": {name: value for name, value in spec.get("environment", {}).items() if value is not None},
        "labels": spec.get("labels", {}),
        "command": spec.get("command") or [],
        "entrypoint": spec.get("entrypoint") or [],
        "user": spec.get("user", ""),
        "read_only": spec.get("read_only", False),
        "test": spec.get("healthcheck", {}).get("test"),
        "ports": {(int(one.get("published", 0)), one["target"], one["protocol"]) for one in spec.get("ports", ())},
        "aliases": (spec["networks"]["default"] or {}).get("aliases", []),
        "volume labels": [project["volumes"][one["source"]]["labels"] for one in spec.get("volumes", ())],
    }


@pytest.mark.parametrize("name", CASES)
def test_the_compose_reading_equals_that_of_compose(name: str) -> None:
    stack = read_case(CASES[name], compose=True)
    assert ours(stack) == theirs(RECORDED[name])
    assert not [one for one in stack.warnings if "--compose" in one.message or "docker stack" in one.message]


@pytest.mark.parametrize("name", CASES)
def test_the_default_reading_names_the_line_where_it_differs(name: str) -> None:
    try:
        stack = read_case(CASES[name], compose=False)
        messages, agrees = stack.warnings, ours(stack) == theirs(RECORDED[name])
    except InvalidError as error:
        messages, agrees = error.faults, False
    lines = [f"{one.file}:{one.line}" for one in messages if "--compose" in one.message]
    assert agrees == (not CASES[name].warned)
    assert lines == [] if agrees else CASES[name].warned in lines


def test_a_warning_about_an_env_file_names_both_choices_and_no_value() -> None:
    [warning] = read(web("env_file: a"), files={"a": "PASSWORD=hunter2 # old"}).warnings
    assert str(warning) == (
        "a:1: the # and the text after it are part of the value, as in docker stack deploy; use --compose to read it "
        "as Compose does, or give the file `format: raw` to keep it"
    )


# --- Differences that `docker compose config` does not show


@pytest.mark.parametrize(
    ("line", "policy", "is_warned"),
    [
        ("command: [migrate]", {"Condition": "none"}, True),
        ("user: a", {"Condition": "none"}, False),
        ("restart: unless-stopped", {"Condition": "any"}, False),
        ("deploy: {mode: replicated-job}", None, False),
    ],
)
def test_compose_does_not_restart_by_default(line: str, policy: object, is_warned: bool) -> None:
    assert task(read(web(line), compose=True)).get("RestartPolicy") == policy
    assert ["after exit code 0 (web)" in one.message for one in read(web(line)).warnings] == [True] * is_warned


@pytest.mark.parametrize(
    ("db", "condition", "change", "keys", "is_warned"),
    [
        ("", "started", "created", [], True),
        ("deploy: {replicas: 2}", "started", "created", [], True),
        ("", "started", "configured", ["image"], True),
        ("", "started", "unchanged", [], False),
        ("", "completed_successfully", "created", [], False),
        ("restart: unless-stopped", "started", "created", [], False),
        ("restart: 'no'", "started", "created", [], False),
        ("deploy: {restart_policy: {condition: any}}", "started", "created", [], False),
        ("deploy: {mode: replicated-job}", "started", "created", [], False),
    ],
)
def test_a_new_or_changed_service_that_is_never_restarted_gets_a_warning(
    db: str, condition: str, change: str, keys: list[str], is_warned: bool
) -> None:
    text = web("restart: always", f"depends_on: {{db: {{condition: service_{condition}}}}}")
    stack = read(f"{text}  db:\n    image: a\n    {db}", compose=True)
    changes = [ServiceChange("st_web", "configured", ["image"]), ServiceChange("st_db", change, keys)]
    found = stack.warnings_for(changes, plain_engine=False)
    assert [(one.line, one.path) for one in found if "`restart: unless-stopped`" in one.message] == [
        (6, "services.db")
    ] * is_warned


def test_container_names_and_links_become_host_names() -> None:
    text = web("links: ['db:postgres']") + "  db: {image: a, container_name: shop-db}"
    stack = read(text, compose=True)
    assert sorted(task(stack, "db")["Networks"][0]["Aliases"]) == ["db", "postgres", "shop-db"]
    assert [one.service for one in stack.contents.services[1].depends_on] == ["db"]
    assert [(one.line, "--compose" in one.message) for one in read(text).warnings] == [(4, True), (5, True)]
    assert task(read(text), "db")["Networks"][0]["Aliases"] == ["db"]


def test_a_plain_engine_creates_the_missing_source_of_a_bind_mount() -> None:
    text = web("volumes: ['./uploads:/up:ro', './here:/here', {type: bind, source: /long, target: /long}]")
    host = Host(lambda path: b"" if path.endswith(".env") else text.encode(), {}, "/app", {"/app/here"}.__contains__)
    [warning] = read_stack(["1.yml"], "st", host).warnings
    assert (warning.path, "is missing here" in warning.message) == ("services.web.volumes[0]", True)

    stack = read_stack(["1.yml"], "st", host, compose=True)
    body: Any = container_spec.render(workload_of(stack.contents.services[0], "st", ""), "nginx", "skep")
    assert body["HostConfig"]["Binds"] == ["/app/uploads:/up:ro", "/app/here:/here:rw"]
    assert [one["Source"] for one in body["HostConfig"]["Mounts"]] == ["/long"]
    assert anonymous_volumes.targets(body, ["/up", "/other"]) == ["/other"]
    assert [one.path for one in stack.swarm_only] == ["services.web.volumes[0]"]


# --- When a deploy repeats a warning


@pytest.mark.parametrize(
    ("change", "keys", "lines"),
    [
        ("created", [], [4, 5, 6]),
        ("adopted", [], [4, 5, 6]),
        ("unchanged", [], [6]),
        ("configured", ["image", "user"], [6]),
        ("configured", ["command"], [5, 6]),
    ],
)
def test_a_deploy_repeats_only_the_warnings_that_matter(change: str, keys: list[str], lines: list[int]) -> None:
    text = web("user: $WHO", "command: a && b", "build: .", "restart: always")
    stack = read(text, files={".env": "WHO=ann"})
    found = stack.warnings_for([ServiceChange("st_web", change, keys)], plain_engine=False)
    assert [one.line for one in found] == lines


# --- SOPS

VALUE = "ENC[AES256_GCM,data:WQ==,iv:fDSI8gv7,tag:R7ypVtny,type:str]"
DOTENV = f"PASSWORD={VALUE}\nsops_mac={VALUE}\nsops_version=3.13.1\n"
SECRET = web("secrets: [key]") + "secrets: {key: {file: %s}}"
RUN = "'PLAIN_FILE={} skep stack deploy …'`"


@pytest.mark.parametrize(
    ("name", "content", "options"),
    [
        ("key.env", DOTENV, ""),
        ("key.env.enc", DOTENV, "--input-type dotenv --output-type dotenv "),
        ("key.yml", f"a: {VALUE}\nsops:\n    mac: {VALUE}\n", ""),
        ("key.ini", f"[x]\na = {VALUE}\n\n[sops]\nmac      = {VALUE}\n", ""),
        ("key.json", json.dumps({"a": VALUE, "sops": {"mac": VALUE}}), ""),
        ("key.txt", json.dumps({"data": VALUE, "sops": {"mac": VALUE}}, indent="\t"), ""),
    ],
)
def test_an_encrypted_secret_is_refused_with_the_command_that_decrypts_it(
    name: str, content: str, options: str
) -> None:
    [error] = errors(SECRET % name, files={name: content})
    assert f"write `file: ${{PLAIN_FILE}}` and run `sops exec-file {options}{name} {RUN}" in error
    [secret] = read(SECRET % f"{name}, x-skep: {{encrypted: true}}", files={name: content}).contents.secrets
    assert secret.content == content.encode()


@pytest.mark.parametrize("compose", [False, True])
def test_an_encrypted_env_file_is_refused_unless_it_is_raw(compose: bool) -> None:
    [error] = errors(web("env_file: a.env"), files={"a.env": DOTENV}, compose=compose)
    assert f"write `env_file: ${{PLAIN_FILE}}` and run `sops exec-file a.env {RUN}" in error
    raw = read(web("env_file: [{path: a.env, format: raw}]"), files={"a.env": DOTENV}, compose=compose)
    assert f"PASSWORD={VALUE}" in container(raw)["Env"]


def test_an_encrypted_variable_is_refused_only_where_it_is_used() -> None:
    text, files = web("environment: [PASSWORD]"), {".env": DOTENV, "vars": DOTENV}
    assert "run `sops exec-env .env 'skep stack deploy …'`" in errors(text, files=files)[0]
    assert "vars 'skep stack deploy … --env-file {}'`" in errors(text, files=files, env_files=["vars"])[0]
    assert container(read(text, files=files, env={"PASSWORD": "plain"}))["Env"] == ["PASSWORD=plain"]
    assert read(web(), files=files).warnings == ()


def test_an_encrypted_stack_file_is_refused() -> None:
    [error] = errors(web(f"user: {VALUE}") + f"sops:\n  mac: {VALUE}\n")
    assert error == "1.yml: is encrypted by SOPS; run `sops decrypt 1.yml | skep stack deploy -c - …`"

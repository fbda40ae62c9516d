"""Stack files that are sent to the API, with a real control plane behind it."""

import base64
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.api.running import Running, running
from tests.api.tls_certificates import Subject
from tests.api.tls_running import tls_running
from tests.api.whole import LateFront

STACK = """
services:
  web: {image: "web:${TAG}", env_file: conf/web.env, secrets: [key], build: .}
secrets:
  key: {file: ./key.bin}
"""
KEY = base64.b64encode(b"\xff\x00 private").decode()
BODY = {
    "files": [
        {"name": "deploy/stack.yml", "text": STACK},
        {"name": "deploy/conf/web.env", "text": "DATABASE=hunter2"},
        {"name": "./deploy/key.bin", "text": KEY, "encoding": "base64"},
    ],
    "environment": {"TAG": "1"},
    "cluster": "managers",
}


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    with running(LateFront(), tmp_path_factory.mktemp("api") / "s") as server:
        yield server


def _plan(api: Running, text: str, *files: dict[str, str], **fields: Any) -> tuple[int, Any]:
    body = {"files": [{"name": "stack.yml", "text": text}, *files], "cluster": "managers", **fields}
    return api.request("POST", "/v1/stacks/other/plan", body)


@pytest.mark.slow
def test_plan_changes_nothing_and_deploy_stores_the_stack(api: Running) -> None:
    assert api.request("POST", "/v1/stacks/shop/plan", BODY)[1]["plan"]["stack"]["totals"]["created"] == 1
    assert api.request("GET", "/v1/stacks") == (200, [])
    _, result = api.request("POST", "/v1/stacks/shop/deploy", {**BODY, "why": "first"})
    assert (result["change"]["key"], result["change"]["change"]) == ("stack/shop", "created")
    assert [(one["file"], one["line"]) for one in result["warnings"]] == [("deploy/stack.yml", 3)]
    service = api.request("GET", "/v1/stacks/shop/spec")[1]["Services"]["web"]["Spec"]
    container = service["TaskTemplate"]["ContainerSpec"]
    assert (container["Image"], container["Env"]) == ("web:1", ["DATABASE=hunter2"])
    assert api.request("GET", "/v1/stacks/shop/history")[1][0]["why"] == "first"
    assert [one["key"] for one in api.request("GET", "/v1/status")[1]["stacks"]] == ["stack/shop"]
    assert b'skep_members_desired{kind="stack",name="shop"} 1.0' in api.ask("GET", "/metrics").body
    assert api.request("POST", "/v1/stacks/shop/deploy", {**BODY, "ifGeneration": 0})[0] == 409


@pytest.mark.parametrize(
    "text",
    [
        "services: {web: {image: web, env_file: PATH}}",
        "services: {web: {image: web}}\nsecrets: {key: {file: PATH}}",
        "include: [PATH]",
    ],
)
def test_the_servers_disk_is_not_read(api: Running, tmp_path: Path, text: str) -> None:
    (tmp_path / "file").write_text("A=b")
    status, problem = _plan(api, text.replace("PATH", str(tmp_path / "file")), directory=str(tmp_path))
    assert status == 422
    assert "can't read file: it is not among the files of the request" in problem["error"]


def test_a_request_may_have_many_variables_and_ask_for_composes_reading(api: Running) -> None:
    text = "services: {web: {image: 'web:$V499', env_file: a, restart: always}}"
    file = {"name": "a", "text": "A=1 # one"}
    environment = {f"V{number}": "1" for number in range(500)}
    for compose, warnings in ((False, [("a", 1)]), (True, [])):
        status, result = _plan(api, text, file, environment=environment, compose=compose)
        assert (status, [(one["file"], one["line"]) for one in result["warnings"]]) == (200, warnings)


def test_an_admission_error_has_its_line(api: Running) -> None:
    _, problem = _plan(api, "services:\n  web:\n    image: web\n    deploy: {placement: {constraints: [a = b]}}")
    assert problem["error"].startswith("stack.yml:4: services.web.deploy.placement.constraints: 'a = b' must have")


def test_the_servers_environment_is_not_read(api: Running, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("IMAGE", "web:1")
    assert "name an image" in _plan(api, 'services: {web: {image: "${IMAGE?name an image}"}}')[1]["error"]


@pytest.mark.parametrize("source", ["./data", "../../data"])
def test_a_relative_bind_mount_requires_a_directory(api: Running, source: str) -> None:
    text = f'services: {{web: {{image: web, volumes: ["{source}:/data"]}}}}'
    assert _plan(api, text)[1]["error"] == "directory: is required, because a bind mount has a relative path"
    assert _plan(api, text, directory="srv")[1]["error"] == "directory: must be an absolute path"
    assert _plan(api, text, directory="/srv/shop")[0] == 200


def test_invalid_base64_is_reported_without_its_text(api: Running) -> None:
    file = {"name": "key", "text": "hunter2!", "encoding": "base64"}
    assert _plan(api, STACK, file)[1]["error"] == "key: is not valid base64"


@pytest.mark.slow
def test_twelve_of_the_largest_configs_fit_in_a_request(api: Running) -> None:
    content = base64.b64encode(b"x" * (1000 * 1024 - 1)).decode()
    files = [{"name": f"c{n}", "text": content, "encoding": "base64"} for n in range(12)]
    stack = {"services": {"web": {"image": "web"}}, "configs": {one["name"]: {"file": one["name"]} for one in files}}
    status, result = _plan(api, json.dumps(stack), *files)
    assert status == 200, result
    headers = {"Content-Type": "application/json", "Content-Length": str(16 * 1024 * 1024 + 1)}
    assert "larger than 16 MiB" in api.ask("POST", "/v1/stacks/shop/deploy", None, headers).json()["error"]


def test_a_viewer_sees_no_environment_values_or_contents(tmp_path: Path) -> None:
    with tls_running(LateFront(), tmp_path) as server:
        admin = server.authority.issue(Subject("ann"))
        viewer = server.authority.issue(Subject("eve", units=["skep:viewer"]))
        for value in ("hunter1", "hunter2"):
            body = json.dumps(BODY).replace("hunter2", value).encode()
            assert server.ask(admin, "POST", "/v1/stacks/shop/deploy", body).status == 200
        assert b"hunter2" in server.ask(admin, "GET", "/v1/stacks/shop/spec").body
        for route in ("stacks/shop", "stacks/shop/spec", "stacks/shop/history", "stacks/shop/services", "events"):
            answer = server.ask(viewer, "GET", f"/v1/{route}")
            assert answer.status == 200
            assert b"hunter" not in answer.body
            assert KEY.encode() not in answer.body

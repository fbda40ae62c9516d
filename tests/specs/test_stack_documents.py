"""The JSON form of a stack: requests, storage, validation, and the text for viewers."""

import json
from dataclasses import replace
from typing import Any

import pytest

from skep.controller.state.revisions import changes
from skep.model.spec import StackSpec
from skep.model.stack import Dependency
from skep.specs.canonical import from_json, hidden_text, to_json
from skep.specs.json_reader import TEXT_MAX
from skep.specs.parse import SourceFile, parse, read
from skep.specs.stack import request_text
from tests.sim.stack_files import request, service, shop

STACK = shop(
    replace(service("db"), engine_only={"Privileged": True}),
    service("web", "web:1", Dependency("db", "healthy", required=False)),
    site=b"\0\xff",
    cluster="prod",
    prune=True,
    rollback_on_failure=True,
    resolve_image="never",
)


@pytest.mark.parametrize("content", [b"", b"\0\xff", b"x" * TEXT_MAX], ids=["empty", "binary", "large"])
def test_a_request_carries_contents_and_the_stored_text_does_not(content: bytes) -> None:
    [parsed] = parse(request(shop(site=content)))
    assert isinstance(parsed.spec, StackSpec)
    assert parsed.spec.contents.configs[0].content == content
    assert to_json(parsed.spec) == to_json(shop(site=b"other"))


def test_every_field_survives_storage() -> None:
    data = (replace(STACK.contents.configs[0], digest="abc", deployed_as="shop_site-abc"),)
    spec = replace(STACK, contents=replace(STACK.contents, configs=data, secrets=data))
    assert from_json(to_json(spec)) == spec


@pytest.mark.parametrize(
    ("path", "value", "fault"),
    [
        ("Name", "a b", "Name: must have only letters"),
        ("Services/db/Spec", [], "Services.db.Spec: must be an object"),
        ("Services/db/Spec/Name", "other", "Services.db.Spec.Name: must be shop_db"),
        ("Services/db/Spec/Labels", 1, "Labels: must include com.docker.stack.namespace=shop"),
        ("Services/db/Spec/Mode/Replicated/Replicas", 10**6, "must have between 0 and 10000 replicas"),
        ("Services/db/EngineOnly/Privileged", "yes", "Services.db.EngineOnly.Privileged: must be"),
        ("Services/db/DependsOn", {"wep": {}}, "is not a service of the stack; did you mean web?"),
        ("Services/db/DependsOn", {"web": {}}, "forms a cycle: db -> web -> db"),
        ("Services/web/DependsOn/db/Condition", "completed", "Services.db: another service waits for it to complete"),
        ("Networks/shop_default/Name", None, "Name: must be shop_default"),
        ("Configs/shop_site/Content", "hunter2!", "Content: must be base64"),
        ("Configs/shop_site/Spec/data", "hunter2", "send it as Content instead"),
    ],
)
def test_faults(path: str, value: object, fault: str) -> None:
    document = place = json.loads(request_text(STACK))
    *parents, last = path.split("/")
    for name in parents:
        place = place[name]
    place[last] = value
    _, [found] = read([SourceFile("shop", json.dumps(document))])
    assert fault in str(found)
    assert "hunter2" not in str(found)


@pytest.mark.parametrize(
    "container",
    [
        {"Env": ["KEY=hunter2"]},
        {"Args": ["--password=hunter2"]},
        {
            "Mounts": [
                {"Type": "volume", "Target": "/a", "VolumeOptions": {"DriverConfig": {"Options": {"o": "hunter2"}}}}
            ]
        },
        {"FutureField": "hunter2"},
    ],
)
def test_viewers_and_the_history_see_no_credentials(container: dict[str, Any]) -> None:
    spec = shop(service("web", **container))
    networks = ({**spec.contents.networks[0], "Options": {"key": "hunter2"}},)
    spec = replace(spec, contents=replace(spec.contents, networks=networks))
    shown = hidden_text(spec, lambda _: "0" * 12)
    assert json.loads(shown)["Services"]["web"]["Image"] == "web:1"
    assert "hunter2" not in shown + str(changes(to_json(shop(service("web"))), to_json(spec)))


def test_the_history_names_changed_services_objects_and_options() -> None:
    before, after = shop(service("db"), service("web")), shop(service("web", "web:2"), site=b"1", prune=True)
    assert changes(to_json(before), to_json(after)) == (
        "service db removed",
        "web.Image web:1 -> web:2",
        "config shop_site added",
        "Prune false -> true",
    )

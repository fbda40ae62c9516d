"""The key `x-skep`."""

from dataclasses import replace

import pytest

from skep.model.spec import StackSpec
from skep.model.stack import ServiceOptions
from skep.specs.canonical import from_json, to_json
from skep.specs.compose.reader import create_requests
from skep.specs.stack_service import workload_of
from tests.specs.compose.reading import errors, read, web

MOUNTS = "volumes: [cache:/cache, data:/data, old:/old]"
PLAIN = web(MOUNTS) + "volumes: {cache: {}, data: {}, old: {external: true}}"
EXTENDED = web(MOUNTS, "x-skep: {leave: [replicas, image], rollback: keep}") + (
    "x-skep: {}\n"
    "volumes: {cache: {x-skep: {disposable: true}}, data: {}, old: {external: true, x-skep: {disposable: true}}}"
)


def test_settings_reach_the_stored_stack_and_its_workload() -> None:
    stack = read(EXTENDED)
    spec = StackSpec("st", stack.contents)
    workload = workload_of(stack.contents.services[0], "st", "")
    assert stack.warnings == ()
    assert stack.contents.services[0].options == ServiceOptions(("image", "replicas"), "keep", ("old", "st_cache"))
    assert workload.leave == ("image", "replicas")
    assert {one.source: one.disposable for one in workload.mounts} == {"st_cache": True, "st_data": False, "old": True}
    assert (from_json(to_json(spec)), from_json(to_json(workload))) == (spec, workload)


def test_settings_change_no_request() -> None:
    assert create_requests(read(EXTENDED).contents) == create_requests(read(PLAIN).contents)


def test_defaults_are_not_stored() -> None:
    (service,) = read(web("x-skep: {leave: [], rollback: restore}")).contents.services
    assert service == replace(service, options=ServiceOptions())
    assert b"Options" not in to_json(workload_of(service, "st", ""))


def test_later_file_adds_to_the_settings() -> None:
    stack = read(web("x-skep: {leave: image, rollback: keep}"), web("x-skep: {leave: [image, replicas]}"))
    assert stack.contents.services[0].options == ServiceOptions(("image", "replicas"), "keep")


@pytest.mark.parametrize(
    ("text", "start"),
    [
        (web("x-skep: {leav: [image]}"), "1.yml:4: services.web.x-skep.leav: unknown key; did you mean leave?"),
        (web("x-skep: {leave: [env]}"), "1.yml:4: services.web.x-skep.leave[0]: must be image or replicas"),
        (web("x-skep: {rollback: true}"), "1.yml:4: services.web.x-skep.rollback: must be restore or keep"),
        (web() + "x-skep: {leave: [image]}", "1.yml:4: x-skep.leave: unknown key"),
        (web() + "volumes: {a: {x-skep: {keep: true}}}", "1.yml:4: volumes.a.x-skep.keep: unknown key"),
        (web("deploy: {x-skep: {leave: [image]}}"), "1.yml:4: services.web.deploy.x-skep: belongs on a service"),
    ],
)
def test_mistake_is_an_error_with_its_line(text: str, start: str) -> None:
    (error,) = errors(text)
    assert error.startswith(start)

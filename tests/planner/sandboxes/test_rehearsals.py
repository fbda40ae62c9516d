"""The stacks of a rehearsal: the ways out that they lose, and all that they keep."""

from typing import Any

import pytest

from skep.model.json import list_at, object_at, value_at
from skep.model.spec import StackSpec
from skep.planner.sandboxes.rehearsals import open_stack_faults, rehearsed
from skep.specs.canonical import to_json
from skep.store.documents import spec_of
from tests.specs.compose.reading import read

SHOP = """
services:
  web:
    image: web:1
    networks: {front: {aliases: [www]}, lan: {}}
    ports: ["8080:80"]
    logging: {driver: syslog, options: {syslog-address: "tcp://logs.test:514"}}
    deploy: {replicas: 3, labels: {team: blue}}
    volumes: [films:/films, data:/data, scratch:/scratch]
  agent:
    image: agent:1
    networks: [host]
    logging: {driver: local}
networks:
  front: {driver_opts: {com.docker.network.driver.mtu: "1400"}}
  lan: {driver: macvlan, driver_opts: {parent: eth0}}
  host: {external: true}
volumes:
  films: {driver_opts: {type: nfs, o: addr=nas.test, device: ":/films"}}
  scratch: {driver_opts: {type: tmpfs, device: tmpfs}}
  data: {}
"""
PROXY = """
services:
  front:
    image: web:1
    ports: ["%s"]
    extra_hosts: ["ca.test:192.0.2.9"]
    %s
networks:
  proxy: {name: proxy}
"""


def stack_of(text: str) -> StackSpec:
    return StackSpec("shop", read(text, name="shop").contents)


def body_of(stack: StackSpec, name: str) -> Any:
    return next(service.body for service in stack.contents.services if service.name == name)


def targets(body: Any) -> list[str]:
    return [network["Target"] for network in body["TaskTemplate"]["Networks"]]


def test_each_network_is_an_internal_overlay_with_the_links_options() -> None:
    stack = rehearsed(stack_of(SHOP))
    networks = {body["Name"]: (body["Driver"], body["Internal"], body["Options"]) for body in stack.contents.networks}
    closed = ("overlay", True, {"com.docker.network.driver.mtu": "1400"})
    assert networks == dict.fromkeys(("shop_front", "shop_lan", "shop_rehearsal"), closed)
    assert targets(body_of(stack, "agent")) == ["shop_rehearsal"]


def test_a_service_loses_its_ports_and_a_log_driver_that_sends() -> None:
    stack = rehearsed(stack_of(SHOP))
    web, agent = body_of(stack, "web"), body_of(stack, "agent")
    assert not list_at(web, "EndpointSpec", "Ports")
    assert [value_at(body, "TaskTemplate", "LogDriver", "Name") for body in (web, agent)] == [None, "local"]


def test_a_service_keeps_its_replicas_labels_and_aliases() -> None:
    before, after = body_of(stack_of(SHOP), "web"), body_of(rehearsed(stack_of(SHOP)), "web")
    for path in (["Mode"], ["Labels"], ["TaskTemplate", "Networks"]):
        assert value_at(after, *path) == value_at(before, *path)


def test_only_a_remote_volume_becomes_a_plain_disposable_one() -> None:
    [web] = [service for service in rehearsed(stack_of(SHOP)).contents.services if service.name == "web"]
    mounts = map(object_at, list_at(web.body, "TaskTemplate", "ContainerSpec", "Mounts"))
    assert [mount["Source"] for mount in mounts if value_at(mount, "VolumeOptions", "DriverConfig")] == ["shop_scratch"]
    assert web.options.disposable == ("shop_films",)


@pytest.mark.parametrize(
    ("port", "line", "is_proxy"),
    [
        ("443:443", "networks: [proxy]", True),
        ("80:80", "command: [--providers.swarm]", True),
        ("443:443", "command: [serve]", False),
        ("443:443", "x-skep: {domain: shop.example.org, port: 80}", False),
        ("25:25", "networks: [proxy]", False),
    ],
)
def test_only_the_proxy_keeps_ports_and_finds_no_outside_name(port: str, line: str, is_proxy: bool) -> None:
    stack = rehearsed(stack_of(PROXY % (port, line)))
    body = body_of(stack, "front")
    open_networks = [network["Name"] for network in stack.contents.networks if not network["Internal"]]
    assert bool(list_at(body, "EndpointSpec", "Ports")) == is_proxy
    assert open_networks == ["shop_rehearsal-ports"] * is_proxy
    if is_proxy:
        container = body["TaskTemplate"]["ContainerSpec"]
        assert (container["DNSConfig"]["Nameservers"], container.get("Hosts")) == (["127.0.0.1"], None)


@pytest.mark.parametrize("text", [SHOP, PROXY % ("443:443", "networks: [proxy]")], ids=["shop", "proxy"])
def test_the_server_admits_only_the_closed_stack(text: str) -> None:
    sent = spec_of(to_json(rehearsed(stack_of(text))))
    assert isinstance(sent, StackSpec)
    assert not [*open_stack_faults(sent, {})]
    assert [*open_stack_faults(stack_of(text), {})]

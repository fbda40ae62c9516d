"""The doctor names a proxy whose Traefik has lost its support."""

import re

import pytest

from skep.installation.proxy_stack import proxy_stack
from skep.model.docker.engine import Service
from skep.planner.doctor.proxy_lines import proxy_suggestions
from skep.planner.volumes.sites import SwarmData

[STOCK] = re.findall(r"image: (\S+)", proxy_stack("ops@example.test"))


@pytest.mark.parametrize(
    ("image", "version"),
    [
        ("traefik:v3.6", "3.6"),
        (f"traefik:3.0.4@sha256:{'a' * 64}", "3.0"),
        ("registry.example.test:5000/library/traefik:v2.11.2-rc1", "2.11"),
        ("traefik:2", "2"),
        (STOCK, ""),
        ("traefik:v3.10", ""),
        ("traefik:v3", ""),
        ("traefik:v4.0", ""),
        ("traefik:latest", ""),
        ("traefik:1a2b3c", ""),
        ("example/not-traefik:1.0", ""),
    ],
)
def test_only_a_tag_with_an_unsupported_version_is_named(image: str, version: str) -> None:
    ports = [{"TargetPort": 443, "PublishedPort": 443, "Protocol": "tcp", "PublishMode": "host"}]
    spec = {"Name": "proxy", "TaskTemplate": {"ContainerSpec": {"Image": image}}, "EndpointSpec": {"Ports": ports}}
    told = " ".join(proxy_suggestions(SwarmData([], [Service("id", 1, "proxy", {}, spec, "", "", 0.0)], [], {})))
    assert re.findall(r"proxy runs Traefik (\S+), which gets no more", told) == [version] * bool(version)

"""Nodes and services with pinned volumes."""

from dataclasses import replace

from skep.model.docker.engine import Compute, Node, Service
from skep.model.json import JsonObject
from skep.model.volumes.volumes import with_pins, with_volumes

NODE = Node("a", 1, "a", "10.0.0.1", "worker", "active", "ready", "", "", False, "", {}, {}, 0, "linux", "x86_64")


def node(name: str, *volumes: str, **fields) -> Node:
    return with_volumes(replace(NODE, id=name, hostname=name, capacity=Compute(10**9, 100), **fields), volumes)


def service(name: str, *volumes: str, memory: int = 0, constraints: tuple[str, ...] = ()) -> Service:
    template: JsonObject = {
        "ContainerSpec": {"Mounts": [{"Type": "volume", "Source": one, "Target": f"/{one}"} for one in volumes]},
        "Resources": {"Reservations": {"MemoryBytes": memory}},
        "Placement": {"Constraints": list(constraints)},
    }
    spec = with_pins({"Mode": {"Replicated": {"Replicas": 1}}, "TaskTemplate": template}, volumes)
    return Service(name, 1, name, {}, spec, "", "", 0)

"""Lets a sandbox yield first if a host runs short of memory or disk. `controller/sandboxes/priorities.py` does CPU.

The server adds these settings to each deploy, because only it knows the Engines. A stored sandbox stays as it is.
"""

from collections.abc import Iterable
from dataclasses import replace

from skep.model.docker.engine import Node
from skep.model.json import JsonObject, object_at, value_at
from skep.model.sandboxes import YIELDS_LABEL
from skep.model.spec import StackSpec
from skep.model.stack import StackContents, StackService

OOM_SCORE = 900
"""The kernel then kills a sandbox before any process with less than 90 % of the memory. Builds have 1000."""

_OOM_SCORE_ENGINE = 27
"""An older manager drops the score."""

_LOG: JsonObject = {"Name": "json-file", "Options": {"max-file": "2", "max-size": "10m"}}
"""Any other driver, even the host's default, may have no cap, or send the lines to production's collector."""


def yielding(stack: StackSpec, *, with_score: bool) -> StackSpec:
    """The sandbox with capped local logs, and `with_score` as the kernel's first victim."""
    services = tuple(_yielding(service, with_score=with_score) for service in stack.contents.services)
    return replace(stack, contents=replace(stack.contents, services=services))


def takes_score(nodes: Iterable[Node]) -> bool:
    """Whether each manager stores a service's `OomScoreAdj`. An older worker only ignores it."""
    majors = [node.engine_version.partition(".")[0] for node in nodes if node.role == "manager"]
    return bool(majors) and all(major.isdecimal() and int(major) >= _OOM_SCORE_ENGINE for major in majors)


def has_score(contents: StackContents) -> bool:
    """Whether an earlier deploy has given these services the score."""
    return any(value_at(one.body, "TaskTemplate", "ContainerSpec", "OomScoreAdj") for one in contents.services)


def _yielding(service: StackService, *, with_score: bool) -> StackService:
    task = {**object_at(service.body, "TaskTemplate")}
    if value_at(task, "LogDriver", "Name") != "none":
        task["LogDriver"] = _LOG
    if with_score:
        task["ContainerSpec"] = {**object_at(task, "ContainerSpec"), "OomScoreAdj": OOM_SCORE}
    labels = {**object_at(service.body, "Labels"), YIELDS_LABEL: "true"}
    return replace(service, body={**service.body, "Labels": labels, "TaskTemplate": task})

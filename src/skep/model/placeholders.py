"""Placeholders in variables and mounts, which work alike on a Swarm and on plain Engines.

Swarm treats these values as Go templates: it expands more names and rejects invalid templates. skep therefore escapes
everything except the placeholders listed here.
"""

import re
from collections.abc import Iterator, Mapping

from skep.model.spec import WorkloadSpec

NODE_NAME = "Node.Hostname"
NODE_ID = "Node.ID"
OF_NODES = frozenset({NODE_NAME, NODE_ID})
WORKLOAD = "Service.Name"
NUMBER = "Task.Slot"

_BRACES = '{{"{{"}}'
"""The Go template for two literal braces. Users write it to escape a placeholder."""

_EXAMPLES = {NODE_NAME: "node-1", NODE_ID: "1", WORKLOAD: "web", NUMBER: "1"}

_NAMES = "|".join(map(re.escape, _EXAMPLES))
_PART = re.compile(rf'{{{{ *(?:\.({_NAMES})|"{{{{") *}}}}|{{{{')


def for_swarm(text: str) -> str:
    """Escape a text as a Go template, keeping its placeholders."""
    return _PART.sub(lambda part: _BRACES if part[0] == "{{" else part[0], text)


def literal(text: str) -> str:
    """Escape a text as a Go template in which nothing is expanded."""
    return text.replace("{{", _BRACES)


def filled(text: str, values: Mapping[str, str]) -> str:
    """Expand placeholders as Swarm would. Those without a value stay."""
    return _PART.sub(lambda part: values.get(part[1], part[0]) if part[1] else "{{", text)


def with_workload(template: str, name: str) -> str:
    """Expand only the workload's name in a Go template. Escapes and other placeholders stay."""
    return _PART.sub(lambda part: name if part[1] == WORKLOAD else part[0], template)


def example(text: str) -> str:
    """Expand placeholders with sample values."""
    return filled(text, _EXAMPLES)


def placeholders_in(text: str) -> frozenset[str]:
    """The names of the placeholders in a text."""
    return frozenset(part[1] for part in _PART.finditer(text) if part[1])


def templated_fields(spec: WorkloadSpec) -> Iterator[tuple[str, str]]:
    """The path and value of each field that may contain placeholders."""
    yield from ((f"Env.{name}", value) for name, value in spec.env)
    yield "Hostname", spec.hostname
    for index, mount in enumerate(spec.mounts):
        yield f"Mounts[{index}].Source", mount.source
        yield f"Mounts[{index}].Target", mount.target
        yield from ((f"Mounts[{index}].Options.{name}", value) for name, value in mount.options)
        yield from ((f"Mounts[{index}].Labels.{name}", value) for name, value in mount.labels)


def go_template_fields(spec: WorkloadSpec) -> list[str]:
    """The paths of the fields with a Go template that is not one of the placeholders."""
    return [path for path, text in templated_fields(spec) if for_swarm(text) != text]

"""Reads a spec file as JSON or YAML, into trees that no schema has checked yet."""

from collections.abc import Iterator

from skep.model.errors import Fault
from skep.specs.json_reader import TEXT_MAX, Node, Reading, Shape, read_json
from skep.specs.yaml_reader import read_yaml

_STACK = '{"Kind":"stack",'
"""The start of a stack as `stack.request_text` writes it."""


def read_file(name: str, text: str) -> Reading:
    """Read a file as JSON if its name or first character says so, otherwise as YAML. Flow YAML starts like JSON."""
    text = text.removeprefix("\ufeff")
    if text.startswith(_STACK):
        return read_json(text)  # It carries configs and secrets, so only the size limit of a request applies.
    if len(text) > TEXT_MAX:
        return Reading(faults=[Fault(f"a file may have at most {TEXT_MAX} characters, not {len(text)}")])
    if any("\ud800" <= char <= "\udfff" for char in text):
        return Reading(faults=[Fault("the file is not UTF-8 text")])
    named = name.lower().endswith(".json")
    if named or text.lstrip()[:1] in ("{", "["):
        reading = read_json(text)
        if named or not reading.faults:
            return reading
        return _likelier(reading, read_yaml(text))
    return read_yaml(text)


def _likelier(as_json: Reading, as_yaml: Reading) -> Reading:
    """Choose the reader that got further: quoted keys and a missing comma are broken JSON, bare keys are YAML."""
    return as_yaml if not as_yaml.faults or _last_line(as_yaml) > _last_line(as_json) else as_json


def _last_line(reading: Reading) -> int:
    return max(fault.line for fault in reading.faults)


def documents_of(reading: Reading) -> Iterator[Node]:
    """The documents of a file. A top-level list counts as several documents."""
    for document in reading.documents:
        if document.shape is Shape.LIST:
            yield from document.items
        elif document.shape is not Shape.NULL:
            yield document

"""Reads the JSON or YAML input files of `infrakit` and converts them to the wire format."""

import sys
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML
from ruamel.yaml.error import MarkedYAMLError, YAMLError
from ruamel.yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode

from skep.infrakit.cli.json_text import NULL, WHITE, Number, compact, members, read, string, strings
from skep.infrakit.cli.log import FatalError
from skep.model.user_text import (
    REPLACE_OR_QUOTE,
    decode,
    has_misplaced_space,
)

YAML_SUFFIXES = (".yaml", ".yml")


def read_document(name: str) -> str:
    """Read a file, or stdin for `-`, as JSON text. YAML is recognised by its suffix or its first character.

    Raises FatalError, with Go's text where InfraKit has one.
    """
    return _as_json(_read(name), name)


def _as_json(text: str, name: str) -> str:
    """Return JSON as it is, and convert YAML. Text that does not look like YAML keeps its JSON error."""
    try:
        read(text)
        return text
    except FatalError:
        suffix = Path(name).suffix.lower()
        looks_like_json = suffix == ".json" or text.strip(WHITE)[:1] in {"", "{", "["}
        if suffix not in YAML_SUFFIXES and looks_like_json:
            raise

        found = json_of_yaml(text)
        if suffix not in YAML_SUFFIXES and found[0] not in "{[":  # almost any text is a valid YAML scalar
            raise
        return found


def _read(name: str) -> str:
    try:
        if name == "-":
            if sys.stdin is None:
                raise FatalError("read /dev/stdin: bad file descriptor")
            return decode(sys.stdin.buffer.read(), "replace")
        with open(name, "rb") as file:  # noqa: PTH123 - Path("") is the working directory
            return decode(file.read(), "replace")
    except ValueError as error:
        raise FatalError(f"open {name}: invalid argument") from error
    except IsADirectoryError as error:
        raise FatalError(f"read {name}: is a directory") from error
    except OSError as error:
        raise FatalError(f"open {name}: {(error.strerror or str(error)).lower()}") from error


def group_spec(text: str) -> tuple[str, str]:
    """The ID of a group's spec, and the spec as it goes over the wire (infrakit-compat.md 2.4)."""
    written = _fields(text, "group.Spec")
    group = _text(written.get("id", NULL), "group.ID", "Spec.ID")
    properties = compact(written.get("properties", NULL))
    return group, f'{{"ID":{string(group)},"Properties":{properties}}}'


def instance_spec(text: str) -> str:
    """An instance's spec as it goes over the wire: no field is left out (infrakit-compat.md 2.4)."""
    written = {name: value for name, value in _fields(text, "instance.Spec").items() if value != NULL}
    parts = (
        ("Properties", compact(written.get("properties", NULL))),
        ("Tags", _tags(written["tags"]) if "tags" in written else NULL),
        ("Init", string(_text(written.get("init", NULL), "string", "Spec.Init"))),
        ("LogicalID", _logical(written["logicalid"]) if "logicalid" in written else NULL),
        ("Attachments", _attachments(written["attachments"]) if "attachments" in written else NULL),
    )
    return f"{{{','.join(f'{string(name)}:{value}' for name, value in parts)}}}"


def _logical(raw: str) -> str:
    return string(_text(raw, "instance.LogicalID", "Spec.LogicalID"))


def _tags(raw: str) -> str:
    given = read(raw)
    if not isinstance(given, dict):
        raise _mismatch(given, "map[string]string", "Spec.Tags")
    return strings({name: _text_of(value, "string", "Spec.Tags") for name, value in given.items()})


def _attachments(raw: str) -> str:
    given = read(raw)
    if not isinstance(given, list):
        raise _mismatch(given, "[]instance.Attachment", "Spec.Attachments")
    return f"[{','.join(map(_attachment, given))}]"


def _attachment(given: Any) -> str:
    if not isinstance(given, dict):
        raise _mismatch(given, "instance.Attachment", "Spec.Attachments")
    folded = {name.lower(): value for name, value in given.items()}
    texts = {name: _text_of(folded.get(name.lower()), "string", f"Attachment.{name}") for name in ("ID", "Type")}
    return strings(texts)


def _fields(text: str, kind: str) -> dict[str, str]:
    value = read(text)
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise FatalError(f"json: cannot unmarshal {_kind(value)} into Go value of type {kind}")
    return members(text)


def _text(raw: str, kind: str, field: str) -> str:
    return _text_of(read(raw), kind, field)


def _text_of(value: Any, kind: str, field: str) -> str:
    """Check that the value is a string. Absent and null are empty, as in Go.

    `kind` and `field` are Go's type and field, for the error.
    """
    if value is not None and (not isinstance(value, str) or isinstance(value, Number)):
        raise _mismatch(value, kind, field)
    return value or ""


def _mismatch(value: Any, kind: str, field: str) -> FatalError:
    return FatalError(f"json: cannot unmarshal {_kind(value)} into Go struct field {field} of type {kind}")


def _kind(value: Any) -> str:
    if isinstance(value, Number):
        return "number"
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, dict):
        return "object"
    return "array" if isinstance(value, list) else "string"


# --- YAML to JSON

VALUES_MAX = 20_000
"""Limit after expanding aliases. It fits the largest groups and stops a "billion laughs" file."""

PLAIN = "tag:yaml.org,2002:"
TEXTS = frozenset({"str", "timestamp"})
"""JSON has no timestamps, so they stay strings."""
NAMES = TEXTS | {"int", "float", "bool", "null"}
"""Scalar types allowed as mapping keys. All become strings."""
INFINITE = frozenset({"inf", "-inf", "nan"})


def json_of_yaml(text: str) -> str:
    """Convert to JSON, keeping the spelling of numbers where possible. Raises FatalError for invalid input."""
    try:
        return _Writer().write(YAML(typ="safe", pure=True).compose(text))
    except MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        where = f"line {mark.line + 1}: " if mark else ""
        raise FatalError(f"yaml: {where}{error.problem or error.context}") from error
    except YAMLError as error:
        raise FatalError(f"yaml: {error}") from error
    except RecursionError as error:
        raise FatalError("yaml: exceeded max depth") from error


class _Writer:
    """Writes nodes as JSON, up to VALUES_MAX."""

    def __init__(self) -> None:
        self._count = 0

    def write(self, node: Node | None) -> str:
        self._count += 1
        if self._count > VALUES_MAX:
            raise FatalError(f"yaml: more than {VALUES_MAX} values after expanding aliases")
        if node is None:
            return "null"
        if isinstance(node, MappingNode):
            return f"{{{','.join(f'{_name(name)}:{self.write(value)}' for name, value in node.value)}}}"
        if isinstance(node, SequenceNode):
            return f"[{','.join(map(self.write, node.value))}]"
        return _scalar(node)


def _name(node: Node) -> str:
    if not isinstance(node, ScalarNode) or _tag(node) not in NAMES:
        raise _fault(node, "a key must be a string")
    return string(_written(node))


def _written(node: Node) -> str:
    """The text of a scalar. Raises FatalError if it is unquoted and has a misplaced no-break space."""
    if isinstance(node, ScalarNode) and node.style is None and has_misplaced_space(node.value):
        raise _fault(node, REPLACE_OR_QUOTE)
    return str(node.value)


def _scalar(node: Node) -> str:
    tag = _tag(node)
    value = _written(node)
    if tag in TEXTS:
        return string(value)
    if tag in {"null", "bool"}:
        return "null" if tag == "null" else value.lower()
    if tag not in {"int", "float"}:
        raise _fault(node, f"{node.tag} cannot be converted to JSON")
    return value if _is_number(value) else _number(node, tag, value)


def _is_number(text: str) -> bool:
    """Whether the text is a valid JSON number."""
    try:
        return isinstance(read(text), Number) and text == text.strip()
    except FatalError:
        return False


def _number(node: Node, tag: str, value: str) -> str:
    """Respell a YAML number that is not valid JSON, such as `0x1F` or `1_000`."""
    try:
        if tag == "int":
            return str(int(value, 10 if value.lstrip("+-").isdigit() else 0))
        found = repr(float(value.replace("_", "")))
    except ValueError:
        found = "nan"
    if found in INFINITE:
        raise _fault(node, f"{value} is not a valid JSON number")
    return found


def _tag(node: Node) -> str:
    return str(node.tag).removeprefix(PLAIN)


def _fault(node: Node, what: str) -> FatalError:
    return FatalError(f"yaml: line {node.start_mark.line + 1}: {what}")

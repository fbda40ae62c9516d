"""Reads the JSON-compatible subset of YAML 1.2 into document trees. Aliases are expanded and tags are rejected.

ruamel.yaml supplies the parser events. Scalars are resolved here by the YAML 1.2 core schema, so `yes` is a string and
a number keeps its spelling if JSON allows it.
"""

import json
import re
from collections.abc import Iterator

from ruamel.yaml import YAML
from ruamel.yaml.error import MarkedYAMLError, YAMLError
from ruamel.yaml.events import (
    AliasEvent,
    DocumentStartEvent,
    Event,
    MappingEndEvent,
    NodeEvent,
    ScalarEvent,
    SequenceEndEvent,
    SequenceStartEvent,
)

from skep.model.errors import Fault
from skep.model.user_text import (
    REPLACE_OR_QUOTE,
    has_misplaced_space,
)
from skep.specs.json_reader import (
    DEPTH_MAX,
    JSON_NUMBER,
    KEY_MAX,
    Field,
    Node,
    Reading,
    Repeats,
    Shape,
    UnreadableError,
    scalar_fault,
    string_fault,
)
from skep.specs.validation import OCTAL, is_file_mode

TEXT_MAX = 256 * 1024
"""Characters in one YAML file. ruamel reads ordinary text at 270 kB/s. An unterminated tag takes quadratic time: 1.3 s
at this length."""

VALUES_MAX = 20_000
"""Values in one YAML file, aliases written out: two groups of the largest size fit, "billion laughs" do not.
ruamel takes some 0.06 ms for each, so the densest file takes 1.3 s; JSON has room for more (NODES_MAX)."""

SHOWN_MAX = 120
"""Characters of input that an error message quotes."""

_NULL = frozenset({"", "~", "null", "Null", "NULL"})
_BOOL = {word: name for name in ("true", "false") for word in (name, name.capitalize(), name.upper())}
_INTEGER = re.compile(r"[-+]?[0-9]+")
_OCTAL = re.compile(r"0o[0-7]+")
_HEXADECIMAL = re.compile(r"0x[0-9a-fA-F]+")
_FLOAT = re.compile(r"([-+]?)(?:\.([0-9]+)|([0-9]+)(?:\.([0-9]*))?)([eE][-+]?[0-9]+)?")
_NOT_FINITE = re.compile(r"[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN)")


def read_yaml(text: str) -> Reading:
    """Read all non-empty documents of `text`, up to the first syntax error."""
    if len(text) > TEXT_MAX:
        return Reading(faults=[Fault(f"a YAML file may have at most {TEXT_MAX} characters, not {len(text)}")])
    reading = Reading()
    try:
        _Reader(text, reading).documents()
    except UnreadableError as error:
        reading.faults.append(error.fault)
    return reading


class _Reader:
    """Builds trees from events; depth and number of values are bounded."""

    def __init__(self, text: str, reading: Reading) -> None:
        self._events = _events(text)
        self._reading = reading
        self._count = 0
        self._repeats = Repeats()
        self._anchors: dict[str, Node] = {}
        self._keys: tuple[str, ...] = ()
        """The keys that lead to the current value."""

    def documents(self) -> None:
        for event in self._events:
            if isinstance(event, DocumentStartEvent):
                self._anchors = {}
                first = next(self._events)
                node = self._node(first, 0)
                if node.shape is not Shape.NULL:
                    self._reading.documents.append(node)

    def _node(self, event: Event, depth: int) -> Node:
        line = _line(event)
        if isinstance(event, AliasEvent):
            return self._alias(event, depth, line)
        if isinstance(event, NodeEvent) and getattr(event, "tag", None):
            self._reading.fault("tags are not supported; for a string, put the value in quotes", line)
        node = self._content(event, depth, line)
        self._count_values(1, line)
        if isinstance(event, NodeEvent) and event.anchor:
            self._anchors[event.anchor] = node
        return node

    def _content(self, event: Event, depth: int, line: int) -> Node:
        if isinstance(event, ScalarEvent):
            return self._scalar(event, line)
        if depth >= DEPTH_MAX:
            raise UnreadableError(f"a document may have at most {DEPTH_MAX} levels", line)
        if isinstance(event, SequenceStartEvent):
            return Node(Shape.LIST, line, items=tuple(self._items(depth)))
        fields = tuple(self._fields(depth))
        self._repeats.add(fields)
        return Node(Shape.OBJECT, line, fields=fields)

    def _items(self, depth: int) -> Iterator[Node]:
        while not isinstance(event := next(self._events), SequenceEndEvent):
            yield self._node(event, depth + 1)

    def _fields(self, depth: int) -> Iterator[Field]:
        while not isinstance(event := next(self._events), MappingEndEvent):
            if not isinstance(event, ScalarEvent):
                raise UnreadableError("a key must be a string", _line(event))
            key = self._key(event)
            above = self._keys
            self._keys = (*above, key)
            node = self._node(next(self._events), depth + 1)
            self._keys = above
            yield Field(key, json.dumps(key, ensure_ascii=False), _line(event), node)

    def _key(self, event: ScalarEvent) -> str:
        key = str(event.value)
        if key == "<<" and event.style is None:
            self._reading.fault("merge keys (<<) are not part of YAML 1.2; write the fields out", _line(event))
        if len(key) > KEY_MAX:
            raise UnreadableError(f"a key may have at most {KEY_MAX} characters", _line(event))
        if fault := string_fault(key):
            self._reading.fault(fault, _line(event))
        return key

    def _alias(self, event: AliasEvent, depth: int, line: int) -> Node:
        node = self._anchors.get(event.anchor)
        if node is None:
            message = f"the anchor {str(event.anchor)[:SHOWN_MAX]} is not defined above, or refers to itself"
            if str(event.anchor).startswith("/"):  # an unquoted schedule such as */5 looks like an alias
                message += _QUOTE.format("*")
            raise UnreadableError(message, line)
        self._count_values(_size(node), line)
        if depth + _height(node) > DEPTH_MAX:
            raise UnreadableError(f"a document may have at most {DEPTH_MAX} levels", line)
        return node

    def _scalar(self, event: ScalarEvent, line: int) -> Node:
        text = str(event.value)
        # A file mode with a leading 0 is always octal.
        is_octal = text.startswith("0") and OCTAL.fullmatch(text) is not None and is_file_mode(self._keys)
        try:
            node = _plain(text, line) if event.style is None and not is_octal else None
        except UnreadableError as error:
            self._reading.faults.append(error.fault)
            return Node(Shape.STRING, line, '""')
        if node is None:
            node = Node(Shape.STRING, line, json.dumps(text, ensure_ascii=False), text)
        if fault := scalar_fault(node):
            self._reading.fault(fault, line)
            return Node(Shape.STRING, line, '""')
        return node

    def _count_values(self, nodes: int, line: int) -> None:
        self._count += nodes
        if self._count > VALUES_MAX:
            raise UnreadableError(f"a YAML file may have at most {VALUES_MAX} values after expanding aliases", line)


def _size(node: Node) -> int:
    """The number of values in a tree."""
    children = [*node.items, *(item.node for item in node.fields)]
    return 1 + sum(map(_size, children))


def _height(node: Node) -> int:
    """The number of nested lists and objects in a tree."""
    children = [*node.items, *(item.node for item in node.fields)]
    if children:
        return 1 + max(map(_height, children))
    return 1 if node.shape in (Shape.LIST, Shape.OBJECT) else 0


def _plain(text: str, line: int) -> Node | None:
    """The value of a scalar without quotes by the core schema; None for a string."""
    if text in _NULL:
        return Node(Shape.NULL, line, "null")
    if text in _BOOL:
        return Node(Shape.BOOL, line, _BOOL[text])
    number = _number(text, line)
    return Node(Shape.NUMBER, line, number) if number else None


def _number(text: str, line: int) -> str:
    """The number as JSON, in its original spelling if possible. Empty if `text` is not a number."""
    if text[:1] not in "+-.0123456789":
        return ""
    if JSON_NUMBER.fullmatch(text):
        return text
    if _NOT_FINITE.fullmatch(text):
        raise UnreadableError(f"{text} is not a valid JSON number; for a string, put it in quotes", line)
    if _INTEGER.fullmatch(text) and text.lstrip("+-").startswith("0"):
        raise UnreadableError(f"{text} is ambiguous: remove the leading 0, use 0o for octal, or quote it", line)
    if _OCTAL.fullmatch(text) or _HEXADECIMAL.fullmatch(text):
        return str(int(text, 0))
    return _respelled(text)


def _respelled(text: str) -> str:
    """The JSON spelling of a YAML number such as `+1` or `.5`. Empty if the text is no number."""
    match = _FLOAT.fullmatch(text)
    if match is None:
        return ""
    sign, bare_fraction, whole, fraction, exponent = match.groups(default="")
    digits = (whole.lstrip("0") or "0") + (f".{bare_fraction or fraction}" if bare_fraction or fraction else "")
    return f"{'-' if sign == '-' else ''}{digits}{exponent}"


def _line(event: Event) -> int:
    return int(event.start_mark.line) + 1


def _events(text: str) -> Iterator[Event]:
    """ruamel's parser events, with errors as UnreadableError. Its scanner looks ahead by at most 1,024 characters."""
    try:
        for event in YAML(typ="safe", pure=True).parse(text):
            if isinstance(event, ScalarEvent) and event.style is None and has_misplaced_space(event.value):
                raise UnreadableError(REPLACE_OR_QUOTE, _line(event))
            yield event
    except MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line = mark.line + 1 if mark else 0
        told = " ".join(part for part in (error.context, error.problem) if part)
        raise UnreadableError(f"invalid YAML: {told[:SHOWN_MAX]}{quoting_hint(text, line)}", line) from error
    except (YAMLError, ValueError, OverflowError) as error:
        first = (str(error).strip() or "unreadable").splitlines()[0]
        raise UnreadableError(f"invalid YAML: {first[:SHOWN_MAX]}", 0) from error


_QUOTE = "; put a value that starts with {} in quotes"
_UNQUOTED = re.compile(r":[ \t]+(@|\*(?=[ \t]))")


def quoting_hint(text: str, line: int) -> str:
    """The end of a syntax error in this line, if a value there starts like the schedules `@daily` and `* * * * *`."""
    found = _UNQUOTED.search("".join(text.split("\n", line)[line - 1 : line]))
    return _QUOTE.format(found[1]) if found else ""

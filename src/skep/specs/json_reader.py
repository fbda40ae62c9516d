"""Reads JSON into a document tree that keeps line numbers and the spelling of numbers and strings.

A file may contain several documents. The YAML reader builds the same tree.
"""

import json
import re
from bisect import bisect_left
from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NewType

from skep.model.errors import Fault
from skep.model.json import Json, RawJson

# --- The document tree

DEPTH_MAX = 64
"""Levels in a document. The deepest InfraKit example has 9; walking a tree of this depth by recursion is safe."""

NODES_MAX = 100_000
"""Values in one file: ten groups of the largest size fit."""

TEXT_MAX = 1024 * 1024
"""Characters in one file: enough for NODES_MAX values. Parsing this much JSON takes half a second."""

KEY_MAX = 1024
"""Characters in one key. Every fault below a key repeats it. Real names are ten times shorter."""

REPEATED_MAX = 100
"""Duplicate keys after which parsing stops. Each one produces a fault."""

NUMBER_MAX = 400
"""Characters in one number: the longest float64 written without an exponent has 309 digits before the point."""

INTEGER = re.compile(r"-?(?:0|[1-9][0-9]*)")


class Shape(StrEnum):
    """The type of a value, as error messages name it."""

    NULL = "null"
    BOOL = "true or false"
    NUMBER = "a number"
    STRING = "a string"
    LIST = "a list"
    OBJECT = "an object"


@dataclass(frozen=True, slots=True)
class Node:
    """One value. `text` is its JSON as written, for scalars; `string` is a string's content."""

    shape: Shape
    line: int
    text: str = ""
    string: str = ""
    items: tuple["Node", ...] = ()
    fields: tuple["Field", ...] = ()


@dataclass(frozen=True, slots=True)
class Field:
    """One key of an object with its value; `text` is the key as JSON, as written."""

    name: str
    text: str
    line: int
    node: Node


@dataclass(slots=True)
class Reading:
    """The documents and faults found in one file so far. The faults have no file name yet."""

    documents: list[Node] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)

    def fault(self, message: str, line: int) -> None:
        self.faults.append(Fault(message, line=line))


class UnreadableError(Exception):
    """A fault that ends the reading of a file. The readers catch it, so it never leaves this package."""

    def __init__(self, message: str, line: int) -> None:
        self.fault = Fault(message, line=line)
        super().__init__(message)


def number_fault(text: str) -> str:
    """The error in a JSON number, or an empty string. InfraKit reads all numbers as float64."""
    if len(text) > NUMBER_MAX:
        return f"a number may have at most {NUMBER_MAX} characters"
    if abs(float(text)) == float("inf"):
        return f"{text} is out of range"
    return ""


def string_fault(string: str) -> str:
    """The error in a string value, or an empty string."""
    if "\0" in string:
        return "the character \\u0000 is not allowed"
    if not string.isascii() and any("\ud800" <= char <= "\udfff" for char in string):
        return "an unpaired surrogate is not allowed"
    return ""


class Repeats:
    """Counts the keys of a file that are written twice in their object."""

    def __init__(self) -> None:
        self._count = 0

    def add(self, fields: Sequence[Field]) -> None:
        """Count the duplicates among an object's fields. Raises UnreadableError above REPEATED_MAX in all."""
        repeated = len(fields) - len({item.name for item in fields})
        self._count += repeated
        if repeated and self._count > REPEATED_MAX:
            raise UnreadableError(f"more than {REPEATED_MAX} keys are written twice", fields[-1].line)


def scalar_fault(node: Node) -> str:
    """The error in a number or string, or an empty string."""
    return number_fault(node.text) if node.shape is Shape.NUMBER else string_fault(node.string)


def raw(node: Node) -> RawJson:
    """The value as JSON without white space, its numbers and strings as written."""
    return RawJson(_text(node).encode())


def _text(node: Node) -> str:
    if node.shape is Shape.OBJECT:
        return "{" + ",".join(f"{item.text}:{_text(item.node)}" for item in node.fields) + "}"
    if node.shape is Shape.LIST:
        return "[" + ",".join(map(_text, node.items)) + "]"
    return node.text


def value(node: Node) -> Json:
    """The Python value. Lists become tuples, and the last duplicate key wins."""
    match node.shape:
        case Shape.OBJECT:
            return {item.name: value(item.node) for item in node.fields}
        case Shape.LIST:
            return tuple(map(value, node.items))
        case Shape.STRING:
            return node.string
        case Shape.NUMBER:
            return int(node.text) if INTEGER.fullmatch(node.text) else float(node.text)
        case Shape.BOOL:
            return node.text == "true"
        case Shape.NULL:
            return None


Path = NewType("Path", str)
"""Dotted names with the indices of list items in brackets: `Ports[0].Target`."""

ROOT = Path("")


def under(path: str, part: str | int) -> Path:
    """The path of a field or list item below `path`."""
    if isinstance(part, int):
        return Path(f"{path}[{part}]")
    return Path(f"{path}.{part}" if path else part)


class Lines:
    """Finds the line of a path in a tree. Lookups are cached, because a file can have thousands of faults."""

    def __init__(self, root: Node) -> None:
        self._root = root
        self._children: dict[int, dict[str, tuple[int, Node]]] = {}

    def of(self, path: str) -> int:
        """The line of a path, or of its closest parent in the file. Ignores case."""
        node = self._root
        line = self._root.line
        rest = path.casefold()
        while found := self._step(node, rest):
            line, node, rest = found
        return line

    def _step(self, node: Node, path: str) -> tuple[int, Node, str] | None:
        """The line and node of the first child in `path`, and the remaining path. Label names may contain dots, so the
        longest match wins."""
        children = self._named(node)
        for end in reversed(ends(path)):
            if child := children.get(path[:end]):
                return *child, path[end:].removeprefix(".")
        return None

    def _named(self, node: Node) -> dict[str, tuple[int, Node]]:
        """The children by path component. The first duplicate key wins."""
        if id(node) not in self._children:
            named = {f"[{index}]": (item.line, item) for index, item in enumerate(node.items)}
            for item in node.fields:
                named.setdefault(item.name.casefold(), (item.line, item.node))
            self._children[id(node)] = named
        return self._children[id(node)]


def ends(path: str) -> list[int]:
    """The positions at which the first name in `path` may end, in order."""
    if not path:
        return []
    return [index for index in range(1, len(path)) if path[index] in ".["] + [len(path)]


# --- The JSON parser

_SPACE = re.compile(r"[ \t\r\n]*")
_BETWEEN = re.compile(r"(?:[ \t\r\n]+|(?m:^---[ \t\r]*$))*")
_STRING = re.compile(r'"[^"\\\x00-\x1f]*(?:\\.[^"\\\x00-\x1f]*)*"')
JSON_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?")
_WORDS = {"null": Shape.NULL, "true": Shape.BOOL, "false": Shape.BOOL}


def read_json(text: str) -> Reading:
    """Read all documents of `text`, up to the first syntax error."""
    reading = Reading()
    try:
        _Reader(text, reading).documents()
    except UnreadableError as error:
        reading.faults.append(error.fault)
    return reading


class _Reader:
    """A recursive descent parser for one text. The depth and the number of values are bounded."""

    def __init__(self, text: str, reading: Reading) -> None:
        self._text = text
        self._reading = reading
        self._at = 0
        self._count = 0
        self._repeats = Repeats()
        self._line_ends = [match.start() for match in re.finditer("\n", text)]

    def documents(self) -> None:
        while self._skip(_BETWEEN):
            self._reading.documents.append(self._value(0))

    def _value(self, depth: int) -> Node:
        self._skip(_SPACE)
        line = self._line()
        self._count += 1
        if self._count > NODES_MAX:
            raise UnreadableError(f"a file may have at most {NODES_MAX} values", line)
        char = self._text[self._at : self._at + 1]
        if char in ("{", "["):
            if depth >= DEPTH_MAX:
                raise UnreadableError(f"a document may have at most {DEPTH_MAX} levels", line)
            return self._object(depth, line) if char == "{" else self._list(depth, line)
        return self._scalar(char, line)

    def _object(self, depth: int, line: int) -> Node:
        fields: list[Field] = []
        self._at += 1
        while not self._closed("}", first=not fields):
            key_line = self._line()
            text, name = self._string()
            self._expect(":")
            if len(name) > KEY_MAX:
                raise UnreadableError(f"a key may have at most {KEY_MAX} characters", key_line)
            fields.append(Field(name, text, key_line, self._value(depth + 1)))
        self._repeats.add(fields)
        return Node(Shape.OBJECT, line, fields=tuple(fields))

    def _list(self, depth: int, line: int) -> Node:
        items: list[Node] = []
        self._at += 1
        while not self._closed("]", first=not items):
            items.append(self._value(depth + 1))
        return Node(Shape.LIST, line, items=tuple(items))

    def _scalar(self, char: str, line: int) -> Node:
        if char == '"':
            text, string = self._string()
            return Node(Shape.STRING, line, text, string)
        if match := JSON_NUMBER.match(self._text, self._at):
            self._at = match.end()
            if fault := number_fault(match[0]):
                self._reading.fault(fault, line)
                return Node(Shape.STRING, line, '""')
            return Node(Shape.NUMBER, line, match[0])
        for word, shape in _WORDS.items():
            if self._text.startswith(word, self._at):
                self._at += len(word)
                return Node(shape, line, word)
        raise self._unexpected("a value")

    def _string(self) -> tuple[str, str]:
        """The string as written and its content."""
        match = _STRING.match(self._text, self._at)
        if match is None:
            raise self._unexpected("a string in double quotes")
        try:
            string: str = json.loads(match[0])
        except json.JSONDecodeError as error:
            raise UnreadableError(f"this is not JSON: {error.msg}", self._line()) from error
        if fault := string_fault(string):
            self._reading.fault(fault, self._line())
        self._at = match.end()
        return match[0], string

    def _closed(self, end: str, *, first: bool) -> bool:
        """Step over `end` and return True, or else over the comma before the next part."""
        if not first and self._peek() == ",":
            self._at += 1
            self._skip(_SPACE)
            return False
        if self._peek() == end:
            self._at += 1
            return True
        if not first:
            raise self._unexpected(f"a comma or {end}")
        return False

    def _expect(self, char: str) -> None:
        if self._peek() != char:
            raise self._unexpected(char)
        self._at += 1

    def _peek(self) -> str:
        self._skip(_SPACE)
        return self._text[self._at : self._at + 1]

    def _skip(self, pattern: re.Pattern[str]) -> bool:
        """Skip a match of `pattern`. Returns False at the end of the text."""
        if match := pattern.match(self._text, self._at):
            self._at = match.end()
        return self._at < len(self._text)

    def _line(self) -> int:
        return bisect_left(self._line_ends, self._at) + 1

    def _unexpected(self, wanted: str) -> UnreadableError:
        char = self._text[self._at : self._at + 1]
        found = repr(char) if char else "the end of the file"
        return UnreadableError(f"this is not JSON: expected {wanted}, found {found}", self._line())

"""Parses YAML as Docker does, with merge keys and tabs between tokens. Scalars keep their text and line."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from ruamel.yaml import YAML, events
from ruamel.yaml.error import MarkedYAMLError, YAMLError
from ruamel.yaml.parser import Parser
from ruamel.yaml.reader import Reader, ReaderError
from ruamel.yaml.scanner import Scanner, ScannerError
from ruamel.yaml.tokens import ScalarToken

from skep.model.user_text import REPLACE_OR_QUOTE, has_misplaced_space
from skep.specs.compose.report import QUOTED_MAX, VALUES, WRITTEN_VALUES, YAML_CHARACTERS, YAML_LINES, Place, Report
from skep.specs.yaml_reader import quoting_hint

DEPTH_MAX = 32
"""The deepest key of the Compose format is at level 9."""
KEY_MAX = 1024
RESET = "!reset"
OVERRIDE = "!override"

_TOO_DEEP = f"a stack file may have at most {DEPTH_MAX} levels"
_STANDARD_TAG = "tag:yaml.org,2002:"
_NULL = frozenset({"", "~", "null", "Null", "NULL"})
_INDENT_OR_TAB = re.compile(r"^([ \t]++)(?![#\n\0])|\t", re.MULTILINE)
_BREAKS = "\r\n\x85\u2028\u2029"


def _plain_line(ends: str) -> re.Pattern[str]:
    """Matches one line of an unquoted scalar, without its comment and trailing spaces, up to any of `ends`."""
    word = rf"(?>[^\0 \t{_BREAKS}:{ends}]++|:(?![\0 \t{_BREAKS}]))++"
    return re.compile(rf"{word}(?>[ \t]++(?!#){word})*+")


_BLOCK_PLAIN = _plain_line("")
_FLOW_PLAIN = _plain_line(r",\[\]{}")
_QUOTED_RUNS = {
    False: re.compile(rf"(?>[ \t]*+[^\0 \t{_BREAKS}']++)*+"),
    True: re.compile(rf'(?>[ \t]*+[^\0 \t{_BREAKS}"\\]++)*+'),
}
"""Literal text on one line, in single quotes (False) and in double quotes (True)."""
_INVALID_ESCAPE = re.compile("[\0\ud800-\udfff]")


@dataclass(slots=True, eq=False, repr=False)
class Node:
    """A YAML value. Aliases share the content of their anchor, so it has no `repr` that would expand them.

    line: for a value in a mapping, the line of its key.
    plain: written without quotes, so YAML may take it for a number.
    template: the text as written, if variables changed it.
    invalid: an error has been reported for this value.
    span: the indexes of the value's text, from its anchor or tag. Only a scalar in quotes or in a block has its true
        end.
    """

    value: "str | list[Node] | dict[str, Node] | None"
    line: int
    plain: bool = False
    tag: str = ""
    template: str = ""
    invalid: bool = False
    span: tuple[int, int] = (0, 0)


def child_of(node: Node | None, key: str) -> Node | None:
    """The value of a key, if the node is a mapping that has it."""
    return node.value.get(key) if node and isinstance(node.value, dict) else None


def scalars_in(node: Node | None) -> list[str]:
    """The texts of a scalar, or of a list's own scalars.

    Never print or flatten a nested value: with aliases, twelve lines can stand for billions of values.
    """
    items = node.value if node and isinstance(node.value, list) else [node]
    return [item.value for item in items if item and isinstance(item.value, str)]


def parse(text: str, file: str, report: Report) -> Node | None:
    """The first document of a file, or None after reporting a syntax error."""
    report.count(YAML_CHARACTERS, len(text), Place(file))
    report.count(YAML_LINES, sum(map(text.count, _BREAKS)), Place(file))
    yaml = _Yaml(typ="safe", pure=True)
    yaml.Reader = _TabReader
    yaml.Scanner = _Scanner
    yaml.Parser = _Parser
    try:
        return _TreeBuilder(yaml.parse(text), file, report).document()
    except MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line = mark.line + 1 if mark else 0
        report.error(Place(file, line), f"invalid YAML: {_problem(error)}{quoting_hint(text, line)}")
    except ReaderError as error:
        report.error(Place(file, text.count("\n", 0, error.position) + 1), "invalid YAML: control character")
    except (YAMLError, ValueError, OverflowError, AssertionError):
        report.error(Place(file), "invalid YAML: bad escape sequence or directive")
    return None


def _problem(error: MarkedYAMLError) -> str:
    """Describe a syntax error for users."""
    problem = str(error.problem)
    if "'\\t'" in problem:
        return "indent with spaces, not tabs"
    if "tag handle" in problem:  # ruamel's message quotes the text, which may be a password
        return "put a value that starts with ! in quotes"
    context = f" ({error.context} from line {error.context_mark.line + 1})" if error.context_mark else ""
    return problem[:QUOTED_MAX] + context


class _Yaml(YAML):
    """ruamel's entry point, without plugins."""

    def official_plug_ins(self) -> list[str]:
        return []  # ruamel would search the disk for them for every file


class _TabReader(Reader):
    """Shows the scanner a space for each tab outside of indentation. The text of values keeps its tabs."""

    _view = ""

    def peek(self, index: int = 0) -> str:
        if not self._view:
            self._view = _INDENT_OR_TAB.sub(lambda match: match[1] or " ", self.buffer)
        return self._view[self.pointer + index]

    def take(self, pattern: re.Pattern[str]) -> str:
        """Consume the text that a pattern matches here. It must not match a line break."""
        match = pattern.match(self.buffer, self.pointer)
        text = match[0] if match else ""
        self.pointer += len(text)
        self.index += len(text)
        self.column += len(text)
        return text


class _Parser(Parser):
    """ruamel's parser, which here looks up its scanner only once."""

    @cached_property
    def scanner(self) -> Any:
        return self.loader.scanner


class _Scanner(Scanner):
    """ruamel's scanner, adapted to Docker's YAML and to hostile input."""

    @property
    def scanner_processing_version(self) -> tuple[int, int]:
        return (1, 2)

    @cached_property
    def reader(self) -> Any:
        return self.loader.reader

    def check_token(self, *choices: Any) -> bool:
        while (not self.tokens or self.possible_simple_keys) and self.need_more_tokens():
            self.fetch_more_tokens()
        return bool(self.tokens) and isinstance(self.tokens[0], choices or object)

    # ruamel makes several calls for each character and word. These methods take a line at a time.

    def scan_plain(self) -> Any:
        reader = self.reader
        indent = self.indent + 1
        pattern = _FLOW_PLAIN if self.flow_context else _BLOCK_PLAIN
        start = reader.get_mark()
        parts = []
        folded: list[str] | None = None
        while line := reader.take(pattern):
            self.allow_simple_key = False
            parts += [*(folded or ()), line]
            folded = None if reader.peek() in ":,]}" else self.scan_plain_spaces(indent, start)
            if not folded or reader.peek() == "#" or (reader.column < indent and not self.flow_context):
                break
        return ScalarToken("".join(parts), True, start, start)

    def scan_flow_scalar_non_spaces(self, double: Any, start_mark: Any) -> Any:
        return [self.reader.take(_QUOTED_RUNS[double]), *super().scan_flow_scalar_non_spaces(double, start_mark)]

    def need_more_tokens(self) -> bool:
        # Only a pending key needs the full check, which takes a third of the parser's time.
        return not self.done and (not self.tokens or (bool(self.possible_simple_keys) and super().need_more_tokens()))

    def save_possible_simple_key(self) -> None:
        if self.flow_level > DEPTH_MAX:
            raise ScannerError(problem=_TOO_DEEP, problem_mark=self.reader.get_mark())
        # Only scalars can be keys. Treating each bracket as a possible key takes quadratic time.
        if self.reader.peek() not in "[{":
            super().save_possible_simple_key()

    def scan_plain_spaces(self, indent: int, start_mark: Any) -> Any:
        # A continuation line may have tabs after its indentation.
        spaces = super().scan_plain_spaces(indent, start_mark)
        while self.reader.column >= indent and self.reader.peek() in " \t":
            self.reader.forward()
        return spaces

    def scan_block_scalar_indentation(self) -> tuple[list[str], int, Any]:
        # Unlike ruamel, accept a first line that has only a few spaces.
        breaks = []
        indent = 0
        while (character := self.reader.peek()) in " \r\n":
            if character == " ":
                self.reader.forward()
                indent = max(indent, self.reader.column)
            else:
                breaks.append(self.scan_line_break())
        return breaks, indent, self.reader.get_mark()


class _TreeBuilder:
    """Builds the tree of a file's first document from ruamel's events. It resolves aliases and merge keys."""

    def __init__(self, stream: Iterator[events.Event], file: str, report: Report) -> None:
        self._events = stream
        self._file = file
        self._report = report
        self._anchors: dict[str, Node] = {}

    def document(self) -> Node:
        root = None
        for event in self._events:
            place = Place(self._file, _line(event))
            self._report.count(WRITTEN_VALUES, 1, place)
            if not isinstance(event, events.NodeEvent) or getattr(event, "value", None) == "":
                continue
            if root is not None:
                self._report.warn(place, "ignored: only the first YAML document of a file is read")
                break
            root = self._node(event, place, 0)
        return root or Node(None, 1)

    def _node(self, event: Any, place: Place, depth: int) -> Node:
        self._report.count(WRITTEN_VALUES, 1, place)
        if isinstance(event, events.AliasEvent):
            return self._alias(event.anchor, place)
        if depth > DEPTH_MAX:
            self._report.abort(place, _TOO_DEEP)
        tag = str(event.tag or "")
        if tag or event.anchor:
            self._report.count(WRITTEN_VALUES, bool(tag) + bool(event.anchor), place)
        if tag and tag not in (RESET, OVERRIDE) and not tag.startswith(_STANDARD_TAG):
            self._report.warn(place, "an unknown YAML tag is ignored; put a value that starts with ! in quotes")
        if tag == f"{_STANDARD_TAG}binary":
            self._report.error(place, "!!binary is not supported; write the value as text")
        if isinstance(event, events.ScalarEvent):
            plain = event.style is None and tag in ("", RESET, OVERRIDE, f"{_STANDARD_TAG}int", f"{_STANDARD_TAG}null")
            node = Node(None if plain and event.value in _NULL else event.value, place.line, plain, tag)
            if event.style is None and has_misplaced_space(event.value):
                self._report.abort(Place(self._file, _line(event)), REPLACE_OR_QUOTE)
            if event.style == '"' and _INVALID_ESCAPE.search(event.value):
                self._report.error(place, "must not contain a NUL character or a surrogate")
                node = Node("", place.line, invalid=True)
        elif isinstance(event, events.SequenceStartEvent):
            node = Node(self._items(place, depth + 1), place.line, tag=tag)
        else:
            node = Node(self._entries(place, depth + 1), place.line, tag=tag)
        node.span = (event.start_mark.index, event.end_mark.index)
        if event.anchor:
            self._anchors[event.anchor] = node
        return node

    def _alias(self, anchor: str, place: Place) -> Node:
        if node := self._anchors.get(anchor):
            return Node(node.value, place.line, node.plain, node.tag, invalid=node.invalid, span=node.span)
        hint = self._report.suggest(anchor, self._anchors) or "; put a value that starts with * in quotes"
        self._report.error(place, f"the alias has no anchor above it{hint}")
        return Node({}, place.line, invalid=True)

    def _items(self, place: Place, depth: int) -> list[Node]:
        items: list[Node] = []
        while not isinstance(event := next(self._events), events.SequenceEndEvent):
            items.append(self._node(event, place.child(len(items), _line(event)), depth))
        return items

    def _entries(self, place: Place, depth: int) -> dict[str, Node]:
        entries: dict[str, Node] = {}
        inherited: dict[str, Node] = {}
        while not isinstance(event := next(self._events), events.MappingEndEvent):
            key_place = Place(self._file, _line(event), place.path)
            key_node = self._node(event, key_place, depth)
            key = getattr(event, "value", key_node.value)
            if not isinstance(key, str):
                self._report.abort(key_place, "a key must be a string; put a value that starts with {{ in quotes")
            if len(key) > KEY_MAX:
                self._report.abort(key_place, f"a key may have at most {KEY_MAX} characters")
            child = place.child(key, key_place.line)
            node = self._node(next(self._events), child, depth)
            if key == "<<" and key_node.plain:
                self._inherit(inherited, node, child)
            elif key in entries:
                self._report.error(child, f"duplicate key; it is already defined at line {entries[key].line}")
            else:
                entries[key] = node
        return inherited | entries

    def _inherit(self, inherited: dict[str, Node], merged: Node, place: Place) -> None:
        """Add the entries of a merge key (`<<`) to `inherited`. The first mapping that has a key wins."""
        sources = merged.value if isinstance(merged.value, list) else [merged]
        for source in sources:
            if not isinstance(source.value, dict):
                self._report.error(place, "must be a mapping or a list of mappings")
                return
            self._report.count(VALUES, 1 + len(source.value), place)
            for key, node in source.value.items():
                inherited.setdefault(key, node)


def _line(event: events.Event) -> int:
    return int(event.start_mark.line) + 1

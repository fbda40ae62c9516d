"""Finds the passwords that are written in a Compose file, and replaces them without changing the rest of its text."""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from skep.model.errors import InvalidError
from skep.specs.compose.password_texts import Password, passwords_in
from skep.specs.compose.report import Place, Report
from skep.specs.compose.shapes import Context, literal_text
from skep.specs.compose.variables import Variables
from skep.specs.compose.yaml_tree import Node, parse

_VARIABLE_KEYS = ("environment", "args", "options", "driver_opts")
"""The keys whose entries are variables, or are named like them."""
_COMMAND_KEYS = ("command", "entrypoint", "test")
_ASSIGNMENT = re.compile(r"([\w.-]++)=")
_REFERENCE = re.compile(r"\$\$|\$\{?(\w++)")
_PROPERTIES = re.compile(r"(?>[&!]\S*+(?>\s++|#.*)*+)*+")
"""The anchor and the tag in front of a value."""
_MASK = "PASSWORD"


@dataclass(frozen=True, slots=True)
class Scalar:
    """A text in a Compose file.

    keys: the way to it. An item of a list adds no key, unless it is a variable.
    name: its variable, if it is one. start: the index of that variable's value in the text.
    command: the words that precede it in a command that is written as a list.
    in_flow: it stands inside `[…]` or `{…}`, where a variable needs quotes.
    """

    node: Node
    keys: tuple[str, ...]
    name: str = ""
    start: int = 0
    command: str = field(default="", repr=False)
    in_flow: bool = False

    @property
    def text(self) -> str:
        return str(self.node.value)


@dataclass(frozen=True, slots=True)
class WrittenPassword:
    """A password in a Compose file. `value` is the text that a service gets for it."""

    scalar: Scalar
    password: Password = field(repr=False)
    value: str = field(repr=False)

    @property
    def position(self) -> str:
        """Such as `services.db.environment.POSTGRES_PASSWORD`. Several passwords may have the same."""
        return ".".join(self.scalar.keys)


class ComposeText:
    """The text of a Compose file. Any other text has no scalars, and so no passwords."""

    def __init__(self, text: str) -> None:
        self.text = text
        self._visited: set[tuple[int, bool]] = set()
        root = _root(text)
        self.scalars = list(self._walk(root, (), in_flow=False)) if root else []

    def passwords(self) -> list[WrittenPassword]:
        """The passwords in the order of the text. One that aliases share is listed once."""
        found: dict[tuple[int, int], list[WrittenPassword]] = {}
        for scalar in self.scalars:
            found[scalar.node.span] = found.get(scalar.node.span) or list(_passwords_of(scalar))
        return [password for span in sorted(found) for password in found[span]]

    def used_names(self) -> Iterator[str]:
        """Each use of a name that may come from `.env`: in a reference, or without a value."""
        for scalar in {scalar.node.span: scalar for scalar in self.scalars}.values():
            yield from _REFERENCE.findall(scalar.text)
            yield scalar.name if scalar.node.value is None else scalar.text

    def replaced(self, variables: Mapping[WrittenPassword, str]) -> str:
        """The text with a variable in place of each of these passwords."""
        edits: dict[Scalar, list[tuple[tuple[int, int], str]]] = {}
        for written, variable in variables.items():
            password = written.password
            span = password.reference if password.default_of == variable else password.span
            edits.setdefault(written.scalar, []).append((span, f"${{{variable}:?}}"))
        return _edited(self.text, [self._edit(scalar, changes) for scalar, changes in edits.items()])

    def values(self, variables: Mapping[str, str]) -> list[tuple[tuple[str, ...], str | None]]:
        """The keys and the value of each scalar, as a service gets it with these variables."""
        return [(scalar.keys, _value(scalar, variables)) for scalar in self.scalars]

    def _walk(self, node: Node, keys: tuple[str, ...], *, in_flow: bool) -> Iterator[Scalar]:
        """The scalars in a mapping or list. Content that aliases share is visited at most twice."""
        has_variables = bool(keys) and keys[-1] in _VARIABLE_KEYS
        if (id(node.value), has_variables) in self._visited:
            return
        self._visited.add((id(node.value), has_variables))
        in_flow = in_flow or self.text.startswith(("[", "{"), self._start(node))
        entries = node.value.items() if isinstance(node.value, dict) else [("", item) for item in _items(node)]
        command = ""
        for key, child in entries:
            way = (*keys, key) if isinstance(node.value, dict) else keys
            if isinstance(child.value, dict | list):
                yield from self._walk(child, way, in_flow=in_flow)
                continue
            scalar = Scalar(child, way, command=command, in_flow=in_flow)
            assignment = None if key else _ASSIGNMENT.match(scalar.text)
            name = assignment[1] if assignment else key
            if has_variables or (name.isupper() and keys and keys[0].startswith("x-")):
                start = assignment.end() if assignment else 0
                scalar = replace(scalar, keys=(*keys, name), name=name, start=start)
            elif not key and way[-1] in _COMMAND_KEYS:
                command = f"{command}{scalar.text} "[-256:]
            yield scalar

    def _start(self, node: Node) -> int:
        properties = _PROPERTIES.match(self.text, node.span[0])
        return properties.end() if properties else node.span[0]

    def _edit(self, scalar: Scalar, changes: Sequence[tuple[tuple[int, int], str]]) -> tuple[tuple[int, int], str]:
        """The indexes of a scalar, and its new text. It keeps its style, unless it has escapes or needs quotes."""
        start = self._start(scalar.node)
        is_plain = not self.text.startswith(("'", '"', "|", ">"), start)
        if is_plain:
            words = re.compile(r"\s+".join(map(re.escape, scalar.text.split()))).match(self.text, start)
            source = words[0] if words else ""
        else:
            source = self.text[start : scalar.node.span[1]].rstrip()
        spans = [_span_in_source(source, scalar.text, span) for span, _ in changes]
        kept = [(span, new) for span, (_, new) in zip(spans, changes, strict=True) if span]
        if len(kept) < len(changes) or (is_plain and scalar.in_flow):
            return (start, start + len(source)), json.dumps(_edited(scalar.text, changes), ensure_ascii=False)
        return (start, start + len(source)), _edited(source, kept)


def masked(text: str) -> str:
    """A Compose file's text with the same word for each password. Its digest lets nobody test a guess."""
    compose = ComposeText(text)
    return compose.replaced(dict.fromkeys(compose.passwords(), _MASK))


def _root(text: str) -> Node | None:
    report = Report(as_compose=True)
    try:
        root = parse(text, "", report)
    except InvalidError:
        return None
    return root if root and isinstance(root.value, dict) else None


def _items(node: Node) -> list[Node]:
    return node.value if isinstance(node.value, list) else []


def _passwords_of(scalar: Scalar) -> Iterator[WrittenPassword]:
    if scalar.node.value is None:
        return
    offset = len(scalar.command)
    for found in passwords_in(scalar.name, scalar.command + scalar.text, scalar.start):
        if found.span[0] >= offset:
            password = replace(found, span=_moved(found.span, offset), reference=_moved(found.reference, offset))
            is_whole = password.text == scalar.text
            yield WrittenPassword(scalar, password, _spelling(scalar) if is_whole else password.text)


def _moved(span: tuple[int, int], offset: int) -> tuple[int, int]:
    return span[0] - offset, span[1] - offset


def _value(scalar: Scalar, variables: Mapping[str, str]) -> str | None:
    if "$" not in scalar.text:
        return _spelling(scalar)
    return Variables(variables, Report(as_compose=True)).substitute(scalar.text, Place())


def _spelling(scalar: Scalar) -> str:
    """The text as Compose passes it on, which reads an unquoted `0777` as 511."""
    if scalar.node.value is None:
        return ""
    return literal_text(scalar.node, Place(), Context(Report(as_compose=True), "/", None, lambda _: False))


def _span_in_source(source: str, value: str, span: tuple[int, int]) -> tuple[int, int] | None:
    """The indexes of a part of a value in its YAML. None if escapes or folded lines make them uncertain."""
    part = value[span[0] : span[1]]
    pattern = re.compile(f"(?={re.escape(part)})")
    in_value = [match.start() for match in pattern.finditer(value)]
    in_source = [match.start() for match in pattern.finditer(source)]
    if len(in_value) != len(in_source) or re.search(r"""[\n'"\\]""", part):
        return None
    start = in_source[in_value.index(span[0])]
    return start, start + len(part)


def _edited(text: str, edits: Sequence[tuple[tuple[int, int], str]]) -> str:
    for (start, end), new in sorted(edits, reverse=True):
        text = text[:start] + new + text[end:]
    return text

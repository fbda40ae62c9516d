"""The building blocks of the schema. A shape validates a YAML node and converts it to its long form."""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from skep.model.errors import shortened
from skep.specs.compose.host import absolute
from skep.specs.compose.report import CHARACTERS, QUOTED_MAX, VALUES, Place, Report
from skep.specs.compose.scalars import go_spelling
from skep.specs.compose.yaml_tree import OVERRIDE, RESET, Node

EXTENSION = "x-skep"

_PROTECTING = ("backup", "database")
"""The keys of `x-skep` that a user would trust to protect data, even if they have no value."""

PATH_DEPTH_MAX = 100
TOO_DEEP = f"a path may be at most {PATH_DEPTH_MAX} folders deep"

_JOINED_KEY = re.compile(r"(?P<start>x[-_]\w{3,5})(?P<separator>[-_.:/ ])(?P<rest>.*)", re.IGNORECASE)
_BELONGS = "belongs on a service, a top-level volume, config or secret, or the file"
_COMMON_SETTINGS = (*_PROTECTING, "compose", "domain", "schedule")
_NAME = re.compile(r"[a-zA-Z0-9._-]+")
_CAPITAL_BOOLEANS = ("True", "TRUE", "False", "FALSE")
_DATE = re.compile(r"\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])")
_TIMESTAMP = re.compile(r"\d{4}-\d\d?-\d\d?(?:[Tt ]\d\d?:\d\d?:\d\d?\S*)?")


class Section(dict[str, Any]):
    """A validated mapping that knows the position of each key. The schema determines the types of its values.

    A key with an invalid value has a position but no value, so that it causes no further errors.
    """

    __slots__ = ("place", "places", "replaced")

    def __init__(self, place: Place, /, **values: Any) -> None:
        super().__init__(values)
        self.place = place
        self.places: dict[str, Place] = {}
        self.replaced: dict[str, Place] = {}
        """The keys that are tagged `!reset` or `!override`."""

    def at(self, key: str) -> Place:
        """The position of a key, or else of the section."""
        return self.places.get(key, self.place)

    def put(self, key: str, value: Any, place: Place) -> None:
        """Set a value and its position."""
        self[key] = value
        self.places[key] = place

    def section(self, *path: str) -> "Section":
        """The section at a path of keys. It is empty if the path does not exist."""
        found = self
        for key in path:
            found = found[key] if key in found else Section(found.place)
        return found

    def without(self, *keys: str) -> "Section":
        """A shallow copy without the given keys."""
        copy = Section(self.place, **self)
        copy.places = dict(self.places)
        copy.replaced = dict(self.replaced)
        for key in keys:
            copy.pop(key, None)
            copy.places.pop(key, None)
        return copy


class Preset(Section):
    """A section that a single word stands for. It sets the key `chosen`, and its other values are only defaults.

    When files merge, a value that an earlier file has written out wins over such a default.
    """

    __slots__ = ("chosen",)

    def __init__(self, place: Place, chosen: str, /, **values: Any) -> None:
        super().__init__(place, **values)
        self.places = dict.fromkeys(values, place)
        self.chosen = chosen


@dataclass(frozen=True, slots=True)
class Context:
    """The surroundings of a file. `directory` is the base of its relative paths, and `home` replaces `~`.

    replaces_paths: a mount with a relative source is left to `paths.py`.
    """

    report: Report
    directory: str
    home: str | None
    exists: Callable[[str], bool]
    variable: Callable[[str, Place], str | None] = field(default=lambda name, place: None, kw_only=True)
    replaces_paths: bool = False

    def read(self, shape: "Shape", node: Node, place: Place) -> Any:
        """Apply a shape. Returns None if the value is invalid or ignored."""
        self.report.count(VALUES, 1, place)
        if isinstance(node.value, str):
            self.report.count(CHARACTERS, len(node.value), place)
        try:
            return None if node.invalid else shape(node, place, self)
        except ValueError as error:
            self.report.error(place, f"{error}; check the variables in it" if node.template else str(error))
            return None

    def read_into(self, section: Section, key: str, shape: "Shape", node: Node) -> None:
        """Apply a shape to an entry of a mapping, and store the result."""
        place = section.place.child(key, node.line, node.template)
        if node.tag in (RESET, OVERRIDE):
            section.replaced[key] = place
        if node.tag != RESET:
            section.places[key] = place
            if (value := self.read(shape, node, place)) is not None:
                section[key] = value

    def entries(self, node: Node, place: Place, expected: str = "a mapping") -> Iterable[tuple[str, Node]]:
        """The entries of a mapping. Null counts as an empty mapping."""
        if node.value is None:
            return ()
        if not isinstance(node.value, dict):
            raise ValueError(f"must be {expected}")
        self.report.count(VALUES, len(node.value), place)
        self.report.count(CHARACTERS, sum(map(len, node.value)), place)
        return node.value.items()

    def path(self, written: str, place: Place) -> str:
        """Make a path absolute. Raises ValueError if it is too deep."""
        if written.count("/") > PATH_DEPTH_MAX:
            raise ValueError(TOO_DEEP)
        if written.startswith("~"):
            if self.home is None:
                self.report.warn(place, "can't expand ~ because HOME is not set")
            else:
                written = self.home + written[1:]
        return absolute(self.directory, written)


Shape = Callable[[Node, Place, Context], Any]
"""A function that returns a node's converted value, or raises ValueError with a message that does not quote it."""

# --- Scalars


def text(node: Node, place: Place, context: Context) -> str:
    """Any scalar, as written."""
    if isinstance(node.value, dict):
        raise ValueError("must be a string, not a mapping; if it contains a colon and a space, put it in quotes")
    if not isinstance(node.value, str):
        raise ValueError("must not be empty" if node.value is None else "must be a string, not a list")
    return node.value


def literal_text(node: Node, place: Place, context: Context) -> str:
    """The value of a variable or label. It stays as written even if it looks like a number, except in Compose."""
    written = text(node, place, context)
    if node.plain and context.report.as_compose:
        return _compose_spelling(written)
    if node.plain and written in _CAPITAL_BOOLEANS:
        context.report.unlike_compose(place, "the unquoted true or false keeps its capitals")
    if node.plain and (go_spelling(written) != written or _TIMESTAMP.fullmatch(written)):
        context.report.differs(
            place, "the value is kept as written", "and --compose reformat an unquoted number or date"
        )
    return written


def _compose_spelling(written: str) -> str:
    if _DATE.fullmatch(written):
        return f"{written} 00:00:00 +0000 UTC"
    return written.lower() if written in _CAPITAL_BOOLEANS else go_spelling(written)


def path(node: Node, place: Place, context: Context) -> str:
    """A path on the client, made absolute."""
    return context.path(text(node, place, context), place)


def scalar(convert: Callable[[str], object]) -> Shape:
    """A scalar with or without quotes, converted by a function."""

    def read(node: Node, place: Place, context: Context) -> object:
        if not isinstance(node.value, str):
            raise ValueError("must be a single value")
        return convert(go_spelling(node.value) if node.plain else node.value)

    return read


def choice(*allowed: str, checked_by_engine: bool = False) -> Shape:
    """One of several words. Docker's client passes some keys on unchecked; for those, another word is a warning."""

    def read(node: Node, place: Place, context: Context) -> str:
        word = text(node, place, context)
        if word and (word.lower() if checked_by_engine else word) not in allowed:
            message = f"must be {', '.join(allowed[:-1])} or {allowed[-1]}{context.report.suggest(word, allowed)}"
            if not checked_by_engine:
                raise ValueError(message)
            context.report.warn(place, message)
        return word

    return read


def ignored(reason: str) -> Shape:
    """A key that has no effect on any cluster."""
    return lambda node, place, context: context.report.warn(place, f"ignored: {reason}")


def needless(reason: str) -> Shape:
    """A key that has no effect, and that no service misses."""
    return lambda node, place, context: context.report.warn_of_harmless(place, f"ignored: {reason}")


def refused(fix: str) -> Shape:
    """A key that is not supported and not safe to ignore."""
    return lambda node, place, context: context.report.error(place, f"is not supported; {fix}")


# --- Lists and mappings


def list_of(item: Shape, *, or_single: bool = False) -> Shape:
    """A list. With `or_single`, a scalar counts as a list of one."""

    def read(node: Node, place: Place, context: Context) -> list[Any]:
        if or_single and isinstance(node.value, str):
            return [item(node, place, context)]
        if not isinstance(node.value, list):
            raise ValueError("must be a string or a list" if or_single else "must be a list")
        found = (context.read(item, one, place.child(at, one.line, one.template)) for at, one in enumerate(node.value))
        return [value for value in found if value is not None]

    return read


def record(fields: Mapping[str, Shape], *, required: tuple[str, ...] = (), lenient: bool = False) -> Shape:
    """A mapping with known keys. With `lenient`, an unknown key is only a warning, because Docker accepts it."""

    def read(node: Node, place: Place, context: Context) -> Section | None:
        section = Section(place)
        report = context.report
        for key, child in context.entries(node, place):
            if key in fields:
                if child.value is not None or child.tag == RESET:
                    context.read_into(section, key, fields[key], child)
                elif key == "password" and place.path.endswith(EXTENSION):
                    report.error(place.child(key, child.line), "has no value, which would leave the site open")
                elif key in _PROTECTING and place.path.endswith(EXTENSION):
                    report.warn(place.child(key, child.line), "ignored: it has no value, so it backs nothing up")
            elif key == EXTENSION:
                report.error(place.child(key, child.line), _BELONGS)
            elif key.startswith("x-"):
                warn_of_lost_extension(key, child, place, report)
            else:
                message = f"unknown key{report.suggest(key, fields)}"
                if lenient:
                    report.warn(place.child(key, child.line), f"ignored: {message}")
                else:
                    report.error(place.child(key, child.line), message)
        if missing := [key for key in required if key not in section.places]:
            raise ValueError(f"needs {' and '.join(missing)}")
        return section if all(key in section for key in required) else None

    return read


def warn_of_lost_extension(key: str, node: Node, parent: Place, report: Report) -> None:
    """Warn if a key that skep ignores was probably meant as `x-skep`, or as one of its settings."""
    is_mapping = isinstance(node.value, dict)
    if key == EXTENSION:
        advice = f"it {_BELONGS}"
    elif nested := _nested_form(key, may_be_anchor=is_mapping):
        advice = f"write `{nested}`"
    elif _resembles_extension(key) and is_mapping:
        advice = f"did you mean {EXTENSION}?"
    else:
        return
    report.warn(parent.child(key, node.line), f"ignored, with any backups that it asks for; {advice}")


def _nested_form(key: str, *, may_be_anchor: bool = False) -> str:
    """The YAML for a key that joins `x-skep` and a setting, such as `x-skep.backup`. Empty for any other key."""
    found = _JOINED_KEY.fullmatch(key)
    if not found or not _resembles_extension(found["start"]):
        return ""
    if found["separator"] in "-_" and (may_be_anchor or found["rest"] not in _COMMON_SETTINGS):
        return ""
    names = shortened(found["rest"], QUOTED_MAX).split(".")
    return ": {".join([EXTENSION, *names]) + ": …" + "}" * len(names)


def _resembles_extension(key: str) -> bool:
    """Whether a key is `x-skep` with other capitals, or with one letter added, missing, wrong or out of place.

    Any other key that begins with `x-` is the user's own, such as `x-skep-common` for an anchor.
    """
    if abs(len(key) - len(EXTENSION)) > 1:
        return False
    return not _with_one_letter_less(key.lower()).isdisjoint(_with_one_letter_less(EXTENSION))


def _with_one_letter_less(word: str) -> set[str]:
    """The word itself, and all that is left of it without any one letter."""
    return {word[:index] + word[index + 1 :] for index in range(len(word) + 1)}


def named(item: Shape, *, or_list: bool = False, any_name: bool = False) -> Shape:
    """A mapping from names to values. With `or_list`, a list of names stands for empty sections."""
    names = list_of(shorthand("name"))

    def read(node: Node, place: Place, context: Context) -> Section:
        section = Section(place)
        if or_list and isinstance(node.value, list):
            for entry in names(node, place, context):
                section.put(entry["name"], Section(entry.place), entry.place)
            return section
        for key, child in context.entries(node, place, "a list or a mapping" if or_list else "a mapping"):
            if not any_name and not _NAME.fullmatch(key):
                context.report.error(place.child(key, child.line), "a name may have only letters, digits and - _ .")
            context.read_into(section, key, item, child)
        return section

    return read


def pairs(value: Shape, *, missing: str | None = "") -> Shape:
    """A mapping of strings, or a list of `KEY=VALUE`. A key without a value gets `missing`."""
    lines = list_of(shorthand("line"))

    def read(node: Node, place: Place, context: Context) -> Section:
        section = Section(place)
        if isinstance(node.value, list):
            for entry in lines(node, place, context):
                key, equals, rest = entry["line"].partition("=")
                if key in section:
                    context.report.warn(section.at(key), f"ignored: line {entry.place.line} sets the same key")
                section.put(key, rest if equals else missing, entry.place)
            return section
        for key, child in context.entries(node, place, "a mapping or a list of KEY=VALUE"):
            if child.value is None and child.tag != RESET:
                section.put(key, missing, place.child(key, child.line))
            else:
                context.read_into(section, key, value, child)
        return section

    def checked(node: Node, place: Place, context: Context) -> Section:
        section = read(node, place, context)
        for key in section:
            if nested := _nested_form(key):
                context.report.warn(section.at(key), f"skep reads no settings here; `{nested}` {_BELONGS}")
        return section

    return checked


def shorthand(key: str, value: Shape = text) -> Shape:
    """A scalar that stands for a section with one key."""
    return lambda node, place, context: Section(place, **{key: value(node, place, context)})


def either(short: Shape, long: Shape) -> Shape:
    """A shape that applies `short` to a scalar, and `long` to anything else."""

    def read(node: Node, place: Place, context: Context) -> Any:
        shape = short if isinstance(node.value, str) else long
        return shape(node, place, context)

    return read

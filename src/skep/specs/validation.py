"""The field types that schemas share, and the validation of a document tree against a schema.

Field names are case-insensitive, unknown fields are rejected and short forms are expanded. An error names the type of a
wrong value, because the value may be a secret. Only fields with a fixed set of choices show the value.

A plugin declares its properties as a `Properties` schema and calls `read` in its `validate`. The error paths are
relative to those properties; the caller completes them with `prefixed`.
"""

import json
import re
import types
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from difflib import get_close_matches
from functools import cache
from typing import Annotated, TypeVar, Union, get_args, get_origin

from msgspec import Meta, structs

from skep.model.errors import Fault, InvalidError
from skep.model.formats.durations import parse_duration
from skep.model.formats.timetable import schedule_fault
from skep.model.formats.zones import zone_fault
from skep.model.json import RawJson
from skep.specs.json_reader import ROOT, Field, Lines, Node, Path, Shape, ends, raw, read_json, under, value
from skep.specs.schema import (
    After,
    Around,
    Before,
    Finding,
    MismatchError,
    Opaque,
    Properties,
    Short,
    documented,
    validator,
)
from skep.specs.short_forms import duplicates, image_fault, name_fault

# --- File modes of secrets and configs

OCTAL = re.compile(r"0?o?[0-7]{3,4}")
"""A file mode as octal text: `0o400`, `0400` or `400`."""

_BARE = re.compile(r"[1-7]?([4-7])([0145-7])([0145-7])")
"""Digits that are a usual mode when they are read as octal."""

_DECIMAL = frozenset({0o776, 0o777})
"""Exceptions to `_BARE`: 510 and 511 are decimal spellings of modes, although their digits are usual in octal too."""

_FILES = ("secrets", "configs", "mounts")


def is_file_mode(keys: tuple[str, ...]) -> bool:
    """Whether these keys, from the document down, lead to the mode of a secret, config or tmpfs mount."""
    return len(keys) == 2 and keys[0].casefold() in _FILES and keys[1].casefold() == "mode"


def shown(mode: int) -> str:
    """A mode in octal, such as `0400`. Specs accept this form."""
    return f"{mode:04o}"


def with_octal_modes(canonical: str) -> str:
    """The canonical text for display, with `"0400"` in place of 256."""
    spec = json.loads(canonical)
    if spec.get("Kind") == "stack":
        return canonical
    files = [file for name in _FILES for file in spec.get(name.capitalize(), ())]
    files = [file for file in files if isinstance(file, dict) and "Mode" in file]  # a stack has names here
    for file in files:
        file["Mode"] = shown(file["Mode"])
    return json.dumps(spec, ensure_ascii=False, separators=(",", ":")) if files else canonical


def ambiguous_modes(document: Node) -> Iterator[Fault]:
    """Report decimal modes that were probably meant as octal: 400 is 0620. Only the source text shows this."""
    for field in document.fields:
        if field.name.casefold() in _FILES:
            for index, item in enumerate(field.node.items):
                yield from _ambiguous(item, f"{field.name.capitalize()}[{index}].Mode")


def _ambiguous(item: Node, path: str) -> Iterator[Fault]:
    for field in item.fields:
        text = field.node.text
        if field.name.casefold() == "mode" and field.node.shape is Shape.NUMBER and _is_meant_as_octal(text):
            told = f'{text} is {shown(int(text))} in octal; for {text.zfill(4)} write "{text.zfill(4)}" in quotes'
            yield Fault(told, path, line=field.line)


def _is_meant_as_octal(text: str) -> bool:
    """Whether the digits, read as octal, are a usual mode, whose rights shrink from the owner to the others."""
    match = _BARE.fullmatch(text)
    if match is None or int(text) in _DECIMAL:
        return False
    owner, group, others = (int(digit) for digit in match.groups())
    owner_covers_group = group | owner == owner
    group_covers_others = others | group == group
    skips_group = not group and others in (4, owner & 5)  # as in 604 and 705
    return owner_covers_group and (group_covers_others or skips_group)


# --- Sizes and durations

_SIZE = re.compile(r"([0-9]{1,18})(?:\.([0-9]{1,9}))? ?([kmgtp]?)i?b?", re.IGNORECASE)
_UNIT_BYTES = {"": 1, "k": 1024, "m": 1024**2, "g": 1024**3, "t": 1024**4, "p": 1024**5}

INT64_MAX = 2**63 - 1
"""The engine's sizes are signed 64-bit numbers of bytes."""

SECONDS_MAX = 9_000_000_000
"""The engine's durations are signed 64-bit numbers of nanoseconds: some 292 years."""


def size_bytes(given: object) -> object:
    """Convert `512MiB`, `1g` or `1.5GB` to bytes, in units of 1024 as Docker does.

    Raises ValueError for other strings. Values of other types are returned unchanged.
    """
    if not isinstance(given, str):
        return given
    match = _SIZE.fullmatch(given)
    if match is None:
        raise ValueError("must be a number of bytes or a size such as 512MiB or 1g")
    unit = _UNIT_BYTES[match[3].lower()]
    fraction = match[2] or ""
    return int(match[1]) * unit + int(fraction or 0) * unit // 10 ** len(fraction)


def duration_s(given: object) -> object:
    """Seconds of `10s`, `1m30s`, `500ms`. Numbers are seconds already; raises ValueError for other text."""
    if not isinstance(given, str):
        return given
    if (seconds := parse_duration(given)) is None:
        raise ValueError("must be a number of seconds or a duration such as 10s or 1m30s")
    return seconds


ByteSize = Annotated[int, Before(size_bytes), Meta(ge=0, le=INT64_MAX)]
"""Bytes, not negative: a whole number, or text such as `512MiB`."""

Duration = Annotated[float, Before(duration_s), Meta(ge=0, le=SECONDS_MAX)]
"""Seconds, not negative: a number, or text such as `1m30s`."""


# --- Names, counts and lists

COUNT_MAX = 10_000
"""Members per object. InfraKit and Swarm have no limit. This one exceeds any measured size, and still catches a typo
such as Count: 50000000."""


def validated_by(fault: Callable[[str], str]) -> After:
    """A validator from a function that returns an error message, or an empty string for a valid value."""

    def check(text: str) -> str:
        if message := fault(text):
            raise ValueError(message)
        return text

    return After(check)


Name = Annotated[str, validated_by(name_fault)]
Image = Annotated[str, validated_by(image_fault)]
Zone = Annotated[str, validated_by(zone_fault)]


def schedule_faults(given: Mapping[str, object], field: str = "Schedule") -> Iterator[Fault]:
    """Check a schedule in its `Timezone`."""
    schedule = given.get(field)
    timezone = given.get("Timezone")
    if not isinstance(schedule, str):
        return
    if message := schedule_fault(schedule, timezone if isinstance(timezone, str) else ""):
        yield Fault(message, field)


def duplicate_faults(
    given: Mapping[str, object], field: str, values: Iterable[object] | None = None
) -> Iterator[Fault]:
    """A fault for each duplicate in a list field. Compares `values` if given, otherwise the items."""
    items = given.get(field)
    compared = items if values is None else tuple(values)
    if isinstance(compared, tuple):
        for index, first in duplicates(compared):
            yield Fault(f"is the same as {field}[{first}]", f"{field}[{index}]")


def objects(given: Mapping[str, object], field: str) -> Sequence[Mapping[str, object]]:
    """The items of a list field. Items that are not objects become empty ones, to preserve indices."""
    items = given.get(field)
    return [item if isinstance(item, Mapping) else {} for item in items] if isinstance(items, tuple) else []


# --- Error messages


def faults_of(error: MismatchError) -> list[Fault]:
    """One fault for each finding, in the order of the fields; without file and line."""
    return [_fault(details) for details in error.findings]


def _fault(details: Finding) -> Fault:
    path = ROOT
    for part in details["loc"]:
        path = under(path, part)
    return Fault(error_message(details), path)


def error_message(details: Finding) -> str:
    """The message for one finding or pydantic error, to be printed after the path."""
    if words := _WANTED.get(details["type"]):
        return f"must be {words}, not {_type_name(details['input'])}{_hint(details)}"
    if make := _MESSAGES.get(details["type"]):
        return make(details)
    return str(details["msg"])


def _type_name(given: object) -> str:
    for shape, classes in _SHAPES.items():
        if isinstance(given, classes):
            return shape
    return Shape.NULL


def _hint(details: Finding) -> str:
    scalar = isinstance(details["input"], bool | int | float)
    return ": put it in quotes" if details["type"] == "string_type" and scalar else ""


def _at_least(details: Finding) -> str:
    least = details["ctx"]["ge"]
    return "must not be negative" if least == 0 else f"must be at least {least:g}"


def _one_of(details: Finding) -> str:
    given = details["input"]
    shown = f'"{given}"' if isinstance(given, str) and len(given) <= 40 else _type_name(given)
    return f"must be {details['ctx']['expected'].replace(chr(39), '')}, not {shown}"


def _longest(details: Finding) -> str:
    unit = "characters" if isinstance(details["input"], str) else "items"
    return f"must have at most {details['ctx']['max_length']} {unit}"


def _bound(text: str, name: str) -> Callable[[Finding], str]:
    return lambda details: text.format(str(details["ctx"][name]).removesuffix(".0"))


_SHAPES: Mapping[str, tuple[type, ...]] = {
    Shape.BOOL: (bool,),
    Shape.NUMBER: (int,),
    "a number with a fraction or exponent": (float,),
    Shape.STRING: (str,),
    Shape.OBJECT: (Mapping,),
    Shape.LIST: (tuple, list),
}
"""The name of each type in messages. The order matters, because a bool is an int too."""

_WANTED = {
    "string_type": Shape.STRING,
    "int_type": "a whole number",
    "int_from_float": "a whole number",
    "float_type": Shape.NUMBER,
    "bool_type": Shape.BOOL,
    "tuple_type": Shape.LIST,
    "list_type": Shape.LIST,
    "dict_type": Shape.OBJECT,
    "model_type": Shape.OBJECT,
    "model_attributes_type": Shape.OBJECT,
}

_MESSAGES: Mapping[str, Callable[[Finding], str]] = {
    "missing": lambda _: "is required",
    "string_too_short": lambda _: "must not be empty",
    "too_short": lambda _: "must not be empty",
    "string_too_long": _longest,
    "too_long": _longest,
    "greater_than_equal": _at_least,
    "greater_than": _bound("must be more than {}", "gt"),
    "less_than_equal": _bound("must be at most {}", "le"),
    "less_than": _bound("must be less than {}", "lt"),
    "literal_error": _one_of,
    "finite_number": lambda _: "must be a finite number",
    "value_error": lambda details: str(details["ctx"]["error"]),
    "assertion_error": lambda details: str(details["ctx"]["error"]),
}


def listed(names: Sequence[str]) -> str:
    """Join names as in `A, B and C`."""
    if not names:
        return ""
    return " and ".join(part for part in (", ".join(names[:-1]), names[-1]) if part)


# --- Binding a tree to a schema

M = TypeVar("M", bound=Properties)

RawProperties = Annotated[str, Opaque()]
"""Any JSON value, kept as written for a plugin to read."""

UNKNOWN_MAX = 100
"""Unknown fields that are reported individually per object. Each suggestion takes 0.2 ms."""

SIMILARITY_MIN = 0.75
"""Minimum difflib ratio for a suggestion: `Nmae` suggests Name, but `Targt` does not suggest Restart."""

GUESSED_MAX = 40
"""Longer field names get no suggestion."""

_SYNONYMS = {
    "Count": ("replicas", "scale", "instances", "size"),
    "Size": ("replicas", "count", "instances"),
    "Name": ("containername",),
    "ID": ("name",),
    "Command": ("entrypoint",),
    "Args": ("cmd", "arguments"),
    "Env": ("environment",),
    "Ports": ("publish",),
    "Mounts": ("volumes", "volume", "volumemounts", "tmpfs"),
    "Constraints": ("placement", "nodeselector", "affinity"),
    "Resources": ("cpus", "memory", "memlimit", "limits"),
    "Reservations": ("requests",),
    "HealthCheck": ("livenessprobe", "readinessprobe"),
    "StopGrace": ("stopgraceperiod", "terminationgraceperiodseconds"),
    "User": ("runasuser",),
    "Restart": ("restartpolicy",),
    "Policy": ("condition",),
    "Updating": ("updateconfig", "strategy", "updatestrategy", "rollingupdate"),
    "MaxUnavailable": ("parallelism",),
    "MinReady": ("minreadyseconds",),
    "Rollback": ("rollbackconfig",),
    "Capabilities": ("capadd", "capdrop"),
    "WorkingDir": ("workdir", "dir"),
    "Groups": ("groupadd", "supplementalgroups"),
    "Stdin": ("stdinopen", "openstdin", "interactive"),
    "Logging": ("logdriver", "logopt"),
    "DNS": ("dnssearch", "dnsopt", "dnsconfig"),
    "Servers": ("nameservers",),
    "ExtraHosts": ("hosts", "addhost", "hostaliases"),
    "Spread": ("preferences", "topologyspreadconstraints"),
    "MaxPerNode": ("maxreplicaspernode", "maxreplicas"),
    "Options": ("driveropts",),
    "Generic": ("genericresources",),
    "Target": ("containerport", "targetport", "mountpath", "destination"),
    "Published": ("hostport", "nodeport"),
    "Interval": ("periodseconds",),
    "Timeout": ("timeoutseconds",),
    "Retries": ("failurethreshold",),
    "StartPeriod": ("initialdelayseconds",),
}
"""The names of fields in Compose, Kubernetes and Docker, in lower case without separators. Used for suggestions."""

_NATIVE = {tuple: Shape.LIST, dict: Shape.OBJECT}


@dataclass(frozen=True, slots=True)
class Form:
    """The structure that a field's annotation declares: a nested schema, a collection or a scalar.

    model: the nested schema, if any.
    inner: the form of a collection's items.
    native: the shape of the long form. A value of any other shape is given to `short`, if that is set.
    opaque: any JSON value is accepted, and kept as text.
    """

    model: "type[Properties] | None" = None
    inner: "Form | None" = None
    native: Shape | None = None
    short: Short | None = None
    opaque: bool = False
    quoted: re.Pattern[str] | None = None
    """The strings that stand for the field's number or boolean."""


_QUOTED: Mapping[object, re.Pattern[str]] = {
    int: re.compile(r"-?(?:0|[1-9][0-9]{0,18})"),
    float: re.compile(r"-?(?:0|[1-9][0-9]{0,18})(?:\.[0-9]{1,18})?"),
    bool: re.compile(r"true|false"),
}


@cache
def forms(model: type[Properties]) -> Mapping[str, Form]:
    """The form of each field of a schema, by Python name and in order."""
    return {field.name: _form(field.type) for field in structs.fields(model)}


def _form(annotation: object, metadata: tuple[object, ...] = ()) -> Form:
    origin = get_origin(annotation)
    args = get_args(annotation)
    if origin is Annotated:
        return _form(args[0], args[1:] + metadata)
    if origin in (Union, types.UnionType):
        kept = [arg for arg in args if arg is not type(None)]
        return _form(kept[0], metadata) if len(kept) == 1 else Form()
    short = next((mark for mark in metadata if isinstance(mark, Short)), None)
    opaque = any(isinstance(mark, Opaque) for mark in metadata)
    if isinstance(annotation, type) and issubclass(annotation, Properties):
        return Form(annotation, None, Shape.OBJECT, short, opaque)
    if origin in _NATIVE:
        inner = args[0] if origin is tuple else args[1]
        return Form(None, _form(inner), _NATIVE[origin], short, opaque)
    reads_text = any(isinstance(mark, Before | Around) for mark in metadata)
    return Form(short=short, opaque=opaque, quoted=None if reads_text else _QUOTED.get(annotation))


class _Unusable:
    """Placeholder for a value whose fault is already reported. Preserves list indices and fails every type check."""


def bind(node: Node, model: type[M], *, lenient: bool = False) -> tuple[M | None, list[Fault]]:
    """Validate a tree. Returns the typed value, or None and all faults with their paths and lines.

    With `lenient`, unknown fields are ignored and the last duplicate key wins, as in Go (infrakit-compat.md 1.3).
    """
    binder = _Binder(lenient)
    data = binder.bind(_form(model), node, ROOT)
    faults = binder.faults
    bound: M | None = None
    try:
        bound = validator(model)(data)
    except MismatchError as error:
        known = {fault.path for fault in faults} | set(binder.unusable)
        faults = faults + [fault for fault in faults_of(error) if not _is_covered(fault.path, known)]
    known = {fault.path for fault in faults}
    faults = faults + [fault for fault in binder.cross_field_faults if not _is_covered(fault.path, known)]
    lines = Lines(node)
    placed = sorted((_with_line(fault, lines) for fault in faults), key=lambda fault: fault.line)
    return (None if placed else bound), placed


def _with_line(fault: Fault, lines: Lines) -> Fault:
    return fault if fault.line else replace(fault, line=lines.of(fault.path))


def _is_covered(path: str, known: set[str]) -> bool:
    """Whether this path or one of its parents already has a fault."""
    return path in known or any(path[:end] in known for end in ends(path))


class _Binder:
    """Converts a tree to a validator's input, and collects the faults that only the tree shows.

    faults: unknown fields, duplicate keys and invalid short forms.
    cross_field_faults: those of the schemas' `check` methods. `bind` drops them where a field has a fault of its own.
    unusable: the paths of the short forms that could not be expanded.
    """

    def __init__(self, lenient: bool) -> None:
        self._lenient = lenient
        self.faults: list[Fault] = []
        self.cross_field_faults: list[Fault] = []
        self.unusable: list[str] = []

    def bind(self, form: Form, node: Node, path: Path) -> object:
        if form.opaque:
            self._report_nested_duplicates(node, path)
            return raw(node).decode()
        if form.short and node.shape is not form.native:
            return self._expanded(form, form.short, node, path)
        if form.model and node.shape is Shape.OBJECT:
            return self._model(form.model, node, path)
        if form.inner and node.shape is form.native:
            return self._collection(form.inner, node, path)
        self._report_nested_duplicates(node, path)
        given = value(node)
        is_quoted = form.quoted and not self._lenient and isinstance(given, str) and form.quoted.fullmatch(given)
        return json.loads(str(given)) if is_quoted else given

    def _expanded(self, form: Form, short: Short, node: Node, path: Path) -> object:
        self._report_nested_duplicates(node, path)
        try:
            full = short.expand(value(node))
            if form.model and isinstance(full, Mapping):
                self.cross_field_faults += prefixed(form.model.check(full), path)
            return full
        except InvalidError as error:
            self.faults += prefixed(error.faults, path)
        except ValueError as error:
            self.faults.append(Fault(str(error), path))
        self.unusable.append(path)
        return _Unusable()

    def _collection(self, inner: Form, node: Node, path: Path) -> object:
        if node.shape is Shape.LIST:
            return tuple(self.bind(inner, item, under(path, index)) for index, item in enumerate(node.items))
        self._report_duplicates(node, path, lambda name: name)
        return {item.name: self.bind(inner, item.node, under(path, item.name)) for item in node.fields}

    def _model(self, model: type[Properties], node: Node, path: Path) -> object:
        known = _field_names(model)
        self._report_duplicates(node, path, lambda name: _spelled(known, name), fold=True)
        if not self._lenient:
            self.faults += _unknown(model, [item for item in node.fields if item.name.casefold() not in known], path)
        data: dict[str, object] = {}
        for item in node.fields:
            name = known.get(item.name.casefold())
            if name is None:
                continue
            form = forms(model)[name]
            alias = documented(name)
            if item.node.shape is not Shape.NULL or form.opaque:
                data[alias] = self.bind(form, item.node, under(path, alias))
        self.cross_field_faults += prefixed(model.check(data), path)
        return data

    def _report_duplicates(self, node: Node, path: Path, spelled: Callable[[str], str], *, fold: bool = False) -> None:
        """Report the keys that an object has twice. `spelled` gives a key's name in paths, and `fold` ignores case."""
        if self._lenient:
            return
        seen: dict[str, Field] = {}
        for item in node.fields:
            first = seen.setdefault(item.name.casefold() if fold else item.name, item)
            if first is not item:
                also = f", as {first.name}" if first.name != item.name else ""
                place = f" (first on line {first.line}{also})" if first.line else ""
                self.faults.append(Fault(f"is written twice{place}", under(path, spelled(item.name)), "", item.line))

    def _report_nested_duplicates(self, node: Node, path: Path) -> None:
        """Report duplicate keys anywhere in a subtree that has no schema."""
        self._report_duplicates(node, path, lambda name: name)
        for item in node.fields:
            self._report_nested_duplicates(item.node, under(path, item.name))
        for index, child in enumerate(node.items):
            self._report_nested_duplicates(child, under(path, index))


@cache
def _field_names(model: type[Properties]) -> Mapping[str, str]:
    """The Python name of each field, by its documented name in lower case."""
    return {documented(name).casefold(): name for name in model.__struct_fields__}


def _spelled(known: Mapping[str, str], written: str) -> str:
    name = known.get(written.casefold())
    return documented(name) if name else written


def _unknown(model: type[Properties], items: Sequence[Field], path: Path) -> list[Fault]:
    """A fault for each unknown field, up to UNKNOWN_MAX."""
    aliases = {folded: documented(name) for folded, name in _field_names(model).items()}
    faults = [_unknown_field(aliases, item, path) for item in items[:UNKNOWN_MAX]]
    if len(items) > UNKNOWN_MAX:
        left = f"has {len(items) - UNKNOWN_MAX} more unknown fields"
        faults.append(Fault(left, path, "", items[UNKNOWN_MAX].line))
    return faults


def _suggested_field(aliases: Mapping[str, str], written: str) -> str:
    """The field that other tools call `written`, or else a field with a similar name. Empty if there is none."""
    bare = written.casefold().replace("_", "").replace("-", "")
    for name in aliases.values():
        if bare in _SYNONYMS.get(name, ()):
            return name
    close = get_close_matches(written.casefold(), aliases, 1, SIMILARITY_MIN)
    return aliases[close[0]] if close else ""


def _unknown_field(aliases: Mapping[str, str], item: Field, path: Path) -> Fault:
    meant = _suggested_field(aliases, item.name) if len(item.name) <= GUESSED_MAX else ""
    told = f"did you mean {meant}?" if meant else f"valid fields are {listed(tuple(aliases.values()))}"
    return Fault(f"unknown field; {told}", under(path, item.name), "", item.line)


def prefixed(
    faults: Iterable[Fault],
    prefix: str,
    file: str = "",
    line: Callable[[str], int] | int = 0,
) -> list[Fault]:
    """Prepend `prefix` to the path of each fault, and fill in a missing file or line.

    `line` is a number, or a function of the full path such as `ParsedSpec.line_of`.
    """
    return [_prefixed(fault, prefix, file, line) for fault in faults]


def _prefixed(fault: Fault, prefix: str, file: str, line: Callable[[str], int] | int) -> Fault:
    path = f"{prefix}{fault.path}" if fault.path.startswith("[") else ".".join(filter(None, (prefix, fault.path)))
    found = line(path) if callable(line) else line
    return Fault(fault.message, path, fault.file or file, fault.line or found)


# --- Plugin properties

_NOTHING = Node(Shape.OBJECT, 0)


def read(properties: RawJson, model: type[M], *, lenient: bool = False) -> M:
    """Validate a plugin's properties; null counts as an empty object. InvalidError lists all faults.

    `lenient` ignores unknown fields, as InfraKit's protocol requires (infrakit-compat.md 1.3).
    """
    reading = read_json(properties.decode(errors="surrogateescape"))
    if reading.faults:
        raise InvalidError([replace(fault, line=0) for fault in reading.faults])
    if len(reading.documents) != 1:
        raise InvalidError([Fault("must be one JSON value")])
    (node,) = reading.documents
    bound, faults = bind(_NOTHING if node.shape is Shape.NULL else node, model, lenient=lenient)
    if bound is None:
        raise InvalidError([replace(fault, line=0) for fault in faults])
    return bound

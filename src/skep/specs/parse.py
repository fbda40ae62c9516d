"""Parses JSON and YAML files into specs, and collects all errors before anything is applied."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from skep.model.errors import Fault, InvalidError, did_you_mean
from skep.model.spec import Key, Kind, Spec
from skep.specs.file_reader import documents_of, read_file
from skep.specs.group import GroupDocument
from skep.specs.json_reader import Lines, Node, Shape
from skep.specs.stack_schema import read_stack_document
from skep.specs.validation import ambiguous_modes, bind
from skep.specs.workload import WorkloadDocument

DOCUMENTS_MAX = 1_000
"""Documents per apply. Each one costs a write and a reconcile."""

_FIELDS_BY_KIND = {"group": frozenset({"id", "properties"}), "workload": frozenset({"name", "image", "count"})}
_UNKNOWN_KIND = "is not a group (ID, Properties), a workload (Name, Image, Count) or a stack file (services)"


@dataclass(frozen=True, slots=True)
class ParsedSpec:
    """A spec, and where it was written."""

    spec: Spec
    file: str
    line: int
    _lines: Lines = field(repr=False, compare=False)

    def line_of(self, path: str) -> int:
        """The line of a field such as `Properties.Allocation.Size`, or of its closest parent in the file."""
        return self._lines.of(path)


@dataclass(frozen=True, slots=True)
class SourceFile:
    """A file by the name that the user gave (`standard input` for `-`), and its text."""

    name: str
    text: str
    _outcome: "_Outcome | None" = field(default=None, repr=False, compare=False)

    @property
    def documents(self) -> int:
        """The number of valid specs in the file; 0 until it is `prepared`."""
        return len(self._outcome.parsed) if self._outcome else 0


@dataclass(frozen=True, slots=True)
class _Outcome:
    """The result of parsing one file.

    `kinds`: the kind and line of each document whose kind is known.
    `strict_faults`: faults in values that earlier releases accepted. They apply only to new input.
    """

    parsed: tuple[ParsedSpec, ...]
    faults: tuple[Fault, ...]
    kinds: tuple[tuple[str, int], ...]
    strict_faults: tuple[Fault, ...]


def prepared(file: SourceFile) -> SourceFile:
    """The file with its parse result cached. Run it on a thread, so that `parse` and `read` do not block the loop."""
    return replace(file, _outcome=_outcome(file))


def parse(files: Sequence[SourceFile], *, asked: bool = False) -> tuple[ParsedSpec, ...]:
    """All specs of the files, in order; possibly none. InvalidError lists all faults of all files.

    Set `asked` if the specs will be applied. Without it, values that an earlier release accepted still pass, so that an
    old file can name the objects to delete.
    """
    parsed, faults = _read_all(files, None, asked=asked)
    if faults:
        raise InvalidError(faults)
    return parsed


def read(files: Sequence[SourceFile], kind: Kind | None = None) -> tuple[tuple[ParsedSpec, ...], tuple[Fault, ...]]:
    """The valid specs, and the faults of the invalid ones, for callers that validate further.

    If `kind` is given, each document of another kind gets an additional fault.
    """
    return _read_all(files, kind, asked=True)


def _read_all(
    files: Sequence[SourceFile], kind: Kind | None, *, asked: bool
) -> tuple[tuple[ParsedSpec, ...], tuple[Fault, ...]]:
    faults: list[Fault] = []
    parsed: list[ParsedSpec] = []
    for file in files:
        outcome = file._outcome or _outcome(file)
        parsed += outcome.parsed
        if kind is not None:
            faults += [_of_another_kind(file, found, line, kind) for found, line in outcome.kinds if found != kind]
        strict_faults = outcome.strict_faults if asked else ()
        faults += sorted((*outcome.faults, *strict_faults), key=lambda fault: fault.line)
    faults += _repeated(parsed)
    if len(parsed) > DOCUMENTS_MAX:
        faults.append(Fault(f"at most {DOCUMENTS_MAX} documents may be given at once, not {len(parsed)}"))
    return tuple(parsed), tuple(faults)


def require_one(keys: Sequence[Key], if_generation: int | None) -> None:
    """Raise InvalidError if `if_generation` is set without exactly one key. Generations are counted per object."""
    if if_generation is not None and len(keys) != 1:
        raise InvalidError(
            [Fault(f"requires exactly one group or workload, but the files contain {len(keys)}", "ifGeneration")]
        )


def _outcome(file: SourceFile) -> _Outcome:
    """Parse one file. On a line that the reader has already rejected, the schema's faults are dropped."""
    reading = read_file(file.name, file.text)
    unread = {fault.line for fault in reading.faults}
    parsed: list[ParsedSpec] = []
    faults = list(reading.faults)
    documents = list(documents_of(reading))
    for node in documents:
        spec, schema_faults = _spec(node)
        faults += [fault for fault in schema_faults if fault.line not in unread]
        if spec:
            parsed.append(ParsedSpec(spec, file.name, node.line, Lines(node)))
    in_order = sorted(faults, key=lambda fault: fault.line)
    kinds = [(_kind(node)[0], node.line) for node in documents if node.shape is Shape.OBJECT]
    known_kinds = tuple((kind, line) for kind, line in kinds if kind)
    strict_faults = [fault for node in documents if _kind(node)[0] == "workload" for fault in ambiguous_modes(node)]
    return _Outcome(tuple(parsed), _with_file(file, in_order), known_kinds, _with_file(file, strict_faults))


def _with_file(file: SourceFile, faults: Sequence[Fault]) -> tuple[Fault, ...]:
    return tuple(replace(fault, file=file.name) for fault in faults)


def _of_another_kind(file: SourceFile, told: str, line: int, kind: Kind | None) -> Fault:
    return Fault(f"is a {told}, but only a {kind} is accepted here", file=file.name, line=line)


def _spec(node: Node) -> tuple[Spec | None, list[Fault]]:
    if node.shape is not Shape.OBJECT:
        return None, [Fault(f"a document must be an object, not {node.shape}", line=node.line)]
    kind, fault = _kind(node)
    if fault:
        return None, [fault]
    if kind == "stack":
        return read_stack_document(node)
    if kind == "group":
        group, faults = bind(node, GroupDocument)
        return (group.spec() if group else None), faults
    if stack := next((item for item in node.fields if item.name.casefold() == "stack"), None):
        message = "is set by skep for the services of a stack; change the stack file and run `skep stack deploy`"
        return None, [Fault(message, "Stack", line=stack.line)]
    workload, faults = bind(node, WorkloadDocument)
    return (workload.spec() if workload else None), faults


def spec_of(node: Node) -> Spec:
    """The spec of one document; InvalidError has every fault, without a file."""
    spec, faults = _spec(node)
    if spec is None:
        raise InvalidError(faults)
    return spec


def _kind(node: Node) -> tuple[str, Fault | None]:
    """The kind of a document, from `Kind` or else inferred from its fields."""
    fields = {item.name.casefold(): item for item in node.fields}
    declared = fields.get("kind")
    if declared and declared.node.shape is not Shape.NULL:
        if declared.node.string in tuple(Kind):
            return declared.node.string, None
        return "", Fault("must be group, workload or stack", "Kind", line=declared.line)
    matches = {kind: len(keys & fields.keys()) for kind, keys in _FIELDS_BY_KIND.items()}
    # A Compose file may have a `name` too, so that field alone does not make a spec.
    spec_fields = sum(matches.values())
    may_be_stack_file = spec_fields == (1 if "name" in fields else 0)
    if may_be_stack_file and (fault := _of_stack_file(node)):
        return "", fault
    if matches["group"] != matches["workload"]:
        return max(matches, key=lambda kind: matches[kind]), None
    return "", Fault(_UNKNOWN_KIND, line=node.line)


def _of_stack_file(node: Node) -> Fault | None:
    """The fault of a document that has the key `services` of a stack file, or a misspelling of it."""
    for item in (item for item in node.fields if item.node.shape is Shape.OBJECT):
        if item.name == "services":
            return Fault("is a stack file; deploy it with `skep stack deploy`", line=item.line)
        if _is_like_services(item.name):
            return Fault(f"{_UNKNOWN_KIND}; did you mean `services` instead of `{item.name}`?", line=item.line)
    return None


def _is_like_services(key: str) -> bool:
    """Whether a key is a misspelling of `services`.

    Other keys of Compose files and workloads, such as `secrets`, must not pass for one.
    """
    known = ("services", "secrets", *(name.replace("_", "") for name in WorkloadDocument.__struct_fields__))
    return did_you_mean(key, known) == did_you_mean("services", known)


def _repeated(parsed: Sequence[ParsedSpec]) -> Iterator[Fault]:
    """Report objects that are defined twice."""
    first: dict[Key, ParsedSpec] = {}
    for entry in parsed:
        other = first.setdefault(entry.spec.key, entry)
        if other is not entry:
            path = "ID" if entry.spec.key.kind == "group" else "Name"
            message = f"{entry.spec.key} is written twice: first in {other.file}:{other.line_of(path)}"
            yield Fault(message, path, entry.file, entry.line_of(path))

"""What is kept in the store, and how it is written down. Every document has a format (architecture.md).

Times on the planner's clock are monotonic; they are written as wall time and come back as what is left of them.
"""

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import takewhile
from typing import Any, TypeVar, get_type_hints

import msgspec

from skep.model.errors import BugError, InvalidError, RefusedError, SkepError
from skep.model.spec import Allocation, GroupSpec, Key, Kind, PluginRef, Spec, WorkloadSpec
from skep.model.state import AdoptedContainers, ClusterState, Event, Failure, Record, Revision
from skep.specs.canonical import from_json, to_json

FORMAT = 1
TEXTS_MAX = 32_768
"""Texts of specs whose meaning is remembered: those of 10,000 keys (the scale that this is measured at), and a few
revisions of each."""

RECORD_BYTES_MAX = 512 * 1024
"""A record holds only what can't be observed again; a larger one is a bug. The largest that may be are those of a
workload whose containers have all ended at once, a count of 200 bytes for each of `planning.restarts.COUNTS_MAX` slots
and 150 for each of `planning.setbacks.SOURCES_MAX` engines, and of a group with 500 actions in flight (semantics.md
W8): 280 KB, and 300 KB where slots have the longest names."""

UNKNOWN = "unknown"
"""The image, or the plugins, of a spec of which nothing can be read."""

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Pause:
    """Who stopped the roll-outs of a key, when (wall time) and why (semantics.md W49).

    Specs as canonical text, kept here since the history forgets: `begun`, the last that was being rolled out then, and
    `settled`, the last that all members followed. `automatic`: skep did, since that roll-out had failed, and a newer
    generation ends it (W47).
    """

    who: str
    when_s: float
    why: str
    begun: bytes
    settled: bytes
    automatic: bool = False


@dataclass(frozen=True, slots=True)
class SpecDocument:
    """The accepted spec of a key. `uid` differs for every life of a name (semantics.md W22).

    `history` is newest first and begins with what is wanted now; control/retention.py says what is kept of it. `adopt`
    and `cascade` are the user's word with it.
    `lives`: uids of lives whose removal was not over when the name was taken again, newest first.
    `paused`: newer templates wait until it is resumed; None while they are rolled out.
    `resolve`: the newest generation that asked to look again at what the image's tag names (W40), 0 if none did.
    `fault`: why what is stored can't be read, and what to do; empty in the store. `spec` is then what is known of it.
    """

    key: Key
    uid: str
    generation: int
    removed: bool
    spec: bytes
    history: tuple[Revision, ...]
    adopt: bool = False
    lives: tuple[str, ...] = ()
    paused: Pause | None = None
    resolve: int = 0
    fault: str = ""


@dataclass(frozen=True, slots=True)
class Followed:
    """What a record says of revisions (model.state.Record); the rest of it is not read for that."""

    begun: int = 0
    settled: int = 0
    observed_generation: int = 0
    made_for: str = ""


@dataclass(frozen=True, slots=True)
class _Stored:
    format: int
    body: msgspec.Raw


@dataclass(frozen=True, slots=True)
class _Fields:
    """The same, of which nothing is known to be sound."""

    body: dict[str, msgspec.Raw]


D = TypeVar("D", SpecDocument, Record)


@lru_cache(maxsize=TEXTS_MAX)
def spec_of(document: bytes) -> Spec:
    """The spec that canonical text says. Every turn asks for that of its key, and it seldom changes."""
    return from_json(document)


def first_spec(document: SpecDocument) -> Spec:
    """The oldest one that is kept of this life of the name, and can be read."""
    for revision in reversed([*takewhile(lambda revision: not revision.removed, document.history)]):
        with suppress(SkepError):
            return spec_of(revision.spec)
    return spec_of(document.spec)


def spec_path(key: Key) -> str:
    """Where the accepted spec of a key is kept."""
    return f"spec/{key}"


def freed_path(key: Key) -> str:
    """Where the spec of a key that was freed is kept until it is applied again."""
    return f"freed/{key}"


def record_path(key: Key) -> str:
    """Where the record of a key is kept."""
    return f"record/{key}"


def adopted_path(key: Key) -> str:
    """Where it is kept which containers without labels of ours are a workload's; also while it is freed."""
    return f"adopted/{key}"


def cluster_path(name: str) -> str:
    """Where what is known of a cluster is kept."""
    return f"cluster/{name}"


def event_path(seq: int) -> str:
    """Where an event is kept; the paths sort as the numbers do."""
    return f"event/{seq:020d}"


def encode(document: SpecDocument | AdoptedContainers | ClusterState | Event) -> bytes:
    """The bytes that `decode` reads."""
    return _encode(document)


def decode(kind: type[T], value: bytes) -> T:
    """The document; RefusedError for one that a newer skep wrote, or that is broken."""
    try:
        stored = msgspec.json.decode(value, type=_Stored)
        if stored.format != FORMAT:
            raise RefusedError(
                f"the store holds a document of format {stored.format}, but this skep supports format {FORMAT}: "
                "run the skep that wrote it, or a newer one"
            )
        return msgspec.json.decode(stored.body, type=kind)
    except ValueError as error:  # msgspec's own, and text that is no UTF-8
        raise RefusedError(f"the store holds a document that can't be read: {error}") from error


def decode_spec(key: Key, value: bytes) -> SpecDocument:
    """The accepted spec of a key. Where it can't be read, `fault` says why, and the rest is what can be told of it:
    whoever acts on other keys reckons with this one, and nobody acts on it."""
    try:
        document = decode(SpecDocument, value)
        spec_of(document.spec)
    except SkepError as error:
        return _in_part(key, value, error)
    return document


def _in_part(key: Key, value: bytes, error: SkepError) -> SpecDocument:
    """`spec` is the newest revision that can be read."""
    known = salvaged(value, SpecDocument(key, "", 0, removed=False, spec=b"", history=()))
    history = readable(known.history)
    spec = known.spec if is_readable(known.spec) else next((r.spec for r in history), _unknown(key))
    why = "; ".join(map(str, error.faults)) if isinstance(error, InvalidError) else str(error)
    return replace(
        known,
        key=key,
        spec=spec,
        history=history,
        paused=None,
        fault=f"the stored spec can't be read ({why}): apply a corrected spec, or delete the {key.kind}",
    )


def _unknown(key: Key) -> bytes:
    """A spec that says no more than the name."""
    if key.kind is Kind.WORKLOAD:
        return to_json(WorkloadSpec(key.name, UNKNOWN, 0))
    return to_json(GroupSpec(key.name, Allocation(), PluginRef(UNKNOWN), PluginRef(UNKNOWN)))


def is_unknown(document: SpecDocument) -> bool:
    """Whether it is a group of which not even the plugins are known."""
    spec = spec_of(document.spec) if document.fault else None
    return isinstance(spec, GroupSpec) and spec.instance.plugin == UNKNOWN


def is_readable(spec: bytes) -> bool:
    """Whether this is the text of a spec that today's rules take."""
    try:
        spec_of(spec)
    except SkepError:
        return False
    return True


def readable(history: Sequence[Revision]) -> tuple[Revision, ...]:
    """Those revisions that can be gone back to; the others are forgotten with the next one."""
    return tuple(r for r in history if is_readable(r.spec))


def salvaged(value: bytes, nothing: D) -> D:
    """`nothing` with those fields of a broken document that can be read, each by itself."""
    try:
        body = msgspec.json.decode(value, type=_Fields).body
    except ValueError:
        return nothing
    found: dict[str, Any] = {}
    for name, kind in get_type_hints(type(nothing)).items():
        with suppress(ValueError):
            found |= {name: msgspec.json.decode(body[name], type=kind)} if name in body else {}
    return replace(nothing, **found)


def encode_record(record: Record, monotonic_s: float, wall_s: float) -> bytes:
    """The bytes that `decode_record` reads; BugError for a record that has grown beyond its limit."""
    value = _encode(_shifted(record, wall_s - monotonic_s))
    if len(value) > RECORD_BYTES_MAX:
        raise BugError(f"the record of {record.key} has {len(value)} bytes, more than {RECORD_BYTES_MAX}")
    return value


def decode_record(value: bytes, monotonic_s: float, wall_s: float, cap_s: float) -> Record:
    """`cap_s` bounds what is left of any back-off, whatever the wall clock did meanwhile."""
    return _taken_up(decode(Record, value), monotonic_s, wall_s, cap_s)


def salvaged_record(key: Key, value: bytes, monotonic_s: float, wall_s: float, cap_s: float) -> Record:
    """What can be told of a record that can't be read as a whole."""
    return _taken_up(replace(salvaged(value, Record(key)), key=key), monotonic_s, wall_s, cap_s)


def _taken_up(record: Record, monotonic_s: float, wall_s: float, cap_s: float) -> Record:
    bounded = _mapped(record, lambda f: replace(f, retry_s=min(f.retry_s, wall_s + cap_s)))
    return _shifted(bounded, monotonic_s - wall_s, now_s=monotonic_s)


def _shifted(record: Record, by_s: float, now_s: float = math.inf) -> Record:
    """Nothing failed and no progress was made later than `now_s`, whatever the wall clock did meanwhile."""
    ledger = _mapped(record, lambda f: replace(f, retry_s=f.retry_s + by_s)).ledger
    setbacks = tuple(replace(s, at_s=tuple(min(now_s, at_s + by_s) for at_s in s.at_s)) for s in ledger.setbacks)
    progress = ledger.progress
    if progress is not None:
        progress = replace(progress, since_s=min(now_s, progress.since_s + by_s))
    return replace(record, ledger=replace(ledger, setbacks=setbacks, progress=progress))


def _mapped(record: Record, change: Callable[[Failure], Failure]) -> Record:
    failures = tuple(change(f) for f in record.ledger.failures)
    return replace(record, ledger=replace(record.ledger, failures=failures))


def _encode(document: Any) -> bytes:
    body = msgspec.Raw(msgspec.json.encode(document))
    return msgspec.json.encode(_Stored(FORMAT, body))

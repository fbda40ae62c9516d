"""History: retention, diff, rollback target, pause."""

import json
import math
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise, zip_longest
from typing import Any, Literal

from skep.model.errors import InvalidError, NotFoundError, RefusedError
from skep.model.spec import Spec, WorkloadSpec
from skep.model.state import Desired, Record, Revision
from skep.model.views import FieldView, RevisionView
from skep.planner.messages import explain_field
from skep.specs.canonical import to_json
from skep.specs.fields import with_octal_modes
from skep.specs.hidden_values import hidden_text, looks_secret
from skep.store.documents import Pause, SpecDocument, is_readable, spec_of

# --- Going back: what an older revision said, with the count of today (semantics.md W48).

COMPLETE_MAX = 50
"""Generations that are remembered as complete; more than revisions are kept, unless somebody asks for that."""


def revision_to(document: SpecDocument, generation: int | None, complete: Collection[int] = ()) -> Revision:
    """The revision of this number; without one, the newest before that was complete, and says another thing than the
    spec of today, its count left out. NotFoundError where it is not kept (any more), RefusedError where it was a
    removal.

    `complete`: generations that all members followed. Of those before the first of them nobody knows.
    """
    if generation is None:
        return _last_other(document, complete)
    found = next((r for r in document.history if r.generation == generation), None)
    if found is None:
        kept = ", ".join(str(r.generation) for r in document.history)
        raise NotFoundError(f"{document.key} has no revision {generation}; it has {kept}")
    if found.removed:
        raise RefusedError(f"cannot roll back to revision {generation} of {document.key}: it is a deletion")
    if not is_readable(found.spec):
        raise RefusedError(f"revision {generation} of {document.key} can't be read; choose another from `history`")
    return found


def complete_ones(record: Record) -> Collection[int]:
    """As `revision_to` takes them; 0 where none was."""
    return record.complete or ((record.settled,) if record.observed_generation else ())


def with_complete(record: Record, generation: int) -> tuple[int, ...]:
    """Those of the record, and this one."""
    before = record.complete or ((record.settled,) if record.settled else ())
    return before if generation in before else (*before, generation)[-COMPLETE_MAX:]


def _last_other(document: SpecDocument, complete: Collection[int]) -> Revision:
    """What failed, and was undone for it, is gone back to only by its number (W47); so is the same under another count
    that came before it."""
    present, undone = spec_of(document.spec), b""
    for newer, older in pairwise(document.history):
        if older.removed or not is_readable(older.spec):
            continue
        spec = to_json(sized_like(spec_of(older.spec), present))
        if newer.automatic:
            undone = spec
        if spec == undone:
            continue
        undone = b""
        was_complete = any(older.generation <= g < newer.generation for g in complete)
        if spec != document.spec and (was_complete or older.generation < min(complete, default=math.inf)):
            return older
    raise RefusedError(
        f"{document.key} has no earlier successful release to roll back to. Choose a revision with `--to`"
    )


def same_but_for_count(one: bytes, other: bytes) -> bool:
    """Whether two specs, as canonical text, are one template: they differ in no more than the count."""
    return one == other or to_json(sized_like(spec_of(one), spec_of(other))) == other


def is_automatic(document: SpecDocument) -> bool:
    """Whether its newest generation was made by skep, to go back from one that failed (W47)."""
    return bool(document.history) and document.history[0].automatic


def failure_action(document: SpecDocument, spec: WorkloadSpec) -> Literal["", "pause", "rollback"]:
    """What becomes of a roll that fails; empty where it just goes on. What goes back is never rolled back itself."""
    action = spec.updating.failure_action
    if spec.restart.once:
        return ""
    if is_automatic(document):
        return "pause"
    return "" if action is None or action == "continue" else action


def never_again(spec: WorkloadSpec) -> WorkloadSpec:
    """The same for a Swarm that goes back: it shall not go back from that to what has failed (W47)."""
    return replace(spec, updating=replace(spec.updating, failure_action="pause"))


def told_of(desired: Desired, document: SpecDocument) -> Desired:
    """`desired` with the reason for which its generation is one that goes back, if it is."""
    return replace(desired, undone=document.history[0].why) if is_automatic(document) else desired


def sized_like(spec: Spec, present: Spec) -> Spec:
    """`spec` with the count of `present`, as Deployments go back: who scaled since then did it for a reason.

    What was counted in another way then (a group by its Size or its LogicalIDs, a workload globally) keeps its own.
    """
    if isinstance(spec, WorkloadSpec):
        alike = isinstance(present, WorkloadSpec) and spec.mode == present.mode == "replicated"
        return replace(spec, count=present.count) if alike and isinstance(present, WorkloadSpec) else spec
    if isinstance(present, WorkloadSpec):
        return spec
    alike = bool(spec.allocation.logical_ids) == bool(present.allocation.logical_ids)
    return replace(spec, allocation=present.allocation) if alike else spec


# --- Which revisions are kept: so many templates, however often the count was changed in between (semantics.md W48).


def kept(history: Sequence[Revision], most: int, needed: Collection[int]) -> tuple[Revision, ...]:
    """Of `history`, newest first, what stays: at most 2 × `most` and those that are `needed`.

    The newest `most` that changed the template, as a Deployment keeps so many ReplicaSets, and as many of those that
    changed no more than the count: one is never dropped for the other. `needed` are generations whose template skep may
    have to go back to (W47, W49); where such a one was not kept, it is the template that it had.
    """
    if len(history) <= most:
        return tuple(history)
    goes_back_to = {found.generation for g in needed if (found := revision_at(history, g))}
    templates, counts, stays = most, most, []
    for revision, before in zip(history, (*history[1:], None), strict=True):
        is_template = _is_template(revision, before)
        has_place = templates > 0 and (is_template or counts > 0)
        if has_place or revision.generation in goes_back_to:
            stays.append(revision)
        templates, counts = templates - is_template, counts - (not is_template)
    return tuple(stays)


def revision_at(history: Sequence[Revision], generation: int) -> Revision | None:
    """The revision of this generation, or of the template that it had; None where neither is kept and readable.

    What is not kept while older ones are changed no more than the count.
    """
    found = next((r for r in history if r.generation <= generation), None)
    return found if found is not None and is_readable(found.spec) else None


def _is_template(revision: Revision, before: Revision | None) -> bool:
    """Whether it is another than the one `before` it in more than the count, or says what skep did."""
    if before is None or revision.removed or before.removed or revision.automatic:
        return True
    return not same_but_for_count(before.spec, revision.spec)


# --- Roll-outs that stand still (semantics.md W49): which template a paused key follows meanwhile.


def begin(
    document: SpecDocument, record: Record, who: str, when_s: float, why: str, *, automatic: bool = False
) -> Pause:
    """The pause of a key as it is now."""
    return Pause(
        who,
        when_s,
        why,
        automatic=automatic,
        begun=_spec_at(document.history, record.begun, document.spec),
        settled=_spec_at(document.history, record.settled, document.spec),
    )


def _spec_at(history: Sequence[Revision], generation: int, otherwise: bytes) -> bytes:
    found = revision_at(history, generation)
    return otherwise if found is None or found.removed else found.spec


def paused_by(document: SpecDocument) -> str:
    """Who paused its roll-outs, and why; empty where nobody did."""
    pause = document.paused
    if pause is None:
        return ""
    return f"by {pause.who}: {pause.why}" if pause.why else f"by {pause.who}"


def as_settled(document: SpecDocument) -> SpecDocument:
    """What members that are replaced follow while it is paused: the last template that all of them followed, with the
    count of today. So nothing that fails is replaced by what was being rolled out. What is a job, or was one, follows
    what it has begun: going back and on again would run twice what has completed (W54)."""
    pause = document.paused
    if pause is None:
        return document
    return _with(document, pause.begun if is_job(pause.begun) or is_job(pause.settled) else pause.settled)


def settled_spec(document: SpecDocument, record: Record) -> bytes | None:
    """The newest spec that all members followed, with today's count; None where the history has forgotten it, or it was
    a job: nobody is served by that, and what has completed is not run twice unasked (W54)."""
    found = revision_at(document.history, record.settled)
    if found is None or found.removed or is_job(found.spec):
        return None
    return to_json(sized_like(spec_of(found.spec), spec_of(document.spec)))


def is_job(template: bytes) -> bool:
    """Whether what this spec makes is to end by itself, once."""
    spec = spec_of(template)
    return isinstance(spec, WorkloadSpec) and spec.restart.once


def as_begun(document: SpecDocument) -> SpecDocument:
    """What a service that is changed in place follows while it is paused: the last template that it was given, with the
    count of today. The Swarm carries to its end what it has begun: it can't be told to stand still."""
    return _with(document, document.paused.begun) if document.paused else document


def _with(document: SpecDocument, template: bytes) -> SpecDocument:
    if document.removed:
        return document
    return replace(document, spec=to_json(sized_like(spec_of(template), spec_of(document.spec))))


def standing_still(desired: Desired, document: SpecDocument, followed: SpecDocument, *, waits: bool = False) -> Desired:
    """`desired` was made of `followed`, and `document` is what is asked for. `waits`: so does another image."""
    pause, desired = document.paused, told_of(desired, document)
    if pause is None or document.removed:
        return desired
    withheld = waits or followed.spec != document.spec
    return replace(desired, paused=paused_by(document), withheld=withheld, given_up=pause.automatic)


# --- What a spec says other than another: each field with its old and new value, of secrets the name alone.

_NOTHING = object()

_PLUGIN = re.compile(r"Properties\.(Instance|Flavor)\.Properties\b")
"""What only a plugin understands."""

_FREE = re.compile(r"(Args|Command|Labels|HealthCheck)\b")
"""Fields of a workload in which people may write a secret."""


def changes(before: bytes, after: bytes, *, hidden: bool = False) -> tuple[str, ...]:
    """The same in words: `Image web:1 -> web:2`."""
    return tuple(explain_field(field) for field in fields(before, after, hidden=hidden))


def fields(before: bytes, after: bytes, *, hidden: bool = False) -> tuple[FieldView, ...]:
    """In the order of the newer spec, then what is in the older one alone. hidden: for viewers, who read no Properties
    of plugins."""
    try:
        one, other = spec_of(before), spec_of(after)
    except InvalidError:  # a stored one that can't be read
        return ()
    old, new = (json.loads(with_octal_modes(to_json(spec).decode())) for spec in (one, other))
    found = tuple(_differences(old, new, "", hidden))
    if found or not (isinstance(one, WorkloadSpec) and isinstance(other, WorkloadSpec)) or one.env == other.env:
        return found
    return (FieldView("Env", "changed", secret=True),)


def _differences(before: Any, after: Any, path: str, hidden: bool) -> Iterator[FieldView]:
    if _is_same(before, after):
        return
    if _is_object(before) and _is_object(after):
        old, new = ({} if value is _NOTHING else value for value in (before, after))
        for name in dict.fromkeys((*new, *old)):
            inner = f"{path}.{name}" if path else name
            yield from _differences(old.get(name, _NOTHING), new.get(name, _NOTHING), inner, hidden)
        return
    change = "added" if before is _NOTHING else "removed" if after is _NOTHING else "changed"
    old, new = _text(before), _text(after)
    if old == new and change == "changed":  # a number that was text, or the other way round
        old, new = (json.dumps(value) for value in (before, after))
    if _is_secret(path, old, new) or (hidden and _PLUGIN.match(path)):
        yield FieldView(path, change, secret=True)
    else:
        yield FieldView(path, change, old, new)


def _is_same(before: Any, after: Any) -> bool:
    """As JSON, where 1 is not true."""
    if before is _NOTHING or after is _NOTHING:
        return before is after
    return json.dumps(before, sort_keys=True) == json.dumps(after, sort_keys=True)


def _is_object(value: Any) -> bool:
    return isinstance(value, Mapping) or value is _NOTHING


def _text(value: Any) -> str:
    if value is _NOTHING:
        return ""
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def _is_secret(path: str, *texts: str) -> bool:
    if path.startswith("Env."):
        return True
    if not (_PLUGIN.match(path) or _FREE.match(path)):
        return False
    return looks_secret(path, *texts)


# --- The revisions of a key for people: who made them, when and why, and what each of them changed.


def shown_spec(spec: bytes, hide: Callable[[str], str] | None) -> str:
    """The canonical text, with hidden values where `hide` is given; an empty object then for a stored one that can't be
    read."""
    try:
        read = spec_of(spec)
    except InvalidError:
        return "{}" if hide else spec.decode(errors="replace")
    return with_octal_modes(hidden_text(read, hide) if hide else to_json(read).decode())


def history_view(document: SpecDocument, hide: Callable[[str], str] | None = None) -> tuple[RevisionView, ...]:
    """The revisions that are kept, newest first (semantics.md W48). `hide`: the keyed hash of hidden values; None for
    users who may read all."""
    return tuple(
        RevisionView(
            r.generation,
            r.who,
            r.when_s,
            r.removed,
            shown_spec(r.spec, hide),
            r.why,
            _changed(b, r, hidden=hide is not None),
            r.automatic,
        )
        for r, b in zip_longest(document.history, document.history[1:])
    )


def _changed(before: Revision | None, revision: Revision, *, hidden: bool) -> tuple[str, ...]:
    if revision.removed or before is None or before.removed:
        return ()
    return changes(before.spec, revision.spec, hidden=hidden)

"""The revisions of a key for people: who made them, when and why, and what each of them changed."""

from collections.abc import Callable
from itertools import zip_longest

from skep.control.differences import changes
from skep.control.documents import SpecDocument, spec_of
from skep.model.errors import InvalidError
from skep.model.state import Revision
from skep.model.view import RevisionView
from skep.specs.canonical import to_json
from skep.specs.hiding import hidden_text
from skep.specs.modes import with_octal_modes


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

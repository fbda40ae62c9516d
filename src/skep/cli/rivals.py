"""Whether another change took the place of what a command waits for, and whose it was."""

from __future__ import annotations

from itertools import takewhile
from typing import TYPE_CHECKING

from skep.cli.exchange import quoted
from skep.cli.failures import BrokenOff, NoServer, Refusal
from skep.cli.json_text import read_json
from skep.cli.output import moment, plain

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from typing import Any

    from skep.cli.client import Client
    from skep.cli.state import View

    Revision = Mapping[str, Any]


class Rivals:
    """Reads the history of a key once for each newer generation."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._known: dict[str, tuple[int, str]] = {}

    def of(self, view: View, generation: int, *, count: bool, gone: bool) -> str:
        """As `rival`; nothing while no server answers."""
        key, newest = view["key"], view["generation"]
        if newest <= generation:
            return ""
        if self._known.get(key, (0, ""))[0] != newest:
            try:
                history = self._client.get(f"/v1/{view['kind']}s/{quoted(view['name'])}/history")
            except (Refusal, NoServer, BrokenOff):  # gone by now, or the server is: the next look tells
                return ""
            self._known[key] = newest, rival(history, generation, count=count, gone=gone)
        return self._known[key][1]


def rival(history: Sequence[Revision], generation: int, *, count: bool = False, gone: bool = False) -> str:
    """Which newer generation took the place of this one, who made it, when and why; empty where none did.

    history: newest first. count: only the number of members was asked for. gone: the key was to be removed. The same
    spec once more replaces nothing. Another count replaces an apply, but for a release that left the count alone and
    still has replicas. A rollback by skep itself is reported elsewhere.
    """
    newer = [revision for revision in history if revision["generation"] > generation]
    if not newer or newer[0]["automatic"]:
        return ""
    # Of a generation that is not kept, the one before it has the template (semantics.md W48).
    own = next((revision for revision in history if revision["generation"] <= generation), None)
    if own is not None and not gone and _result(newer[0], False) == _result(own, False):
        count = count or not _is_release(history, own) or not any(_asked(newer[0], True).values())
    wanted = (gone, None if gone or own is None else _asked(own, count))
    if _result(newer[0], count) == wanted:
        return ""
    *_, found = takewhile(lambda revision: _result(revision, count) == _result(newer[0], count), newer)
    what = "removed" if found["removed"] else "applied again" if gone else "replaced"
    why = f": {plain(found['why'])}" if found["why"] else ""
    return f"{what} by generation {found['generation']} of {found['who']}, {moment(found['whenSeconds'])}{why}"


def _is_release(history: Sequence[Revision], own: Revision) -> bool:
    """Whether the revision kept the count of the one before it. Assumed where that one is forgotten."""
    before = next((revision for revision in history if revision["generation"] < own["generation"]), None)
    return bool(own["generation"] > 1) if before is None else _result(before, True) == _result(own, True)


def _result(revision: Revision, count: bool) -> tuple[bool, object]:
    return revision["removed"], None if revision["removed"] else _asked(revision, count)


def _asked(revision: Revision, count: bool) -> Mapping[str, object]:
    """The number of members that it asks for, or all else of it."""
    spec = read_json(revision["spec"].encode())
    place = spec if "Name" in spec else spec["Properties"]["Allocation"]
    counts = {name: place.pop(name) for name in ("Count", "Size", "LogicalIDs") if name in place}
    return counts if count else spec

"""Reads an object's history for a wait: the change that has superseded the awaited one, and the time of a release."""

import json
from collections.abc import Mapping, Sequence
from itertools import pairwise, takewhile
from typing import TypedDict, cast

from skep.cli.connection.api_requests import quoted
from skep.cli.connection.client import Client
from skep.cli.responses import KeyView, RevisionView
from skep.cli.terminal.errors import (
    CommandError,
    ConnectionLostError,
    NoServerError,
    ServerRefusalError,
    StaleAnswerError,
)
from skep.cli.terminal.output import moment, plain
from skep.cli.waits.failed_release import HISTORY_TIMEOUT_S


class _GroupSpec(TypedDict):
    """The part of a group's spec that holds its count."""

    Properties: dict[str, dict[str, object]]


class CompetingChanges:
    """Finds the changes that supersede an awaited one. Reads a key's history once for each newer generation."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._known: dict[str, tuple[int, str]] = {}

    def of(self, view: KeyView, generation: int, *, count: bool, gone: bool) -> str:
        """Call `describe_superseding` with the object's history. Empty while the server is unreachable."""
        key = view["key"]
        newest = view["generation"]
        if newest <= generation:
            return ""
        if self._known.get(key, (0, ""))[0] != newest:
            try:
                history = self._client.get(
                    f"/v1/{view['kind']}s/{quoted(view['name'])}/history", returns=list[RevisionView]
                )
            except (ServerRefusalError, NoServerError, ConnectionLostError, StaleAnswerError):
                return ""  # the next poll shows what is gone
            self._known[key] = newest, describe_superseding(history, generation, count=count, gone=gone)
        return self._known[key][1]


def describe_superseding(
    history: Sequence[RevisionView], generation: int, *, count: bool = False, gone: bool = False
) -> str:
    """Describe the revision that superseded `generation`, or return an empty string.

    history: newest first. count: the command only scaled. gone: the command deleted the object. An identical spec
    supersedes nothing. A new count supersedes an apply, unless that apply kept the count and the new count is above
    zero. Automatic rollbacks are reported elsewhere.
    """
    newer = [revision for revision in history if revision["generation"] > generation]
    if not newer or newer[0]["automatic"]:
        return ""
    # If the generation was pruned, the previous revision has the same template (semantics.md W48).
    own = next((revision for revision in history if revision["generation"] <= generation), None)
    if own is not None and not gone and _result(newer[0], count=False) == _result(own, count=False):
        # Only the counts differ, so decide whether they matter to this command.
        count = count or not _is_release(history, own) or not any(_asked(newer[0], count=True).values())
    wanted = (gone, None if gone or own is None else _asked(own, count))
    if _result(newer[0], count) == wanted:
        return ""
    # Name the revision that brought the present state, not a later one that repeats it.
    *_, found = takewhile(lambda revision: _result(revision, count) == _result(newer[0], count), newer)
    if found["removed"]:
        what = "removed"
    elif gone:
        what = "applied again"
    else:
        what = "replaced"
    why = f": {plain(found['why'])}" if found["why"] else ""
    return f"{what} by generation {found['generation']} from {found['who']}, {moment(found['whenSeconds'])}{why}"


def _is_release(history: Sequence[RevisionView], own: RevisionView) -> bool:
    """Whether the revision kept the previous count. Assumed true if the previous revision was pruned."""
    before = next((revision for revision in history if revision["generation"] < own["generation"]), None)
    if before is None:
        return own["generation"] > 1
    return _result(before, count=True) == _result(own, count=True)


def _result(revision: RevisionView, count: bool) -> tuple[bool, object]:
    """What a revision leaves, for comparisons: whether it removes the object, and else its `_asked` fields."""
    return revision["removed"], None if revision["removed"] else _asked(revision, count)


def _asked(revision: RevisionView, count: bool) -> Mapping[str, object]:
    """The revision's count fields if `count`, otherwise the rest of its spec."""
    spec: dict[str, object] = json.loads(revision["spec"])
    place = spec if "Name" in spec else cast("_GroupSpec", spec)["Properties"]["Allocation"]
    counts: dict[str, object] = {name: place.pop(name) for name in ("Count", "Size", "LogicalIDs") if name in place}
    return counts if count else spec


def released_s(client: Client, key: str, generation: float) -> float | None:
    """The time of the last revision up to `generation` that did more than scale. None if it cannot be read."""
    kind, _, name = key.partition("/")
    try:
        history = client.get(f"/v1/{kind}s/{quoted(name)}/history", HISTORY_TIMEOUT_S, returns=list[RevisionView])
    except CommandError:
        return None
    kept = [revision for revision in history if revision["generation"] <= generation]
    releases = (
        own
        for own, before in pairwise(kept)
        if _is_release(kept, own) or _result(own, count=False) != _result(before, count=False)
    )
    return float(next(releases, kept[-1])["whenSeconds"]) if kept else None

"""Serialises lists of views, and caches the JSON of each view while the view stays the same object."""

import asyncio
import json
from collections.abc import Callable, Iterable, Sequence
from itertools import compress

from skep.api.schemas import response_schema
from skep.model.spec import Kind
from skep.model.views.views import KeyView, ListedViews

SERIALISED_AT_ONCE = 50
"""Views that are serialised before yielding to the event loop: a few milliseconds of work."""

_AGE = b',"observedAgeSeconds":'


class ViewTextCache:
    """Caches the result of `make` per view. Each call evicts the views that it did not include."""

    def __init__(self, make: Callable[[KeyView], bytes]) -> None:
        self._make = make
        # By `id(view)`. An entry holds its view, so that no other object can get the same ID.
        self._known: dict[int, tuple[KeyView, bytes]] = {}

    async def of(self, views: Iterable[KeyView]) -> list[bytes]:
        """The text of each view, in order."""
        before = self._known
        now = {}
        made = 0
        for view in views:
            known = before.get(id(view))
            if known is None:
                known = (view, self._make(view))
                made += 1
                if made % SERIALISED_AT_ONCE == 0:
                    await asyncio.sleep(0)
            now[id(view)] = known
        self._known = now
        return [text for _, text in now.values()]


class Listing:
    """The lists of groups or workloads, for the routes that show all of them."""

    def __init__(self) -> None:
        self._workloads = ViewTextCache(_unclosed_json)

    async def parts(self, kind: Kind, listed: ListedViews) -> list[bytes]:
        """A JSON array in pieces, for the caller to join once: 10,000 workloads take 3 MB. Only workloads are cached,
        because groups are few and their views always change."""
        is_cached = kind is Kind.WORKLOAD
        texts = await self._workloads.of(listed.views) if is_cached else list(map(_unclosed_json, listed.views))
        # The opening bracket, and then two parts for each view: its text, and its age with the closing brace.
        parts = [b"["] * (2 * len(texts) + 1)
        parts[1::2] = texts
        parts[2::2] = [b"%.3f}," % age_s for age_s in listed.ages_s]
        parts[-1] = parts[-1].removesuffix(b",") + b"]"
        return parts


def only(kind: Kind, listed: ListedViews) -> ListedViews:
    """Filter a list by kind."""
    chosen = [view.kind == kind for view in listed.views]
    return ListedViews(list(compress(listed.views, chosen)), list(compress(listed.ages_s, chosen)))


def _unclosed_json(view: KeyView) -> bytes:
    """An unfinished JSON object. The caller appends the age of the observation and the closing brace."""
    shown = response_schema(KeyView).model_validate(view).model_dump_json(by_alias=True, exclude={"observed_age_s"})
    return shown.encode().removesuffix(b"}") + _AGE


def reference_text(view: KeyView) -> bytes:
    """A workload in the state manager's indented format. `json.dumps` indents several times slower (semantics.md
    W53)."""
    name, image = [json.dumps(text, ensure_ascii=False) for text in (view.name, view.image)]
    counts = f'"DesiredCount": {view.desired},\n    "CurrentCount": {view.current}'
    return f'  {{\n    "Name": {name},\n    "Image": {image},\n    {counts}\n  }}'.encode()


def reference_body(texts: Sequence[bytes]) -> bytes:
    """The texts as the array that `json.dumps` with an indent of two would make."""
    return b"[\n%b\n]\n" % b",\n".join(texts) if texts else b"[]\n"

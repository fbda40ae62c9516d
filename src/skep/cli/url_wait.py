"""The last part of a wait: once all rollouts are over, the URLs of their services must answer."""

import math
import time
from collections.abc import Iterable, Mapping
from urllib.parse import urlencode

from skep.cli.client import Client
from skep.cli.output import plain
from skep.cli.tables import View, url_text
from skep.model.durations import duration_text
from skep.model.urls import ANSWER_S


class UrlWait:
    """Tracks which URLs of the awaited objects have yet to answer, and for how long.

    `pending` has the views of the URLs that the last `probe` has not seen answer, by the awaited key.

    `unprobed` has a warning for each URL of a paused site.
    """

    def __init__(self, client: Client) -> None:
        self._client = client
        self._since_s = math.inf
        self.pending: dict[str, list[View]] = {}
        self.unprobed: list[str] = []

    def probe(self, keys: Iterable[str], views: Mapping[str, View]) -> None:
        """Have the leader probe the URLs of these objects. Without any, the limit starts anew."""
        urls = {key: _urls(views[key], views) for key in keys}
        query = urlencode([("service", url["service"]) for own in urls.values() for url in own])
        found = {url["service"]: url for url in (self._client.get(f"/v1/urls?{query}") if query else ())}
        self._since_s = min(self._since_s, time.monotonic()) if query else math.inf
        self.pending = {}
        self.unprobed = []
        for key, own in urls.items():
            for url in (found.get(url["service"], {**url, "state": "unknown"}) for url in own):
                if url["state"] == "paused":
                    self.unprobed.append(f"{url_text(url)}, because it may lead to the old site")
                elif not (url["state"] == "answering" and url["confirmed"]):
                    self.pending.setdefault(key, []).append(url)

    @property
    def is_late(self) -> bool:
        return time.monotonic() - self._since_s >= ANSWER_S

    def progress(self, key: str) -> str:
        return "; ".join(map(_text, self.pending[key])) + f" (for up to {duration_text(ANSWER_S)})"

    def failure(self) -> str:
        lines = []
        for key, urls in self.pending.items():
            lines.append(f"{key} is rolled out, but after {duration_text(ANSWER_S)}:")
            lines += [plain(f"{url['service']}: {_text(url)}. {url['advice']}").rstrip() for url in urls]
        return "\n".join([*lines, f"Nothing was rolled back. To wait again, run `skep wait {' '.join(self.pending)}`."])


def _urls(view: View, views: Mapping[str, View]) -> list[View]:
    """The URLs of the object's workloads that should run. An older server reports none."""
    names = [member["id"] for member in view["members"] if member["life"] != "orphaned"]
    workloads = [views.get(f"workload/{name}", {}) for name in names] if view["kind"] == "stack" else [view]
    with_url = (workload for workload in workloads if workload.get("url"))
    return [workload["url"] for workload in with_url if workload["desired"] and not _is_held(workload)]


def _is_held(workload: View) -> bool:
    """Whether the workload's rollout is paused before its end.

    Scaling is complete while a rollout is paused, but the proxy may never get that rollout's labels.
    """
    return bool(workload["paused"] and not workload["converged"])


def _text(url: View) -> str:
    if url["state"] == "answering":
        return plain(f"checking that {url['url']} still answers once the proxy has read the labels")
    return url_text(url)

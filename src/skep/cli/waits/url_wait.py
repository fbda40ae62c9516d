"""The last part of a wait: once all rollouts are over, the URLs of their services must answer.

The server has judged a release by its domains before it calls the stack ready, so a release awaits only `url`s.
"""

import math
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from urllib.parse import urlencode

from skep.cli.connection.client import Client
from skep.cli.responses import DomainView, KeyView, UrlView
from skep.cli.terminal.output import plain
from skep.cli.views.domain_lines import domains_of
from skep.cli.views.tables import url_text
from skep.model.domains.urls import ANSWER_S
from skep.model.formats.durations import duration_text

CERTIFICATE_S = 60.0
"""The longest wait for certificates that the proxies are ordering."""
CERTIFICATE_POLL_S = 2.0


class UrlWait:
    """Tracks which URLs of the awaited objects have yet to answer, and for how long.

    `pending` has the views of the URLs that the last `probe` has not seen answer, by the awaited key.

    `unprobed` has a warning for each URL of a paused site, and `unseen` for each other domain that is in doubt.
    `releases` are the keys of the stacks that the command has deployed.
    """

    def __init__(self, client: Client, releases: Collection[str] = ()) -> None:
        self._client = client
        self._releases = releases
        self._since_s = math.inf
        self.pending: dict[str, list[UrlView]] = {}
        self.unprobed: list[str] = []
        self.unseen: list[str] = []

    def probe(self, keys: Iterable[str], views: Mapping[str, KeyView]) -> None:
        """Have the leader probe the URLs of these objects. Without any, the limit starts anew."""
        urls = {key: _urls(views[key], views) for key in keys}
        released = (url for key in self._releases for url in urls.get(key, ()))
        found = {url["service"]: url for url in released if _has_passed_trial(url)}
        services = (url["service"] for own in urls.values() for url in own)
        asked = [service for service in services if service not in found]
        found |= _probed(self._client, asked)
        self._since_s = min(self._since_s, time.monotonic()) if asked else math.inf
        self.pending = {}
        self.unprobed = []
        self.unseen = []
        for key, own in urls.items():
            for url in (found.get(url["service"], _unknown(url)) for url in own):
                if url["state"] == "paused":
                    self.unprobed.append(f"{url_text(url)}, because it may lead to the old site")
                elif _is_awaited(url, is_release=key in self._releases):
                    self.pending.setdefault(key, []).append(url)
                else:
                    self.unseen += _unseen(url)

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


def with_new_probes(client: Client, workloads: Iterable[KeyView]) -> list[KeyView]:
    """The views of those workloads that have a domain or URL, with the results of new probes."""
    views = [view for view in workloads if view.get("url")]
    found = _probed(client, [view["name"] for view in views])
    return [{**view, "url": found[view["name"]]} for view in views if view["name"] in found]


def _probed(client: Client, services: Sequence[str]) -> dict[str, UrlView]:
    """Have the leader probe these services. Returns their URLs, by service."""
    if not services:
        return {}
    query = urlencode([("service", service) for service in services])
    return {url["service"]: url for url in client.get(f"/v1/urls?{query}", returns=list[UrlView])}


def after_certificate_orders(client: Client, views: list[KeyView], say: Callable[[str], None]) -> list[KeyView]:
    """Probe these workloads again while a proxy is ordering a certificate for one. Returns their last views."""
    deadline_s = time.monotonic() + CERTIFICATE_S
    while (names := _awaiting_certificates(views)) and time.monotonic() < deadline_s:
        say(plain(f"waiting for the certificates of {', '.join(names)} (for up to {duration_text(CERTIFICATE_S)})"))
        time.sleep(CERTIFICATE_POLL_S)
        views = with_new_probes(client, views)
    return views


def _awaiting_certificates(views: Iterable[KeyView]) -> list[str]:
    """The names that will answer once they have a certificate. Those of a service without a ready replica will not."""
    urls = (url for view in views if view["ready"] and (url := view["url"]))
    domains = (domain for url in urls for domain in url.get("domains", ()))
    return [domain["name"] for domain in domains if domain.get("awaitsCertificate")]


def _unknown(url: UrlView) -> UrlView:
    """The view of a URL that the leader has not probed."""
    domains: list[DomainView] = [{**domain, "state": "unknown", "isServed": False} for domain in url.get("domains", ())]
    return {**url, "state": "unknown", "domains": domains}


def _has_passed_trial(url: UrlView) -> bool:
    """Whether the server's own probes at the end of a release leave nothing to ask or to warn about."""
    domains = url.get("domains", ())
    return bool(domains) and all(domain.get("isRouted") for domain in domains) and not _unseen(url)


def _is_awaited(url: UrlView, *, is_release: bool) -> bool:
    """Whether a service's probe holds the wait up. A domain that is new may lack its DNS record, and never does."""
    domains = url.get("domains", ())
    routed = [domain for domain in domains if domain.get("isRouted")]
    if not routed:
        return not (url["state"] == "answering" and url["confirmed"])
    if any(domain["state"] != "answering" for domain in domains if domain not in routed):
        return True
    return not is_release and not all(domain["isServed"] or domain["isNew"] for domain in routed)


def _unseen(url: UrlView) -> list[str]:
    """A warning for each domain of the service that has not answered, or has done so only through a proxy."""
    warnings = []
    for domain in domains_of(url):
        if domain.state != "answering" or (domain.proxies and domain.through_dns != "answering"):
            warnings.append(plain(f"{domain.name} {domain.result}. {domain.advice}").rstrip())
    return warnings


def _urls(view: KeyView, views: Mapping[str, KeyView]) -> list[UrlView]:
    """The URLs of the object's workloads that should run."""
    names = [member["id"] for member in view["members"] if member["life"] != "orphaned"]
    workloads = [views.get(f"workload/{name}") for name in names] if view["kind"] == "stack" else [view]
    running = (workload for workload in workloads if workload and workload["desired"] and not _is_held(workload))
    return [url for workload in running if (url := workload.get("url"))]


def _is_held(workload: KeyView) -> bool:
    """Whether the workload's rollout is paused before its end.

    Scaling is complete while a rollout is paused, but the proxy may never get that rollout's labels.
    """
    return bool(workload["paused"] and not workload["converged"])


def _text(url: UrlView) -> str:
    if url["state"] == "answering":
        return plain(f"checking that {url['url']} still answers once the proxy has read the labels")
    return url_text(url)

"""Reads Traefik's counters of requests, and finds their growth.

Only the routers' counters are used: those of services count each retry.
"""

import operator
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import astuple, dataclass, replace
from http import HTTPStatus

from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

from skep.model.domains.held_requests import hold_router
from skep.model.domains.proxy_settings import METRICS_ADDRESS
from skep.model.domains.requests import SLOW_S
from skep.model.domains.routers import login_routers
from skep.model.json import JsonObject, list_at

COUNTERS_COMMAND = ("wget", "-q", "-Y", "off", "-O", "-", f"http://{METRICS_ADDRESS}/metrics")
"""`-Y off` ignores the container's `http_proxy`, because BusyBox does not know `no_proxy`."""

_REQUESTS = "traefik_router_requests_total"
_REQUEST_BYTES = "traefik_router_requests_bytes_total"
_DURATIONS = "traefik_router_request_duration_seconds_bucket"
_RELOADS = re.compile(r"^traefik_config_reloads_total (\S+)$", re.M)

_WRITES = ("POST", "PUT", "PATCH", "DELETE")
_WRITE_LABEL = re.compile(f'method="({"|".join(_WRITES)})"')

_GIVEN_UP = (499, 0)
"""The codes of a request whose sender left before its response began. It is 0 if that was between two retries."""

_SETTING = re.compile(r"(--|traefik_)metrics[._]prometheus[._]addrouterslabels(=(true|t|1))?", re.I)


@dataclass(frozen=True, slots=True)
class Counts:
    """Numbers of requests. Each request is in one of the first five, and the others describe parts of those.

    ignored: those with a status from 400 to 499, or without any. For gRPC, Traefik gives a code below 100 instead.
    abandoned: the ignored writes whose senders gave up after more than `SLOW_S`.
    given_up_bytes: the size of all writes whose senders gave up, however soon.
    slow_writes: the good writes that took more than `SLOW_S`.
    over_cap: the ignored requests that got 429. `of_domain` keeps only those of a hold.
    """

    good_reads: int = 0
    failed_reads: int = 0
    good_writes: int = 0
    failed_writes: int = 0
    ignored: int = 0
    abandoned: int = 0
    given_up_bytes: int = 0
    slow_writes: int = 0
    over_cap: int = 0

    @classmethod
    def of(cls, method: str, status: int, count: int = 1) -> "Counts":
        if status == HTTPStatus.TOO_MANY_REQUESTS:
            return cls(ignored=count, over_cap=count)
        if status < 100 or 400 <= status < 500:
            return cls(ignored=count)
        if method in _WRITES:
            return cls(failed_writes=count) if status >= 500 else cls(good_writes=count)
        return cls(failed_reads=count) if status >= 500 else cls(good_reads=count)

    @property
    def failed(self) -> int:
        return self.failed_reads + self.failed_writes + self.abandoned + self.over_cap

    @property
    def total(self) -> int:
        return self.good_reads + self.failed_reads + self.good_writes + self.failed_writes + self.ignored

    def __add__(self, other: "Counts") -> "Counts":
        return Counts(*map(operator.add, astuple(self), astuple(other)))

    def without(self, other: "Counts") -> "Counts":
        """The difference, down to zero."""
        return Counts(*(max(0, rest) for rest in map(operator.sub, astuple(self), astuple(other))))


NO_REQUESTS = Counts()

Counters = Mapping[str, Counts]
"""The requests through one proxy, by the name of the router, without its provider."""


def counts_requests(spec: JsonObject) -> bool:
    """Whether the flags or variables in a proxy's service spec turn the routers' counters on."""
    parts = (list_at(spec, "TaskTemplate", "ContainerSpec", key) for key in ("Command", "Args", "Env"))
    return any(_SETTING.fullmatch(word) for part in parts for text in part for word in str(text).split())


def parse_counters(text: str) -> Counters | None:
    """The counters in the output of COUNTERS_COMMAND, or None unless it has Traefik's metrics."""
    own = [line for line in text.split("\n") if line.startswith("traefik_")]
    counters: dict[str, Counts] = {}
    try:
        for router, counts in (*_requests(own), *_slow_writes(own), *_given_up_bytes(own)):
            name = router.partition("@")[0]
            counters[name] = counters.get(name, NO_REQUESTS) + counts
    except (ValueError, LookupError, OverflowError):
        return None
    return counters if own else None


def _samples(metric: str, lines: Iterable[str]) -> Iterator[Sample]:
    """The samples of one metric. The other lines are not parsed, because they are ten times as many."""
    text = "\n".join(line for line in lines if line.startswith(metric))
    return (sample for family in text_string_to_metric_families(text) for sample in family.samples)


def _samples_of_writes(metric: str, lines: Iterable[str]) -> Iterator[Sample]:
    """The samples of plain writes. It is usual to cancel a stream of events or a call of gRPC."""
    samples = _samples(metric, filter(_WRITE_LABEL.search, lines))
    return (sample for sample in samples if sample.labels.get("protocol", "http") == "http")


def _requests(lines: Iterable[str]) -> Iterator[tuple[str, Counts]]:
    for sample in _samples(_REQUESTS, lines):
        labels = sample.labels
        yield labels["router"], Counts.of(labels["method"], int(labels["code"]), int(sample.value))


def _slow_writes(lines: Iterable[str]) -> Iterator[tuple[str, Counts]]:
    """The writes that took more than `SLOW_S`. If a proxy has other buckets, the next larger one is the limit.

    Each bucket counts all requests up to its limit, and the last one has no limit.
    """
    buckets: dict[tuple[str, str, int], list[int]] = {}
    for sample in _samples_of_writes(_DURATIONS, lines):
        labels = sample.labels
        if float(labels["le"]) >= SLOW_S:
            buckets.setdefault((labels["router"], labels["method"], int(labels["code"])), []).append(int(sample.value))
    for (router, method, status), counts in buckets.items():
        slow = max(counts) - min(counts)
        if status in _GIVEN_UP:
            yield router, Counts(abandoned=slow)
        elif Counts.of(method, status).good_writes:
            yield router, Counts(slow_writes=slow)


def _given_up_bytes(lines: Iterable[str]) -> Iterator[tuple[str, Counts]]:
    for sample in _samples_of_writes(_REQUEST_BYTES, lines):
        if int(sample.labels["code"]) in _GIVEN_UP:
            yield sample.labels["router"], Counts(given_up_bytes=int(sample.value))


def reloads_in(text: str) -> str:
    """A text that changes whenever the proxy's routes do, from the output of COUNTERS_COMMAND."""
    found = _RELOADS.search(text)
    return found[1] if found else ""


def growth(before: Counters, now: Counters) -> Counters:
    """The requests between two readings of a proxy."""
    return {router: _growth(before.get(router, NO_REQUESTS), counts) for router, counts in now.items()}


def _growth(before: Counts, now: Counts) -> Counts:
    """Counters vanish with their router, so a lower one shows that all have begun again."""
    return now.without(before) if before.without(now) == NO_REQUESTS else now


def added(first: Counters, second: Counters) -> Counters:
    """The sum of two growths."""
    return {router: first.get(router, NO_REQUESTS) + second.get(router, NO_REQUESTS) for router in {*first, *second}}


def of_domain(router: str, proxies: Sequence[Counters]) -> Counts:
    """The sum for the domain with this router, with and without a hold. Outside one, 429 is the user's own limit."""
    routers = (router, *login_routers(router))
    own = sum((through(name, proxies) for name in routers), NO_REQUESTS)
    return sum((through(hold_router(name), proxies) for name in routers), replace(own, over_cap=0))


def through(router: str, proxies: Iterable[Counters]) -> Counts:
    """The sum for one router. Traefik puts an entry point's name before that of a router that has several."""
    named = (pair for counters in proxies for pair in counters.items())
    return sum((counts for name, counts in named if f"-{name}".endswith(f"-{router}")), NO_REQUESTS)

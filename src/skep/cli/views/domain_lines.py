"""The lines that name each domain and say whether it answers. They begin `skep status` and end `skep install`."""

import math
import time
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from operator import itemgetter
from typing import cast

from skep.cli.responses import (
    DomainHistoryView,
    DomainView,
    KeyView,
    Outage,
    ProxyView,
    ServiceSummary,
    StackServiceView,
    UrlView,
    Wait,
)
from skep.cli.terminal.output import INDENT, display_width, moment, plain
from skep.model.formats.durations import age_limit_text, age_text

RESULTS = {
    "failing": "does not answer",
    "halted": "is down during a backup, restore or move",
    "stopped": "is down while a service is stopped",
    "held": "is holding requests during a release",
    "paused": "is not probed while the site is paused",
    "unknown": "is not checked yet",
    "answering": "answers",
}
"""The words for each state of a domain or URL. Worst first. `held` stands for `failing` with `isHeld`."""

DOWN = ("failing", "halted", "stopped")
"""The states in which visitors get no answer."""

UNDECIDED = {"held": "holding requests", "paused": "not probed", "unknown": "not checked yet"}
"""The short words for the states in which a domain is neither up nor down. A new leader has checked none."""

DAY_S = 86_400.0

OUTAGE_NAMES_MAX = 3
"""The most domains that one line names. The others are counted."""

SAME_OUTAGE_S = 45.0
"""Two outages that begin and end this close together are the same one. Services are probed at different moments."""


@dataclass(frozen=True, slots=True)
class Domain:
    """A domain of the workload `service`, or the host of its `url`. The fields are those of `DomainView`."""

    name: str
    service: str
    url: str
    state: str
    detail: str = ""
    cause: str = ""
    advice: str = ""
    proxies: tuple[ProxyView, ...] = ()
    through_dns: str = "unknown"
    is_routed: bool = False

    @property
    def working(self) -> list[ProxyView]:
        """The proxies through which the domain answers."""
        return [proxy for proxy in self.proxies if proxy["answers"]]

    @property
    def is_misdirected(self) -> bool:
        """Whether a proxy works, but DNS does not lead to it."""
        return self.through_dns == "failing" and bool(self.working)

    @property
    def is_down(self) -> bool:
        return self.state in DOWN

    @property
    def is_well(self) -> bool:
        """Whether it answers in every way that skep probes."""
        is_reached = not self.proxies or self.through_dns == "answering"
        return self.state == "answering" and is_reached and len(self.working) == len(self.proxies)

    @property
    def needs_words(self) -> bool:
        """Whether a list of only the domains in trouble has it: it is down, has a note, or answers only in part."""
        return self.is_down or any(_notes(self)) or (self.state == "answering" and not self.is_well)

    @property
    def result(self) -> str:
        """The rest of a sentence that begins with the name."""
        count = len(self.proxies)
        through = f"through {len(self.working)} of {count} {'proxy' if count == 1 else 'proxies'}"
        if self.is_misdirected:
            return f"does not answer through DNS, but {through}"
        if self.state != "answering":
            detail = self.detail if self.is_down else ""
            return ": ".join(filter(None, (RESULTS[self.state], detail)))
        if not self.proxies:
            return "answers through DNS; skep knows no proxy to ask" if self.is_routed else "answers"
        if not self.working:
            return f"answers through DNS, but {through}"
        return f"answers {through}" + ("" if self.through_dns == "answering" else ", not yet through DNS")


def domains_of(url: UrlView | None) -> list[Domain]:
    """The domains in a service's `UrlView`."""
    if not url:
        return []
    return [_domain(view, url) for view in url.get("domains") or ()] or [_host_of(url)]


def _host_of(url: UrlView) -> Domain:
    """The host of a URL that lists no domains."""
    name = _address(url["url"]).partition("/")[0]
    state = url["state"] if url["state"] in RESULTS else "unknown"
    return Domain(name, url["service"], url["url"], state, detail=url["detail"], advice=url["advice"])


def _domain(view: DomainView, url: UrlView) -> Domain:
    if view["state"] == "failing" and view.get("isHeld"):
        return Domain(view["name"], url["service"], url["url"], "held", is_routed=True)
    domain = Domain(
        name=view["name"],
        service=url["service"],
        url=url["url"],
        state=view["state"] if view["state"] in RESULTS else "unknown",
        detail=view["detail"],
        cause=view.get("cause", ""),
        advice=view["advice"],
        proxies=tuple(view.get("proxies", ())),
        through_dns=view.get("throughDns", "unknown"),
        is_routed=view.get("isRouted", False),
    )
    return replace(domain, state="failing") if domain.is_misdirected else domain


def _address(url: str) -> str:
    """A URL without its scheme and its last slash."""
    return url.partition("://")[2].removesuffix("/")


def domains(views: Iterable[KeyView | StackServiceView | ServiceSummary]) -> list[Domain]:
    """The domains of these workloads and stacks, the worst first. A shared host is shown with each URL's path."""
    return domains_at(url for view in views for url in (view.get("url"), *_urls_of_stack(view)) if url)


def domains_at(listed: Iterable[UrlView]) -> list[Domain]:
    """Like `domains`, for the URLs of services."""
    urls = {(url["service"], url["url"]): url for url in listed}  # a stack repeats those of its services
    found = [domain for url in urls.values() for domain in domains_of(url)]
    uses = Counter(domain.name for domain in found)
    named = [_with_path(domain) if uses[domain.name] > 1 else domain for domain in found]
    return sorted(named, key=lambda domain: (list(RESULTS).index(domain.state), domain.is_well, domain.name))


def _urls_of_stack(view: KeyView | StackServiceView | ServiceSummary) -> list[UrlView]:
    """The URLs of a stack's services. Any other view has none."""
    return cast("KeyView", view).get("urls", [])


def _with_path(domain: Domain) -> Domain:
    address = _address(domain.url)
    return replace(domain, name=address) if address.startswith(domain.name) else domain


def domain_lines(views: Iterable[KeyView], explained: Collection[str] = ()) -> list[str]:
    """A heading, a line for each domain of these objects, and then each cause and advice once. Empty without domains.

    `views` are objects of /v1/status. The line of a domain that answers names no service, so a script that
    searches the status for a service's name finds only the table's row. The domains of `explained` services get no
    notes, because a problem has them.
    """
    return lines_of(domains(views), explained)


def lines_of(found: Sequence[Domain], explained: Collection[str] = ()) -> list[str]:
    """Like `domain_lines`, for domains that are already listed."""
    return [f"Domains: {summary(found)}", *domain_rows(found, explained)] if found else []


def domain_rows(found: Sequence[Domain], explained: Collection[str] = ()) -> list[str]:
    """The indented lines of `domain_lines`, for these domains."""
    width = max((display_width(plain(domain.name)) for domain in found), default=0)
    rows = [_row(domain, width) for domain in found]
    return [INDENT + line for line in (*rows, *notes(found, explained))]


def summary(found: Sequence[Domain]) -> str:
    """How many of the domains are up, such as `2 of 3 up`. Those that are neither up nor down are counted apart."""
    states = Counter(domain.state for domain in found)
    if len(states) == 1 and found[0].state in UNDECIDED:
        return UNDECIDED[found[0].state]
    counts = [f"{states[state]} {words}" for state, words in UNDECIDED.items() if states[state]]
    is_any_decided = not states.keys() <= UNDECIDED.keys()
    return ", ".join([f"{states['answering']} of {len(found)} up", *counts] if is_any_decided else counts)


def all_of(count: int, noun: str) -> str:
    """Format a count of at least two as `Both nodes` or `All 3 nodes`."""
    return f"Both {noun}s" if count == 2 else f"All {count} {noun}s"


def verdict(found: Sequence[Domain]) -> str:
    """One sentence about the domains, of which there is at least one. It tells the worst state."""
    worst = found[0]
    if len(found) == 1:
        return plain(f"{worst.name} {RESULTS[worst.state]}")
    if worst.state == "answering":
        return f"{all_of(len(found), 'domain')} answer"
    if worst.state == "held":
        held = sum(domain.state == "held" for domain in found)
        return f"{held} of {len(found)} domains {'is' if held == 1 else 'are'} holding requests"
    if not worst.is_down:
        count = sum(domain.state != "answering" for domain in found)
        return f"{count} of {len(found)} domains {'is' if count == 1 else 'are'} {UNDECIDED[worst.state]}"
    down = sum(domain.is_down for domain in found)
    return f"{down} of {len(found)} domains {'does' if down == 1 else 'do'} not answer"


def outage_text(view: KeyView | StackServiceView | ServiceSummary) -> str:
    """Names the dead domains of a workload or stack that should serve them. Empty if there are none."""
    services = cast("KeyView", view)["members"] if _urls_of_stack(view) else ()
    idle = {service["id"] for service in services if not service["wanted"]}
    down = [domain for domain in domains([view]) if domain.is_down and domain.service not in idle]
    return results_text(down) if view["desired"] else ""


def results_text(found: Sequence[Domain]) -> str:
    """The domains in one line. Those with the same result share it."""
    names: dict[str, list[str]] = {}
    for domain in found:
        names.setdefault(domain.result, []).append(domain.name)
    return plain("; ".join(_sentence(own, result) for result, own in names.items()))


_PLURALS = {"answers": "answer", "does": "do", "is": "are"}
"""The verbs with which a result begins."""


def _sentence(names: Sequence[str], result: str) -> str:
    """The result of one or more domains, such as `a and b do not answer`."""
    *others, last = names
    if not others:
        return f"{last} {result}"
    verb, *rest = result.split(" ")
    return " ".join((", ".join(others), "and", last, _PLURALS[verb], *rest))


def _row(domain: Domain, width: int) -> str:
    name = plain(domain.name)
    return f"{name}{' ' * (width - display_width(name))}  {plain(domain.result)}"


def notes(found: Sequence[Domain], explained: Collection[str] = ()) -> list[str]:
    """Each cause, proxy and advice once. It stands below the names of its domains, unless all in trouble have it."""
    troubled = [domain for domain in found if domain.is_down or any(_notes(domain))]
    names: dict[tuple[str, str], list[str]] = {}
    for domain in troubled:
        if domain.is_down and domain.service in explained:
            continue
        for note in _notes(domain):
            names.setdefault(note, []).append(domain.name)
    scopes: dict[str, list[str]] = {"": []}
    for label, text in sorted(names, key=lambda note: _LABELS.index(note[0])):
        own = names[label, text]
        scope = "" if len(own) == len(troubled) else ", ".join(own)
        scopes.setdefault(scope, []).append(plain(f"{label}: {text}"))
    lines = scopes.pop("")
    for scope, texts in scopes.items():
        lines += [plain(f"For {scope}:"), *(INDENT + text for text in texts)]
    return lines


_LABELS = ("Cause", "Proxy", "DNS", "To do")


def _notes(domain: Domain) -> Iterator[tuple[str, str]]:
    """The label and the text of each note about a domain. If no proxy works, the domain's own line says enough."""
    if domain.cause:
        yield "Cause", domain.cause
    for proxy in domain.proxies if domain.working else ():
        if not proxy["answers"]:
            yield "Proxy", ": ".join(filter(None, (f"no answer through {_host(proxy)}", proxy["detail"])))
    if domain.is_misdirected and not domain.advice:  # the server's advice names the hosts too
        yield "DNS", f"leads to no working proxy. These hosts have one: {', '.join(map(_host, domain.working))}"
    if domain.advice:
        yield "To do", domain.advice


def _host(proxy: ProxyView) -> str:
    return f"{proxy['node']} ({proxy['address']})"


# --- Past outages


class SharedOutage(Outage):
    """An outage with the names of all `domains` that it has hit."""

    domains: list[str]


def outage_lines(histories: Sequence[DomainHistoryView]) -> list[str]:
    """The last outage of any domain in /v1/domains. The day's longest follows, so that a short one cannot hide it."""
    return [
        INDENT + _outage_line(label, outage, f"from {moment(outage['startSeconds'])} for {_length_text(outage)}")
        for label, outage in _notable_outages(histories).items()
    ]


def brief_outage_lines(histories: Sequence[DomainHistoryView]) -> list[str]:
    """Like `outage_lines`, without the indent, and with times to the minute."""
    lines = []
    for label, outage in _notable_outages(histories).items():
        start = _minute_text(outage["startSeconds"], histories[0]["untilSeconds"])
        when = f"{_length_text(outage)} {'since' if outage['isOngoing'] else 'at'} {start}"
        lines.append(_outage_line(label, outage, when))
    return lines


def _minute_text(at_s: float, now_s: float) -> str:
    """Format as `05:37 UTC` in local time. The date follows unless it is today's."""
    local = time.localtime(at_s)
    is_today = local[:3] == time.localtime(now_s)[:3]
    return time.strftime("%H:%M %Z" if is_today else "%H:%M %Z on %Y-%m-%d", local)


def _notable_outages(histories: Sequence[DomainHistoryView]) -> dict[str, SharedOutage]:
    """The last outage and the day's longest, by their labels."""
    last = last_outage(histories)
    if last is None:
        return {}
    notable = {"Current outage" if last["isOngoing"] else "Last outage": last}
    recent = [outage for outage in _outages(histories) if outage["endSeconds"] > histories[0]["untilSeconds"] - DAY_S]
    longest = max(recent, key=_length_s, default=last)
    if not _is_same_outage(longest, last):
        notable["Longest in 24 h"] = _with_domains(longest, histories)
    return notable


def last_outage(histories: Sequence[DomainHistoryView]) -> SharedOutage | None:
    """The newest outage in /v1/domains, with the names of its `domains`. An ongoing one comes before all others."""
    last = max(_outages(histories), key=itemgetter("isOngoing", "startSeconds"), default=None)
    return _with_domains(last, histories) if last else None


def _outages(histories: Sequence[DomainHistoryView]) -> list[Outage]:
    return [outage for history in histories for outage in history["outages"]]


def _with_domains(outage: Outage, histories: Sequence[DomainHistoryView]) -> SharedOutage:
    names = {history["name"] for history in histories for own in history["outages"] if _is_same_outage(own, outage)}
    return {**outage, "domains": sorted(names)}


def _outage_line(label: str, outage: SharedOutage, when: str) -> str:
    return plain(f"{label}: {_names_text(outage['domains'])}, {when}: {outage['reason']}")


def _length_text(outage: Outage) -> str:
    length_s = _length_s(outage)
    return f"at least {age_text(length_s)}" if outage["mayBeLonger"] else age_limit_text(length_s)


def _names_text(names: Sequence[str]) -> str:
    more = f" and {len(names) - OUTAGE_NAMES_MAX} more" if len(names) > OUTAGE_NAMES_MAX else ""
    return ", ".join(names[:OUTAGE_NAMES_MAX]) + more


def _length_s(outage: Outage) -> float:
    return outage["endSeconds"] - outage["startSeconds"]


def _is_same_outage(one: Outage, other: Outage) -> bool:
    begin_together = abs(one["startSeconds"] - other["startSeconds"]) <= SAME_OUTAGE_S
    end_together = abs(one["endSeconds"] - other["endSeconds"]) <= SAME_OUTAGE_S
    return begin_together and end_together and one["isOngoing"] == other["isOngoing"]


# --- Past waits


class SharedWait(Wait):
    """A wait with the names of all `domains` that it has held."""

    domains: list[str]


def wait_lines(histories: Sequence[DomainHistoryView]) -> list[str]:
    """The last time that the visitors of any domain in /v1/domains had to wait for a release or restart."""
    wait = last_wait(histories)
    if wait is None:
        return []
    waited = f"visitors of {_names_text(wait['domains'])} waited up to {math.ceil(wait['waitedSeconds'])} s"
    return [INDENT + plain(f"Last wait: {waited} at {moment(wait['startSeconds'])}, during a release")]


def last_wait(histories: Sequence[DomainHistoryView]) -> SharedWait | None:
    """The newest wait in /v1/domains, with the names of its `domains`."""
    waits = [(history["name"], wait) for history in histories for wait in history.get("waits", ())]
    last = max((wait for _, wait in waits), key=itemgetter("startSeconds"), default=None)
    return {**last, "domains": sorted(name for name, wait in waits if wait == last)} if last else None

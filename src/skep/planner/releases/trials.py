"""Judges a release by its domains.

The *trial* is the last part of a deploy: each changed service with a domain must stay up, and the stack's domains
must answer through a proxy. A changed proxy must serve those of the other stacks.

A domain is *guarded* if it answered before the release. Only such a domain, or a crash,
can cause a rollback. The probe through DNS plays no part. Before its first certificate, a domain is judged by its
status alone.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from skep.model.domains.urls import ANSWER_S, DomainView, UrlFault, UrlState
from skep.model.formats.durations import duration_text
from skep.planner.domains.advice import LISTEN_EVERYWHERE
from skep.planner.domains.watch import PROXY_LAG_S
from skep.planner.releases.changes import Change
from skep.planner.stacks.deploy import ServiceState, ServiceStatus, Trial

STAY_UP_S = 15.0
"""New containers must stay up for this long once all are healthy, so that a crash after 10 s fails the release."""

SILENCE_S = 60.0
"""A guarded domain may fail for this long after the rollout. Without a health check, the program may still start."""

CERTIFICATE_S = 30.0
"""The wait for a domain's first certificate. None comes while its DNS record is missing, so that is no failure."""

_WATCH_S = {Change.CONTAINERS: STAY_UP_S, Change.LABELS: PROXY_LAG_S}


@dataclass(frozen=True, slots=True)
class Candidate:
    """A service whose domains the trial checks. `name` is its short name.

    change: what the release changes of it.
    is_up: all its replicas are healthy on this deploy's spec, as of the observation at the monotonic time `seen_s`.
    crash: the error of the last crash that counts against the release, if any.
    probed_s: the monotonic start of the probes that `domains` show.
    has_old_containers: a replaced container still runs, as for some seconds with `start-first`.
    """

    name: str
    change: Change
    domains: tuple[DomainView, ...]
    is_up: bool = False
    seen_s: float = -math.inf
    crash: str = ""
    probed_s: float = -math.inf
    has_old_containers: bool = False


@dataclass(frozen=True, slots=True)
class TrialFacts:
    """The inputs of a trial.

    is_rolled_out: all services of the stack have converged on this deploy.
    are_all_up: all are healthy on this deploy, although Swarm may still monitor them, and its jobs have completed.
    """

    candidates: tuple[Candidate, ...]
    guarded: frozenset[str]
    is_rolled_out: bool
    now_s: float
    are_all_up: bool = False


@dataclass(frozen=True, slots=True)
class TrialTimes:
    """The monotonic times since which each state has lasted. A new leader starts them anew.

    up_s: by service. silent_s: by domain, for a failure that nothing but the release explains.
    alone_s: by service, for being up while no old container can answer in its place.
    all_up_s: for `TrialFacts.are_all_up`.
    """

    rolled_out_s: float = math.inf
    up_s: Mapping[str, float] = field(default_factory=dict)
    silent_s: Mapping[str, float] = field(default_factory=dict)
    alone_s: Mapping[str, float] = field(default_factory=dict)
    all_up_s: float = math.inf


def is_guarded(domain: DomainView) -> bool:
    """Whether a release that starts now must keep the domain answering. A new leader may not have probed it yet."""
    if domain.proxies:
        return any(proxy.answers for proxy in domain.proxies) or domain.without_certificate is UrlState.ANSWERING
    return domain.is_served or (domain.state is UrlState.UNKNOWN and domain.has_answered)


def advanced(times: TrialTimes, facts: TrialFacts) -> TrialTimes:
    """The times after another look at the stack."""
    now_s = facts.now_s
    up_s = {one.name: times.up_s.get(one.name, now_s) for one in facts.candidates if one.is_up}
    alone = (one.name for one in facts.candidates if one.is_up and _is_alone(one, now_s - up_s[one.name]))
    alone_s = {name: times.alone_s.get(name, now_s) for name in alone}
    all_up_s = min(times.all_up_s, now_s) if facts.are_all_up else math.inf
    if not facts.is_rolled_out:
        return TrialTimes(up_s=up_s, alone_s=alone_s, all_up_s=all_up_s)
    silent = (domain.name for one in facts.candidates for domain in one.domains if _is_unexplained(domain))
    silent_s = {name: times.silent_s.get(name, now_s) for name in silent}
    return TrialTimes(min(times.rolled_out_s, now_s), up_s, silent_s, alone_s, all_up_s)


def _is_alone(candidate: Candidate, up_for_s: float) -> bool:
    """Whether only new containers can answer: the old ones have ended, or every proxy has had the time to drop them.

    Swarm keeps an old container for 2 s after its successor is healthy, and then for its `stop_grace_period`.
    """
    return not candidate.has_old_containers or up_for_s >= PROXY_LAG_S


def judge_trial(facts: TrialFacts, times: TrialTimes) -> Trial:
    """The state of each service that has not passed, and the domains that have passed without an answer."""
    statuses = {}
    is_blamed = False
    unseen: list[str] = []
    for candidate in facts.candidates:
        if failure := _own_failure(candidate, facts, times):
            statuses[candidate.name] = ServiceStatus(ServiceState.FAILED, failure)
            is_blamed = True
        elif status := _open_status(candidate, facts, times):
            statuses[candidate.name] = status
        elif candidate.change:
            unseen += (domain.name for domain in candidate.domains if not domain.is_served)
    watched = {name for name, status in statuses.items() if status.state is ServiceState.DEPLOYING}
    serving = (one.name for one in facts.candidates if one.name in watched and _serves(one, times))
    is_serving = bool(watched) and watched == statuses.keys() and _serves_as_whole(facts, times)
    return Trial(statuses, is_blamed, tuple(unseen), tuple(serving), is_serving)


def _serves_as_whole(facts: TrialFacts, times: TrialTimes) -> bool:
    """Whether all domains have answered since the last service came up. With new labels, no answer counts that soon."""
    return all(
        _serves(one, times) and one.probed_s >= times.all_up_s and Change.LABELS not in one.change
        for one in facts.candidates
    )


def lacks_last_probe(candidate: Candidate, times: TrialTimes) -> bool:
    """Whether the whole stack is up, and the service's domains have not been probed since."""
    return candidate.probed_s < max(times.all_up_s, times.alone_s.get(candidate.name, math.inf)) < math.inf


def needs_probe(candidate: Candidate, times: TrialTimes, now_s: float) -> bool:
    """Whether a service on trial awaits a probe. Once it serves, the next probe is due at the end of its watch."""
    return candidate.name in times.alone_s and not (
        _serves(candidate, times) and now_s < _watch_end_s(candidate, times)
    )


def look_due_s(candidate: Candidate, times: TrialTimes) -> float:
    """The time from which an observation ends the service's watch. Infinite if the watch awaits none."""
    end_s = _watch_end_s(candidate, times)
    return end_s if _watch_s(candidate) and candidate.seen_s < end_s else math.inf


def _serves(candidate: Candidate, times: TrialTimes) -> bool:
    """Whether all domains have answered a probe that began when only new, healthy containers could."""
    is_probed = bool(candidate.domains) and candidate.probed_s >= times.alone_s.get(candidate.name, math.inf)
    return is_probed and all(domain.is_served and not domain.unreachable for domain in candidate.domains)


def _is_unexplained(domain: DomainView) -> bool:
    """Whether a running proxy gives no answer, and neither its certificate nor a known event explains that."""
    if domain.without_certificate is UrlState.UNKNOWN:
        has_failed = any(proxy.fault is not UrlFault.CERTIFICATE for proxy in domain.proxies)
    else:
        has_failed = domain.without_certificate is UrlState.FAILING
    is_excused = bool(domain.cause) or domain.state in (UrlState.HALTED, UrlState.STOPPED)
    return has_failed and not (domain.is_served or is_excused)


def _watch_s(candidate: Candidate) -> float:
    return max((watch_s for change, watch_s in _WATCH_S.items() if change in candidate.change), default=0.0)


def _watch_end_s(candidate: Candidate, times: TrialTimes) -> float:
    return times.up_s.get(candidate.name, math.inf) + _watch_s(candidate)


def _own_failure(candidate: Candidate, facts: TrialFacts, times: TrialTimes) -> str:
    """The failure that the release has caused, or "". A service that stays up after its crash has recovered."""
    if candidate.crash and candidate.seen_s < _watch_end_s(candidate, times) + STAY_UP_S:
        return f"a new container has crashed: {candidate.crash}"
    for domain in candidate.domains:
        if domain.name in facts.guarded and candidate.probed_s - times.silent_s.get(domain.name, math.inf) >= SILENCE_S:
            return f"{domain.name} has not answered for {duration_text(SILENCE_S)} since the rollout: {_reply(domain)}"
    return ""


def _open_status(candidate: Candidate, facts: TrialFacts, times: TrialTimes) -> ServiceStatus | None:
    """The status of a service that the trial still waits for, or has given up on. None if it has passed."""
    end_s = _watch_end_s(candidate, times)
    if _watch_s(candidate) and candidate.seen_s < end_s:
        return _waiting(_watch_text(candidate, times))
    if not facts.is_rolled_out:
        return _waiting("waits for the other services, to check its domains") if candidate.change else None
    waited_s = facts.now_s - times.rolled_out_s
    if awaited := next(_awaited(candidate, facts, waited_s), None):
        if waited_s >= ANSWER_S and not (awaited.name in facts.guarded and awaited.name in times.silent_s):
            return ServiceStatus(ServiceState.FAILED, _unseen_text(awaited, facts))
        return _waiting(_awaited_text(awaited, facts))
    since_s = max(end_s, times.rolled_out_s, times.alone_s.get(candidate.name, math.inf))
    return _unprobed_status(candidate, facts, since_s) or _unreachable_status(candidate, times)


def _unreachable_status(candidate: Candidate, times: TrialTimes) -> ServiceStatus | None:
    """The status of a changed service with replicas that no proxy reaches, or else None.

    The former release may have had the same fault, so it causes no rollback.
    """
    unreachable = candidate.domains[0].unreachable if candidate.domains else ""  # a proxy's later ones are of others
    if not (unreachable and candidate.change):
        return None
    if candidate.probed_s - times.rolled_out_s < SILENCE_S:
        return _waiting(f"waiting up to {duration_text(SILENCE_S)}: {unreachable}")
    advice = LISTEN_EVERYWHERE.removesuffix(".")
    return ServiceStatus(ServiceState.FAILED, f"{unreachable}. {advice} (not rolled back: other replicas answer)")


def _unprobed_status(candidate: Candidate, facts: TrialFacts, since_s: float) -> ServiceStatus | None:
    """The status of a service whose domains have not been probed since `since_s`, or else None."""
    checked = [domain.name for domain in candidate.domains if candidate.change or domain.name in facts.guarded]
    if not checked or candidate.probed_s >= since_s:
        return None
    if facts.now_s - since_s >= ANSWER_S:
        return ServiceStatus(ServiceState.FAILED, f"skep could not probe {', '.join(checked)} (not rolled back)")
    return _waiting(f"probing {', '.join(checked)}")


def _awaited(candidate: Candidate, facts: TrialFacts, waited_s: float) -> Iterator[DomainView]:
    """The silent domains that hold the release up. Those of an unchanged service do so only if they are guarded."""
    for domain in candidate.domains:
        if domain.is_served or not (candidate.change or domain.name in facts.guarded):
            continue
        may_come = Change.LABELS in candidate.change and waited_s < CERTIFICATE_S
        if may_come or not _is_new(domain, facts):
            yield domain


def _is_new(domain: DomainView, facts: TrialFacts) -> bool:
    """Whether the domain lacks only its first certificate, as far as skep can see."""
    return domain.is_new and (domain.name not in facts.guarded or domain.without_certificate is UrlState.ANSWERING)


# --- Words


def _waiting(detail: str) -> ServiceStatus:
    return ServiceStatus(ServiceState.DEPLOYING, detail)


def _reply(domain: DomainView) -> str:
    """The reply of a proxy that works, or else of any."""
    replies = (proxy.detail for proxy in sorted(domain.proxies, key=lambda proxy: not proxy.status))
    return next(replies, domain.detail or "no proxy runs")


def _watch_text(candidate: Candidate, times: TrialTimes) -> str:
    watch = duration_text(_watch_s(candidate))
    if Change.CONTAINERS in candidate.change:
        check = f"checking for {watch} that it does not crash"
        return f"the new version serves; {check}" if _serves(candidate, times) else check
    return f"giving the proxies {watch} to read its labels"


def _awaited_text(domain: DomainView, facts: TrialFacts) -> str:
    if _is_new(domain, facts):
        return f"waiting up to {duration_text(CERTIFICATE_S)} for the first certificate of {domain.name}"
    limit_s = SILENCE_S if domain.name in facts.guarded and _is_unexplained(domain) else ANSWER_S
    return f"waiting up to {duration_text(limit_s)} for {domain.name} to answer: {_reply(domain)}"


def _unseen_text(domain: DomainView, facts: TrialFacts) -> str:
    """The failure of a domain that the release may not be to blame for."""
    if domain.name not in facts.guarded:
        reason = "it did not answer before this release either"
    else:
        reason = domain.cause or "no proxy with a certificate runs"
    silence = f"{domain.name} was not seen to answer within {duration_text(ANSWER_S)}: {_reply(domain)}"
    return f"{silence} (not rolled back: {reason})"

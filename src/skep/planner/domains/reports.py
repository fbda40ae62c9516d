"""Words the states and the problems of services' domains and URLs."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from skep.model.domains.domains import LAN_CERTIFICATE
from skep.model.domains.urls import (
    DomainView,
    ProxyFailure,
    ProxyView,
    UrlFault,
    UrlReply,
    UrlState,
    UrlView,
    without_query,
)
from skep.model.formats.durations import time_text
from skep.model.spec import WorkloadSpec
from skep.model.views.overview import Attention, ProblemView, Suspect
from skep.planner.domains.advice import (
    LISTEN_EVERYWHERE,
    lagging_advice,
    serving_advice,
    url_advice,
    way_advice,
)
from skep.planner.domains.disruptions import OUTAGE_WORDS
from skep.planner.domains.targets import ProxyReply, Result, Target
from skep.planner.domains.watch import Watch, failure_of, labels_digest, suspects_of
from skep.planner.explain.object_problems import listing

CAUSES_MAX = 3
"""The most causes that are named for one domain. The others are counted."""


# --- Views


def url_view(spec: WorkloadSpec, targets: tuple[Target, ...], watch: Watch) -> UrlView:
    """The state of a service's domains for users. A reply says nothing about other settings than its own."""
    view = UrlView(spec.name, without_query(targets[0].check.url))
    results = watch.last.results if watch.last else ()
    if tuple(result.target for result in results) != targets:
        state = UrlState.UNKNOWN if results else watch.state
        domains = tuple(_unprobed(spec.name, target, state, watch) for target in targets)
        return replace(view, state=state, domains=domains)
    worst = min(results, key=lambda result: (result.is_served, not result.lagging))
    detail = _detail(worst)
    is_problem = watch.record.failure and watch.state is not UrlState.ANSWERING
    return replace(
        view,
        state=watch.state,
        detail=detail if worst is results[0] else f"{worst.target.name}: {detail}",
        advice=_lagging_advice(worst) if worst.is_served else failure_of(worst, watch.causes(worst))[1],
        confirmed=watch.record.labels == labels_digest(spec) and not (is_problem or watch.may_be_old_version),
        domains=tuple(_domain_view(result, watch) for result in results),
    )


def undeployed_view(service: str, targets: tuple[Target, ...]) -> UrlView:
    """The state of the domains of a service that waits for its deploy. No proxy knows them yet."""
    cause = f"{service} has not been deployed yet"
    domains = (DomainView(target.name, cause=cause, is_routed=target.is_routed, is_new=True) for target in targets)
    return UrlView(service, without_query(targets[0].check.url), domains=tuple(domains))


def without_answers(view: UrlView) -> UrlView:
    """The view in which each domain that has answered, in any way, counts as not probed. Failures stay."""
    domains = tuple(map(_without_answer, view.domains))
    if view.state is not UrlState.ANSWERING:
        return replace(view, domains=domains)
    return UrlView(view.service, view.url, domains=domains)


def _without_answer(domain: DomainView) -> DomainView:
    if not domain.is_served:
        return domain
    return DomainView(domain.name, has_answered=domain.has_answered, is_routed=domain.is_routed)


def _unprobed(service: str, target: Target, state: UrlState, watch: Watch) -> DomainView:
    """The view of a target without a result. A problem that an earlier leader has stored still holds."""
    record = watch.record
    has_answered = target.name in record.answered
    view = DomainView(
        target.name, state, has_answered=has_answered, is_routed=target.is_routed, is_new=not has_answered
    )
    if state is UrlState.STOPPED:
        return replace(view, cause=f"{service} {OUTAGE_WORDS[state]}")
    if record.failure and target.name in record.down:
        return replace(view, state=UrlState.FAILING, detail=record.failure.detail, advice=record.advice)
    return view


def _domain_view(result: Result, watch: Watch) -> DomainView:
    target = result.target
    through_dns = UrlState.UNKNOWN
    if target.name in watch.record.reached:
        through_dns = UrlState.ANSWERING if result.is_reached else UrlState.FAILING
    proxies = [_proxy_view(target, one) for one in result.inside or ()]
    has_answered = target.name in watch.record.answered
    has_failed = result.without_certificate is UrlState.FAILING
    view = DomainView(
        target.name,
        watch.state_of(result),
        result.reply.detail,
        proxies=tuple(proxies) if target.is_routed else (),
        through_dns=through_dns,
        has_answered=has_answered,
        is_routed=target.is_routed,
        is_served=result.is_served,
        is_new=not (has_answered or has_failed or any(proxy.status for proxy in proxies)),
        without_certificate=result.without_certificate,
        unreachable=watch.last.unreachable if watch.last else "",
        awaits_certificate=_awaits_certificate(result, watch),
    )
    if watch.is_held(result):
        return replace(view, is_held=True)
    if watch.is_down(result):
        reply, advice = failure_of(result, watch.causes(result))
        is_planned = view.state is not UrlState.FAILING or (watch.is_planned and not watch.record.failure)
        return replace(view, detail=reply.detail, cause=_cause(result, watch), advice="" if is_planned else advice)
    if not result.is_served:
        return replace(view, advice=serving_advice(result))
    dns_advice = "" if result.is_reached else way_advice(result, is_new=True)
    replica_advice = f"{view.unreachable}. {LISTEN_EVERYWHERE}" if view.unreachable else ""
    certificate_advice = LAN_CERTIFICATE if result.reply.is_untrusted else ""
    return replace(view, advice=replica_advice or _lagging_advice(result) or dns_advice or certificate_advice)


def _awaits_certificate(result: Result, watch: Watch) -> bool:
    reported = {*watch.record.down, *(failure.domain for failure in watch.record.proxy_failures)}
    return result.target.name not in reported and any(one.may_be_ordering for one in result.failing)


def _proxy_view(target: Target, one: ProxyReply) -> ProxyView:
    reply = one.reply
    answers = target.check.is_answer(reply)
    return ProxyView(one.proxy.node, one.proxy.address, answers, reply.detail, reply.status, reply.fault)


def _detail(result: Result) -> str:
    if lagging := result.lagging:
        nodes = listing([one.proxy.node for one in lagging])
        return f"{result.reply.detail}, but through {nodes}: {lagging[0].reply.detail}"
    return result.reply.detail


def _lagging_advice(result: Result) -> str:
    return lagging_advice(result.target.check, result.lagging[0]) if result.lagging else ""


def cause_texts(result: Result, watch: Watch) -> list[str]:
    """The known events that may explain why the target is down."""
    texts = [disruption.text for disruption in watch.causes(result)]
    if not texts and watch.last and watch.last.is_maintained:
        return ["a round of maintenance is under way"]
    return texts


def _cause(result: Result, watch: Watch) -> str:
    """The first causes in one text, or ""."""
    texts = cause_texts(result, watch)
    more = len(texts) - CAUSES_MAX
    return "; ".join(texts[:CAUSES_MAX]) + (f"; and {more} more" if more > 0 else "")


# --- Problems


@dataclass(frozen=True, slots=True)
class Watched:
    """A service in its cluster, with its targets and the knowledge about them."""

    name: str
    cluster: str
    targets: tuple[Target, ...]
    watch: Watch


def url_problems(services: Sequence[Watched]) -> Iterator[ProblemView]:
    """The problems of domains, replicas, certificates and proxies. A shared one is reported once."""
    certificates: set[tuple[str, float]] = set()
    proxies: dict[tuple[str, str], list[ProxyFailure]] = {}
    for service in services:
        record = service.watch.record
        if record.failure:
            yield _failing(service, record.failure)
        if record.unreachable:
            yield replace(_problem(service, "ReplicasUnreachable", record.unreachable), advice=LISTEN_EVERYWHERE)
        host = record.expiring or service.targets[0].name
        if record.expiring_s and (host, record.expiring_s) not in certificates:
            certificates.add((host, record.expiring_s))
            cause = f"the certificate of {host} is valid only until {time_text(record.expiring_s)}"
            advice = "Renew it. If a proxy should have done so, its logs say why it has not."
            yield replace(_problem(service, "CertificateExpiring", cause), advice=advice)
        for failure in record.proxy_failures:
            proxies.setdefault((service.cluster, failure.node_id), []).append(failure)
    yield from (_proxy_failing(cluster, failures) for (cluster, _), failures in proxies.items())


def _failing(service: Watched, reply: UrlReply) -> ProblemView:
    watch = service.watch
    down = [target for target in service.targets if target.name in watch.record.down] or service.targets[:1]
    cause = no_answer(target.name if target.check.mark else without_query(target.check.url) for target in down)
    results = [*filter(watch.is_down, watch.last.results if watch.last else ())]
    known = next((_problem_cause(result, watch) for result in results), "")
    return replace(
        _problem(service, "UrlFailing", f"{cause} ({known})" if known else cause),
        error=reply.detail,
        since_s=watch.record.failed_s,
        suspects=_common_suspects(service, results),
        advice=watch.record.advice or url_advice(down[0].check, reply),
        domains=tuple(target.name for target in down),
    )


def _common_suspects(service: Watched, down: Sequence[Result]) -> tuple[Suspect, ...]:
    """The faults that would explain all of a service's dead domains."""
    if not down:
        return ()
    first, *others = (suspects_of(service.name, result, service.watch.causes(result)) for result in down)
    return tuple(suspect for suspect in first if all(suspect in other for other in others))


def _problem_cause(result: Result, watch: Watch) -> str:
    """Like `_cause`, with the unresponsive hosts. A Swarm that has lost its leader reports a dead one much later."""
    nodes = [one.proxy.node for one in result.failing if one.reply.fault is UrlFault.CONNECTION]
    is_reported = any(cause.is_accident for cause in watch.causes(result))
    if is_reported or len(nodes) in (0, len(result.inside or ())):
        return _cause(result, watch)
    return "; ".join(filter(None, (f"no response from the proxy on {listing(nodes)}", _cause(result, watch))))


def no_answer(names: Iterable[str]) -> str:
    """Say that these domains or URLs do not answer."""
    unique = list(dict.fromkeys(names))
    return f"{listing(unique)} {'does' if len(unique) == 1 else 'do'} not answer"


def _proxy_failing(cluster: str, failures: Sequence[ProxyFailure]) -> ProblemView:
    first = failures[0]
    subject = f"{cluster}/{first.node_id}"
    return ProblemView(
        id=f"node/{subject}/ProxyFailing",
        attention=Attention.NEEDS_YOU,
        kind="node",
        subject=subject,
        name=first.node,
        reason="ProxyFailing",
        cause=f"{no_answer(failure.domain for failure in failures)} through this node's proxy, but through another",
        cluster=cluster,
        error=first.detail,
        advice=first.advice,
        command="skep status",
    )


def _problem(service: Watched, reason: str, cause: str) -> ProblemView:
    name = service.name
    return ProblemView(
        id=f"workload/{name}/{reason}",
        attention=Attention.NEEDS_YOU,
        kind="workload",
        subject=name,
        name=name,
        reason=reason,
        cause=cause,
        cluster=service.cluster,
        command=f"skep workload describe {name}",
        services=(name,),
    )

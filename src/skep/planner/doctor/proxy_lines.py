"""Suggests the lines that an older proxy's file lacks. The file is the user's, so their absence is no finding."""

from collections.abc import Iterator, Sequence

from skep.model.engine import Service
from skep.model.json import list_at
from skep.model.proxy_settings import (
    FAILED_REQUEST_FLAGS,
    FALLBACK_LABELS,
    FALLBACK_ROUTER,
    FALLBACK_SERVICE_LABEL,
    METRICS_ADDRESS,
    METRICS_FLAGS,
    flag_lines,
    label_lines,
    transports_lines,
)
from skep.model.routers import ENABLE_LABEL
from skep.model.stack import NAMESPACE_LABEL
from skep.planner.doctor.hold_lines import HoldLines, missing_hold_lines
from skep.planner.requests.counters import counts_requests
from skep.planner.urls.proxies import has_domain, proxy_services
from skep.planner.volumes.sites import SwarmData

_PORT = METRICS_ADDRESS.partition(":")[2]
_METRICS_PREFIXES = ("--metrics.prometheus", "--entrypoints.metrics.")
_REQUIREMENTS = (
    f"That takes a Traefik with these flags, or their variables: {' '.join(METRICS_FLAGS)}. They restart the proxy. "
    f"If your own Prometheus reads it, write the address :{_PORT}, and scrape that port."
)

_HOLD_GAINS = "requests that wait during a release, `sticky` and `scheme: https`"

_UNUSED_PORT = {f"traefik.http.services.{FALLBACK_ROUTER}.loadbalancer.server.port": "1"}
"""Traefik ignores all labels of a Swarm service that names no port."""


def proxy_suggestions(swarm: SwarmData) -> Iterator[str]:
    """The lines for each Traefik that is set up like skep's. Other proxies of domains get the requirements."""
    has_domains = any(map(has_domain, swarm.services))
    for service in proxy_services(swarm):
        own = [str(word).lower() for word in list_at(service.spec, "TaskTemplate", "ContainerSpec", "Args")]
        takes_metrics = _is_like_stock(own) and not _has_own_metrics(own)
        metrics = [flag for flag in METRICS_FLAGS if takes_metrics and flag.lower() not in own]
        hold = missing_hold_lines(service.spec)
        if _is_like_stock(own):
            labels = _missing_labels(service)
            log = () if any(flag.startswith("--accesslog") for flag in own) else FAILED_REQUEST_FLAGS
            if metrics or log or labels or hold.is_needed:
                yield "\n".join(_lines(service, metrics, log, labels, hold))
        elif has_domains and hold.is_needed:
            yield "\n".join(_hold_requirements(service, hold))
        if has_domains and not (takes_metrics or _serves_counters(service)):
            yield f"skep cannot count the requests of {service.name}. {_REQUIREMENTS}"


def _is_like_stock(flags: list[str]) -> bool:
    """Whether these lower-case flags set up the entry point and the provider that the lines need."""
    has_entry_point = any(flag.startswith("--entrypoints.websecure.address") for flag in flags)
    return has_entry_point and any(flag.startswith("--providers.swarm") for flag in flags)


def _has_own_metrics(flags: list[str]) -> bool:
    """Whether skep's flags could take the metrics from the user's Prometheus, or a port from an entry point."""
    others = set(flags) - {flag.lower() for flag in METRICS_FLAGS}
    return any(flag.startswith(_METRICS_PREFIXES) or flag.endswith(f":{_PORT}") for flag in others)


def _serves_counters(service: Service) -> bool:
    """Whether its settings turn the counters on, and name the port at which skep reads them."""
    parts = (list_at(service.spec, "TaskTemplate", "ContainerSpec", key) for key in ("Command", "Args", "Env"))
    return counts_requests(service.spec) and any(f":{_PORT}" in str(word) for part in parts for word in part)


def _missing_labels(service: Service) -> dict[str, str]:
    """The labels to add. A value that the user has changed stays."""
    written = {label.lower() for label in service.labels}
    backends = [label.split(".")[3] for label in service.labels if label.lower().startswith("traefik.http.services.")]
    wanted = {ENABLE_LABEL: "true", **({} if backends else _UNUSED_PORT), **FALLBACK_LABELS}
    wanted[FALLBACK_SERVICE_LABEL] = min(backends, default=FALLBACK_ROUTER)
    return {label: value for label, value in wanted.items() if label.lower() not in written}


def _lines(
    service: Service, metrics: list[str], log: Sequence[str], labels: dict[str, str], hold: HoldLines
) -> Iterator[str]:
    """An instruction, and then a part of a stack file."""
    effect = "That restarts the proxy" if metrics or log or hold.is_needed else "That restarts nothing"
    yield " ".join((f"Add these lines to {service.name} in its stack file, and deploy it. {effect}.", *hold.steps))
    yield from _service_head(service)
    if metrics or log or hold.flags:
        yield "    command:"
    if log:
        yield "      # `skep stack logs` then shows the requests that fail"
        yield from flag_lines(log)
    if metrics:
        yield f"      # skep then counts failed requests, from the metrics at {METRICS_ADDRESS}"
        yield from flag_lines(metrics)
    if hold.flags:
        yield f"      # for {_HOLD_GAINS}"
        yield from flag_lines(hold.flags)
    if labels:
        yield "    deploy:"
        yield "      labels:  # a domain without a replica then answers 503 instead of 404"
        yield from label_lines(labels)
    yield from _docker_lines(hold)


def _hold_requirements(service: Service, hold: HoldLines) -> Iterator[str]:
    """The advice for another proxy. It has no lines of flags, since those would turn Traefik's variables off."""
    sentences = [f"{service.name} lacks the settings for {_HOLD_GAINS}. They restart the proxy."]
    if hold.flags:
        sentences.append(f"They take a Traefik with these flags, or their variables: {' '.join(hold.flags)}.")
    lines = list(_docker_lines(hold))
    if lines:
        sentences.append("Add these lines to its stack file.")
    yield " ".join((*sentences, *hold.steps))
    if lines:
        yield from _service_head(service)
        yield from lines


def _service_head(service: Service) -> list[str]:
    stack = service.labels.get(NAMESPACE_LABEL, "")
    return ["services:", f"  {service.name.removeprefix(f'{stack}_')}:"]


def _docker_lines(hold: HoldLines) -> Iterator[str]:
    """The service's last keys, and then the file's `configs`."""
    if hold.dns_option:
        yield f'    dns_opt: ["{hold.dns_option}"]  # a waiting request never goes to a namesake outside the Swarm'
    if hold.configs:
        yield "    configs:"
        yield from (f"      - {{source: {source}, target: {target}}}" for source, target in hold.configs)
        yield "configs:"
        yield from transports_lines()

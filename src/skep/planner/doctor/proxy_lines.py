"""Suggests the lines that an older proxy's file lacks. The file is the user's, so their absence is no finding."""

from collections.abc import Iterator

from skep.model.engine import Service
from skep.model.json import list_at
from skep.model.proxy_settings import (
    FALLBACK_LABELS,
    FALLBACK_ROUTER,
    FALLBACK_SERVICE_LABEL,
    METRICS_ADDRESS,
    METRICS_FLAGS,
    flag_lines,
    label_lines,
)
from skep.model.routers import ENABLE_LABEL
from skep.planner.requests.counters import counts_requests
from skep.planner.urls.proxies import has_domain, proxy_services
from skep.planner.volumes.sites import SwarmData

_PORT = METRICS_ADDRESS.partition(":")[2]
_METRICS_PREFIXES = ("--metrics.prometheus", "--entrypoints.metrics.")
_REQUIREMENTS = (
    f"That takes a Traefik with these flags, or their variables: {' '.join(METRICS_FLAGS)}. They restart the proxy. "
    f"If your own Prometheus reads it, write the address :{_PORT}, and scrape that port."
)

_UNUSED_PORT = {f"traefik.http.services.{FALLBACK_ROUTER}.loadbalancer.server.port": "1"}
"""Traefik ignores all labels of a Swarm service that names no port."""


def proxy_suggestions(swarm: SwarmData) -> Iterator[str]:
    """The lines for each Traefik that is set up like skep's. Other proxies of domains get the requirements."""
    for service in proxy_services(swarm):
        own = [str(word).lower() for word in list_at(service.spec, "TaskTemplate", "ContainerSpec", "Args")]
        takes_flags = _is_like_stock(own) and not _has_own_metrics(own)
        flags = [flag for flag in METRICS_FLAGS if takes_flags and flag.lower() not in own]
        labels = _missing_labels(service) if _is_like_stock(own) else {}
        if flags or labels:
            yield "\n".join(_lines(service.name, flags, labels))
        if not (takes_flags or _serves_counters(service)) and any(map(has_domain, swarm.services)):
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


def _lines(service: str, flags: list[str], labels: dict[str, str]) -> Iterator[str]:
    effect = "That restarts the proxy" if flags else "That restarts nothing"
    yield f"Add these lines to {service} in its stack file, and deploy it. {effect}."
    if flags:
        yield f"    command:  # skep then counts failed requests, from the metrics at {METRICS_ADDRESS}"
        yield from flag_lines(flags)
    if labels:
        yield "    deploy:"
        yield "      labels:  # a domain without a replica then answers 503 instead of 404"
        yield from label_lines(labels)

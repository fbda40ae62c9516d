"""Picks the failed requests of one stack out of Traefik's log, and words them."""

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass

from skep.model.domains.held_requests import CLOSED_ROUTER_PREFIX, hold_router
from skep.model.domains.proxy_settings import FAILED_REQUEST_FLAGS, FALLBACK_ROUTER
from skep.model.json import JsonObject, list_at, object_at
from skep.planner.domains.proxies import is_proxy_spec

REQUEST_MARK = '"DownstreamStatus":5'
"""A text that each line of a failed request has."""

_RULE_LABEL = re.compile(r"traefik\.http\.routers\.([^.]+)\.rule", re.IGNORECASE)
_HOST = re.compile(r"\bHost\(`([^`]+)`\)")


@dataclass(frozen=True, slots=True)
class Routes:
    """The names of a stack's routers, and the host names in their rules."""

    routers: frozenset[str]
    hosts: frozenset[str]


def logs_failed_requests(spec: JsonObject) -> bool:
    """Whether a service is a proxy that logs requests in the form that `request_text` reads."""
    flags = {str(word).lower() for word in list_at(spec, "TaskTemplate", "ContainerSpec", "Args")}
    return is_proxy_spec(spec) and FAILED_REQUEST_FLAGS[0].lower() in flags


def routes_of(specs: Iterable[JsonObject]) -> Routes:
    """The routes in the labels of these services."""
    labels = (label for spec in specs for label in object_at(spec, "Labels").items())
    rules = {found[1]: str(rule) for name, rule in labels if (found := _RULE_LABEL.fullmatch(name))}
    hosts = (host.lower() for rule in rules.values() for host in _HOST.findall(rule))
    return Routes(frozenset((*rules, *map(hold_router, rules))), frozenset(hosts))


def request_text(line: str, routes: Routes) -> str:
    """A line of a proxy's log in words. Empty unless it is a failed request for these routes. No query is shown.

    A domain without a replica has no router of its own.
    """
    try:
        fields = json.loads(line) if REQUEST_MARK in line else None
    except (ValueError, RecursionError):
        return ""
    if not isinstance(fields, dict):
        return ""
    router = str(fields.get("RouterName", "")).partition("@")[0]
    host = str(fields.get("RequestHost", ""))
    has_no_replica = (
        router == FALLBACK_ROUTER or router.startswith(CLOSED_ROUTER_PREFIX)
    ) and host.lower() in routes.hosts
    if not (router in routes.routers or has_no_replica):
        return ""
    path = str(fields.get("RequestPath", "")).partition("?")[0]
    text = f"{fields.get('DownstreamStatus')} for {fields.get('RequestMethod', 'a request to')} {host}{path}"
    if visitor := fields.get("ClientHost"):
        text += f" from {visitor}"
    if isinstance(duration_ns := fields.get("Duration"), int):
        text += f" after {duration_ns // 10**6} ms"
    return f"{text}: no replica was running" if has_no_replica else text

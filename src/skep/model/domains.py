"""The names that `x-skep.domain` puts into a service. They are part of the rendered format, and must not change."""

import hashlib
import re

PROXY_NETWORK = "proxy"
"""The network on which the proxies reach the services."""

ROUTER_HEADER = "X-Skep-Router"
"""The response header that each generated router sets. It tells an application's 404 from the proxy's own."""


def router_mark(service: str) -> str:
    """The value of `ROUTER_HEADER` for a service's full name. It is a hash, because visitors see it."""
    return hashlib.sha256(service.encode(errors="replace")).hexdigest()[:12]


def router_name(service: str) -> str:
    """The name of the Traefik router and service for a service's full name. No other service gets the same."""
    readable = re.sub(r"[^a-z0-9]+", "-", service.lower())
    return f"{readable}-{router_mark(service)}"

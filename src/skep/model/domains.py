"""The names that `x-skep.domain` puts into a service, and the domains of private networks.

The names are part of the rendered format, and must not change.
"""

import hashlib
import re

PROXY_NETWORK = "proxy"
"""The network on which the proxies reach the services."""

ROUTER_HEADER = "X-Skep-Router"
"""The response header that each generated router sets. It tells an application's 404 from the proxy's own."""

MERGE_ADVICE = "If a service gets its domain only through `<<:`, give it `x-skep: {}`"

LAN_ENDINGS = (
    "corp",
    "fritz.box",
    "home",
    "home.arpa",
    "internal",
    "intranet",
    "lan",
    "local",
    "localdomain",
    "localhost",
    "private",
)
"""The usual endings of names in private networks. The full list of public ones changes too often to ship."""

LAN_CERTIFICATE = (
    "A name in a LAN gets no public certificate, so browsers warn. Give the proxy one from your own CA, and set "
    "x-skep.ca_file: see docs/domains.md#names-in-a-lan."
)


def router_mark(service: str) -> str:
    """The value of `ROUTER_HEADER` for a service's full name. It is a hash, because visitors see it."""
    return hashlib.sha256(service.encode(errors="replace")).hexdigest()[:12]


def router_name(service: str) -> str:
    """The name of the Traefik router and service for a service's full name. No other service gets the same."""
    readable = re.sub(r"[^a-z0-9]+", "-", service.lower())
    return f"{readable}-{router_mark(service)}"


def is_lan_name(name: str) -> bool:
    """Whether a name exists only in a private network, so that no public authority issues a certificate for it."""
    return name.endswith(tuple(f".{ending}" for ending in LAN_ENDINGS))

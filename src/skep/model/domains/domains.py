"""The names that `x-skep.domain` puts into a service, and the domains of private networks.

The names are part of the rendered format, and must not change.
"""

import hashlib
import re
from collections.abc import Iterable

PROXY_NETWORK = "proxy"
"""The network on which the proxies reach the services."""

ROUTER_HEADER = "X-Skep-Router"
"""The response header that each generated router sets. It tells the service's responses from all others."""

MERGE_ADVICE = "If a service gets its domain only through `<<:`, give it `x-skep: {}`"

LOST_ROUTES = (
    "Its routes go with it: give a path such as /media to its service with `x-skep: {domain: NAME/media, port: PORT}`"
)
"""The sentence after the advice to turn a project's own proxy off."""

REDIRECT_BESIDE_PATH = "can't be used together with a path in `domain`; move it to the service that has the whole name"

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


def split_domain(domain: str) -> tuple[str, str]:
    """The name and the path of a domain, such as `shop.example.org` and `/media`. The path is usually empty."""
    name, slash, rest = domain.partition("/")
    return name, slash + rest


def has_path(domain: str) -> bool:
    """Whether the domain takes only one path of its name."""
    return "/" in domain


def domain_at(address: str, domains: Iterable[str]) -> str:
    """The domain whose router takes a request for this host and path, or ""."""
    return max((domain for domain in domains if f"{address}/".startswith(f"{domain}/")), key=len, default="")


def is_lan_name(name: str) -> bool:
    """Whether a name exists only in a private network, so that no public authority issues a certificate for it."""
    return name.endswith(tuple(f".{ending}" for ending in LAN_ENDINGS))

"""Reads the routers and middlewares that a project has written as Traefik's labels."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

_ROUTER = re.compile(r"traefik\.http\.routers\.([^.]+)\.(.+)", re.IGNORECASE)
_MIDDLEWARE = re.compile(r"traefik\.http\.middlewares\.([^.]+)\.(.+)", re.IGNORECASE)
_LABEL_PROVIDER = re.compile(r"@(?:docker|swarm)$")
_OTHER_GUARD = re.compile(
    r"traefik\.(?:[^.]+\.)?frontend\.(auth|whitelist)\w*(?:\..+)?|caddy\w*\.(?:.*\.)?(basic_?auth|forward_auth).*",
    re.IGNORECASE,
)
"""The logins and allow-lists of Traefik 1, and of Caddy's labels."""

_OPEN_KINDS = frozenset(
    {"addprefix", "buffering", "compress", "contenttype", "headers", "inflightreq", "ratelimit", "redirectregex"}
    | {"redirectscheme", "replacepath", "replacepathregex", "retry", "stripprefix", "stripprefixregex"}
)
"""The kinds of middlewares that keep no visitor out."""


@dataclass(frozen=True, slots=True)
class Middleware:
    """A middleware that a router names.

    labels: those that define it, by their settings, such as `basicauth.users`. Empty if it is defined elsewhere.
    """

    name: str
    labels: Mapping[str, str]

    @property
    def kind(self) -> str:
        return next(iter(self.labels), "").partition(".")[0].lower()

    @property
    def may_guard(self) -> bool:
        """Whether it may be a login or an allow-list."""
        return self.kind not in _OPEN_KINDS


@dataclass(frozen=True, slots=True)
class Router:
    """A router in labels. A chain among its `middlewares` is replaced by its members."""

    rule: str
    service: str
    middlewares: tuple[Middleware, ...]


def routers_in(labels: Mapping[str, str], known: Mapping[str, str]) -> list[Router]:
    """The routers in a service's labels. `known` are all labels that may define their middlewares."""
    settings: dict[str, dict[str, str]] = {}
    for label, value in labels.items():
        if match := _ROUTER.fullmatch(label):
            settings.setdefault(match[1], {})[match[2].lower()] = value
    return [
        Router(one.get("rule", ""), one.get("service", ""), tuple(_listed(one.get("middlewares", ""), known, set())))
        for one in settings.values()
    ]


def _listed(names: str, known: Mapping[str, str], seen: set[str]) -> Iterator[Middleware]:
    for written in names.split(","):
        name = _LABEL_PROVIDER.sub("", written.strip())
        if not name or name in seen:
            continue
        seen.add(name)
        matches = filter(None, map(_MIDDLEWARE.fullmatch, known))
        middleware = Middleware(name, {match[2]: match[0] for match in matches if match[1] == name})
        if middleware.kind == "chain":
            yield from _listed(",".join(known[label] for label in middleware.labels.values()), known, seen)
        else:
            yield middleware


def other_guards(labels: Mapping[str, str]) -> list[str]:
    """The kinds of logins and allow-lists in labels that no present Traefik reads."""
    matches = filter(None, map(_OTHER_GUARD.fullmatch, labels))
    return sorted({(match[1] or match[2]).lower() for match in matches})


def guards_in(labels: Mapping[str, str], known: Mapping[str, str]) -> list[str]:
    """The names of all that may keep visitors from a service with these labels."""
    used = (middleware for router in routers_in(labels, known) for middleware in router.middlewares)
    return sorted({*(middleware.name for middleware in used if middleware.may_guard), *other_guards(labels)})


def is_traefik(image: str) -> bool:
    """Whether an image is Traefik's."""
    return bool(re.search(r"(?:^|/)traefik(?:[:@]|$)", image))


def is_routing_label(label: str) -> bool:
    """Whether a domain's own router replaces the label, or the label is one of the `other_guards`."""
    is_own = label.lower().startswith(("traefik.http.routers.", "traefik.http.services."))
    return is_own or bool(_OTHER_GUARD.fullmatch(label))

"""Reads from a service's spec how requests reach it: Traefik's labels, and its names on each network."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from skep.model.domains.domains import split_domain
from skep.model.domains.routers import ENABLE_LABEL
from skep.model.json import JsonObject, list_at, object_at, value_at
from skep.model.spec import StackSpec
from skep.model.stack import NAMESPACE_LABEL

_DEFINITION = re.compile(r"traefik\.(http|tcp|udp)\.(router|service|middleware)s\.([^.]+)\.(.+)", re.IGNORECASE)
_HOST = re.compile(r"(?<![!\w])Host\s*\(([^()]*)\)", re.IGNORECASE)
_QUOTED = re.compile(r"[`\"]([^`\"]*)[`\"]")
_RULE_TOKEN = re.compile(r"`[^`]*`|\"[^\"]*\"|\|\||[()]")
_PUNCTUATION = re.compile(r"[\s()&|`\"]")
_PREFIX_MATCHERS = ("pathprefix", "pathpathprefix")
"""The joined matchers of a rule for a path and all below it: as people write it, and as skep does."""
_PRIORITY = re.compile(r"[-+]?[0-9]{1,19}")
_FALSE = ("false", "f", "0")


class Definition(NamedTuple):
    """A router, service or middleware of Traefik. All services of a Swarm share one set of these names."""

    protocol: str
    kind: str
    name: str


@dataclass(frozen=True, slots=True)
class Route:
    """A host name in a router's rule. `domain` also has the path, if only a prefix narrows the rule.

    condition: the rest of the rule, in a form for comparisons. It is empty if the router takes all of the domain.
    entry_points: empty for Traefik's default ones.
    """

    domain: str
    condition: str = ""
    entry_points: frozenset[str] = frozenset()

    def competes_with(self, other: "Route") -> bool:
        """Whether both take the same requests."""
        if (self.domain, self.condition) != (other.domain, other.condition):
            return False
        if not (self.entry_points and other.entry_points):
            return True
        return not self.entry_points.isdisjoint(other.entry_points)


@dataclass(frozen=True, slots=True)
class Reachable:
    """A service as proxies and other services find it. `name` is its full name, and `stack` may be empty.

    definitions: the settings of each of its definitions, with their names in lower case.
    names: its names in Docker's DNS, by network. They include its `hostname`, which Docker registers on each.
    """

    name: str
    stack: str
    definitions: Mapping[Definition, Mapping[str, str]]
    routes: tuple[Route, ...]
    names: Mapping[str, frozenset[str]]
    hostname: str

    @property
    def domains(self) -> set[str]:
        """The host names, and the names with a path, for which it takes all requests."""
        return {route.domain for route in self.routes if not route.condition}

    @property
    def routers(self) -> dict[str, Mapping[str, str]]:
        """The settings of its HTTP routers, by their names."""
        return _http_routers(self.definitions)


def reachable(body: JsonObject, network_names: Mapping[str, str]) -> Reachable:
    """Read a service spec. `network_names` go by ID, since a live spec has only those."""
    name = str(body.get("Name"))
    labels = {label: str(value) for label, value in object_at(body, "Labels").items()}
    definitions = _definitions(labels)
    routes = tuple(
        dict.fromkeys(route for router in _http_routers(definitions).values() for route in routes_in(router))
    )
    hostname = str(value_at(body, "TaskTemplate", "ContainerSpec", "Hostname") or "").lower()
    fixed_names = (name, hostname) if hostname and "{{" not in hostname else (name,)
    names = {}
    for network in list_at(body, "TaskTemplate", "Networks") or list_at(body, "Networks"):
        target = str(value_at(network, "Target"))
        aliases = (*fixed_names, *list_at(network, "Aliases"))
        names[network_names.get(target, target)] = frozenset(str(alias).lower() for alias in aliases)
    return Reachable(name, labels.get(NAMESPACE_LABEL, ""), definitions, routes, names, hostname)


def services_of(stack: StackSpec) -> list[Reachable]:
    """The services that a stack declares."""
    return [reachable(service.body, {}) for service in stack.contents.services]


def domains_of(stack: StackSpec) -> frozenset[str]:
    """The domains that a stack's services take, with `domain` or with labels of their own."""
    return frozenset(domain for service in services_of(stack) for domain in service.domains)


def priority_of(router: Mapping[str, str]) -> int:
    """The priority of a router. Traefik takes the length of its rule, unless it has a number other than 0."""
    written = router.get("priority", "").strip()
    return (int(written) if _PRIORITY.fullmatch(written) else 0) or len(router.get("rule", ""))


def may_match(router: Mapping[str, str], domain: str) -> bool:
    """Whether a router could take some requests for the domain. A rule that names no host could take any."""
    for alternative in _alternatives(router.get("rule", "")):
        routes = [route.domain for route in routes_in({"rule": alternative})]
        if not routes or any(_overlap(domain, other) for other in routes):
            return True
    return False


def _overlap(first: str, second: str) -> bool:
    """Whether two domains have the same name, and one's path begins with the other's."""
    is_same_name = split_domain(first)[0] == split_domain(second)[0]
    return is_same_name and (first.startswith(second) or second.startswith(first))


def _http_routers(definitions: Mapping[Definition, Mapping[str, str]]) -> dict[str, Mapping[str, str]]:
    found = definitions.items()
    return {one.name: settings for one, settings in found if (one.protocol, one.kind) == ("http", "router")}


def _definitions(labels: Mapping[str, str]) -> dict[Definition, dict[str, str]]:
    found: dict[Definition, dict[str, str]] = {}
    for label, value in labels.items():
        if label.lower() == ENABLE_LABEL and value.lower() in _FALSE:
            return {}
        if match := _DEFINITION.fullmatch(label):
            definition = Definition(match[1].lower(), match[2].lower(), match[3])
            found.setdefault(definition, {})[match[4].lower()] = value
    return found


def routes_in(router: Mapping[str, str]) -> Iterator[Route]:
    """The routes in a router's rule. An alternative that names no host has none."""
    entry_points = frozenset(router.get("entrypoints", "").replace(",", " ").split())
    for alternative in _alternatives(router.get("rule", "")):
        path, condition = _path_or_condition(_HOST.sub("", alternative))
        for arguments in _HOST.findall(alternative):
            for host in _QUOTED.findall(arguments):
                yield Route(host.lower().removesuffix(".") + path, condition, entry_points)


def _path_or_condition(rest: str) -> tuple[str, str]:
    """The path to which a rule without its hosts is limited, or else its condition. The other one is empty."""
    matchers = _PUNCTUATION.sub("", _QUOTED.sub("", rest)).lower()
    paths = {path.removesuffix("/") for path in _QUOTED.findall(rest)}
    if matchers in _PREFIX_MATCHERS and len(paths) == 1:
        return paths.pop(), ""
    return "", _PUNCTUATION.sub("", rest)


def _alternatives(rule: str) -> Iterator[str]:
    """The parts of a rule between the `||` that no parentheses enclose."""
    start = 0
    depth = 0
    for token in _RULE_TOKEN.finditer(rule):
        if token[0] == "(":
            depth += 1
        elif token[0] == ")":
            depth -= 1
        elif token[0] == "||" and depth == 0:
            yield rule[start : token.start()]
            start = token.end()
    yield rule[start:]

"""Lets a sandbox's front end call its API on another name, behind the password.

A script's request to another name carries neither a cookie nor basic auth, unless the script asks for that. So the
front end gets the API's address with a *key* in its path. Only a visitor with the password can read the front end.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from skep.model.domains.address_map import NAME_END
from skep.model.domains.domains import split_domain
from skep.model.domains.passwords import key_paths
from skep.model.stack import ServiceOptions, StackService
from skep.specs.compose.bodies import Namespace
from skep.specs.compose.shapes import EXTENSION

_API_WORDS = frozenset({"api", "backend", "graphql", "server"})

_ORIGINS = re.compile(r"ORIGINS?\b|CSP|SECURITY_POLICY", re.IGNORECASE)
_POLICY = re.compile(r"\b(?:connect|default)-src\b")
"""These match the variables and the texts that list origins, which have no path."""


@dataclass(frozen=True, slots=True)
class ApiKeys:
    """The settings of the sandbox's APIs that have a password, by their domains."""

    apis: Mapping[str, ServiceOptions]

    def added(self, text: str, variable: str, users: Sequence[StackService]) -> str:
        """The text with the key in each URL of an API, if only front ends of that API get the text."""
        if _ORIGINS.search(variable) or _POLICY.search(text):
            return text
        for domain, api in self.apis.items():
            host, path = split_domain(domain)
            if users and all(_is_front_end(user.options, host, api) for user in users):
                url = rf"(?<=//){re.escape(host)}(?={re.escape(path)}{NAME_END})(?!:)"
                text = re.sub(url, host + key_paths(api)[host], text)
        return text


def _is_front_end(service: ServiceOptions, host: str, api: ServiceOptions) -> bool:
    """Whether a service has other names than `host`, behind the same password."""
    hosts = {split_domain(domain)[0] for domain in service.domains}
    return bool(hosts) and host not in hosts and service.password == api.password


def api_keys(services: Sequence[StackService], namespace: Namespace) -> ApiKeys:
    """The keys of the services that have `api: true`, or else whose name or domain says so."""
    apis = {}
    for service in (service for service in services if service.options.password):
        written = namespace.project.section("services", service.name, EXTENSION).get("api")
        for domain in service.options.domains:
            label = domain.partition(".")[0].replace(namespace.stack, "")
            words = re.split("[-_.]", f"{service.name}-{label}".lower())
            if written or (written is None and not _API_WORDS.isdisjoint(words)):
                apis[domain] = service.options
    return ApiKeys(apis)

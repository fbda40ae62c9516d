"""Gives a sandbox its own addresses in place of production's, and refuses those for which it has none.

A visitor's browser follows an address in a page, so the sandbox's closed network does not stop that request.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from skep.model.domains.address_map import AddressMap
from skep.model.domains.domains import split_domain
from skep.model.json import JsonObject, list_at, object_at, value_at
from skep.model.stack import StackContents, StackData, StackService
from skep.model.stacks.paths import PATH_LABEL
from skep.specs.compose.bodies import Namespace
from skep.specs.compose.builds import SandboxBuild, ServiceBuild
from skep.specs.compose.report import Place
from skep.specs.compose.sandbox_apis import ApiKeys, api_keys
from skep.specs.compose.sandbox_key import KEEP_ADDRESSES
from skep.specs.compose.shapes import EXTENSION
from skep.specs.compose.site_domains import SiteDomains

_ASSIGNED = re.compile(r"""\s*(?:export\s+)?["']?([\w.-]+)["']?\s*[=:]""")
_HOST_HEADER = re.compile(r"(\bHost: [\w.-]++(?![/:]))")
_COMMENT = re.compile(r"\s*(?:#|//\s|;|\*\s|/\*|<!--)")


def readdressed(
    contents: StackContents, builds: Sequence[ServiceBuild], site: SiteDomains, namespace: Namespace, place: Place
) -> tuple[StackContents, list[ServiceBuild]]:
    """The contents and the builds of the sandbox that is declared at `place`, with its own addresses."""
    addresses = AddressMap(site.names, _counterparts(site.original, contents.services))
    kept = namespace.project.section(EXTENSION).get(KEEP_ADDRESSES, ())
    texts = _Texts(addresses, api_keys(contents.services, namespace), kept, namespace)
    services = {service.name: texts.service(service) for service in contents.services}
    builds = [texts.build(build, services[build.service]) for build in builds]
    configs = tuple(texts.data("Config", data, contents.services) for data in contents.configs)
    secrets = tuple(texts.data("Secret", data, contents.services) for data in contents.secrets)
    texts.report(place)
    return replace(contents, services=tuple(services.values()), configs=configs, secrets=secrets), builds


def _counterparts(original: Mapping[str, Sequence[str]], services: Iterable[StackService]) -> dict[str, str]:
    """For each domain of the original, that of the same service in the sandbox: if possible, one with the same path."""
    found: dict[str, str] = {}
    for service in (service for service in services if service.options.domains):
        own = service.options.domains
        for domain in original.get(service.name, ()):
            same_path = (one for one in own if split_domain(one)[1] == split_domain(domain)[1])
            found[domain] = domain if domain in own else next(same_path, own[0])
    names = {split_domain(domain)[0]: split_domain(own)[0] for domain, own in found.items()}
    return names | found


@dataclass(slots=True)
class _Texts:
    """Changes the texts of one sandbox. Each has a *holder*: the name by which `keep_addresses` spares it.

    changed: the holders that have got a counterpart. strays: those with a name that has none, and that name.
    """

    addresses: AddressMap
    keys: ApiKeys
    kept: Collection[str]
    namespace: Namespace
    changed: set[str] = field(default_factory=set)
    strays: dict[str, str] = field(default_factory=dict)

    def _text(self, text: str, holder: str, users: Sequence[StackService], variable: str = "") -> str:
        """The new text. `users` are the services that get it."""
        if holder in self.kept or variable in self.kept:
            return text
        if users and (strays := self.addresses.strays_in(text, variable)):
            self.strays.setdefault(holder, strays[0])
        own = self.addresses.replaced(text, variable)
        if users and own != text:
            self.changed.add(holder)
        return self.keys.added(own, variable, users)

    def _file(self, content: bytes, holder: str, users: Sequence[StackService]) -> bytes:
        """The new content of a text file. A line that sets a variable counts as that variable too."""
        try:
            lines = content.decode().splitlines(keepends=True)
        except UnicodeDecodeError:
            return content
        for number, line in enumerate(lines):
            if "." in line and not _COMMENT.match(line):
                assigned = _ASSIGNED.match(line)
                lines[number] = self._text(line, holder, users, assigned[1] if assigned else "")
        return "".join(lines).encode()

    def service(self, service: StackService) -> StackService:
        """The service with new variables and commands. The holder of a command is its service."""
        task = object_at(service.body, "TaskTemplate")
        container = {**object_at(task, "ContainerSpec")}
        if variables := list_at(container, "Env"):
            container["Env"] = [self._variable(str(variable), service) for variable in variables]
        for key in ("Command", "Args"):
            if words := list_at(container, key):
                container[key] = [self._text(str(word), service.name, [service]) for word in words]
        if words := list_at(container, "Healthcheck", "Test"):
            test = [self._check_word(str(word), service) for word in words]
            container["Healthcheck"] = {**object_at(container, "Healthcheck"), "Test": test}
        hidden = service.options.hidden
        replaced = (self.keys.added(self.addresses.replaced(text), "", [service]) for text in hidden)
        options = replace(service.options, hidden=tuple(sorted({*hidden, *replaced})))
        body: JsonObject = {**service.body, "TaskTemplate": {**task, "ContainerSpec": container}}
        return replace(service, body=body, options=options)

    def _check_word(self, word: str, service: StackService) -> str:
        """A word of a health check. A `Host` header sends no request to its name, so it needs no counterpart."""
        parts = _HOST_HEADER.split(word)
        parts[::2] = (self._text(part, service.name, [service]) for part in parts[::2])
        parts[1::2] = map(self.addresses.replaced, parts[1::2])
        return "".join(parts)

    def _variable(self, entry: str, service: StackService) -> str:
        name, equals, value = entry.partition("=")
        return name + equals + self._text(value, name, [service], name)

    def build(self, build: ServiceBuild, service: StackService) -> ServiceBuild:
        """The build with new arguments and secrets. Only the builder can look into its source."""
        keys: dict[str, Any] = {**build.keys}
        if arguments := keys.get("args"):
            keys["args"] = {name: self._text(value, name, [service], name) for name, value in arguments.items()}
        secrets = {key: self._file(content, key, [service]) for key, content in build.secrets.items()}
        entries = list_at(service.body, "TaskTemplate", "ContainerSpec", "Env")
        variables = frozenset(str(entry).partition("=")[0] for entry in entries)
        return replace(build, keys=keys, secrets=secrets, sandbox=SandboxBuild(self.addresses, self.kept, variables))

    def data(self, kind: str, data: StackData, services: Sequence[StackService]) -> StackData:
        """The config or secret with new content. Its holder is its `./path`, or else its key."""
        if data.content is None:
            return data
        users = [service for service in services if data.name in _mounted(kind, service)]
        key = data.name.removeprefix(f"{self.namespace.stack}_")
        holder = str(value_at(data.body, "Labels", PATH_LABEL) or key)
        return replace(data, content=self._file(data.content, holder, users))

    def report(self, place: Place) -> None:
        """Refuse the strays, and name the changes."""
        report = self.namespace.report
        if self.strays:
            found = ", ".join(f"{holder} has {name}" for holder, name in sorted(self.strays.items()))
            line = ", ".join([*self.kept, *sorted(self.strays)])
            report.error(
                place,
                f"the sandbox's visitors could reach production: {found}. The sandbox has no domain in that place, so "
                "give it its own value. To keep one, as for a shared login, leave only that in this line of its "
                f"x-skep: `{KEEP_ADDRESSES}: [{line}]`",
            )
        if self.changed:
            report.note(place, f"the sandbox's domain replaces production's in {', '.join(sorted(self.changed))}")


def _mounted(kind: str, service: StackService) -> list[object]:
    """The names of the service's configs or secrets."""
    references = list_at(service.body, "TaskTemplate", "ContainerSpec", f"{kind}s")
    return [value_at(reference, f"{kind}Name") for reference in references]

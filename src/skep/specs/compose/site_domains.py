"""Reads the domains of the stacks beside a sandbox, to which its visitors' browsers must not be led."""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.domains.domains import split_domain
from skep.model.errors import InvalidError
from skep.specs.compose.host import Files, Host, StackFolder
from skep.specs.compose.loader import Loader
from skep.specs.compose.report import Place, Report
from skep.specs.compose.sandbox_key import Declaration, is_sandbox_file, stack_file
from skep.specs.compose.shapes import EXTENSION, Section
from skep.specs.compose.variables import PROJECT_NAME

_HOST_RULE = re.compile(r"\bHost\(([^)]*)\)")
_URL_HOST = re.compile(r"https?://([^/:@]+)(?::\d+)?(?:/|$)")
_NAME = re.compile(r"(?:[a-z0-9-]+\.)+[a-z][a-z0-9-]*")


@dataclass(frozen=True, slots=True)
class SiteDomains:
    """The host `names` of all stacks that are no sandboxes, and the domains of each service of the `original`."""

    names: frozenset[str]
    original: Mapping[str, Sequence[str]]


def site_domains(declared: Declaration, folder: StackFolder, host: Host, report: Report) -> SiteDomains:
    """Read the stacks with their own values. Of those, only the domains leave this function."""
    stacks = posixpath.dirname(folder.directory)
    domains: dict[str, Mapping[str, Sequence[str]]] = {}
    for name in sorted(name for name in folder.entries(stacks) if not name.startswith(".")):
        try:
            services = _services(replace(folder, directory=f"{stacks}/{name}"), host)
        except InvalidError as error:
            tell = report.error if name == declared.of else report.warn
            tell(declared.place, f"cannot look for the domains of {name} in the sandbox: {error.faults[0]}")
        else:
            domains[name] = {key: [*_domains(service)] for key, service in services.items()}
    found = (domain for stack in domains.values() for service in stack.values() for domain in service)
    return SiteDomains(frozenset(split_domain(domain)[0] for domain in found), domains.get(declared.of, {}))


def _services(folder: StackFolder, host: Host) -> Mapping[str, Section]:
    """The services of a stack, or none for a sandbox. An error that leaves its files readable does not matter."""
    name = posixpath.basename(folder.directory)
    environment = {PROJECT_NAME: name}  # the shell's variables are meant for the sandbox
    host = replace(host, stack_folder=folder, environment=environment)
    report = Report(is_folder=True, reads_builds=True, defaults=host.defaults)
    files = Files(host, report)
    file = stack_file(folder.directory, folder)
    if not file or is_sandbox_file(files.text(file, Place()) or ""):
        return {}
    return Loader(host, files, report, ()).load([file], (), name).section("services")


def _domains(service: Section) -> Iterator[str]:
    """The domains of a service: those of its `x-skep`, and the names in its own labels for Traefik."""
    own = service.section(EXTENSION)
    yield from (*own.get("domain", ()), *own.get("redirect", ()))
    labels = (*service.section("labels").values(), *service.section("deploy", "labels").values())
    written = [*_HOST_RULE.findall(" ".join(map(str, labels))), *_URL_HOST.findall(str(own.get("url", "")))]
    yield from _NAME.findall(" ".join(written).lower())

"""Reads stack files into the contents of a stack, and shows those as Engine API requests."""

import base64
import copy
import hashlib
import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from skep.model.errors import Fault
from skep.model.json import JsonObject
from skep.model.remarks import Severity
from skep.model.sandboxes import Sandbox
from skep.model.stack import StackContents, StackData, StackService, awaited_jobs
from skep.model.stacks.closing import closed
from skep.specs.compose import (
    backups,
    builds,
    compose_behaviour,
    compose_key,
    objects,
    production,
    sandboxes,
    schedules,
)
from skep.specs.compose.bodies import Namespace, omit_empty
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.dependencies import dependencies
from skep.specs.compose.encrypted_values import EncryptedValues
from skep.specs.compose.host import Files, Host
from skep.specs.compose.left_out_ports import leave_out_ports
from skep.specs.compose.loader import Loader
from skep.specs.compose.overrides import HiddenPath, warn_of_hidden_entries
from skep.specs.compose.paths import ImpliedVolume, replace_paths
from skep.specs.compose.release_jobs import add_release_jobs, release_job_names
from skep.specs.compose.release_waits import Needs, longer_needs, needs_of, with_needs
from skep.specs.compose.releases import with_release_defaults
from skep.specs.compose.report import SERVICES, Place, Report
from skep.specs.compose.sample_values import warn_of_sample_values, with_samples
from skep.specs.compose.sandbox_addresses import readdressed
from skep.specs.compose.sandboxes import SandboxRules
from skep.specs.compose.service import stack_service
from skep.specs.compose.shapes import EXTENSION, Section
from skep.specs.compose.site_domains import site_domains
from skep.specs.compose.swarm_defaults import add_swarm_defaults
from skep.specs.short_forms import name_fault

ID_LENGTH = 25
_DEPLOYED = ("created", "adopted", "configured", "unchanged")


class ServiceChange(NamedTuple):
    """A service in the plan of a deploy: its full name, its change, and the file keys of the fields that differ."""

    name: str
    change: str
    keys: Sequence[str]


@dataclass(frozen=True, slots=True)
class Stack:
    """The result of reading stack files. `swarm_only`, `occasional`, `notes` and `encrypted` are as in `Report`.

    files: the names of all files that it was read from.
    hidden_paths: the mounts under `!override` whose warning depends on the project's files.
    sample_warnings: the warnings that name published passwords. Commands print them last.
    marked_needs: the dependencies that count for its mark, of the services that have got more.
    """

    name: str
    contents: StackContents
    warnings: tuple[Fault, ...]
    project: Section = field(repr=False, compare=False)
    swarm_only: frozenset[Fault] = frozenset()
    occasional: Mapping[Fault, str] = field(default_factory=dict)
    notes: frozenset[Fault] = field(default=frozenset(), kw_only=True)
    builds: tuple[ServiceBuild, ...] = field(default=(), kw_only=True)
    implied_volumes: tuple[ImpliedVolume, ...] = field(default=(), kw_only=True)
    hidden_paths: tuple[HiddenPath, ...] = field(default=(), kw_only=True)
    sample_warnings: tuple[Fault, ...] = field(default=(), kw_only=True)
    marked_needs: Needs = field(default_factory=dict, kw_only=True)
    encrypted: EncryptedValues = field(default_factory=EncryptedValues, repr=False, compare=False)
    files: frozenset[str] = field(default=frozenset(), compare=False)

    @property
    def disabled(self) -> tuple[str, ...]:
        """The full names of the services that no active profile includes."""
        return tuple(f"{self.name}_{service}" for service in self.project.section("disabled"))

    def severity(self, warning: Fault) -> Severity:
        """The weight with which a command prints one of the warnings."""
        return Severity.NOTE if warning in self.notes else Severity.WARNING

    def is_general(self, warning: Fault) -> bool:
        """Whether a warning applies to every deploy on every cluster."""
        return warning not in self.swarm_only and warning not in self.occasional

    def is_for_first_deploy(self, warning: Fault) -> bool:
        """Whether a warning applies only to the deploy that creates or adopts the stack."""
        return self.occasional.get(warning) == ""

    def warnings_for(self, changes: Iterable[ServiceChange], *, plain_engine: bool) -> tuple[Fault, ...]:
        """The warnings that matter to a deploy with these changes, on a plain Engine or else on a Swarm."""
        deployed = (service for service in changes if service.change in _DEPLOYED)
        services = {service.name.removeprefix(f"{self.name}_"): service for service in deployed}
        kinds = {service.change for service in services.values()}

        def matters(subject: str) -> bool:
            """Whether the deploy touches the value at this path. A first deploy or an adoption touches all."""
            if "adopted" in kinds or kinds <= {"created"}:
                return True
            path = re.sub(r"\[\d+\].*", "", subject) + "."
            name = next((short for short in services if path.startswith(f"services.{short}.")), None)
            if name is None:
                return bool(subject) and "created" in kinds
            changed = (f"services.{name}.{key}." for key in services[name].keys)
            return services[name].change == "created" or any(path.startswith(k) or k.startswith(path) for k in changed)

        relevant = (
            warning for warning in self.warnings if warning not in self.occasional or matters(self.occasional[warning])
        )
        return tuple(warning for warning in relevant if not (plain_engine and warning in self.swarm_only))

    def locate(self, fault: Fault) -> Fault:
        """Add the file and line of the fault's path, or else of its closest parent in the files."""
        fault = replace(fault, path=self._by_key(fault.path))
        section = self.project
        rest = f"{fault.path}."
        while isinstance(section, Section):
            keys = [key for key in _before_dots(rest) if key in section]
            if not keys:
                break
            key = max(keys, key=len)  # a name may contain dots
            place = section.at(key)
            fault = replace(fault, file=place.file, line=place.line)
            section = section[key]
            rest = rest.removeprefix(f"{key}.")
        return self.encrypted.removed_from(fault)

    def _by_key(self, path: str) -> str:
        """The path with a volume's key in place of its full name, which is all that the server knows."""
        namespace = Namespace(self.name, self.project, Report())
        for key, volume in self.project.section("volumes").items():
            if EXTENSION in volume and path.startswith(start := f"volumes.{namespace.name(key, volume)}.{EXTENSION}."):
                return f"volumes.{key}.{EXTENSION}.{path.removeprefix(start)}"
        return path


def _before_dots(path: str) -> list[str]:
    """Each prefix of the path that ends before a dot."""
    return [path[:end] for end, character in enumerate(path) if character == "."]


def read_stack(
    files: Sequence[str],
    name: str | None,
    host: Host,
    *,
    env_files: Sequence[str] = (),
    profiles: Sequence[str] = (),
    compose: bool = False,
) -> Stack:
    """Read and merge stack files. Raises InvalidError with all errors.

    `name` overrides the files' top-level name. `compose` selects the rules of Compose over those of `docker stack`.
    """
    report = Report(
        as_compose=compose,
        is_folder=host.is_folder,
        is_installed=host.stack_folder is not None,
        reads_builds=host.records is not None,
        defaults=host.defaults,
    )
    if not files:
        report.abort(Place(), "no stack file was given")
    sources = Files(host, report)
    loader = Loader(host, sources, report, profiles)
    try:
        return _stack(loader.load(files, env_files, name), name, host, loader, sources, report)
    finally:  # the other errors may only follow from a withheld value
        if loader.sandbox:
            loader.sandbox.values.require_decided(loader.sandbox.declaration.place)


def _stack(project: Section, name: str | None, host: Host, loader: Loader, sources: Files, report: Report) -> Stack:
    """Build the stack of the project that the loader has merged."""
    sandbox = loader.sandbox
    folder = host.stack_folder
    if sandbox and folder:
        sandbox.apply(project)
        name = name or sandbox.values.folder
        folder = replace(folder, directory=sandbox.values.original)  # so a `./path` has the original's key
    else:
        sandboxes.refuse_sandbox_keys(project, report)
    report.count(SERVICES, len(project.section("services")), project.at("services"))
    namespace = Namespace(_stack_name(name, project, report), project, report)
    hidden_paths = warn_of_hidden_entries(loader.overridden, loader.env_files, namespace, host)
    if report.has_compose_key:  # before a build hides the name of a database's image
        leave_out_ports(namespace)
    # The folder names the builds, since a deploy by hand may give the stack another name. A preview has its own.
    owner = posixpath.basename(folder.directory) if folder and not sandbox else namespace.stack
    built = builds.take_builds(namespace, host, owner)
    implied_volumes = replace_paths(namespace, folder, sources) if folder else ()
    backups.complete_schedules(namespace)
    if report.has_compose_key:
        compose_key.adapt_to_swarm(project, report)
    if report.has_compose_key and report.is_folder:
        compose_behaviour.note_optional_variables(project, report)
    contents = with_release_defaults(_contents(namespace, sources, built), project, built, report)
    built = [replace(build, secrets=builds.secrets_of(build, namespace, contents.secrets)) for build in built]
    report.check()
    sample_warnings: tuple[Fault, ...] = ()
    if sandbox:
        contents, built = _as_sandbox(contents, built, sandbox, namespace, host)
    elif report.has_compose_key:
        production.warn_about_unsaved_data(contents, project, report)
    if report.is_installed and not sandbox:
        sample_warnings = warn_of_sample_values(project, report)
        contents = with_samples(contents, project, report)
    waits = longer_needs(contents, release_job_names(project), built)
    return Stack(
        namespace.stack,
        with_needs(contents, waits),
        report.warnings(),
        project,
        frozenset(report.swarm_only),
        report.occasional,
        report.encrypted,
        sources.names(),
        notes=frozenset(report.notes),
        builds=tuple(built),
        implied_volumes=implied_volumes,
        hidden_paths=hidden_paths,
        sample_warnings=sample_warnings,
        marked_needs={name: needs for name, needs in needs_of(contents).items() if name in waits},
    )


def _as_sandbox(
    contents: StackContents, built: Sequence[ServiceBuild], rules: SandboxRules, namespace: Namespace, host: Host
) -> tuple[StackContents, list[ServiceBuild]]:
    """The closed contents and the builds of a sandbox, with its own addresses."""
    assert host.stack_folder
    declared = rules.declaration
    rules.warn_of_needless_names(namespace.project)
    site = site_domains(declared, host.stack_folder, host, namespace.report)
    contents, readdressed_builds = readdressed(contents, built, site, namespace, declared.place)
    namespace.report.check()
    mark = Sandbox(declared.of, rules.values.folder)
    return closed(contents, namespace.stack, mark, sandboxes.with_way_out(namespace.project)), readdressed_builds


def _contents(namespace: Namespace, sources: Files, built: Sequence[ServiceBuild]) -> StackContents:
    """Build the services and objects of the merged project."""
    report = namespace.report
    services = _services(namespace, sources, built)
    objects.check_definitions(namespace)
    backups.check_policies(namespace)
    return StackContents(
        tuple(map(report.encrypted.marked, services)),
        objects.networks(namespace),
        objects.data_objects("configs", namespace, sources),
        objects.data_objects("secrets", namespace, sources),
        backups.policy_of_stack(namespace),
        report.defaults,
        backups.is_turned_off(namespace),
    )


def _services(namespace: Namespace, sources: Files, built: Sequence[ServiceBuild]) -> tuple[StackService, ...]:
    """Build the services of the merged project."""
    project = namespace.project
    report = namespace.report
    compose_behaviour.apply_host_names(project, report)
    schedules.take_over_labels(project, report)
    add_release_jobs(project, built, report)
    depends_on = dependencies(project, report)
    awaited = awaited_jobs(depends_on.values())
    add_swarm_defaults(namespace, awaited)
    services = tuple(
        stack_service(service, namespace, sources, entries, must_complete=service in awaited)
        for service, entries in depends_on.items()
    )
    compose_behaviour.warn_about_restarts(project, awaited, report)
    if not services:
        report.warn(project.at("services"), "the stack has no services")
    return services


def _stack_name(given: str | None, project: Section, report: Report) -> str:
    name: str | None = project.get("name") if given is None else given
    if name is None:
        report.error(Place(), "the stack has no name; pass one, or add a top-level name to the file")
    elif message := name_fault(name):
        report.error(project.at("name") if given is None else Place(), f"the stack's name {message}")
    else:
        if project.get("name", name) != name:
            report.warn(project.at("name"), f"ignored: the stack is named {name}")
        return name
    return ""


def create_requests(contents: StackContents) -> dict[str, list[JsonObject]]:
    """The bodies that would create the stack, including the values of secrets. IDs are placeholders."""
    return {
        "networks": list(contents.networks),
        "configs": [_with_data(config) for config in contents.configs],
        "secrets": [_with_data(secret) for secret in contents.secrets],
        "services": [_with_ids(service.body) for service in contents.services],
    }


def _with_data(data: StackData) -> JsonObject:
    return {**data.body, **omit_empty(Data=base64.b64encode(data.content or b"").decode())}


def _with_ids(service: JsonObject) -> JsonObject:
    body: dict[str, Any] = copy.deepcopy(dict(service))
    container = body["TaskTemplate"]["ContainerSpec"]
    for kind in ("Config", "Secret"):
        for reference in container.get(f"{kind}s", ()):
            reference[f"{kind}ID"] = _placeholder_id(reference[f"{kind}Name"])
    credentials = container["Privileges"]["CredentialSpec"]
    if credentials and credentials["Config"]:
        credentials["Config"] = _placeholder_id(credentials["Config"])
    return body


def _placeholder_id(name: str) -> str:
    return hashlib.sha1(name.encode(errors="replace"), usedforsecurity=False).hexdigest()[:ID_LENGTH]

"""Loads stack files into one project, following `include`, `extends`, `env_file` and `.env`."""

import posixpath
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import field, replace
from functools import reduce

from skep.model.dataclass import dataclass
from skep.specs.compose.env_files import parse_dotenv, parse_env_file
from skep.specs.compose.host import STDIN, Files, Host, absolute
from skep.specs.compose.merge import FILE_BACKED, OBJECT_KINDS, ComposeMerger, DockerMerger
from skep.specs.compose.report import CHARACTERS, FILES, VALUES, Place, Report
from skep.specs.compose.schema import STACK_FILE
from skep.specs.compose.shapes import Context, Section
from skep.specs.compose.variables import Variables
from skep.specs.compose.yaml_tree import Node, parse

CHAIN_MAX = 32
"""The longest chain of `include` or `extends`."""


@dataclass(frozen=True, slots=True)
class _Scope:
    """The settings that the files of one project share. Each `include` starts a project of its own.

    parents: the files that include this project.
    extended: the files that `extends` has read, by path.
    """

    directory: str
    variables: Variables
    parents: tuple[str, ...] = ()
    extended: dict[str, Section | None] = field(default_factory=dict)


class Loader:
    """Loads the files of one stack."""

    def __init__(self, host: Host, files: Files, report: Report, profiles: Sequence[str]) -> None:
        self._host = host
        self._files = files
        self._report = report
        self._profiles = set(profiles)
        self._is_complete = True

    def load(self, names: Sequence[str], env_files: Sequence[str]) -> Section:
        """The merged project. Services outside of the active profiles are moved to its section `disabled`."""
        here = self._host.directory
        paths = [name if name == STDIN else posixpath.normpath(absolute(here, name)) for name in names]
        directory = posixpath.dirname(paths[0]) or here
        sources = [Section(Place(), path=absolute(here, name)) for name in env_files]
        variables = self._variables(self._host.environment, directory, sources)
        if not self._profiles:
            self._profiles = {one.strip() for one in variables.values.get("COMPOSE_PROFILES", "").split(",")} - {""}
        scope = _Scope(directory, variables)
        project = self._project([Section(Place(), path=path) for path in paths], scope, DockerMerger(self._report))
        if not self._is_complete:
            self._report.check()  # Every reference into an unreadable file would be one more error.
        if used := variables.implicit_used:
            self._report.differs(next(iter(used.values())), f".env sets {', '.join(used)}", "does not read .env")
        self._apply_profiles(project)
        return project

    def _variables(self, environment: Mapping[str, str], directory: str, sources: list[Section]) -> Variables:
        """The environment, with defaults from the given files or else from `.env`."""
        found: dict[str, str] = {}
        # Docker does not read .env, so a broken one must not stop a stack that Docker deploys.
        with nullcontext() if sources else self._report.errors_as_warnings():
            for source in sources or [Section(Place(), path=absolute(directory, ".env"))]:
                if text := self._files.text(source["path"], source.place, required=bool(sources)):
                    parse_dotenv(text, self._files.name(source["path"]), environment, found, self._report)
        implicit = frozenset(() if sources else found.keys() - environment.keys())
        return Variables({**found, **environment}, self._report, implicit)

    def _project(self, sources: list[Section], scope: _Scope, merger: ComposeMerger) -> Section:
        documents = [self._resolved(source["path"], source.place, scope) for source in sources]
        return reduce(merger.project, documents) if documents else Section(Place())

    def _resolved(self, path: str, place: Place, scope: _Scope) -> Section:
        """A file with everything that it refers to."""
        if path in scope.parents:
            self._report.abort(place, f"{place.quote(self._files.name(path))} includes itself")
        if len(scope.parents) > CHAIN_MAX:
            self._report.abort(place, f"includes may be nested at most {CHAIN_MAX} levels deep")
        document = self._document(path, place, scope) or Section(Place(self._files.name(path)))
        services = document.section("services")
        extended = {name: self._extended(services, name, path, scope, ()) for name in services}
        services.update({name: self._with_files(service, scope.variables) for name, service in extended.items()})
        for definition in (*document.section("configs").values(), *document.section("secrets").values()):
            if "environment" in definition:
                definition["variable_value"] = scope.variables.get(definition["environment"], definition.place)
        for entry in document.pop("include", ()):
            self._include(document, entry, replace(scope, parents=(*scope.parents, path)))
        return document

    def _document(self, path: str, place: Place, scope: _Scope) -> Section | None:
        """A single file, validated."""
        file, text = self._files.name(path), self._files.text(path, place)
        root = None if text is None else parse(text, file, self._report)
        if root is not None and (problem := _format_problem(root)):
            self._report.error(Place(file, root.line), problem)
            root = None
        if root is None:
            self._is_complete = False
            return None
        scope.variables.interpolate(root, file)
        context = Context(self._report, scope.directory, self._host.environment.get("HOME"))
        document: Section | None = context.read(STACK_FILE, root, Place(file, root.line))
        return document

    def _include(self, document: Section, entry: Section, parent: _Scope) -> None:
        if not entry["path"]:
            return
        self._report.count(FILES, len(entry["path"]), entry.place)
        directory = entry.get("project_directory") or posixpath.dirname(entry["path"][0]["path"])
        variables = self._variables(parent.variables.values, directory, entry.get("env_file", []))
        scope = _Scope(directory, variables, parent.parents)
        included = self._project(entry["path"], scope, ComposeMerger(self._report))
        for kind in ("services", *OBJECT_KINDS):
            ours = document.setdefault(kind, Section(document.place))
            for name, definition in included.section(kind).items():
                place = definition.place
                if name not in ours:
                    ours.put(name, definition, place)
                elif ours[name] != definition:
                    self._report.error(ours.at(name), f"is also defined at {place.file}:{place.line}; rename one")

    def _extended(
        self, services: Section, name: str, path: str, scope: _Scope, chain: tuple[tuple[str, str], ...]
    ) -> Section:
        """A service merged over the one that it extends. `chain` has the file and name of the services so far."""
        service: Section = services[name]
        if "extends" not in service:
            return service
        extends, chain = service["extends"], (*chain, (path, name))
        base_name, base_path, place = extends["service"], extends.get("file", path), extends.at("service")
        if base_path != path:
            if base_path not in scope.extended:
                base_scope = replace(scope, directory=posixpath.dirname(base_path))
                scope.extended[base_path] = self._document(base_path, extends.at("file"), base_scope)
            if (document := scope.extended[base_path]) is None:
                return service
            services = document.section("services")
        if base_name not in services:
            hint = self._report.suggest(base_name, services)
            self._report.error(place, f"undefined service {place.quote(base_name)}{hint}")
        elif (base_path, base_name) in chain:
            self._report.error(place, "the services extend each other in a cycle")
        elif len(chain) > CHAIN_MAX:
            self._report.abort(place, f"extends may be nested at most {CHAIN_MAX} levels deep")
        else:
            base = self._extended(services, base_name, base_path, scope, chain)
            self._count_copy(base, place)
            merged = ComposeMerger(self._report).service(base, service.without("extends"))
            merged.place = service.place
            return merged
        return service

    def _count_copy(self, value: object, place: Place) -> None:
        if isinstance(value, str):
            self._report.count(CHARACTERS, len(value), place)
        elif isinstance(value, dict | list):
            self._report.count(VALUES, len(value), place)
            for child in (*value, *value.values()) if isinstance(value, dict) else value:
                self._count_copy(child, place)

    def _with_files(self, service: Section, variables: Variables) -> Section:
        """Fill in `environment` and `labels` from files and variables. Docker does this before it merges files."""
        service = service.without()
        environment = self._with_defaults(service, "environment")
        for name, value in list(environment.items()):
            place = environment.at(name)
            if value is None:
                environment[name] = variables.get(name, place)
                if environment[name] is None and name not in service.section("environment"):
                    del environment[name]
            elif not value and self._host.environment.get(name):
                self._report.differs(place, "the empty value stays empty", "takes the value from your environment")
        labels = self._with_defaults(service, "labels")
        labels.update({name: "" for name, value in labels.items() if value is None})
        service.update(environment=environment, labels=labels)
        return service

    def _with_defaults(self, service: Section, key: str) -> Section:
        """A copy of a mapping, with the entries of its files as defaults."""
        written = service.section(key)
        result = written.without()
        for source in service.get(FILE_BACKED[key], ()):
            required = source.get("required", True) and self._is_enabled(service)
            text = self._files.text(source["path"], source.at("path"), required=required)
            for name, value, place in parse_env_file(text or "", self._files.name(source["path"]), self._report):
                if name not in written:
                    result.put(name, value, place)
        return result

    def _is_enabled(self, service: Section) -> bool:
        return not service.get("profiles") or not self._profiles.isdisjoint([*service["profiles"], "*"])

    def _apply_profiles(self, project: Section) -> None:
        services = project.section("services")
        known = {profile for service in services.values() for profile in service.get("profiles", ())}
        for profile in sorted(self._profiles - known - {"*"}):
            self._report.warn(Place(), f"no service has the profile {profile}{self._report.suggest(profile, known)}")
        disabled = {name: service for name, service in services.items() if not self._is_enabled(service)}
        for service in disabled.values():
            self._report.warn(service.at("profiles"), "the service is left out; enable it with --profile")
        project.update(services=services.without(*disabled), disabled=Section(services.place, **disabled))


def _format_problem(root: Node) -> str:
    """Recognize files of another format, for which a list of unknown keys would not help."""
    if not isinstance(root.value, dict):
        return "the file is empty" if root.value is None else "a stack file must be a mapping with the key services"
    if "services" in root.value:
        return ""
    if root.value.keys() & {"Image", "Properties", "Kind"}:
        return "this is a skep spec, not a stack file; use skep apply -f FILE without --stack"
    entries = (node.value for key, node in root.value.items() if key not in OBJECT_KINDS and not key.startswith("x-"))
    if any(isinstance(entry, dict) and entry.keys() & {"image", "build"} for entry in entries):
        return "the services must be nested under the top-level key services"
    return ""

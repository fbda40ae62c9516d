"""Conventions that all request bodies share: omitted empty fields, and the stack's names and label."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from skep.model.json import Json
from skep.model.stack import NAMESPACE_LABEL
from skep.specs.compose.report import CHARACTERS, Place, Report
from skep.specs.compose.shapes import EXTENSION, Section


def omit_empty(**fields: Json) -> dict[str, Json]:
    """Leave out empty and zero values, as Go's `omitempty` does."""
    return {name: dict(value) if isinstance(value, Section) else value for name, value in fields.items() if value}


def omit_none(**fields: Json) -> dict[str, Json]:
    """Leave out only None, as Go's `omitempty` does for pointers."""
    return {name: value for name, value in fields.items() if value is not None}


def renamed(section: Section, fields: Mapping[str, str]) -> dict[str, Json]:
    """The non-empty values of a section under their API names."""
    return omit_empty(**{name: section[key] for key, name in fields.items() if key in section})


def is_external(definition: Section) -> bool:
    """Whether an object exists outside of the stack. The old form `external: {name: …}` counts too."""
    return definition.get("external", False) is not False


@dataclass(frozen=True, slots=True)
class Namespace:
    """Resolves the keys of a stack's networks, volumes, configs and secrets, and records which ones are used."""

    stack: str
    project: Section
    report: Report
    used: set[tuple[str, str]] = field(default_factory=set)

    def name(self, key: str, definition: Section) -> str:
        """The name of an object on the cluster."""
        external = definition.get("external")
        explicit: str | None = definition.get("name")
        if not explicit and isinstance(external, Section):
            explicit = external.get("name")
        if explicit:
            return explicit
        return key if is_external(definition) else f"{self.stack}_{key}"

    def labels(self, section: Section) -> dict[str, Json]:
        """A section's `labels` with the label of the stack."""
        return {**section.section("labels"), NAMESPACE_LABEL: self.stack}

    def use(self, kind: str, key: str, place: Place) -> Section:
        """The definition of an object. Reports an error if the top-level section `kind` lacks the key."""
        defined = self.project.section(kind)
        self.used.add((kind, key))
        if key not in defined.places and (kind, key) != ("networks", "default"):
            hint = self.report.suggest(key, defined) or f"; add it to the top-level {kind}"
            if kind == "volumes" and "/" in key:
                hint = "; start a relative path with ./"
            self.report.error(place, f"undefined {kind.removesuffix('s')} {place.quote(key)}{hint}")
        definition = defined.section(key)
        if definition:  # Each reference repeats the name, and each mount repeats the volume's options.
            repeated = definition if kind == "volumes" else self.name(key, definition)
            self.report.count(CHARACTERS, len(repr(repeated)), place)
        return definition


def has_job_mode(service: Section) -> bool:
    """Whether a service has the mode `replicated-job` or `global-job`."""
    return bool(service.section("deploy").get("mode", "").endswith("-job"))


def has_several_tasks(service: Section) -> bool:
    """Whether a service may run more than one container at a time."""
    deploy = service.section("deploy")
    counts = (deploy.get("replicas", 1), service.get("scale", 1), service.section(EXTENSION).get("replicas_per_run", 1))
    return deploy.get("mode") in ("global", "global-job") or any(count > 1 for count in counts)

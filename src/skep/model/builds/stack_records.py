"""The build records of a stack, as the servers store and show them.

The docstrings of the views become OpenAPI descriptions, so they use the JSON field names.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from skep.model.builds.build_record import BuildRecord, Records, image_of


@dataclass(frozen=True, slots=True)
class NamedRecord:
    """A build of the service whose `name` is `STACK/SERVICE`."""

    name: str
    record: BuildRecord

    @property
    def image(self) -> str:
        return image_of(self.name, self.record.tag)


def named(records: Records) -> tuple[NamedRecord, ...]:
    """The records, in the order of their names."""
    return tuple(NamedRecord(name, records[name]) for name in sorted(records))


def by_name(builds: Iterable[NamedRecord]) -> dict[str, BuildRecord]:
    """The records by name. Of several with one name, the last counts."""
    return {build.name: build.record for build in builds}


@dataclass(frozen=True, slots=True)
class Supply:
    """Builds of `skep build`, which wait for an install. The stack then had this `generation`, and these `images`."""

    builds: tuple[NamedRecord, ...] = ()
    generation: int = 0
    images: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class StackRecords:
    """The stored build records of a stack. They outlast it, as its volumes do.

    on_servers: the folder has no record of its own.
    known: the builds of the kept revisions, and each service's newest, by image.
    sent: the builds of the last delivery and of the next one, by mark. So an apply switches both in one write.
    """

    on_servers: bool = False
    known: Mapping[str, NamedRecord] = field(default_factory=dict)
    sent: Mapping[str, tuple[NamedRecord, ...]] = field(default_factory=dict)
    supply: Supply = Supply()


@dataclass(frozen=True, slots=True)
class StackRecordsView:
    """The build records of a stack. `onServers`: the installation's folder has none of its own.

    `mark` and `delivered` are those of the last delivery. They are empty without one, or after a restore of the store.
    `running` are the builds of the newest generation. If the store lacks the stack or is behind, they are the Swarm's.
    A running build whose record is lost has empty `keys`.
    `supplied` come from `skep build`, and wait for an install. `newest` has each service's latest build.
    """

    stack: str
    on_servers: bool = False
    mark: str = ""
    delivered: tuple[NamedRecord, ...] = ()
    running: tuple[NamedRecord, ...] = ()
    supplied: tuple[NamedRecord, ...] = ()
    newest: tuple[NamedRecord, ...] = ()

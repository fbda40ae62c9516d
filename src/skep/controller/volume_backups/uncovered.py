"""Finds the data that deployed stacks leave without a backup, although their files have not said so.

`planner/stack_backups/usual_policy.py` and `planner/volume_backups/host_folders.py` have the rules.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from skep.controller.clusters.topology import Topology
from skep.controller.state.specs import SpecCatalog
from skep.controller.volume_pins import Pins
from skep.model.restic.restic import Repository
from skep.model.spec import Kind, StackSpec, WorkloadSpec
from skep.model.views.overview import ProblemView
from skep.planner.stack_backups.usual_policy import Surroundings, waiting_problem, waiting_volumes
from skep.planner.volume_backups.host_folders import HostFolder, folder_problem, undecided_folders
from skep.planner.volume_backups.members import services_of
from skep.planner.volumes.replicas import is_of_replicas
from skep.store.documents import SpecDocument, spec_of


@dataclass(frozen=True, slots=True)
class _Uncovered:
    """A stack, the volumes that wait for its next deploy, and its undecided host folders."""

    document: SpecDocument
    stack: StackSpec
    cluster: str
    volumes: list[str]
    folders: list[HostFolder]


class UncoveredData:
    """Judges the stored stacks. It calls no engine. `listeners` are called whenever the result may have changed."""

    def __init__(
        self,
        catalog: SpecCatalog,
        topology: Topology,
        pins: Pins,
        repositories: Mapping[str, Repository],
        is_plain: Callable[[str], bool],
    ) -> None:
        self._catalog = catalog
        self._topology = topology
        self._pins = pins
        self._repositories = repositories
        self._is_plain = is_plain
        self._found: list[_Uncovered] = []
        self._changes = 0
        self._found_after = -1
        """The number of changes of specs and pins that `_found` reflects. Each step of a transfer asks for it again."""
        self.listeners: list[Callable[[], None]] = []
        catalog.listeners.append(lambda key, document: self._note_change())
        pins.listeners.append(self._note_change)

    def _note_change(self) -> None:
        self._changes += 1
        for listener in self.listeners if self._repositories else ():
            listener()

    async def waiting_stacks(self) -> set[str]:
        """The stacks that get scheduled backups with their next deploy."""
        return {found.stack.name for found in await self._all() if found.volumes}

    async def problems(self) -> list[ProblemView]:
        return [problem for found in await self._all() for problem in self._problems_of(found)]

    def _problems_of(self, found: _Uncovered) -> Iterator[ProblemView]:
        site = self._catalog.site_of(found.document)
        if found.volumes:
            yield waiting_problem(found.stack, found.cluster, found.volumes, site)
        if found.folders:
            yield folder_problem(found.stack.name, found.cluster, found.folders, has_paths=site.is_installed)

    async def _all(self) -> list[_Uncovered]:
        changes = self._changes
        if self._repositories and changes != self._found_after:
            self._found = await self._find()
            self._found_after = changes
        return self._found

    async def _find(self) -> list[_Uncovered]:
        documents = [document for document in await self._catalog.list() if not document.fault]
        clusters = {place.key: place.cluster for place in self._topology.places(documents) if place.cluster}
        found = []
        for cluster in sorted({name for key, name in clusters.items() if key.kind is Kind.STACK}):
            its_pins = await self._pins.stored(cluster)
            here = {one.key: one for one in documents if clusters.get(one.key) == cluster and not one.removed}
            specs = [spec_of(document.spec) for document in here.values()]
            around = Surroundings(
                self._repositories,
                [spec for spec in specs if isinstance(spec, StackSpec)],
                [spec for spec in specs if isinstance(spec, WorkloadSpec)],
                its_pins,
                {name for pin in its_pins.values() for name in (pin.address, pin.hostname)},
                has_sets=not (self._is_plain(cluster) or cluster in self._pins.shared),
            )
            for stack in around.stacks:
                services = services_of(stack.name, around.workloads).values()
                folders = undecided_folders(services) if stack.contents.policies else []
                waiting = waiting_volumes(stack, around)
                # The copies of a replicated volume are counted only once it has a record.
                volumes = [name for name in waiting if name in its_pins or not is_of_replicas(name, around.workloads)]
                found.append(_Uncovered(here[stack.key], stack, cluster, volumes, folders))
        return found

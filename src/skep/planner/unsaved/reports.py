"""The result of a search of running containers, and the risks of ending them."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.doctor.doctor import ContainerFiles, NoReport
from skep.model.spec import WorkloadSpec
from skep.model.stacks.risks import Risk, RiskKind
from skep.model.unsaved import DataFolder, Fill, Find, FindState
from skep.model.views.views import DrainEffectView
from skep.planner.unsaved import texts
from skep.planner.unsaved.data_folders import find_of, may_lose, takes
from skep.planner.volumes.live_containers import LiveContainer, is_guarded, is_listed


@dataclass(frozen=True, slots=True)
class Cache:
    """A written anonymous volume that holds no data."""

    service: str
    node_id: str
    path: str

    @property
    def cause(self) -> str:
        return f"each new container of {self.service} loses the files in {self.path}, which is an anonymous volume"


@dataclass(frozen=True, slots=True)
class Unseen:
    """A service's containers that skep could not search, on one node or on any.

    is_excused: skep has no way to the node's engine or to the Swarm. In any other case, the guard refuses.
    """

    service: str
    why: NoReport
    node_id: str = ""
    is_excused: bool = False

    @property
    def text(self) -> str:
        return f"skep could not search {self.service} for data outside its volumes: {self.why.message}"


@dataclass(frozen=True, slots=True)
class MountReport:
    """The data of some running containers. An earlier find counts for a container that is `unseen`."""

    finds: Sequence[Find] = ()
    caches: Sequence[Cache] = ()
    unseen: Sequence[Unseen] = ()

    def of(self, services: Collection[str] | None = None, node_id: str = "") -> "MountReport":
        """The part of the report about these services on this node. None and "" stand for any."""

        def is_meant(part: Find | Cache | Unseen) -> bool:
            return (services is None or part.service in services) and (not node_id or part.node_id in ("", node_id))

        return MountReport(
            [*filter(is_meant, self.finds)], [*filter(is_meant, self.caches)], [*filter(is_meant, self.unseen)]
        )

    @property
    def services(self) -> set[str]:
        """The names of the services about which it says anything."""
        return {part.service for parts in (self.finds, self.caches, self.unseen) for part in parts}

    @property
    def notes(self) -> list[str]:
        """Name the files that are no data, and the services that go unsearched."""
        unchecked = (unseen.text for unseen in self.unseen if unseen.is_excused)
        return [*dict.fromkeys((*(cache.cause for cache in self.caches), *unchecked))]

    @property
    def refusals(self) -> list[str]:
        """Why skep must not stop the services for a command that takes no consent."""
        blocking = (risk for risk in ending_risks(self, "stopping") if risk.deletes_data)
        once = "To give the data up just once, first run `skep workload stop {0} --accept-loss {0}`"
        return [". ".join((risk.text, risk.remedy, *map(once.format, risk.offered_names))) for risk in blocking]


def mount_report(searched: Sequence[tuple[LiveContainer, ContainerFiles]]) -> MountReport:
    """Judge the files that a search has found."""
    finds = []
    caches: list[Cache] = []
    for container, files in searched:
        find = find_of(container, files)
        finds += [find] if find else []
        with_data = {folder.anonymous for folder in find.folders} if find else set()
        written = (mount for mount in container.at_stake(files.mounts) if mount.is_written)
        caches += (
            Cache(container.service.name, container.node.id, mount.path)
            for mount in written
            if mount.path not in with_data
        )
    return MountReport(finds, caches)


def ending_risks(report: MountReport, action: str) -> list[Risk]:
    """The risks of ending the report's containers. `action` names that, such as `stopping`."""
    lost = (
        _loss(find, f"{action} {find.service} would delete {texts.subject(find)}", texts.remedy(find))
        for find in report.finds
    )
    return [*dict.fromkeys(lost), *_other_risks(report)]


def removal_risks(report: MountReport, finds: Sequence[Find]) -> list[Risk]:
    """The risks of removing services, whose stored `finds` include the kept ones.

    Their named volumes stay, so a user expects their data to stay too.
    """
    kept = [find for find in finds if find.state is FindState.KEPT]
    return ending_risks(replace(report, finds=[*report.finds, *kept]), "removing")


def release_risks(
    report: MountReport, specs: Mapping[str, WorkloadSpec], fills: Sequence[Fill], obstacles: Mapping[str, str]
) -> list[Risk]:
    """The risks of replacing the report's containers by those of the `specs`, after these fills.

    `obstacles` say by service why a new mount of it is not filled.
    """
    risks = []
    for find in report.finds:
        spec = specs[find.service]
        left = (folder for folder in find.folders if not (may_lose(spec, folder) or is_taken(find, folder, fills)))
        if (rest := replace(find, folders=tuple(left))).folders:
            risks.append(_loss(rest, texts.cause(rest), obstacles.get(find.service) or texts.remedy(rest)))
    caches = [cache for cache in report.caches if _loses_cache(specs[cache.service], cache)]
    unseen = [unseen for unseen in report.unseen if is_guarded(specs[unseen.service])]
    return [*dict.fromkeys(risks), *_other_risks(MountReport((), caches, unseen))]


def is_taken(find: Find, folder: DataFolder, fills: Sequence[Fill]) -> bool:
    """Whether one of the fills copies this folder of the find's service."""
    mounts = [mount for fill in fills for mount in fill.mounts if mount.service == find.service]
    moved = {path for mount in mounts for path in mount.databases}
    return any(takes(mount.target, folder) for mount in mounts) or (
        folder.is_beside_code and {*folder.databases} <= moved
    )


def with_files(effect: DrainEffectView, report: MountReport, accepted: Collection[str]) -> DrainEffectView:
    """Add the files that a drain takes from the service, and its consent. `report` is about the node."""
    own = report.of([effect.service])
    risks = [risk for risk in ending_risks(own, "moving") if risk.deletes_data]
    is_blocked = bool(risks or effect.loses_files) and effect.service not in accepted
    is_unseen = is_blocked and not (effect.loses_files or any(risk.offered_names for risk in risks))
    losses = (f"{risk.text}. {risk.remedy}" if is_blocked else risk.text for risk in risks)
    detail = "; ".join((effect.detail, *own.notes, *losses))
    return replace(effect, detail=detail, loses_files=is_blocked, is_unseen=is_unseen)


def _loss(find: Find, text: str, remedy: str) -> Risk:
    return Risk(RiskKind.FILES_LOST, text, names=(find.service,), remedy=remedy)


def _loses_cache(spec: WorkloadSpec, cache: Cache) -> bool:
    is_mounted = any(mount.target == cache.path and (mount.source or mount.disposable) for mount in spec.mounts)
    return is_guarded(spec) and not (is_mounted or is_listed(spec, cache.path))


def _other_risks(report: MountReport) -> Iterator[Risk]:
    """The risks of the report's caches, and of the containers that it has not seen."""
    risks = [Risk(RiskKind.CACHE_LOST, cache.cause) for cache in report.caches]
    for unseen in report.unseen:
        if unseen.is_excused:
            risks.append(Risk(RiskKind.FILES_UNCHECKED, unseen.text))
        else:
            remedy = "Try again once its node responds"
            risks.append(Risk(RiskKind.FILES_UNSEEN, unseen.text, names=(unseen.service,), remedy=remedy))
    return iter(dict.fromkeys(risks))

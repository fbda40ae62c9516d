"""Plans the fill of a new volume from a service's containers, and keeps the service from starting without it.

The newest container that has written at the mount's path gives its whole folder. Older ones and other replicas add the
files that are missing. Databases are never merged: if several containers have one, the user chooses.
"""

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.model.databases.databases import is_within
from skep.model.docker.engine import Container, Node, Service
from skep.model.formats.durations import age_text
from skep.model.json import JsonObject, list_at, object_at
from skep.model.spec import WorkloadSpec
from skep.model.stacks.risks import Risk, RiskKind
from skep.model.state import VolumeTrouble
from skep.model.swarm.service_drain import UNDONE_LABEL
from skep.model.swarm.service_stop import with_bar
from skep.model.unsaved import (
    NO_FILL,
    SQLITE_COMPANIONS,
    DataFolder,
    Fill,
    FillMount,
    FillPart,
    FillState,
    Find,
    LeftOut,
    ListedFile,
    Listing,
)
from skep.model.volumes.volumes import is_local, local_volumes, mount_of, volumes_on
from skep.planner.explain.object_problems import listing
from skep.planner.render.anonymous_volumes import clean_path, is_named_by_docker
from skep.planner.render.constraints import is_open
from skep.planner.unsaved.data_folders import CONTROL_FILES, SQLITE_ENDINGS, server_folder, takes
from skep.planner.unsaved.engine_search import databases_in, is_written, mounts_below
from skep.planner.unsaved.keeping import is_copying
from skep.planner.unsaved.reports import is_taken
from skep.planner.volumes.databases import database_volumes
from skep.planner.volumes.live_containers import is_guarded, is_kept
from skep.planner.volumes.pins import unmet_constraints, waiting

ID_PREFIX_MIN = 6

LEFT_OUT_MAX = 5
"""The most files that a fill names for one container."""

# --- New mounts


def new_fills(specs: Sequence[WorkloadSpec], services: Mapping[str, Service], finds: Sequence[Find]) -> list[Fill]:
    """A fill for each volume that running services get at a new path. `finds` show the databases beside their code."""
    in_use = {volume for service in services.values() for volume in local_volumes(service.spec)}
    fills: dict[str, Fill] = {}
    for spec in (spec for spec in specs if spec.name in services and not (spec.restart.is_one_shot or spec.schedule)):
        sent = (mount_of(object_at(mount)) for mount in _mounts(services[spec.name].spec))
        taken = [clean_path(mount.target) for mount in sent if mount.source]
        for mount in spec.mounts:
            target = clean_path(mount.target)
            is_new = mount.source not in in_use and target not in taken
            if is_new and is_local(mount) and is_kept(mount) and not mount.subpath:
                fill = fills.get(mount.source, Fill(mount.source, (), mount.labels))
                own = FillMount(spec.name, target, _moved_databases(spec, services[spec.name], target, finds))
                fills[mount.source] = replace(fill, mounts=(*fill.mounts, own))
    return [*fills.values()]


def _mounts(service: JsonObject) -> Sequence[JsonObject]:
    return [object_at(mount) for mount in list_at(service, "TaskTemplate", "ContainerSpec", "Mounts")]


def _moved_databases(spec: WorkloadSpec, live: Service, target: str, finds: Sequence[Find]) -> tuple[str, ...]:
    """The databases beside the code that the application will open at this target.

    A variable shows that. Without one, the target must be the advised one.
    """
    old = {*map(str, list_at(live.spec, "TaskTemplate", "ContainerSpec", "Env"))}
    changed = {name: value for name, value in spec.env if f"{name}={value}" not in old}
    paths = set()
    for folder in (folder for find in finds if find.service == spec.name for folder in find.folders):
        if not folder.is_beside_code or takes(target, folder):
            continue
        named = [f"{target}/{posixpath.basename(path)}" for path in folder.databases]
        is_named = any(path in value for path in named for value in changed.values())
        if is_named or (target == folder.target and not {*folder.variables} & dict(spec.env).keys()):
            paths |= {*folder.databases}
    return tuple(sorted(paths))


def is_mounted(fill: Fill, spec: WorkloadSpec) -> bool:
    """Whether the workload has the fill's volume."""
    return any(mount.source == fill.volume for mount in spec.mounts)


def fellows(fill: Fill, fills: Sequence[Fill], specs: Sequence[WorkloadSpec]) -> list[Fill]:
    """The other due fills that a service of this one waits for. Its stop helps only if they can succeed too."""
    due = (other for other in fills if other.state is FillState.DUE and other.volume != fill.volume)
    own = [spec for spec in specs if spec.name in fill.services]
    return [other for other in due if any(is_mounted(other, spec) for spec in own)]


def stopped_services(fills: Sequence[Fill]) -> set[str]:
    """The names of the services that the fills have stopped, or are stopping."""
    return {name for fill in fills if fill.is_open for name in fill.services}


def target_nodes(fill: Fill, specs: Sequence[WorkloadSpec], nodes: Sequence[Node]) -> list[Node]:
    """The node of the volume's pin. Without one, each node has a volume of its own, so all that may run a replica."""
    pinned = [node for node in nodes if fill.volume in volumes_on(node)]
    users = [spec for spec in specs if spec.name in fill.services]
    return pinned or [
        node for node in nodes if is_open(node) and not all(unmet_constraints(spec, node) for spec in users)
    ]


# --- Sources


@dataclass(frozen=True, slots=True)
class Source:
    """A container that has written at the path of a fill's mount.

    databases: the paths of its SQLite files there, or that of a server's data.
    is_server: it has a server's data, of which no file may join another's.
    has_folder: it has written at the path itself, and not only the databases that move there.
    written_s: the wall time of its last write that is known.
    """

    mount: FillMount
    node: Node
    container: Container
    databases: tuple[str, ...] = ()
    is_server: bool = False
    has_folder: bool = True
    written_s: float = 0.0

    @property
    def id(self) -> str:
        return self.container.id[:12]

    @property
    def is_running(self) -> bool:
        return self.container.state in ("running", "paused")


def has_own_files(container: Container, target: str) -> bool:
    """Whether the container's files at this path are deleted with it."""
    is_own = {"/": True, **dict.fromkeys(container.binds, False)}
    is_own |= {use.target: is_named_by_docker(use.name) for use in container.volumes}
    nearest = max((path for path in is_own if is_within(target, path)), key=len)
    return bool(container.started_s) and is_own[nearest]


def known_databases(mount: FillMount, finds: Sequence[Find], start: Listing) -> list[str]:
    """The files that would show a database, and that the `start` of the mount's folder may lack."""
    folders = (folder for find in finds if find.service == mount.service for folder in find.folders)
    inside = {path for folder in folders if takes(mount.target, folder) for path in folder.databases}
    unlisted = set() if start.is_whole else {mount.target, *inside}
    controls = (posixpath.join(path, name) for path in unlisted if not _is_file(path) for name in CONTROL_FILES)
    files = (path + ending for path in (*mount.databases, *filter(_is_file, unlisted)) for ending in ("", "-wal"))
    return sorted({*controls, *files})


def _is_file(database: str) -> bool:
    return database.endswith(SQLITE_ENDINGS)


def source_of(
    mount: FillMount,
    node: Node,
    container: Container,
    folder: Listing,
    singles: Sequence[ListedFile],
    find: Find | None,
) -> Source | None:
    """The container as a source, or None if it has written nothing there.

    `folder` is the listing of the mount's path, and `singles` are the files at its `known_databases`.
    """
    files = [*folder.files, *singles]
    written = [file for file in files if is_written(file, container)]
    folders = find.folders if find and find.is_found else ()
    inside = [other for other in folders if takes(mount.target, other)]
    has_written = any(is_within(file.path, mount.target) for file in written)
    has_folder = has_written or not folder.is_whole or bool(inside and folder.files)
    seen = (server_folder(path) or path for path in databases_in(files, container))
    databases = sorted({*seen, *(path for other in inside for path in other.databases)})
    if not (has_folder or databases):
        return None
    written_s = max((file.modified_s for file in written), default=container.started_s)
    return Source(mount, node, container, tuple(databases), not all(map(_is_file, databases)), has_folder, written_s)


def chosen_among(sources: Sequence[Source], choice: str) -> Source | None:
    """The source whose ID begins with the user's choice."""
    matching = [source for source in sources if len(choice) >= ID_PREFIX_MIN and source.container.id.startswith(choice)]
    return matching[0] if matching else None


def in_order(fill: Fill, sources: Sequence[Source]) -> list[Source]:
    """The sources that the fill copies. The one with the database comes first, and then the newest."""
    newest = sorted(sources, key=lambda source: source.container.started_s, reverse=True)
    first = chosen_among(sources, fill.chosen) or next((source for source in newest if source.databases), newest[0])
    others = (source for source in newest if source is not first)
    return [first] if first.is_server else [first, *(source for source in others if not source.is_server)]


def rivals(sources: Sequence[Source]) -> list[Source]:
    """The sources of which the fill can take only one database, the newest first."""

    def places(source: Source) -> set[str]:
        moved = (posixpath.basename(path) for path in source.databases if path in source.mount.databases)
        inside = (path for path in source.databases if path not in source.mount.databases)
        return {*moved, *(posixpath.relpath(path, source.mount.target) for path in inside)}

    def clash(source: Source, other: Source) -> bool:
        has_server = (source.is_server or other.is_server) and source.databases and other.databases
        return other is not source and bool(has_server or places(source) & places(other))

    found = (source for source in sources if any(clash(source, other) for other in sources))
    return sorted(found, key=lambda source: source.container.started_s, reverse=True)


def choice_fault(fill: Fill, sources: Sequence[Source], now_s: float) -> str:
    """Why the user must choose a container, or must choose another. "" if the fill can go on."""
    if chosen_among(sources, fill.chosen) or not (fill.chosen or rivals(sources)):
        return ""
    options = "; ".join(f"{source.id} {_life(source, now_s)}" for source in rivals(sources) or sources)
    if fill.chosen:
        cause = f"no container {fill.chosen[:12]} has files for volume {fill.volume}"
    else:
        cause = f"several containers have a database for volume {fill.volume}, and skep never merges databases"
    return f"{cause}. Choose one with `--fill {fill.volume}=CONTAINER`: {options or 'there is none'}"


def _life(source: Source, now_s: float) -> str:
    def ago(time_s: float) -> str:
        return f"{age_text(now_s - time_s)} ago"

    state = "runs" if source.is_running else "has ended"
    return f"started {ago(source.container.started_s)}, last wrote {ago(source.written_s)}, and {state}"


def parts_of(source: Source) -> Iterator[FillPart]:
    """The parts that a source gives."""
    container = source.container
    mount = source.mount
    is_fragile = source.is_running and bool(container.health) and container.check_retries == 1
    part = FillPart(container.id, mount.target, is_fragile=is_fragile)
    yield from (replace(part, path=path, is_database=True) for path in mount.databases if path in source.databases)
    if source.has_folder:
        yield replace(part, skipped=tuple(mounts_below(container, mount.target)))


def left_out_paths(fill: Fill, sources: Sequence[Source], left_out: Sequence[LeftOut]) -> dict[str, list[str]]:
    """The paths of the files that the fill has left out, by container ID. Its plan has named the rival databases."""
    first = in_order(fill, sources)[0]
    passed_over = {
        LeftOut(source.container.id, path + ending)
        for source in rivals(sources)
        for path in source.databases
        for ending in ("", *SQLITE_COMPANIONS)
        if source is not first
    }
    paths: dict[str, list[str]] = {}
    for file in left_out:
        if file not in passed_over:
            paths.setdefault(file.container, []).append(file.path)
    return paths


def filled_text(fill: Fill, sources: Sequence[Source], left_out: Mapping[str, Sequence[str]]) -> str:
    """Say which files the volume has got. `left_out` are the `left_out_paths`."""
    copied = listing([source.id for source in in_order(fill, sources)])
    sentences = [f"volume {fill.volume} has the files of container {copied}"]
    for id, paths in left_out.items():
        more = f" and {len(paths) - LEFT_OUT_MAX} more" if len(paths) > LEFT_OUT_MAX else ""
        named = ", ".join(paths[:LEFT_OUT_MAX])
        sentences.append(f"It has other files in the place of {named}{more} of {id[:12]}, which stays kept")
    return ". ".join(sentences)


def after_fill(find: Find, fill: Fill, sources: Sequence[Source], left_out: Mapping[str, Sequence[str]]) -> Find:
    """The find once the fill has its files. A container that has nothing else is given up.

    One with `left_out_paths` stays. One that skep has kept after a crash also stays if the user has chosen another
    database, since that may be a slip.
    """
    if all(source.container.id != find.container for source in sources):
        return find
    first = in_order(fill, sources)[0]
    passed_over = {source.container.id for source in rivals(sources) if source is not first}
    if find.container in passed_over and not find.is_kept_for_fill:
        return replace(find, is_passed_over=True)
    if paths := left_out.get(find.container):
        return replace(find, is_passed_over=True, left_out=tuple(paths[:LEFT_OUT_MAX]))
    rest = tuple(folder for folder in find.folders if not is_taken(find, folder, [fill]))
    return replace(find, folders=rest) if rest else replace(find, is_given_up=True)


def as_find(source: Source, fill: Fill, stack: str) -> Find:
    """A find for a source in which no search has found data. It keeps the container while the fill lasts."""
    target = source.mount.target
    folder = DataFolder(
        target, "database" if source.databases else "files", source.databases, volume=fill.volume, target=target
    )
    node = source.node
    find = Find(source.mount.service, source.container.id, node.id, node.name, (folder,), stack)
    return replace(find, is_found=False, created_s=source.container.created_s)


# --- Plans


def fill_note(fill: Fill, sources: Sequence[Source]) -> Risk:
    """Say what the fill will copy."""
    first, *others = in_order(fill, sources)
    data = f"the database {listing(first.databases)}" if first.databases else "the files"
    place = f" in {first.mount.target}" if first.has_folder and not first.databases else ""
    rest = (
        f" with the other files in {first.mount.target}"
        if first.has_folder and first.databases and not first.is_server
        else ""
    )
    text = f"volume {fill.volume} gets {data}{place}{rest} from container {first.id} of {first.mount.service}"
    if with_files := [source.id for source in others if source.has_folder]:
        text += f", and the missing files from {listing(with_files)}"
        text += ". A container stays kept if the volume gets another version of one of its files"
    if passed_over := [source.id for source in rivals(sources) if source is not first]:
        text += f". It does not get the database of {listing(passed_over)}"
    empty = f"For an empty volume, pass `--fill {fill.volume}={NO_FILL}`"
    return Risk(RiskKind.FILL, f"{text}. {listing(sorted(fill.services))} is down during the copy. {empty}")


def dropped_fill_risks(fills: Sequence[Fill], specs: Sequence[WorkloadSpec], *, is_rollback: bool) -> Iterator[Risk]:
    """The risks of the specs that lack a volume into which their files have moved, or are moving."""
    for fill in fills:
        if not (fill.is_open or (is_rollback and fill.has_files)):
            continue
        for spec in (spec for spec in specs if spec.name in fill.services and not is_mounted(fill, spec)):
            mount = next(mount for mount in fill.mounts if mount.service == spec.name)
            state = "is in" if fill.has_files else "skep is moving into"
            risk = _dropped(spec.name, f"its data, which {state} volume {fill.volume}", mount.target)
            yield risk if is_rollback else replace(risk, names=(fill.volume,))  # as for any other lost mount


def interruption_risks(fills: Sequence[Fill], services: Collection[str], action: str) -> Iterator[Risk]:
    """The risks of ending services that a fill has stopped. No search sees their containers any more."""
    for fill in filter(is_copying, fills):
        for name in sorted(fill.services.intersection(services)):
            text = f"{action} {name} may delete the files that skep is moving into volume {fill.volume}"
            yield Risk(RiskKind.FILES_LOST, text, names=(name,), remedy="Wait until the copy has ended")


def dropped_database_risks(deployed: Sequence[WorkloadSpec], restored: Sequence[WorkloadSpec]) -> Iterator[Risk]:
    """The risks of a rollback to specs that have no volume in the place of a database's.

    A volume with the advised name has a database, even if a user has copied that there.
    """
    before = {spec.name: spec for spec in deployed}
    for spec in (spec for spec in restored if spec.name in before and is_guarded(spec)):
        named = [mount for mount in spec.mounts if mount.source]
        for mount in filter(is_kept, before[spec.name].mounts):
            is_advised = re.fullmatch(rf"{re.escape(spec.name)}-database(-\d+)?", mount.source)
            is_dropped = not any(other.source == mount.source or other.target == mount.target for other in named)
            if is_dropped and (is_advised or mount.source in database_volumes(before[spec.name])):
                yield _dropped(spec.name, f"its data, which is in volume {mount.source}", mount.target)


def _dropped(service: str, data: str, target: str) -> Risk:
    remedy = f"To keep the data, deploy the version that you want with the mount at {target}"
    return Risk(RiskKind.FILLED_MOUNT_DROPPED, f"{service} would start without {data}", names=(service,), remedy=remedy)


# --- A workload's reconcile


def fill_block(spec: WorkloadSpec, fills: Sequence[Fill]) -> tuple[str, VolumeTrouble | None]:
    """Why a fill lets no task of the workload start, or "". Also the trouble, if a user must act."""
    for fill in (fill for fill in fills if not fill.is_cancelled or fill.node_ids):
        has_mount = is_mounted(fill, spec)
        if has_mount and fill.error:
            cause = f"volume {fill.volume} cannot be filled: {fill.error}"
            return cause, waiting(cause, _after_failure(fill, is_stopped=spec.name in stopped_services(fills)))
        if has_mount and not fill.has_files:
            return f"volume {fill.volume} is being filled with the files of {listing(sorted(fill.services))}", None
        if fill.is_open and spec.name in fill.services and not has_mount:
            return f"it stays stopped until it gets volume {fill.volume}, into which skep moves its files", None
    return "", None


def _after_failure(fill: Fill, *, is_stopped: bool) -> str:
    """The advice for a workload whose fill has an error."""
    if not is_stopped:
        return "skep has stopped no container for it."
    return (
        "The service stays stopped, and starts once a copy succeeds: skep tries again, and keeps the containers "
        f"with the files. To start it without them, deploy with `--fill {fill.volume}={NO_FILL}`."
    )


def failed_fills(fills: Sequence[Fill], services: Collection[str]) -> tuple[Fill, ...]:
    """The fills of these services that have an error."""
    failed = (fill for fill in fills if fill.error and not fill.is_cancelled)
    return tuple(fill for fill in failed if fill.services.intersection(services))


def lacking_volume(service: JsonObject, fills: Sequence[Fill]) -> str:
    """The volume for which an open fill has stopped the service, if this spec could start it without the files."""
    name = service.get("Name")
    own = (fill for fill in fills if fill.is_open and name in fill.services)
    return next((fill.volume for fill in own if not (fill.has_files and fill.volume in local_volumes(service))), "")


def has_moved_database(service: str, fills: Sequence[Fill]) -> bool:
    """Whether the service's earlier spec would not find the database that an open fill has moved."""
    return any(mount.service == service and mount.databases for fill in fills if fill.is_open for mount in fill.mounts)


def filled_mounts(service: str, body: JsonObject, fills: Sequence[Fill]) -> list[JsonObject]:
    """The mounts in a service's body that a rollback keeps. An older version would not find a moved database."""
    own = (fill for fill in fills if fill.state is not FillState.DUE and not fill.is_cancelled)
    volumes = {fill.volume for fill in own for mount in fill.mounts if mount.service == service and not mount.databases}
    return [mount for mount in _mounts(body) if mount.get("Source") in volumes]


def with_mounts(service: JsonObject, added: Sequence[JsonObject]) -> JsonObject:
    """A service's spec with these mounts in the place of any at their targets."""
    added = [mount for mount in added if mount["Source"] not in local_volumes(service)]
    targets = {clean_path(str(mount["Target"])) for mount in added}
    others = (mount for mount in _mounts(service) if clean_path(str(mount.get("Target"))) not in targets)
    template = object_at(service, "TaskTemplate")
    mounts = sorted((*others, *added), key=lambda mount: str(mount.get("Target")))
    container: JsonObject = {**object_at(template, "ContainerSpec"), "Mounts": [*mounts]}
    return {**service, "TaskTemplate": {**template, "ContainerSpec": container}} if added else service


def barred(service: JsonObject) -> JsonObject:
    """The spec that ends all of a service's containers at once, and lets Swarm keep them. A count of 0 would not."""
    pace: JsonObject = {**object_at(service, "UpdateConfig"), "Order": "stop-first", "Parallelism": 0}
    labels = {name: value for name, value in object_at(service, "Labels").items() if name != UNDONE_LABEL}
    return with_bar({**service, "UpdateConfig": pace, "Labels": labels})


def with_volume(service: JsonObject, fill: Fill) -> JsonObject:
    """A stopped service's spec with the filled volume, so that a failed release returns to a spec with the data.

    The old version of a service whose database has moved would not find it there, so it gets no mount.
    """
    targets = {mount.target for mount in fill.mounts if mount.service == service.get("Name") and not mount.databases}
    options: JsonObject = {"Labels": dict(fill.labels)}
    mount: JsonObject = {"Type": "volume", "Source": fill.volume, "VolumeOptions": options}
    return with_mounts(service, [{**mount, "Target": target} for target in sorted(targets)])

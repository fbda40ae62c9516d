"""Finds the snapshot and the path that a download reads, and writes the commands that load a dump on a laptop."""

import posixpath
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, replace

from skep.model.builds.builds import is_build, readable
from skep.model.databases.databases import KNOWN_RECIPES, SERVERS, server_of
from skep.model.errors import NotFoundError, RefusedError, did_you_mean
from skep.model.formats.durations import time_text
from skep.model.restic.backup_sets import BackupSet, Part
from skep.model.restic.restic import Listing
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stack_backups.downloads import Download, DownloadRequest
from skep.planner.stack_backups import choice
from skep.planner.volume_backups.members import CoveredStack, unsuited
from skep.planner.volume_backups.reports import ID_SHOWN
from skep.planner.volume_backups.restic_requests import path_of


@dataclass(frozen=True, slots=True)
class Source:
    """The place of a download's data in the repository. Its `download` has no inventory yet."""

    snapshot: str
    path: str
    download: Download


def source_of(request: DownloadRequest, stack: CoveredStack, listing: Listing, now_s: float) -> Source:
    """Find the data of a request that names its repository. Raises NotFoundError or RefusedError."""
    if request.service not in stack.services:
        request = replace(request, service=request.service.removeprefix(f"{stack.name}_"))
    listing = _candidates(request, listing)
    backup = choice.chosen_set(
        listing, stack.cluster, stack.name, request.repository, at_s=request.at_s, id=request.set_id
    )
    if not (request.at_s or request.set_id):
        choice.require_past(listing, backup, now_s)
    if request.service not in stack.services and f"{stack.name}_{request.service}" not in backup.images:
        advice = did_you_mean(request.service, stack.services)
        raise NotFoundError(f"stack {stack.name} has no service {request.service}{advice}")
    source = _files(request, stack, backup) if request.path else _dump(request, stack, backup)
    notes = (*_passed_over(request, listing, backup), *source.download.notes)
    return replace(source, download=replace(source.download, notes=notes))


def _candidates(request: DownloadRequest, listing: Listing) -> Listing:
    """The listing whose sets are the backups to choose from. A download needs neither a seal nor the other parts."""

    def is_offered(dumps: BackupSet) -> bool:
        return bool(request.set_id) or (not request.path and request.service in dumps.dumped_services)

    backups = sorted((*listing.sets, *filter(is_offered, listing.dumps)), key=lambda backup: backup.time_s)
    return replace(listing, sets=tuple(replace(backup, missing=()) for backup in backups), dumps=())


def _passed_over(request: DownloadRequest, listing: Listing, chosen: BackupSet) -> Iterator[str]:
    """Name the newer backups that the user may have meant."""
    if request.set_id:
        return
    for other in choice.sets_of(listing, chosen.cluster, chosen.stack)[::-1]:
        if other.time_s > chosen.time_s and choice.is_taken_by(other, request.at_s):
            why = other.fault or "another Swarm has taken it"
            yield f"{_name(other)} is newer, and is skipped because {why}"
            break
    if listing.unread:
        yield f"{listing.unread_text}, so a newer backup may exist"


def _name(backup: BackupSet) -> str:
    return f"backup {backup.id[:ID_SHOWN]} of {time_text(backup.time_s)}"


def other_backups(stack: str) -> str:
    """The advice for data that the chosen backup lacks."""
    return f"For another backup, add --at: see `skep stack backups {stack}`"


# --- Files


def _files(request: DownloadRequest, stack: CoveredStack, backup: BackupSet) -> Source:
    service = request.service
    path = _normal(request.path)
    mounts = _mounts(service, stack, backup)
    around = [mount for mount in mounts if _is_within(path, mount.target)]
    if not around:
        targets = ", ".join(mount.target for mount in mounts if mount.type == "volume") or "none"
        raise NotFoundError(f"{path} is in no volume of service {service}, which mounts {targets}")
    mount = max(around, key=lambda mount: len(mount.target))
    part = _part_of(mount, stack, backup)
    inside = posixpath.join(mount.subpath, posixpath.relpath(path, mount.target))
    below = (other.target for other in mounts if other.target != path and _is_within(other.target, path))
    notes = tuple(f"{target} is another mount, so this download lacks its files" for target in below)
    download = Download(f"{path} of {stack.name}_{service}", backup.id, backup.time_s, notes=notes)
    return Source(part.snapshot, _normal(path_of(part.volume) + _normal(inside)), download)


def _mounts(service: str, stack: CoveredStack, backup: BackupSet) -> list[Mount]:
    """The service's mounts, with normal paths. For a service that was removed, those that the backup has recorded."""
    if spec := stack.services.get(service):
        return [replace(mount, target=_normal(mount.target)) for mount in spec.mounts]
    own = (part for part in backup.parts if part.mount.startswith(f"{service}:"))
    return [Mount("volume", _normal(part.mount.partition(":")[2]), part.volume) for part in own]


def _part_of(mount: Mount, stack: CoveredStack, backup: BackupSet) -> Part:
    """The part with the files of a mount. Raises NotFoundError or RefusedError."""
    part = next((part for part in backup.parts if part.volume == mount.source), None)
    if part is None:
        lack = f"{_name(backup)} does not include {mount.target}"
        if mount.type == "tmpfs":
            raise NotFoundError(f"{lack}: it is only in memory")
        reason = next((left.reason for left in stack.outside if left.source == mount.source), unsuited(mount))
        raise NotFoundError(f"{lack}: {reason.text}" if reason else f"{lack}. {other_backups(stack.name)}")
    if part.is_dump:
        service = part.dumped_by.removeprefix(f"{stack.name}_")
        raise RefusedError(
            f"{_name(backup)} has a dump in place of the files of {mount.target}. "
            f"To get that, run `skep stack download {stack.name} {service} FILE`"
        )
    return part


def _normal(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))


def _is_within(path: str, folder: str) -> bool:
    return posixpath.commonpath((path, folder)) == folder


# --- Dumps


def _dump(request: DownloadRequest, stack: CoveredStack, backup: BackupSet) -> Source:
    service = f"{stack.name}_{request.service}"
    part = next((part for part in backup.parts if part.dumped_by == service), None)
    if part is None:
        files = {part.volume for part in backup.parts if not part.is_dump}
        targets = [mount.target for mount in _mounts(request.service, stack, backup) if mount.source in files]
        advice = f"For its files, name a path, as in {request.service}:{targets[0]}" if targets else ""
        raise NotFoundError(f"{_name(backup)} has no dump of {service}. {advice or other_backups(stack.name)}")
    download = Download(f"the dump of {service}", backup.id, backup.time_s)
    spec = stack.services.get(request.service)
    image = backup.images.get(service) or (spec.image if spec else "")
    if part.recipe in KNOWN_RECIPES and image:
        download = with_load(download, part.recipe, image, f"{service}-{backup.id[:ID_SHOWN]}", spec)
    elif not part.recipe:
        download = replace(download, notes=(_own_load(spec),))
    return Source(part.snapshot, f"{path_of(part.volume, is_dump=True)}/dump", download)


def _own_load(spec: WorkloadSpec | None) -> str:
    """The note on a dump that a user's command has made."""
    origin = "this is the output of the service's x-skep.dump"
    command = spec.stack.options.commands.get("Load") if spec and spec.stack else ""
    return f"{origin}. Its x-skep.load reads it from stdin: {command}" if command else origin


def with_load(download: Download, recipe: str, image: str, container: str, spec: WorkloadSpec | None) -> Download:
    """Add the commands that load a dump into a new container.

    That has no network, so its password guards nothing, and jobs in the database reach no live system. The load waits
    for TCP, on which the image's temporary first server does not listen. The image's init scripts are hidden, since the
    dump has all that they would create.
    """
    copy = SERVERS[server_of(recipe)].local_copy(dict(spec.env if spec else ()))
    load = _checked(KNOWN_RECIPES[recipe].by_hand + copy.load_suffix, copy.harmless_error)
    notes = list(copy.notes)
    if is_build(image):
        notes.append(f"no registry has {readable(image)}. Build it here, and put its name in place of IMAGE")
        image = "IMAGE"
    options = [word for variable in copy.variables for word in ("-e", variable)]
    isolation = ("--network", "none", "--tmpfs", "/docker-entrypoint-initdb.d")
    start = shlex.join(["docker", "run", "-d", "--name", container, *isolation, *options, image])
    script = f"cd /tmp && cat >DUMP && until {copy.is_ready} >/dev/null 2>&1; do sleep 1; done && {load}"
    quoted = script.replace("$", r"\$").replace('"', r"\"")  # double quotes keep its single ones readable
    commands = (start, f'docker exec -i {container} sh -c "{quoted}"')
    shell = shlex.join(["docker", "exec", "-it", container, *copy.client])
    return replace(download, load=commands, shell=shell, notes=tuple(notes))


def _checked(load: str, harmless_error: str) -> str:
    """Make a load fail at its end if it has had errors. Its client goes on after them, and exits with 0."""
    whole = f"tail DUMP | grep -aq 'skep: end of dump' && {load} || echo ERROR: the dump or its load is cut off"
    shown = f" | sed '/{harmless_error}/d'" if harmless_error else ""
    return f"{{ {whole}; }} 2>&1{shown} | tee LOG >&2 && if grep -aq ERROR LOG; then exit 1; fi"

"""Finds the mounts that a service loses. Their files stay on the node, but the service no longer sees them."""

import posixpath
from collections.abc import Iterable
from itertools import product

from skep.model.databases.databases import has_former_mount
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stacks.risks import Risk, RiskKind
from skep.planner.volumes.checks import data_mounts
from skep.planner.volumes.database_moves import follows_database


def lost_mounts(old: WorkloadSpec, new: WorkloadSpec) -> list[Mount]:
    """The old workload's volumes and written host paths that the new one lacks, or has only at another target."""
    read = (mount for mount in old.mounts if mount.type == "volume" and mount.read_only and not mount.disposable)
    kept = {_place(mount) for mount in new.mounts}
    lost = (mount for mount in (*data_mounts(old), *read) if mount.source and _place(mount) not in kept)
    return [mount for mount in lost if not follows_database(old, new, mount)]


def switched_volumes(deployed: Iterable[WorkloadSpec], wanted: Iterable[WorkloadSpec]) -> set[str]:
    """The written volumes whose target gets another source."""
    pairs = ((old, new) for old, new in product(deployed, wanted) if old.name == new.name)
    return {mount.source for old, new in pairs for mount in lost_mounts(old, new) if _successor(new, mount)}


def _place(mount: Mount) -> tuple[str, ...]:
    return tuple(map(posixpath.normpath, (mount.source, mount.subpath, mount.target)))


def unmount_risk(new: WorkloadSpec, lost: Mount) -> Risk:
    """The risk of one of the `lost_mounts`."""
    path = f"services.{new.stack.service}.volumes" if new.stack else ""
    if other := _successor(new, lost):
        text = f"{new.name} would use {_source(other)} at {other.target}, and no longer the data in {_source(lost)}"
        remedy = f"To keep the data, mount {_source(lost)} there again"
        return Risk(RiskKind.VOLUME_REPLACED, text, path, (lost.source,), remedy=remedy)
    source = _source(lost)
    if lost.subpath:
        source = f"{lost.subpath} in {source}"
    text = f"{new.name} would no longer have the files of {source} at {lost.target}"
    if targets := [
        mount.target for mount in new.mounts if (mount.source, mount.subpath) == (lost.source, lost.subpath)
    ]:
        text += f", but only at {' and '.join(targets)}"
    return Risk(RiskKind.MOUNT_LOST, text, path, remedy=_remedy(new, posixpath.normpath(lost.target)))


def _successor(new: WorkloadSpec, lost: Mount) -> Mount | None:
    """The mount of another source that takes the place of a written volume. Its files may be stale, or missing."""
    if lost.type != "volume" or lost.read_only:
        return None
    others = (mount for mount in new.mounts if mount.source not in ("", lost.source))
    return next(
        (mount for mount in others if posixpath.normpath(mount.target) == posixpath.normpath(lost.target)), None
    )


def _source(mount: Mount) -> str:
    return f"volume {mount.source}" if mount.type == "volume" else mount.source


def _remedy(new: WorkloadSpec, target: str) -> str:
    if has_former_mount(new.image, dict(new.env), [target]):
        return (
            "By default, PostgreSQL 18 and newer do not start with that mount. "
            "If it has a database, dump that first, with the image and the settings that wrote it"
        )
    return f"Keep the mount at {target}, unless the change is meant"

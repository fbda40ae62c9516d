"""Decides what becomes of a find when its container ends.

Swarm deletes an ended container after four successors, which takes half a minute in a crash loop. skep *keeps* one by
renaming it. That costs no space, but holds its image and its volumes.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from skep.model.docker.engine import EXITED_STATES, Task
from skep.model.spec import WorkloadSpec
from skep.model.unsaved import Fill, Find, FindState
from skep.planner.render.anonymous_volumes import clean_path
from skep.planner.unsaved.data_folders import may_lose, takes
from skep.planner.unsaved.texts import kept_name

SHORT_LIFE_S = 60.0
"""A container that fails sooner is part of a crash loop, and is not kept beside an earlier one."""

KEPT_MAX = 20
"""The most containers that are kept for a service. The loss of any further one is reported."""

LOST_S = 86_400.0
"""The time for which a loss is a problem."""

SUCCESSOR_S = 180.0
"""The time for which a find that was given up stays a problem. This lasts until the first search of a successor."""


def shutdown_list(finds: Iterable[Find], node_id: str) -> dict[str, str]:
    """The names that the node's shutdown hook must give its containers, by ID.

    A find that was given up counts too, since the command that was allowed to end its container may have failed.
    """
    own = (find for find in finds if find.node_id == node_id and find.state is FindState.RUNNING)
    return {find.container: kept_name(find) for find in own}


def was_meant(find: Find, task: Task | None) -> bool:
    """Whether the container's end is the one that a user has accepted. `task` is None once Swarm has forgotten it."""
    return find.is_given_up and (task is None or task.state not in EXITED_STATES)


def is_worth_keeping(find: Find, task: Task | None, finds: Iterable[Find]) -> bool:
    """Whether to keep a container that has ended unasked. `finds` are all that are stored."""
    kept = sum(other.service == find.service and other.state is FindState.KEPT for other in finds)
    return kept < KEPT_MAX and not (kept and is_short_lived(find, task))


def is_short_lived(find: Find, task: Task | None) -> bool:
    """Whether the container has ended by itself within SHORT_LIFE_S."""
    return task is not None and task.state in EXITED_STATES and task.since_s - find.created_s < SHORT_LIFE_S


def still_unsaved(find: Find, spec: WorkloadSpec | None, now_s: float) -> Find | None:
    """The find as it stands under its service's present workload, or None if it needs no record any more."""
    has_volume = spec is not None and _has_volumes(find, spec)
    left = tuple(folder for folder in find.folders if not (spec and may_lose(spec, folder)))
    if find.state is FindState.KEPT:
        return replace(find, is_given_up=find.is_given_up or not left)
    if find.state is FindState.LOST:
        is_recent = 0 <= now_s - find.ended_s < (SUCCESSOR_S if find.is_given_up else LOST_S)
        left = left if spec and is_recent and not has_volume else ()
    return replace(find, folders=left) if left else None


def as_shown(find: Find, spec: WorkloadSpec | None, fills: Sequence[Fill]) -> Find | None:
    """The find for its problem, or None if it is none. A fill ends the problem only once it has the files."""
    if find.state is not FindState.KEPT:
        return find
    if find.is_given_up:
        return None
    if find.is_kept_for_fill and any(find.service in fill.services and is_copying(fill) for fill in fills):
        return replace(find, state=FindState.RUNNING) if find.is_found else None
    return replace(find, is_passed_over=True) if spec is None or _has_volumes(find, spec) else find


def is_copying(fill: Fill) -> bool:
    """Whether the fill needs the ended containers of its services."""
    return fill.is_open and not fill.has_files


def _has_volumes(find: Find, spec: WorkloadSpec) -> bool:
    targets = [clean_path(mount.target) for mount in spec.mounts if mount.source]
    return all(folder.target in targets or any(takes(target, folder) for target in targets) for folder in find.folders)

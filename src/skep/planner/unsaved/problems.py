"""The problems of data outside volumes. No backup has such data, so a user must hear of it early."""

import posixpath
import shlex
from collections.abc import Collection, Iterable, Iterator, Sequence

from skep.model.databases.databases import is_within
from skep.model.unsaved import Fill, Find, FindState
from skep.model.views.overview import Attention, ProblemView
from skep.planner.explain.object_problems import listing
from skep.planner.unsaved import texts
from skep.planner.unsaved.keeping import KEPT_MAX
from skep.planner.unsaved.reports import is_taken


def unsaved_problems(
    cluster: str, finds: Iterable[Find], fills: Sequence[Fill], hooked: Collection[str]
) -> Iterator[ProblemView]:
    """For each service, one problem for its data, one for its kept containers, and one for its last loss.

    `hooked` are the IDs of the nodes whose hosts have a working shutdown hook.
    """
    by_service: dict[str, list[Find]] = {}
    for find in sorted(finds, key=lambda find: find.created_s, reverse=True):
        by_service.setdefault(find.service, []).append(find)
    for own in by_service.values():
        running = [find for find in own if find.state is FindState.RUNNING]
        lost = [find for find in own if find.state is FindState.LOST]
        kept = [find for find in own if find.state is FindState.KEPT]
        if present := running or lost:
            is_hooked = all(find.node_id in hooked for find in present)
            yield _unsaved(cluster, present[0], fills, is_hooked=is_hooked)
        if kept:
            yield _kept(cluster, kept, fills)
        if unmeant := [find for find in lost if not find.is_given_up]:
            yield _lost(cluster, unmeant[0], len(kept))


def _problem(cluster: str, find: Find, reason: str, cause: str, advice: str) -> ProblemView:
    name = find.service
    return ProblemView(
        id=f"workload/{name}/{reason}",
        attention=Attention.NEEDS_YOU,
        kind="workload",
        subject=name,
        name=name,
        reason=reason,
        cause=cause,
        cluster=cluster,
        advice=advice,
    )


def _awaited_fill(find: Find, fills: Sequence[Fill]) -> str:
    """The advice for data whose mounts a deploy has added already, without the last full stop. "" for other data."""
    due = [fill for fill in fills if find.service in fill.services and not (fill.has_files or fill.is_cancelled)]
    if not all(is_taken(find, folder, due) for folder in find.folders):
        return ""
    volumes = listing([fill.volume for fill in due])
    return f"Add no further mount: the data is safe once a deploy has filled volume {volumes}"


def _unsaved(cluster: str, find: Find, fills: Sequence[Fill], *, is_hooked: bool) -> ProblemView:
    """The problem of a named volume that an anonymous one covers, or else of the service."""
    remedy = _awaited_fill(find, fills) or texts.remedy(find)
    reboot = "" if is_hooked else ", and a plain reboot deletes it"
    advice = f"No backup has the data{reboot}. {remedy}."
    if not find.covered:
        has_database = any(folder.kind == "database" for folder in find.folders)
        return _problem(cluster, find, "UnsavedDatabase" if has_database else "UnsavedFiles", texts.cause(find), advice)
    return ProblemView(
        id=f"volume/{cluster}/{find.covered}/Covered",
        attention=Attention.NEEDS_YOU,
        kind="volume",
        subject=f"{cluster}/{find.covered}",
        name=find.covered,
        reason="VolumeCovered",
        cause=texts.cause(find),
        cluster=cluster,
        advice=advice,
    )


def _kept(cluster: str, kept: Sequence[Find], fills: Sequence[Fill]) -> ProblemView:
    find = kept[0]
    ids = listing([other.container[:12] for other in kept])
    containers = f"container {ids}, which has ended" if len(kept) == 1 else f"the ended containers {ids}"
    data = f"the version of {listing(find.left_out)}" if find.left_out else texts.data_of(find)
    cause = f"{find.service} no longer has {data} of {containers}. skep keeps that data for now"
    by_node = {other.node: [texts.kept_name(one) for one in kept if one.node == other.node] for other in kept}
    commands = " and ".join(f"`docker rm -v {' '.join(names)}` on node {node}" for node, names in by_node.items())
    if find.is_passed_over:
        files = shlex.quote(f"{texts.kept_name(find)}:{_place_of_data(find)}")
        keep = f"To get the data, run `docker cp {files} .` on node {find.node}"
    else:
        keep = _awaited_fill(find, fills) or texts.to_keep(find)
    return _problem(cluster, find, "ContainerKept", cause, f"{keep}. To delete the data, run {commands}.")


def _place_of_data(find: Find) -> str:
    """The path that has the data which a volume lacks. A fill names only the first of the files that it leaves out."""
    if not find.left_out:
        return find.places[0]
    folders = (folder.path for folder in find.folders if is_within(find.left_out[0], folder.path))
    return next(folders, posixpath.dirname(find.left_out[0]))


def _lost(cluster: str, find: Find, kept: int) -> ProblemView:
    why = f"it keeps {KEPT_MAX} already" if kept >= KEPT_MAX else "it is gone, or skep cannot reach its node's engine"
    cause = f"{find.service} has lost {texts.data_of(find)}. skep could not keep container {find.container[:12]}: {why}"
    return _problem(cluster, find, "FilesLost", cause, f"{texts.to_keep(find)}, as far as a container still has it.")

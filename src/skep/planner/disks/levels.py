"""Decides when a node's disk is measured and cleaned, and when it is a problem."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from skep.model.disks.cleaning import Keep, NodeCleaningView
from skep.model.disks.disks import CLEAN_PERCENT, FULL_PERCENT, DiskUse, NodeDisks
from skep.model.doctor.doctor import NoReport, Obstacle
from skep.model.formats.sizes import size_text
from skep.model.views.overview import Attention, DiskSummary, ProblemView
from skep.planner.explain.object_problems import listing

Reading = NodeDisks | NoReport

NEARLY_FULL = "DiskNearlyFull"
NOT_MEASURED = "DiskNotMeasured"

CLEANING_VALID_S = 3600.0
"""For so long, a cleaning that has left a disk too full is repeated only if the disk fills further."""

FAILURES_REPORTED = 2
"""The failed measurements in a row that make a problem. A single failure may be a node that reboots."""

VOLUMES_NAMED = 3
NAMED_PERCENT = 5
"""The problem of a full disk names its largest volumes, if they take this share of it."""


@dataclass(frozen=True, slots=True)
class Cleaned:
    """The last cleaning of a node, its monotonic time, and the level that it left."""

    view: NodeCleaningView
    at_s: float
    percent: int


@dataclass(frozen=True, slots=True)
class DiskState:
    """The last reading of a node, its wall time `read_s`, and the number of failed ones in a row.

    A disk `is_full` from the upper level until it is down to the lower one. So a disk at the limit alerts only once.
    Copies of builds may have added `taken_bytes` since the reading. `volume_bytes` are the sizes of a full disk's
    volumes, which are measured again when its level changes.
    """

    reading: Reading | None = None
    failures: int = 0
    is_full: bool = False
    cleaned: Cleaned | None = None
    read_s: float = 0.0
    taken_bytes: int = 0
    volume_bytes: Mapping[str, int] | None = None


def summary_of(state: DiskState) -> DiskSummary | None:
    """The disk as the overview shows it, or None if the last measurement has failed."""
    if not isinstance(state.reading, NodeDisks):
        return None
    disk = state.reading.fullest
    return DiskSummary(disk.level, disk.inode_percent > disk.percent, disk.free_bytes, state.read_s)


def percent_of(reading: Reading | None) -> int | None:
    """The level of the images' disk, which a cleaning can lower. None if unknown."""
    if isinstance(reading, NodeDisks):
        return reading.images.level
    return 100 if reading and reading.obstacle is Obstacle.NO_SPACE else None


def images_disk(reading: Reading | None) -> DiskUse | None:
    """The disk of the images, or None if unknown."""
    return reading.images if isinstance(reading, NodeDisks) else None


def with_images_disk(reading: Reading | None, disk: DiskUse) -> NodeDisks:
    """The reading after a measurement of only the images' disk."""
    return replace(reading, images=disk) if isinstance(reading, NodeDisks) else NodeDisks(disk)


def is_tight(state: DiskState) -> bool:
    """Whether the images' disk is nearly full, so that a cleaning also removes spare builds."""
    return state.is_full and (percent_of(state.reading) or 0) > CLEAN_PERCENT


def with_reading(state: DiskState, reading: Reading) -> DiskState:
    """The state after a measurement. A node that takes no jobs has not failed."""
    has_failed = isinstance(reading, NoReport) and reading.obstacle in (Obstacle.NO_IMAGE, Obstacle.OTHER)
    percent = _fullest_percent(reading)
    limit = CLEAN_PERCENT + 1 if state.is_full else FULL_PERCENT
    is_full = state.is_full if percent is None else percent >= limit
    cleaned = state.cleaned if is_full else None
    sizes = state.volume_bytes if is_full and percent == _fullest_percent(state.reading) else None
    return DiskState(reading, state.failures + 1 if has_failed else 0, is_full, cleaned, volume_bytes=sizes)


def _fullest_percent(reading: Reading | None) -> int | None:
    return reading.fullest.level if isinstance(reading, NodeDisks) else percent_of(reading)


def lacks_volumes(state: DiskState) -> bool:
    """Whether the disk was seen to be full, and its volumes are yet to be measured."""
    return state.is_full and state.volume_bytes is None and _fullest_percent(state.reading) is not None


def needs_cleaning(state: DiskState, now_s: float) -> bool:
    """Whether an automatic cleaning begins."""
    percent = percent_of(state.reading)
    last = _recent(state, now_s)
    if percent is None or not is_tight(state):
        return False
    return last is None or bool(last.view.error) or percent > last.percent


def _recent(state: DiskState, now_s: float) -> Cleaned | None:
    """The last cleaning, if it is recent and has left the disk too full."""
    last = state.cleaned
    return last if last and last.percent > CLEAN_PERCENT and now_s - last.at_s < CLEANING_VALID_S else None


def excess_bytes(reading: Reading | None) -> int | None:
    """How much may be removed before the next measurement. None if the cleaning ends. Inodes have no size."""
    if (percent_of(reading) or 0) <= CLEAN_PERCENT:
        return None
    if not isinstance(reading, NodeDisks):
        return 0
    disk = reading.images
    return max(0, disk.used_bytes - (disk.used_bytes + disk.free_bytes) * CLEAN_PERCENT // 100)


def with_disks(view: NodeCleaningView, before: Reading | None, after: Reading | None) -> NodeCleaningView:
    """Add the readings around a cleaning."""
    last = after or before
    return replace(
        view,
        disk_before=images_disk(before),
        disk_after=images_disk(after),
        disk_error=last.message if isinstance(last, NoReport) else "",
    )


def cleaned_text(view: NodeCleaningView) -> str:
    """The event of a cleaning that has removed images or build cache."""
    count = len(view.removed)
    before = view.disk_before
    after = view.disk_after
    level = f"; disk {before.percent}% -> {after.percent}%" if before and after else ""
    names = listing([image.name for image in view.removed])
    removed = [f"{count} unused image{'' if count == 1 else 's'} ({names})"] if count else []
    if view.build_cache_bytes:
        removed.append(f"{size_text(view.build_cache_bytes)} of build cache")
    return f"node {view.node}: removed {' and '.join(removed)}{level}"


# --- Problems


def node_problem(cluster: str, id: str, name: str) -> ProblemView:
    """The part that the problems of a node's disk have in common."""
    node = f"{cluster}/{id}"
    command = f"skep cluster clean {cluster}"
    return ProblemView("", Attention.NEEDS_YOU, "node", node, name, "", "", cluster, command=command, nodes=(node,))


def disk_problem(
    blank: ProblemView, state: DiskState, before: ProblemView | None, now_s: float, *, is_automatic: bool
) -> ProblemView | None:
    """Complete a `node_problem`, if the disk has one. A full disk that cannot be measured now stays a problem."""
    reading = state.reading
    if not isinstance(reading, NoReport) or reading.obstacle is Obstacle.NO_SPACE:
        return _with_largest_volumes(_full(blank, state, now_s), state) if state.is_full else None
    if state.is_full and before:
        return replace(before, error=f"it cannot be measured again: {reading.message}")
    if state.failures < (1 if before else FAILURES_REPORTED):
        return None
    effect = "clean_images has no effect" if is_automatic else "skep would not notice if it fills up"
    cause = f"disk cannot be measured, so {effect}"
    image = "Let the node pull the image of the setting backup_image, or load it there."
    way_past = "Until then, clean by hand." if is_automatic else "To measure no disks, set disk_check_s = 0."
    advice = f"{image if reading.obstacle is Obstacle.NO_IMAGE else 'Fix the error.'} {way_past}"
    problem = replace(_named(blank, NOT_MEASURED), cause=cause, error=reading.message, advice=advice)
    return problem if is_automatic else replace(problem, command=f"{blank.command} --dry-run")


def _with_largest_volumes(problem: ProblemView, state: DiskState) -> ProblemView:
    """Add the volumes that fill a disk to the cause of its problem."""
    sizes = state.volume_bytes or {}
    disk_bytes = state.reading.fullest.size_bytes if isinstance(state.reading, NodeDisks) else sum(sizes.values())
    large = [name for name, size in sizes.items() if size and 100 * size >= NAMED_PERCENT * disk_bytes]
    named = sorted(large, key=lambda name: (-sizes[name], name))[:VOLUMES_NAMED]
    if not named:
        return problem
    texts = ", ".join(f"{name} ({size_text(sizes[name])})" for name in named)
    return replace(problem, cause=f"{problem.cause}; largest volume{'s' if named[1:] else ''}: {texts}")


def _named(blank: ProblemView, reason: str) -> ProblemView:
    return replace(blank, id=f"node/{blank.subject}/{reason}", reason=reason)


def _full(blank: ProblemView, state: DiskState, now_s: float) -> ProblemView:
    """The problem of a disk that is nearly full. After a cleaning, the advice says what is left to do."""
    cluster = blank.cluster
    last = _recent(state, now_s)
    reading = state.reading
    if isinstance(reading, NodeDisks) and reading.fullest is reading.data:
        advice = "Enlarge the disk of Docker's volumes and logs, or free space on it. The images are on another disk."
        cause = f"data {_level(reading.data)}"
        return replace(_named(blank, NEARLY_FULL), cause=cause, advice=advice, command="")
    cause = _level(reading.images) if isinstance(reading, NodeDisks) else "disk is too full to start a container"
    advice = f"Make room, first by removing unused images. To automate that, set clean_images in [clusters.{cluster}]."
    problem = replace(_named(blank, NEARLY_FULL), cause=cause, advice=advice)
    if last is None:
        return problem
    if last.view.error:
        advice = "Fix the error and clean again, or free space on the node."
        return replace(problem, cause=f"{problem.cause}, and cleaning has failed", error=last.view.error, advice=advice)
    unknown = [image.detail for image in last.view.kept if image.reason is Keep.UNKNOWN]
    advice = (
        "Enlarge the disk, or free space on the node: `docker system df` there shows volumes and containers. "
        "A dry run shows why each image stays."
    )
    return replace(
        problem,
        cause=f"{problem.cause}, and cleaning cannot bring it down to {CLEAN_PERCENT}%",
        error=unknown[0] if unknown else "",
        advice=f"Images stay until their registry confirms that it has them. {advice}" if unknown else advice,
        command=f"{blank.command} --dry-run",
    )


def _level(reading: DiskUse) -> str:
    if reading.inode_percent > reading.percent:
        return f"disk has used {reading.inode_percent}% of its inodes"
    return f"disk is {reading.percent}% full ({size_text(reading.free_bytes)} free)"

"""The command `cluster clean`, which removes unused images from a cluster's nodes."""

import time
from collections.abc import Iterator

from skep.cli import responses
from skep.cli.connection.api_requests import quoted
from skep.cli.connection.client import Client
from skep.cli.responses import CleaningView, NodeCleaningView
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import Table, age, emit, plain, show_whole
from skep.model.disks.disks import DiskUse
from skep.model.formats.sizes import size_text

CLEAN_S = 3600.0
"""The timeout of the request. A node may have hundreds of images, and each takes a lookup and a removal."""


def clean(client: Client, name: str, dry_run: bool, why: str, form: str) -> None:
    """Remove unused images and build cache from all nodes.

    An image stays if a container, a service, a kept revision or skep itself needs it, or unless its registry confirms
    that it has it. A build that nothing needs stays for 7 days. A nearly full disk loses it at once, and also older
    revisions' builds that a repository has, with the containers of their ended tasks. Other containers and volumes are
    never removed. Exits 1 if a node could not be cleaned.

    \b
    Examples:
      skep cluster clean prod --dry-run
      skep cluster clean prod
    """
    view = client.post(
        f"/v1/clusters/{quoted(name)}/clean", {"dryRun": dry_run, "why": why}, CLEAN_S, returns=CleaningView
    )
    emit(view, form, lambda: lines(view, time.time()))
    if failed := [node["node"] for node in view["nodes"] if node["error"]]:
        raise CommandError(f"{'cannot' if dry_run else 'could not'} clean {', '.join(failed)}")


def lines(view: CleaningView, now_s: float) -> list[str]:
    """A row for each image, and then a summary of each node."""
    dry_run = view["dryRun"]
    nodes = view["nodes"]
    rows = tuple(row for node in nodes for row in _rows(node, dry_run, now_s))
    columns = ("NODE", "IMAGE", "AGE", "SIZE", "ACTION", "DETAIL")
    table = [*show_whole(Table(columns, rows), "IMAGE"), ""] if rows else []
    summaries = [plain(f"{node['node']}: {' '.join(_summary(node, dry_run))}") for node in nodes]
    return [*table, *summaries, *(["Nothing was changed."] if dry_run else [])]


def _rows(node: NodeCleaningView, dry_run: bool, now_s: float) -> Iterator[tuple[str, ...]]:
    actions = {"remove" if dry_run else "removed": node["removed"], "keep" if dry_run else "kept": node["kept"]}
    for action, images in actions.items():
        for image in images:
            built = age(max(0, now_s - image["createdSeconds"])) if image["createdSeconds"] > 0 else ""
            yield node["node"], image["name"], built, size_text(image["sizeBytes"]), action, image["detail"]


def _summary(node: NodeCleaningView, dry_run: bool) -> Iterator[str]:
    removed = " and ".join(_removals(node))
    kept = node["kept"]
    verb = "would remove" if dry_run else "removed"
    unknown = sum(image["reason"] == "unknown" for image in kept)
    if removed:
        yield f"{verb} {removed}."
    elif not node["error"]:
        yield f"{verb} nothing." if unknown else "nothing to remove."
    if unknown:
        yield f"The registry could not be asked about {_images(unknown)}."
    if node["error"]:
        yield f"{'Then it failed' if removed else 'not cleaned'}: {node['error']}"
    else:
        yield from _disk(node)


def _removals(node: NodeCleaningView) -> Iterator[str]:
    if count := len(node["removed"]):
        yield f"{count} of {_images(count + len(node['kept']))} ({_freed(node)})"
    cache_bytes = node["buildCacheBytes"]
    if cache_bytes is None:
        yield "any unused build cache"
    elif cache_bytes:
        yield f"{size_text(cache_bytes)} of build cache"


def _images(count: int) -> str:
    return f"{count} image" if count == 1 else f"{count} images"


def _freed(node: NodeCleaningView) -> str:
    """The space that the removal frees, which is known only as a range."""
    least = size_text(node["freedMinBytes"])
    most = size_text(node["freedMaxBytes"])
    if least == most:
        return most
    return f"{least} to {most}" if node["freedMinBytes"] else f"up to {most}"


def _disk_use(disk: responses.DiskUse | None) -> DiskUse | None:
    return DiskUse(disk["sizeBytes"], disk["usedBytes"], disk["freeBytes"]) if disk else None


def _disk(node: NodeCleaningView) -> Iterator[str]:
    before = _disk_use(node["diskBefore"])
    after = _disk_use(node["diskAfter"])
    if node["diskError"]:
        yield f"Disk not measured: {node['diskError']}"
    elif now := after or before:
        change = f"{before.percent}% -> " if before and before.percent != now.percent else ""
        when = f", as measured {age(node['diskAgeSeconds'])} ago" if node.get("diskAgeSeconds") else ""
        yield f"Disk {change}{now.percent}% full, {size_text(now.free_bytes)} free{when}."

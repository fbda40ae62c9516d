"""Formats volumes, their snapshots, the sets of stacks, and the transfers of both.

A *set* is one backup of a whole stack. A *transfer* is one backup, restore, move or drill. A *drill* is a trial
restore, and its *proof* says whether the restored data was also verified.
"""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TypeAlias

from skep.cli.responses import (
    OldCopy,
    SetView,
    SnapshotView,
    StackBackupSummary,
    StackTransfer,
    StackTransferPlanView,
    Transfer,
    TransferPlanView,
    VolumeChangeView,
    VolumeView,
)
from skep.cli.terminal.output import Table, age, moment, plain, remark_lines
from skep.model.databases.databases import Contents, contents_text
from skep.model.formats.durations import duration_text
from skep.model.formats.sizes import size_text

AnyTransfer: TypeAlias = Transfer | StackTransfer
"""A transfer of a volume or of a stack."""

AnyPlan: TypeAlias = TransferPlanView | StackTransferPlanView
"""The plan of such a transfer."""

Proven: TypeAlias = SetView | StackBackupSummary | StackTransfer
"""A response that has the result of a drill."""

SCHEDULE = "schedule"
"""The server's name for itself in `who`, for a transfer that a policy has started."""

ID_CHARACTERS = 8
"""The length to which restic shortens the ID of a snapshot."""


def volumes(found: Sequence[VolumeView]) -> Table:
    """A line for each volume. The cluster is shown if there are several."""
    columns = ("VOLUME", "NODE", "STATE", "SERVICES", "SIZE", "MEASURED", "BACKUP", "CLUSTER")
    has_several_clusters = len({volume["cluster"] for volume in found}) > 1
    count = len(columns) if has_several_clusters else len(columns) - 1
    return Table(columns[:count], tuple(_volume_row(volume)[:count] for volume in found))


def _volume_row(volume: VolumeView) -> tuple[str, ...]:
    """The cells of one volume."""
    if volume.get("backupSeconds"):
        backup = age(max(0, time.time() - volume["backupSeconds"]))
    elif volume.get("isBackupLost"):
        backup = "lost"
    else:
        backup = "never" if volume.get("repository") else ""
    services = ",".join(volume["services"])
    return (
        volume["name"],
        volume["node"],
        volume["state"],
        services,
        _size(volume.get("sizeBytes")),
        age(max(0, time.time() - volume["sizeSeconds"])) if volume.get("sizeSeconds") else "",
        backup,
        volume["cluster"],
    )


def volume_lines(found: Sequence[VolumeView], whole: Callable[[Table], list[str]]) -> list[str]:
    """The table of the volumes, then their running transfers, old copies and sets. `whole` formats the table."""
    is_ambiguous = len({volume["cluster"] for volume in found}) > 1
    notes = [plain(f"{volume['name']}: {note}") for volume in found for note in _notes(volume, is_ambiguous)]
    stacks = {summary["stack"]: summary for volume in found if (summary := volume.get("stackBackups"))}
    notes += [plain(f"stack {name}: {note}") for name, summary in stacks.items() for note in _stack_notes(summary)]
    return [*whole(volumes(found)), *([""] if notes else []), *notes]


def _stack_notes(summary: StackBackupSummary) -> Iterator[str]:
    last = f"last backup {short_id(summary['setId'])}, {_ago(summary['setSeconds'])}"
    proven = f"last {proof_verb(summary)} {_ago(summary['provenSeconds'])}: {proof_text(summary)}"
    yield f"{last}; {proven if summary['proof'] else 'never proven'}" if summary["setId"] else "no backup"
    if summary["backupError"]:
        yield f"the last backup failed: {summary['backupError']}"
    if summary["drillError"]:
        yield f"a drill has failed: {summary['drillError']}"
    if transfer := summary["transfer"]:
        yield f"a {transfer['kind']} is running: {progress_text(transfer)}"


def _notes(volume: VolumeView, names_cluster: bool) -> Iterator[str]:
    if volume.get("damage"):
        yield volume["damage"]
    summary = volume.get("stackBackups")
    if volume.get("backupError") and not (summary and summary["backupError"] == volume["backupError"]):
        yield f"the last backup failed: {volume['backupError']}"
    transfer = volume.get("transfer")
    if transfer and not (transfer.get("stack") and summary):  # else the stack's notes have it
        yield f"a {transfer['kind']}{_destination(transfer)} is running: {progress_text(transfer)}"
    for copy in volume.get("oldCopies", ()):
        yield _old_copy_note(volume["name"], copy, volume["cluster"] if names_cluster else "")


def _old_copy_note(volume: str, copy: OldCopy, cluster: str) -> str:
    node = copy["node"]
    deletion = f"To delete it, run: {removal_command(volume, node, cluster)}"
    if not copy["isWhole"]:
        return f"an incomplete copy is on node {node}. {deletion}"
    if copy.get("snapshot"):
        return f"an old copy is on node {node}. It was saved as snapshot {short_id(copy['snapshot'])}. {deletion}"
    way = f"To save it, run: {saving_command(volume, node, cluster)}" if copy.get("isUnsaved") else deletion
    return f"an old copy is on node {node}. It may have writes that no backup has. {way}"


def saving_command(volume: str, node: str, cluster: str) -> str:
    """The command that saves an old copy. `cluster` may be empty."""
    cluster_option = f" --cluster {cluster}" if cluster else ""
    return f"skep volume backup {volume} --node {node}{cluster_option} --wait"


def removal_command(volume: str, node: str, cluster: str) -> str:
    """The command that deletes an old copy. `cluster` may be empty."""
    cluster_option = f" --cluster {cluster}" if cluster else ""
    return f"skep volume rm {volume} --node {node}{cluster_option} --yes"


def _destination(transfer: Transfer) -> str:
    if transfer["kind"] == "backup":
        return f" to {transfer['repository']}"
    name = f" as {transfer['asName']}" if transfer["asName"] else ""
    node = f" to node {transfer['target']}" if transfer["target"] else ""
    return node + name


def percent(transfer: AnyTransfer) -> int | None:
    """How much of the step's data is copied. None if it copies none, or does not know the total yet."""
    return min(100, 100 * transfer["bytesDone"] // transfer["bytesTotal"]) if transfer["bytesTotal"] else None


def progress_text(transfer: AnyTransfer) -> str:
    """The step of a running transfer: `copying to offsite, 40% (400MiB of 1000MiB)`."""
    text = transfer["message"] or transfer["step"]
    done = size_text(transfer["bytesDone"])
    if transfer["bytesTotal"]:
        text += f", {percent(transfer)}% ({done} of {size_text(transfer['bytesTotal'])})"
    elif transfer["bytesDone"]:
        text += f", {done}"
    return plain(f"{transfer['error']}; cleaning up: {text}" if transfer["error"] else text)


def snapshots(found: Sequence[SnapshotView], transfers: Sequence[Transfer]) -> Table:
    """A line for each snapshot. One that a move has saved holds an old copy, whose data is older than its time."""
    old = {move["savedSnapshot"]: move["target"] for move in transfers if move["kind"] == "move"}
    rows = tuple(
        (
            short_id(snapshot["id"]),
            moment(snapshot["timeSeconds"]),
            _size(snapshot["sizeBytes"]),
            snapshot["repository"],
            _saved_text(snapshot, old) if snapshot["purpose"] == "saved" else _set_of(snapshot),
        )
        for snapshot in found
    )
    return Table(("SNAPSHOT", "TIME", "SIZE", "REPOSITORY", "DETAIL"), rows)


def _saved_text(snapshot: SnapshotView, moved_to: Mapping[str, str]) -> str:
    """Describe saved data. `moved_to` has the target of each move, by the snapshot of the copy that it replaced."""
    if node := snapshot.get("oldNode"):
        return f"the old copy on node {node}"
    if target := moved_to.get(snapshot["id"]):
        return f"the old copy on node {target}, saved before the data was replaced"
    return "saved before the data was replaced"


def sets(found: Sequence[SetView]) -> Table:
    """A line for each set of a stack."""
    rows = tuple(
        (
            short_id(view["id"]),
            moment(view["timeSeconds"]),
            _size(view["sizeBytes"]),
            view["repository"],
            str(view["revision"] or ""),
            view["reason"],
            proof_text(view) if view["proof"] else _failed_drill(view),
            parts_text(view),
            _size(view.get("uploadedBytes")),
        )
        for view in found
    )
    return Table(("SET", "TIME", "SIZE", "REPOSITORY", "GENERATION", "REASON", "DRILL", "VOLUMES", "UPLOADED"), rows)


def narrow_sets(found: Sequence[SetView]) -> Table:
    """Like `sets`, for sets that share their repository and volumes. A drill has only its result."""
    rows = tuple(
        (
            short_id(view["id"]),
            moment(view["timeSeconds"]),
            _size(view["sizeBytes"]),
            _size(view.get("uploadedBytes")),
            str(view["revision"] or ""),
            view["reason"],
            view["proof"] or _failed_drill(view),
        )
        for view in found
    )
    table = Table(("SET", "TIME", "SIZE", "UPLOADED", "GENERATION", "REASON", "DRILL"), rows)
    return table.without_empty("UPLOADED", "DRILL")


def _failed_drill(view: SetView) -> str:
    return "failed" if view.get("drillError") else ""


def parts_text(view: SetView) -> str:
    """The volumes of a set, such as `shop_data (dump), shop_uploads (files)`."""
    return ", ".join(part["volume"] + (" (dump)" if part["service"] else " (files)") for part in view["parts"])


def contents_lines(transfer: StackTransfer, verb: str = "has") -> Iterator[str]:
    """Say what a restore or drill has found in each dump."""
    for part in transfer["parts"]:
        if found := part.get("contents"):
            contents = Contents(found["databases"], found["tables"], found["rows"], tuple(found["names"]))
            yield plain(f"The dump of {transfer['stack']}_{part['service']} {verb} {contents_text(contents)}.")


def proof_verb(proven: Proven) -> str:
    """The verb for a drill's result. Only a drill that has run `verify` proves a backup."""
    return "proven" if proven["proof"] == "verified" else "drilled"


def proof_text(proven: Proven) -> str:
    """Describe a drill's result: `verified, restored in 42s`, or `files restored in 42s`."""
    shown = "verified, restored" if proven["proof"] == "verified" else "files restored"
    return f"{shown} in {duration_text(round(proven['restoreSeconds'], 1))}"


def _set_of(snapshot: SnapshotView) -> str:
    content = "a dump" if snapshot["purpose"] == "dump" else "files"
    return f"{content} in a backup of stack {snapshot['stack']}" if snapshot.get("stack") else ""


def transfers(found: Sequence[Transfer]) -> Table:
    """A line for each backup, restore and move of a volume."""
    columns = ("KIND", "STATE", "STARTED", "TOOK", "OUTAGE", "SNAPSHOT", "BY", "DETAIL")
    return Table(columns, tuple(_transfer_row(view, view["snapshot"], _route(view)) for view in found))


def _route(transfer: Transfer) -> str:
    """Where a volume's transfer takes the data, or the transfer of a stack that it belongs to."""
    if transfer.get("stack"):
        return f"a step in the {transfer['kind']} of stack {transfer['stack']}"
    if transfer["kind"] == "backup":
        return f"of the old copy on node {transfer['source']}" if transfer.get("isOfOldCopy") else ""
    source = f"from node {transfer['source']}" if transfer["kind"] == "move" else ""
    return source + _destination(transfer)


def stack_transfers(found: Sequence[StackTransfer]) -> Table:
    """A line for each backup, restore and drill of a stack."""
    columns = ("KIND", "STATE", "STARTED", "TOOK", "OUTAGE", "SET", "BY", "DETAIL")
    return Table(columns, tuple(map(_stack_transfer_row, found)))


def _stack_transfer_row(transfer: StackTransfer) -> tuple[str, ...]:
    has_succeeded = transfer["state"] == "succeeded"
    set_id = transfer["setId"] if has_succeeded or transfer["kind"] != "backup" else ""
    scope = f"only the volumes of {', '.join(transfer['selected'])}" if transfer.get("selected") else ""
    proof = proof_text(transfer) if has_succeeded and transfer["proof"] else ""
    return _transfer_row(transfer, set_id, scope or proof)


def freeze_text(transfer: AnyTransfer) -> str:
    """Describe a backup's longest freeze, such as `frozen for 1.2s`. Empty without one."""
    frozen_s = transfer.get("frozenSeconds")
    return f"frozen for {duration_text(round(frozen_s, 2))}" if frozen_s else ""


def _transfer_row(transfer: AnyTransfer, data_id: str, summary: str) -> tuple[str, ...]:
    started_s = transfer["createdSeconds"]
    ended_s = transfer["endedSeconds"]
    details = (
        summary,
        freeze_text(transfer),
        progress_text(transfer) if transfer["state"] == "running" else transfer["error"],
        transfer["message"] if transfer["state"] in ("missed", "skipped") and not transfer["error"] else "",
        transfer["warning"],
        transfer["why"] and f"why: {transfer['why']}",
    )
    return (
        transfer["kind"],
        transfer["state"],
        moment(started_s) if started_s else "",
        duration_text(round(ended_s - started_s, 1)) if 0 < started_s < ended_s else "",
        duration_text(round(transfer["outageSeconds"], 1)) if transfer["outageSeconds"] else "",
        short_id(data_id),
        starter(transfer),
        "; ".join(filter(None, details)),
    )


def starter(transfer: AnyTransfer) -> str:
    """The user who has started a transfer, or SCHEDULE."""
    return SCHEDULE if transfer["dueSeconds"] else transfer["who"]


def short_id(snapshot: str) -> str:
    """The start of a snapshot's or set's ID, which `--at` accepts."""
    return snapshot[:ID_CHARACTERS]


def when(time_s: float) -> str:
    """A wall time with its age, such as `2026-01-02 15:04:05Z (3h ago)`."""
    return f"{moment(time_s)} ({_ago(time_s)})"


def _ago(time_s: float) -> str:
    return f"{age(max(0, time.time() - time_s))} ago"


def _size(size_bytes: int | None) -> str:
    return "" if size_bytes is None else size_text(size_bytes)


def plan_lines(plan: VolumeChangeView) -> list[str]:
    """The steps, notes and losses of a change to a volume. The user decides on the lines above the question."""
    losses = [plain(f"Warning: {text}") for text in plan["losses"]]
    course = [*(plain(f"- {text}") for text in plan["steps"]), *remark_lines(plan)]
    return [*course, *losses]

"""The reports of `stack backups` and `volume history`, in their full and their short form.

A pipe gets the full form. The short form is for a terminal. It also lists every backup, but its tables are narrower,
and it leaves out the runs that only repeat a listed backup. A day of frequent backups fills more than a screen, so
the policy, the newest backup and the command that restores it come last.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence

from skep.cli.responses import SetView, StackBackupsView, StackTransfer, VolumeHistoryView
from skep.cli.terminal.output import Table, moment, plain, remark_lines, show_whole
from skep.cli.views import volume_tables
from skep.cli.views.volume_tables import AnyTransfer, contents_lines, parts_text, proof_text, proof_verb, short_id, when
from skep.cli.waits.transfer_wait import SomeTransfer
from skep.model import suggest

# --- Stacks


def stack_lines(found: StackBackupsView) -> Iterator[str]:
    """The full report of a stack: its policy, its backups and its transfers."""
    yield from _policy_and_proof(found)
    if found["sets"]:
        yield from ("", *show_whole(volume_tables.sets(found["sets"]), "VOLUMES", "DRILL"))
    else:
        yield from _no_backup(found)
    if dumps := found["dumps"]:
        yield from ("", _dumps_heading(found["stack"], dumps))
        yield from show_whole(volume_tables.sets(dumps), "VOLUMES", "DRILL")
    yield from remark_lines(found)
    if found["transfers"]:
        yield from ("", *show_whole(volume_tables.stack_transfers(found["transfers"]), "BY"))


def short_stack_lines(found: StackBackupsView) -> Iterator[str]:
    """The report of a stack for a terminal."""
    yield from _set_tables(found["sets"])
    if dumps := found.get("dumps"):
        yield _dumps_heading(found["stack"], dumps)
        yield from _set_tables(dumps)
    yield from _notable_runs(found["transfers"], volume_tables.stack_transfers)
    yield from _policy_and_proof(found)
    yield from remark_lines(found)
    if found["sets"]:
        newest = found["sets"][0]
        noun = "complete backup" if dumps else "backup"
        yield f"Newest {noun}: {short_id(newest['id'])} of {when(newest['timeSeconds'])}"
        command = suggest.restore_stack(found["stack"], at="SET", repository=newest["repository"], wait=True)
        yield plain(f"To restore one, run: {command}")
    else:
        yield from _no_backup(found)


def _set_tables(sets: Sequence[SetView]) -> Iterator[str]:
    """A table for each combination of repository and volumes. A heading names these, in place of two columns."""
    groups: defaultdict[str, list[SetView]] = defaultdict(list)
    for view in sets:
        groups[f"Backups of {parts_text(view)} in {view['repository']}:"].append(view)
    for heading, views in groups.items():
        yield from (plain(heading), *show_whole(volume_tables.narrow_sets(views)), "")


def _policy_and_proof(found: StackBackupsView) -> Iterator[str]:
    yield plain(f"Policy: {found['policy'] or 'none'}")
    if proof := found["lastProof"]:
        yield f"Last {proof_verb(proof)}: {moment(proof['endedSeconds'])}, {proof_text(proof)}"
        yield from contents_lines(proof, "then had")
    else:
        yield f"Last proven: never{_drill_advice(found)}"


def _drill_advice(found: StackBackupsView) -> str:
    """The sentence that names the command for a drill, or "" if none could begin now."""
    is_busy = any(transfer["state"] == "running" for transfer in found["transfers"])
    if is_busy or not (found["sets"] and found["policy"]):
        return ""
    return plain(f". To test the newest backup, run: skep stack drill {found['stack']} --wait")


def _no_backup(found: StackBackupsView) -> list[str]:
    """The line in place of an empty table. After an error, the repository may still have backups."""
    return [] if found["errors"] else [plain(f"skep knows no backup of stack {found['stack']}.")]


def _dumps_heading(stack: str, dumps: Sequence[SetView]) -> str:
    command = suggest.restore_stack(stack, dumped_services(dumps[0]), at="ID")
    return plain(f"These backups have only dumps. To restore one, run: {command}")


def dumped_services(backup: SetView | StackTransfer) -> list[str]:
    """The services whose dumps a backup has."""
    return [part["service"] for part in backup["parts"] if part["service"]]


# --- Volumes


def volume_lines(found: VolumeHistoryView) -> list[str]:
    """The full report of a volume: its policy, its snapshots and its transfers."""
    snapshots = _snapshot_lines(found)
    transfers = show_whole(volume_tables.transfers(found["transfers"]), "BY") if found["transfers"] else []
    policy = [plain(f"Policy: {found['policy']}"), ""] if found["policy"] else []
    return [*policy, *snapshots, *remark_lines(found), *([""] if snapshots and transfers else []), *transfers]


def short_volume_lines(found: VolumeHistoryView) -> Iterator[str]:
    """The report of a volume for a terminal."""
    if snapshots := _snapshot_lines(found):
        yield from (*snapshots, "")
    yield from _notable_runs(found["transfers"], volume_tables.transfers)
    if found["policy"]:
        yield plain(f"Policy: {found['policy']}")
    yield from remark_lines(found)
    if backups := [snapshot for snapshot in found["snapshots"] if snapshot["purpose"] != "saved"]:
        newest = backups[0]
        yield f"Newest backup: {short_id(newest['id'])} of {when(newest['timeSeconds'])}"


def _snapshot_lines(found: VolumeHistoryView) -> list[str]:
    if found["snapshots"]:
        return show_whole(volume_tables.snapshots(found["snapshots"], found["transfers"]))
    return [] if found["errors"] else [plain(f"skep knows no snapshot of volume {found['volume']}.")]


# --- Both


def _notable_runs(transfers: Sequence[SomeTransfer], table: Callable[[Sequence[SomeTransfer]], Table]) -> Iterator[str]:
    """The table of the transfers that are not routine, and a count of the others."""
    notable = [transfer for transfer in transfers if not _is_routine(transfer)]
    if notable:
        yield from show_whole(table(notable), "BY")
    if count := len(transfers) - len(notable):
        yield f"--verbose adds {count} successful {'run' if count == 1 else 'runs'} of the schedule."
    if transfers:
        yield ""


def _is_routine(transfer: AnyTransfer) -> bool:
    """Whether it is a scheduled backup that has succeeded with no warning and no outage."""
    is_scheduled_backup = transfer["kind"] == "backup" and volume_tables.starter(transfer) == volume_tables.SCHEDULE
    is_flawless = transfer["state"] == "succeeded" and not (transfer["warning"] or transfer["outageSeconds"])
    return is_scheduled_backup and is_flawless

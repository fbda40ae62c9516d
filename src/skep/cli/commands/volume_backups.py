"""The commands that copy volumes: `volume backup`, `restore`, `move`, `history`, `wait` and `cancel`."""

from collections.abc import Iterator, Mapping
from typing import Any

from skep.cli.connection.api_requests import quoted, volume_path
from skep.cli.connection.client import Client
from skep.cli.reports import backup_lists
from skep.cli.responses import Transfer, TransferPlanView, VolumeHistoryView
from skep.cli.terminal.board import is_brief
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import emit, flush, moment, plain
from skep.cli.views.saved_copies import opening_lines
from skep.cli.views.volume_tables import removal_command, saving_command, short_id
from skep.cli.waits.transfer_requests import ASK_S, TransferRequests
from skep.model.formats.sizes import size_text


def backup(client: Client, name: str, during: str | None, node: str | None, **options: Any) -> None:
    """Back a volume up now.

    skep copies the data while its services run, and then the changes. For those, `--while frozen` freezes the writers
    for a moment, and `--while stopped` stops them. With `--while running`, changing files may not fit together.

    With --node, saves the old copy on a node that has returned after a restore, and prints how to open it beside the
    live one. That snapshot is restored only by its ID, and stays until you delete it with restic.

    \b
    Examples:
      skep volume backup shop_data --wait
      skep volume backup shop_data --to offsite --dry-run
      skep volume backup shop_data --node worker-2 --wait
    """
    _transfer(client, name, "backup", {"during": during, "node": node}, **options)


def restore(
    client: Client,
    name: str,
    at: Mapping[str, object] | None,
    node: str | None,
    as_name: str | None,
    confirmed: bool,
    no_save: bool,
    any_version: bool,
    **options: Any,
) -> None:
    """Restore a volume from a backup.

    Restores the newest backup on the volume's node. If that node is lost, name another with --node. With --as, the
    data goes into a new volume, and no service is touched.

    Replacing data needs --yes, or your answer on a terminal. skep reads the whole backup before it stops a service.
    If there is room, it restores beside the live data, and stops the services only to swap the two. It saves the
    replaced data to the repository. If a damaged or read-only repository cannot take that, --no-save gives it up.

    \b
    Examples:
      skep volume restore shop_data --yes --wait
      skep volume restore shop_data --node worker-3 --wait
      skep volume restore shop_data --at 2026-01-02T15:00 --as shop_before
      skep volume restore shop_data --at 4bba301e --dry-run
    """
    fields = {**(at or {}), "node": node, "asName": as_name, "force": confirmed}
    if no_save:
        fields["noSave"] = True
    if any_version:
        fields["anyVersion"] = True
    _transfer(client, name, "restore", fields, **options)


def move(client: Client, name: str, node: str, **options: Any) -> None:
    """Move a volume and its services to another node.

    The data passes through a repository. skep copies it while the services run, and stops them only to copy the
    changes. Volumes that share a service move together. The old copy stays until `skep volume rm VOLUME --node NODE`.
    A group may remove its machine once the services have run on the new copy for 5 minutes.

    \b
    Examples:
      skep volume move shop_data worker-3 --dry-run
      skep volume move shop_data worker-3 --wait --why "worker-2 is retired"
    """
    _transfer(client, name, "move", {"node": node}, **options)


def _transfer(
    client: Client, name: str, kind: str, fields: Mapping[str, object], cluster: str, form: str, **options: Any
) -> None:
    _Requests(client, name, form, cluster).start(kind, fields, **options)


def wait(client: Client, name: str, transfer_id: str | None, cluster: str, timeout_s: float, form: str) -> None:
    """Wait for a volume's backup, restore or move.

    Without ID, waits for the running one, or else reports the last one. Exits 1 unless it succeeds.

    \b
    Examples:
      skep volume wait shop_data
      skep volume wait shop_data --timeout 2h
    """
    _Requests(client, name, form, cluster).wait(transfer_id, timeout_s)


def cancel(client: Client, name: str, cluster: str, form: str, **options: Any) -> None:
    """Cancel a volume's backup, restore or move.

    skep stops the copy, undoes a restore that has begun to replace data, and starts the services where they were. A
    move can be cancelled until its pin moves.

    \b
    Examples:
      skep volume cancel shop_data --wait --why "wrong node"
    """
    _Requests(client, name, form, cluster).cancel(**options)


def history(client: Client, name: str, cluster: str, repository: str, verbose: bool, form: str) -> None:
    """List a volume's snapshots, and its backups, restores and moves.

    Both lists begin with the newest. skep reads the snapshots from the repository, with a short job. If that fails, it
    lists only the last backup, and exits 1.

    On a terminal, the scheduled runs that went well are only counted. --verbose or a pipe lists them.

    \b
    Examples:
      skep volume history shop_data
      skep volume history shop_data --from offsite -o json
    """
    path = volume_path(name, f"history?cluster={quoted(cluster)}&repository={quoted(repository)}")
    found = client.get(path, ASK_S, returns=VolumeHistoryView)
    lines = backup_lists.short_volume_lines if is_brief(verbose=verbose) else backup_lists.volume_lines
    emit(found, form, lambda: [*lines(found)])
    if found["errors"]:
        flush()
        raise CommandError("\n".join(map(plain, found["errors"])))


class _Requests(TransferRequests[Transfer, TransferPlanView]):
    """The transfer requests about one volume."""

    noun = "volume"
    kinds = "backup, restore or move"

    def path(self, rest: str) -> str:
        return volume_path(self.name, rest)

    def list_command(self) -> str:
        return "skep volume ls"

    def planned_source(self, plan: TransferPlanView) -> Mapping[str, object]:
        """The plan's snapshot. Empty for several volumes, because the plan has the snapshot of only the first."""
        return {} if plan["volumes"][1:] else {"snapshot": plan["snapshot"], "atSeconds": None}

    def data_time_s(self, plan: TransferPlanView) -> float:
        return 0.0 if plan["volumes"][1:] else plan["snapshotSeconds"]

    def result(self, ended: Transfer) -> str:
        volume = ended["volume"]
        snapshot = f"snapshot {short_id(ended['snapshot'])}"
        if ended["kind"] == "backup":
            size = "" if ended["sizeBytes"] is None else f" ({size_text(ended['sizeBytes'])})"
            if ended.get("isOfOldCopy"):
                noun = "replaced data" if ended["savedSnapshot"] else "old copy"
                copy = f"The {noun} of volume {volume} on node {ended['source']}"
                return f"{copy} is saved to {ended['repository']}, as {snapshot}{size}."
            return f"Volume {volume} is backed up to {ended['repository']}, as {snapshot}{size}."
        if ended["kind"] == "restore":
            name = f" as {ended['asName']}" if ended["asName"] else ""
            source = f"{snapshot} of {moment(ended['snapshotSeconds'])}"
            return f"Volume {volume} is restored{name} on node {ended['target']}, from {source}."
        subject = f"Volumes {', '.join(ended['volumes'])} are" if len(ended["volumes"]) > 1 else f"Volume {volume} is"
        return f"{subject} moved from node {ended['source']} to node {ended['target']}."

    def next_steps(self, ended: Transfer) -> Iterator[str]:
        def restoring(snapshot: str) -> str:
            written = ended["asName"] or ended["volume"]
            return self.command("restore", written, "--at", short_id(snapshot), "--from", ended["repository"])

        if ended.get("isOfOldCopy") and not ended["savedSnapshot"]:  # skep itself deletes replaced data
            yield from opening_lines(ended, self.cluster)
            return
        if ended["kind"] == "backup":
            yield f"To restore it, run: {restoring(ended['snapshot'])}"
            return
        if ended["savedSnapshot"]:
            yield f"The replaced data is saved. To get it back, run: {restoring(ended['savedSnapshot'])}"
        if ended["asName"]:
            yield f"To use it, mount volume {ended['asName']} in a service."
        elif ended["sourceId"] not in ("", ended["targetId"]) and not _is_rebuilt(ended):
            for volume in ended["volumes"] or [ended["volume"]]:
                place = f"on node {ended['source']}, unless a group removes it"
                if ended["kind"] == "move":
                    command = removal_command(volume, ended["source"], self.cluster)
                    yield f"The old copy stays {place}. To delete it, run: {command}"
                else:
                    command = saving_command(volume, ended["source"], self.cluster)
                    yield f"The old copy may still be {place}. To save its newer writes, run: {command}"


def _is_rebuilt(ended: Transfer) -> bool:
    """Whether a restore went to the machine of the old copy, which has joined again as a new node."""
    return ended["kind"] == "restore" and ended["source"] == ended["target"]

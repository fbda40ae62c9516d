"""The command `uninstall`, which removes an installation's servers and keys from its hosts."""

import asyncio
import os
import time
from contextlib import closing
from pathlib import Path

from skep.cli.connection.api_requests import path_of
from skep.cli.connection.client import Client
from skep.cli.connection.find_server import installed_servers
from skep.cli.install.terminal import Terminal, interruptible, lock_holder
from skep.cli.responses import Round, VolumeListView
from skep.cli.terminal.errors import CommandError, ServerRefusalError
from skep.cli.terminal.output import say
from skep.installation.folder import Folder
from skep.installation.hosts.ssh_host import connected
from skep.installation.uninstaller import Uninstaller
from skep.installation.visit import HostVisit
from skep.specs.endpoints import SshTarget
from skep.system.folders import absolute, home_folder


def uninstall(
    path: str | None, dry_run: bool, confirmed: bool, backup: str | None, no_backup: bool, force: bool, overwrite: bool
) -> None:
    """Remove an installation's servers and keys from its hosts.

    Backups, scheduled jobs and alerts end. skep's firewall is removed. The Swarm runs on, with its services and
    volumes. The command shows a plan, asks, and first saves skep's state on this computer. It can be repeated.
    Exits 1 if a host was skipped.

    \b
    Examples:
      skep uninstall prod
      skep uninstall --yes --backup ~/prod.db
    """
    if no_backup and backup is not None:
        raise CommandError("--backup and --no-backup cannot be combined")
    folder = Folder.open_with_commit(path)
    name = folder.marker.name
    file = None if no_backup else _backup_file(folder, backup)

    def ask(server: SshTarget) -> list[str]:
        with closing(installed_servers([server])) as client:
            return open_work(client, name)

    visit = HostVisit(folder, connected, lock_holder("uninstall", folder.path), locks=not dry_run)
    uninstaller = Uninstaller(visit, Terminal(is_confirmed=confirmed), ask, file, force, overwrite, dry_run)
    with interruptible():
        has_changes = asyncio.run(uninstaller.run())
    if not has_changes:
        say(f"No changes: no host has {name} installed.")
    else:
        say("Dry run: nothing was changed." if dry_run else f"{name} is uninstalled.")


def _backup_file(folder: Folder, given: str | None) -> Path:
    """The file for skep's state. Raises CommandError unless it is new, writable and outside the folder."""
    usual = f"skep-{folder.marker.name}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.db"
    file = home_folder("--backup") / usual if given is None else absolute(given)
    if os.path.lexists(file):
        raise CommandError(f"{file} exists: name a new file with --backup")
    if not os.access(file.parent, os.W_OK):
        raise CommandError(f"can't write into {file.parent}: name another file with --backup")
    if file.resolve().is_relative_to(folder.path):
        raise CommandError(f"the backup holds secrets, and could be committed: name a --backup outside {folder.path}")
    return file


def open_work(client: Client, cluster: str) -> list[str]:
    """The transfers and the patch round that only a server can finish."""
    work = []
    try:
        transfers = (volume.get("transfer") for volume in client.get("/v1/volumes", returns=VolumeListView)["volumes"])
        work += [
            f"a {transfer['kind']} of volume {transfer['volume']} is running" for transfer in transfers if transfer
        ]
        if client.get(f"{path_of('cluster', cluster)}/maintenance", returns=Round)["state"] in ("running", "stopped"):
            work.append(f"a patch round has not ended: see `skep maintain {cluster}`")
    except CommandError as error:
        if not (isinstance(error, ServerRefusalError) and error.status == 404):
            work.append(f"cannot tell whether a transfer or a patch round is running: {error}")
    return work

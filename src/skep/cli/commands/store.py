"""The command `store copy`."""

from typing import TYPE_CHECKING

from skep.cli.grammar.settings_flags import Flag, settings_of
from skep.cli.terminal.output import emit, flush, plain, tell

if TYPE_CHECKING:
    from skep.server.store_commands import MoveResult


def copy(source: str, target: str, force: bool, form: str, **flags: Flag) -> None:
    """Move skep's state to another store.

    FROM and TO are each a state directory, a SQLite file, etcd://HOST:PORT,…/PREFIX or swarm://CLUSTER. Stop all
    servers first. TO must be empty unless you pass --force. The copy is verified, and can be repeated if it is
    interrupted. Afterwards servers refuse FROM, until you copy the state back. No container restarts.

    \b
    Examples:
      skep store copy /var/lib/skep etcd://10.0.0.1,10.0.0.2,10.0.0.3 --store-tls /etc/skep/etcd
      skep store copy swarm://main /var/lib/skep --cluster main=unix:///var/run/docker.sock
    """
    from skep.server.store_commands import copy_store  # noqa: PLC0415 - the whole server

    done = copy_store(settings_of(flags), source, target, force=force)
    view = {"from": done.source, "to": done.target, "specs": done.specs, "documents": done.documents}
    noun = "spec" if done.specs == 1 else "specs"
    lines = [
        f"copied {done.source} to {done.target}: {done.specs} {noun}, verified",
        f"Start skep with --store {done.target}. Servers now refuse {done.source}.",
    ]
    emit(view, form, lambda: lines)
    flush()
    tell(*map(plain, _notes(done)))


def _notes(done: "MoveResult") -> list[str]:
    """Say where the groups on one host live, and how to keep their machines."""
    notes = [
        f"The machines of {'groups' if len(groups) > 1 else 'group'} {', '.join(groups)} live on server {server}."
        for server, groups in done.homes.items()
    ]
    if not notes:
        return []
    if done.is_shared:
        return [*notes, "They are managed only while that server leads. It goes by this name until it has led."]
    return [
        *notes,
        f"Run `skep serve --store {done.target} --state-dir DIR` on that server's host, with its state directory as "
        "DIR. Otherwise these groups are blocked.",
    ]

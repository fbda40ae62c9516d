"""Compares a folder with the stamps on the hosts, so that an old copy undoes no change.

A folder has a stamp's change if its marker records that change or a later one, or if its HEAD contains the stamp's
commit. `own` is the marker's stamp.
"""

from collections.abc import Iterator, Sequence

from skep.model.formats.durations import time_text
from skep.model.installation.installation import Ancestry, HostState, Stamp


def last_stamp(own: Stamp, hosts: Sequence[HostState]) -> Stamp:
    """The newest stamp of this installation on the hosts. Of two with one serial, that of another change counts."""
    return max(_stamps(own, hosts), key=lambda stamp: (stamp.serial, stamp.change != own.change), default=own)


def reached_stamp(own: Stamp, hosts: Sequence[HostState], ancestry: Ancestry) -> Stamp:
    """The stamp of the newest change that the folder has."""
    pulled = [stamp for stamp in _stamps(own, hosts) if stamp.commit in ancestry.contained]
    return max([*pulled, own], key=lambda stamp: stamp.serial)


def old_folder_refusal(own: Stamp, hosts: Sequence[HostState], ancestry: Ancestry) -> Iterator[str]:
    """The lines of a reason if the hosts have a change that the folder lacks."""
    reached = reached_stamp(own, hosts, ancestry)
    newer = (stamp for stamp in _stamps(own, hosts) if stamp.serial >= reached.serial)
    lacked = [stamp for stamp in newer if not _has_change(own, stamp, ancestry)]
    if not lacked:
        return
    last = max(lacked, key=lambda stamp: stamp.serial)
    yield (
        f"another copy of this folder has been installed since: the hosts have its serial {last.serial}, and this "
        f"copy has {own.serial}."
    )
    if last.wall_s:
        yield _account(last)
    if last.commit and ancestry.git_error:
        yield f"Only git can tell whether this copy has that change. {ancestry.git_error}"
        return
    if ancestry.has_loose_serial and not last.is_same_change(own):
        yield "First run `git restore installation.json` in the folder. Its outdated serial could stop a pull."
    yield "Fetch its changes, as with `git pull`. To undo them, add --overwrite"
    if last.commit:
        yield (
            "If a pull does not help: a shallow clone needs `git fetch --unshallow`, "
            "and the author of a rewritten commit must commit installation.json. "
            "If a force-push has replaced the commit, check that the folder has its changes, and add --overwrite."
        )


def _has_change(own: Stamp, stamp: Stamp, ancestry: Ancestry) -> bool:
    is_recorded = stamp.is_same_change(own) and stamp.commit not in ancestry.left
    return is_recorded or stamp.commit in ancestry.contained


def _stamps(own: Stamp, hosts: Sequence[HostState]) -> list[Stamp]:
    return [host.stamp for host in hosts if host.stamp and host.stamp.installation == own.installation]


def _account(stamp: Stamp) -> str:
    """Say who changed what and when, and which commit brings that change."""
    changed = ", ".join(f"stack/{name}" for name in stamp.stacks) or "the installation"
    fact = f"{stamp.person} changed {changed} at {time_text(stamp.wall_s)}"
    if not stamp.commit:
        return f"{fact}, with uncommitted files. They must be committed and pushed, with installation.json."
    return f"{fact}, from commit {stamp.commit[:12]}."

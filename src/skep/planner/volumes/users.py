"""Decides whether the new user of a service can write the volumes that its old one has filled.

A container that cannot write its uploads still passes its health check, so nothing else would notice. skep changes no
owner: it names the command. `controller/stacks/volume_users.py` reads the images and volumes, and holds the deploy.
"""

import posixpath
import shlex
import stat
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from skep.model.spec import Mount, WorkloadSpec
from skep.model.volumes.owners import ImageFile, OwnedFile, VolumeOwners
from skep.model.volumes.volumes import is_local
from skep.planner.explain.object_problems import listing

PASSWD = "/etc/passwd"
GROUP = "/etc/group"

_LOST_AND_FOUND = "lost+found"


@dataclass(frozen=True, slots=True)
class Successor:
    """A service of a deploy, and the one whose `mounts` it goes on to write. That is usually its own earlier spec."""

    spec: WorkloadSpec
    before: WorkloadSpec
    mounts: tuple[Mount, ...]


def successors(deployed: Sequence[WorkloadSpec], wanted: Sequence[WorkloadSpec]) -> Iterator[Successor]:
    """The services that write local volumes after a deploy. A new one follows those that have left the file."""
    by_name = {spec.name: spec for spec in deployed}
    left = [spec for spec in deployed if all(spec.name != other.name for other in wanted)]
    for spec in wanted:
        for before in [by_name[spec.name]] if spec.name in by_name else left:
            earlier = {mount.source for mount in written_mounts(before)}
            if mounts := tuple(mount for mount in written_mounts(spec) if mount.source in earlier):
                yield Successor(spec, before, mounts)


def written_mounts(spec: WorkloadSpec) -> list[Mount]:
    """The workload's mounts of local volumes that it may write, including disposable ones."""
    return [mount for mount in spec.mounts if is_local(mount) and not mount.read_only]


# --- Accounts


@dataclass(frozen=True, slots=True)
class Account:
    """The IDs with which a container starts. `groups` include `gid`."""

    uid: int
    gid: int
    groups: frozenset[int]

    def may_write(self, file: OwnedFile) -> bool:
        """Whether the account can change a file, or add to a folder. An owner can always give itself that right."""
        if self.uid in (0, file.uid):
            return True
        needed = stat.S_IWOTH | (stat.S_IXOTH if file.is_folder else 0)
        granted = file.mode >> 3 if file.gid in self.groups else file.mode
        return granted & needed == needed


def account_of(user: str, more_groups: Sequence[str], files: Mapping[str, ImageFile]) -> Account | None:
    """Resolve a `USER` such as `node` or `1000:1000` as Docker does. None if the image's `files` lack a name."""
    name, _, group = user.partition(":")
    name = name or "0"
    users = (row for row in _rows(files, PASSWD) if _is_id(row[3]))
    own = next((row for row in users if name in (row[0], row[2])), None)
    if own is None and not _is_id(name):
        return None
    groups = _rows(files, GROUP)
    ids = {row[0]: row[2] for row in reversed(groups)}
    gids = [group or (own[3] if own else "0"), *more_groups]
    if own and not group:
        gids += (row[2] for row in groups if own[0] in row[3].split(","))
    gids = [ids.get(gid, gid) for gid in gids]
    if not all(map(_is_id, gids)):
        return None
    return Account(int(own[2] if own else name), int(gids[0]), frozenset(map(int, gids)))


def _rows(files: Mapping[str, ImageFile], path: str) -> list[list[str]]:
    """The lines of a file of accounts. Each has at least four fields, of which the third is an ID."""
    rows = (line.strip().split(":") for line in (files[path].text.splitlines() if path in files else ()))
    return [row for row in rows if len(row) > 3 and _is_id(row[2])]


def _is_id(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= len(str(2**32))


# --- Volumes


@dataclass(frozen=True, slots=True)
class Lockout:
    """A service whose new account cannot write a `file` in a copy of its volume.

    host: the node or engine that has the copy.
    is_from_image: the file is the image's folder, whose owner Docker gives to the empty volume at each start.
    """

    service: str
    account: Account
    mount: Mount
    host: str
    file: OwnedFile
    is_from_image: bool


def lockout(
    service: str, account: Account, mount: Mount, host: str, owners: VolumeOwners, image: Mapping[str, ImageFile]
) -> Lockout | None:
    """The first file of a volume that the account cannot write, if any. `image` may have the mount's folder."""
    files = [file for file in owners.files if file.path.partition("/")[0] != _LOST_AND_FOUND]
    folder = image.get(mount.target) if owners.is_empty and not (mount.no_copy or mount.subpath) else None
    if folder:
        files = [folder.file]
    locked = (file for file in files if not account.may_write(file))
    file = min(locked, key=lambda file: not file.is_folder, default=None)
    return Lockout(service, account, mount, host, file, folder is not None) if file else None


def refusal(stack: str, lockouts: Sequence[Lockout], wanted: Sequence[WorkloadSpec]) -> str:
    """The failure of a deploy with these lockouts, with the commands that end them. `wanted` are its services."""
    causes = "; ".join(dict.fromkeys(map(_cause, lockouts)))
    remedies = dict.fromkeys(sentence for found in lockouts for sentence in _remedy(found, wanted))
    retry = f"Then run `skep stack retry {stack} --wait`"
    if any(found.is_from_image for found in lockouts):
        retry = "Then deploy again"
    return f"no service was changed: {causes}. {'. '.join(remedies)}. {retry}"


def _cause(found: Lockout) -> str:
    path = posixpath.normpath(posixpath.join(found.mount.target, found.file.path))
    return (
        f"the new user {found.account.uid} of {found.service} cannot write {ascii(path)[1:-1]} "
        f"in volume {found.mount.source}, which belongs to user {found.file.uid}"
    )


def _remedy(found: Lockout, wanted: Sequence[WorkloadSpec]) -> Iterator[str]:
    mount = found.mount
    owner = f"{found.account.uid}:{found.account.gid}"
    if found.is_from_image:
        yield f"An empty volume gets the image's owner, so add `RUN chown {owner} {mount.target}` before `USER`"
        return
    folder = shlex.quote(posixpath.normpath(f"/volume/{mount.subpath}"))
    command = f"docker run --rm -v {mount.source}:/volume busybox chown -hR {owner} {folder}"
    yield f"To hand the files over, run `{command}` on {found.host}"
    writers = (spec.name for spec in wanted if any(own.source == mount.source for own in written_mounts(spec)))
    if others := sorted({*writers} - {found.service}):
        yield f"The volume is shared with {listing(others)}, which must then run as root or as that user too"


def unchecked(service: str, cause: str) -> str:
    """Say that a deploy goes on without the check."""
    return f"skep could not check whether the user of {service} can write its volumes: {cause}"


def unread(stack: str, service: str, cause: str) -> str:
    """The failure of a deploy whose service gets another user, and whose volumes could not be read."""
    return (
        f"no service was changed: {service} gets another user, and skep could not check that it can write its volumes: "
        f"{cause}. To try again, run `skep stack retry {stack} --wait`"
    )

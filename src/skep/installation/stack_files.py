"""Feeds the reader of stacks from a folder on this machine, and decrypts its secrets."""

import errno
import os
from collections.abc import Collection, Iterator
from functools import partial
from pathlib import Path

from skep.installation.folder import Folder
from skep.installation.secrets import STORE_KEY, SUFFIX, Secrets
from skep.model.errors import Fault, InvalidError, NotFoundError, SkepError, did_you_mean
from skep.specs.compose.folder import OUTSIDE, STACKS, FolderFiles, FolderStack, read_folder_stack
from skep.specs.compose.host import FILE_BYTES_MAX


def read_stacks(
    folder: Folder, secrets: Secrets, repositories: Collection[str] | None = None
) -> tuple[FolderStack, ...]:
    """Read all stacks without a server. Raises InvalidError with the faults of all of them.

    `repositories` are the names that backup policies may use. None leaves that check to the server.
    """
    files = FolderFiles(
        partial(_read, folder), lambda path: _secret(folder, folder.path / path, secrets), secrets.digest
    )
    stacks, faults = list[FolderStack](), list[Fault]()
    for name in _entries(folder, STACKS) if os.path.lexists(folder.stacks_path) else ():
        place = f"{STACKS}/{name}"
        try:
            if entries := _entries(folder, place):
                stacks.append(read_folder_stack(name, entries, files, folder.marker.name))
            elif name.endswith((".yaml", ".yml")):
                faults.append(Fault(f"each stack needs a folder: move it to {STACKS}/NAME/compose.yaml", file=place))
        except InvalidError as error:
            faults += error.faults
    if repositories is not None:
        faults += (fault for stack in stacks for fault in _repository_faults(stack, repositories))
    if faults:
        raise InvalidError(list(dict.fromkeys(faults)))
    return tuple(stacks)


def _repository_faults(stack: FolderStack, repositories: Collection[str]) -> Iterator[Fault]:
    for path, policy in stack.spec.contents.policies.items():
        if policy.to not in repositories:
            message = f"skep.toml has no repository {policy.to}{did_you_mean(policy.to, repositories)}"
            yield stack.stack.locate(Fault(message, f"{path}.to"))


def _entries(folder: Folder, place: str) -> list[str]:
    """The names that are not hidden. A file has none."""
    try:
        return sorted(path.name for path in (folder.path / place).iterdir() if not path.name.startswith("."))
    except NotADirectoryError:
        return []
    except OSError as error:
        raise InvalidError([Fault(f"can't read {place}: {error.strerror}")]) from error


def _read(folder: Folder, name: str) -> bytes:
    path = _real(folder.path / name)
    if not path.is_relative_to(_real(folder.path)):
        raise PermissionError(errno.EACCES, OUTSIDE)
    with path.open("rb") as file:
        return file.read(FILE_BYTES_MAX + 1)


def _real(path: Path) -> Path:
    """Unlike `Path.resolve`, it leaves a loop of links for `open` to report."""
    return Path(os.path.realpath(path))


def secret_for(stack_file: str, path: str) -> bytes | None:
    """`Host.secret` for a command. Its installation is around the working directory, or else around the stack file."""
    folder = Folder.find(Path()) or Folder.find(Path(stack_file).parent)
    return _secret(folder, Path(path), None) if folder else None


def _secret(folder: Folder, path: Path, secrets: Secrets | None) -> bytes | None:
    """The path decides, so that a damaged file is an error and never a value."""
    if path.suffix != SUFFIX or _real(path.parent) != _real(folder.secrets_path):
        return None
    if path.stem == STORE_KEY:
        raise PermissionError(errno.EACCES, "the store's key is only for skep's servers")
    secrets = secrets or Secrets.unlock(folder)
    try:
        return secrets.get(path.stem)
    except SkepError as error:
        raise OSError(errno.ENOENT if isinstance(error, NotFoundError) else errno.EINVAL, str(error)) from error

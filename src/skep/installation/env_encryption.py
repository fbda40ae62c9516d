"""Replaces a stack's plain `.env` by a secret, after a proof that no stack changes."""

import errno
import os
from collections.abc import Collection, Iterator
from dataclasses import replace
from pathlib import Path

from skep.installation.folder import Folder, display_path, writing
from skep.installation.secrets import VALUE_BYTES_MAX, Secrets
from skep.installation.stack_files import folder_files
from skep.model.errors import Fault, InvalidError, NotFoundError, RefusedError, did_you_mean
from skep.model.folder import ENV_FILE, ENV_SECRET, SECRETS, STACKS, SUFFIX
from skep.specs.compose.folder import FolderFiles, FolderStack, read_folder
from skep.specs.stack import request_text
from skep.system.files import open_input, unreadable


def encrypt_env(secrets: Secrets, stack: str, *, replace: bool) -> Path | None:
    """Store the stack's `.env` as its secret, and remove the plain file. Raises a SkepError, and then keeps that file.

    Returns the new place of the secret's previous file, if it had one. An interrupted call can be repeated.
    """
    name = f"{stack}{ENV_SECRET}"
    plain = env_path(secrets.folder, stack)
    if not os.path.lexists(plain) and name in secrets.names():
        raise RefusedError(f"{display_path(plain)} is encrypted already: see `skep secret get {name}`")
    content = plain_content(plain)
    if not content:
        raise _wrong_size(plain)
    is_stored = name in secrets.names() and not replace and secrets.get(name) == content
    if not is_stored:
        secrets.check_name(name, replace=replace)
    prove_encryption(secrets, stack, content)
    kept = None if is_stored else secrets.put(name, content, replace=replace)
    remove_plain_file(secrets, stack)
    return kept


def remove_plain_file(secrets: Secrets, stack: str) -> None:
    """Remove the stack's `.env`. Raises RefusedError unless its secret has the same content."""
    plain = env_path(secrets.folder, stack)
    if secrets.get(f"{stack}{ENV_SECRET}") != plain_content(plain):
        advice = f"run `skep secret encrypt-env {stack} --replace`"
        raise RefusedError(f"{display_path(plain)} has changed meanwhile, and stays: {advice}")
    with writing(plain):
        plain.unlink()


def env_path(folder: Folder, stack: str) -> Path:
    """The place of a stack's plain `.env`, which may be missing. Raises NotFoundError for an unknown stack."""
    stacks = sorted(path.name for path in folder.stacks_path.glob("*") if path.is_dir())
    if stack not in stacks:
        advice = did_you_mean(stack, stacks) or f": name a folder in {STACKS}/, without its path"
        raise NotFoundError(f"{folder.marker.name} has no stack {stack}{advice}")
    return folder.stacks_path / stack / ENV_FILE


def plain_content(path: Path, *, may_be_pipe: bool = False) -> bytes:
    """The bytes of a plain `.env`. Raises RefusedError if it is unreadable, or too large for a secret."""
    try:
        with open_input(path, may_be_pipe=may_be_pipe) as file:
            content = file.read(VALUE_BYTES_MAX + 1)
    except OSError as error:
        raise RefusedError(unreadable("file", display_path(path), error)) from error
    if len(content) > VALUE_BYTES_MAX:
        raise _wrong_size(path)
    return content


def _wrong_size(path: Path) -> RefusedError:
    return RefusedError(f"{display_path(path)} must have 1 to {VALUE_BYTES_MAX} bytes, like each secret")


def prove_encryption(secrets: Secrets, stack: str, content: bytes) -> None:
    """Raise a SkepError unless all stacks are the same with this content in the plain file as in the secret.

    Other stacks may read the file too. Their faults count only if the encryption causes them.
    """
    path = env_path(secrets.folder, stack)
    if path.is_symlink():
        raise RefusedError(f"{display_path(path)} is a link, whose target would stay plain: replace it by a copy")
    cluster = secrets.folder.marker.name
    before, broken = read_folder(_with_plain_file(secrets, stack, content), cluster, sandboxes=[stack])
    if stack in broken:
        raise InvalidError([*broken[stack], Fault("nothing was encrypted: correct the stack first")])
    after, faults = read_folder(with_secret(secrets, stack, content), cluster, sandboxes=[stack])
    found = [fault for name in faults if name not in broken for fault in faults[name]]
    found += _changes(before, after)
    if found:
        plain = display_path(path)
        why = (
            f"nothing was encrypted, because these stacks use {plain} as a file or through a link. To accept a change, "
            f"run `skep secret set {stack}{ENV_SECRET} < {plain}`, delete the file, and read the plan"
        )
        raise InvalidError([*found, Fault(why)])


def _changes(before: list[FolderStack], after: list[FolderStack]) -> Iterator[Fault]:
    results = {read.file: (_request(read), read.stack.builds) for read in before}
    for read in after:
        if read.file in results and results[read.file] != (_request(read), read.stack.builds):
            yield Fault("would change", file=read.file)


def _request(read: FolderStack) -> str:
    """The stack's request without the option `hidden`, which reaches no container."""
    contents = read.spec.contents
    services = tuple(replace(one, options=replace(one.options, hidden=())) for one in contents.services)
    return request_text(replace(read.spec, contents=replace(contents, services=services)))


def _with_plain_file(secrets: Secrets, stack: str, content: bytes) -> FolderFiles:
    """The folder without the stack's secret, and with this content in the plain file."""
    folder = secrets.folder
    files = folder_files(folder, secrets)
    plain = os.path.realpath(folder.stacks_path / stack / ENV_FILE)

    def read(path: str) -> bytes:
        return content if os.path.realpath(folder.path / path) == plain else files.read(path)

    def entries(place: str) -> Collection[str]:
        return set(files.entries(place)) - ({f"{stack}{ENV_SECRET}{SUFFIX}"} if place == SECRETS else set())

    return replace(files, read=read, entries=entries)


def with_secret(secrets: Secrets, stack: str, content: bytes) -> FolderFiles:
    """The folder as it will be: with the stack's secret, and without the plain file, also behind links."""
    folder = secrets.folder
    files = folder_files(folder, secrets)
    secret = f"{stack}{ENV_SECRET}{SUFFIX}"
    plain = os.path.realpath(folder.stacks_path / stack / ENV_FILE)

    def read(path: str) -> bytes:
        if os.path.realpath(folder.path / path) == plain:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))
        return files.read(path)

    def entries(place: str) -> Collection[str]:
        names = {name for name in files.entries(place) if os.path.realpath(folder.path / place / name) != plain}
        return names | ({secret} if place == SECRETS else set())

    def decrypted(path: str) -> bytes | None:
        return content if path == f"{SECRETS}/{secret}" else files.secret(path)

    return replace(files, read=read, entries=entries, secret=decrypted)

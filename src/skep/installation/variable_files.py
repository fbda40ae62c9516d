"""The files that `skep env` edits: a stack's `.env`, or another file from which the stack takes variables."""

import os
import stat
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from skep.installation.env_encryption import env_path, plain_content, prove_encryption, remove_plain_file, with_secret
from skep.installation.folder import Folder, display_path
from skep.installation.secrets import Secrets, secret_names
from skep.installation.stack_files import folder_files
from skep.model.errors import Fault, InvalidError, NotFoundError, RefusedError
from skep.model.folder import ENV_FILE, ENV_SECRET, SECRETS, STACK_FILE_NAMES, STACKS, SUFFIX, env_secret_file
from skep.specs.compose.env_edits import EnvText, LiteralText, decode_variables
from skep.specs.compose.folder import FolderFiles, read_folder
from skep.specs.compose.reader import Stack
from skep.specs.compose.sandbox_values import own_secret
from skep.system.files import write_atomically


@dataclass(frozen=True, slots=True)
class DotEnv:
    """A stack's `.env`, which may be plain, encrypted or missing. A change is stored only encrypted."""

    folder: Folder
    stack: str

    @property
    def name(self) -> str:
        """The path of the changed file, relative to the folder."""
        return f"{SECRETS}/{self._secret}{SUFFIX}"

    @property
    def _secret(self) -> str:
        return self.stack + ENV_SECRET

    def read(self) -> tuple[bytes, EnvText]:
        """The content, and its variables. Raises a SkepError."""
        plain = env_path(self.folder, self.stack)
        if self._secret not in secret_names(self.folder):
            content = plain_content(plain) if os.path.lexists(plain) else b""
            return content, _parsed(EnvText, content, plain)
        if os.path.lexists(plain):
            raise RefusedError(
                f"{display_path(plain)} exists beside the secret {self._secret}. Delete that file, or encrypt it with "
                f"`skep secret encrypt-env {self.stack} --replace`"
            )
        content = Secrets.unlock(self.folder).get(self._secret)
        return content, _parsed(EnvText, content, self.folder.path / self.name)

    def folder_with(self, secrets: Secrets, content: bytes) -> FolderFiles:
        """The folder as it will be with this content."""
        return with_secret(secrets, self.stack, content)

    def encrypt(self, secrets: Secrets, old: bytes, new: bytes) -> bool:
        """Replace a plain file by a secret with its `old` content. Returns whether there was one."""
        if was_plain := env_path(self.folder, self.stack).exists():
            prove_encryption(secrets, self.stack, new)
            secrets.put(self._secret, old)
            remove_plain_file(secrets, self.stack)
        return was_plain

    def write(self, secrets: Secrets, content: bytes) -> None:
        secrets.put(self._secret, content, replace=True)


@dataclass(frozen=True, slots=True)
class OtherFile:
    """A secret or a plain file that a stack file names. Its members are as in `DotEnv`, but a plain file stays so."""

    folder: Folder
    name: str
    is_literal: bool

    @property
    def is_secret(self) -> bool:
        return self.name.endswith(SUFFIX)

    @property
    def path(self) -> Path:
        return self.folder.path / self.name

    def read(self) -> tuple[bytes, EnvText]:
        content = Secrets.unlock(self.folder).get(self.path.stem) if self.is_secret else plain_content(self.path)
        return content, _parsed(LiteralText if self.is_literal else EnvText, content, self.path)

    def folder_with(self, secrets: Secrets, content: bytes) -> FolderFiles:
        files = folder_files(self.folder, secrets)

        def is_this(path: str) -> bool:
            return os.path.realpath(self.folder.path / path) == os.path.realpath(self.path)

        if self.is_secret:
            return replace(files, secret=lambda path: content if is_this(path) else files.secret(path))
        return replace(files, read=lambda path: content if is_this(path) else files.read(path))

    def write(self, secrets: Secrets, content: bytes) -> None:
        if self.is_secret:
            secrets.put(self.path.stem, content, replace=True)
        else:
            write_atomically(self.path.resolve(), content, sync=True, mode=stat.S_IMODE(self.path.stat().st_mode))


VariableFile = DotEnv | OtherFile


def find_file(folder: Folder, stack: str, word: str) -> VariableFile:
    """The stack's file with this secret's name or this path, or its `.env` for no word. Raises a SkepError."""
    home = env_path(folder, stack).parent
    if word in ("", ENV_FILE, stack + ENV_SECRET):
        return DotEnv(folder, stack)
    read = read_one_stack(folder, stack)
    names = other_files(read)
    for path in (folder.secrets_path / f"{word}{SUFFIX}", home / word, folder.path / word, Path(word)):
        for name in names:
            if os.path.realpath(path) == os.path.realpath(folder.path / name):
                return OtherFile(folder, name, name in read.encrypted.literal_files)
    raise NotFoundError(f"stack {stack} takes no variables from {word}: name one of {', '.join([ENV_FILE, *names])}")


def read_one_stack(folder: Folder, stack: str) -> Stack:
    """The stack as it is now. Raises a SkepError."""
    files = folder_files(folder, Secrets.unlock(folder))
    stacks, faults = read_folder(files, folder.marker.name, only=[stack], sandboxes=[stack])
    if not stacks:
        raise InvalidError(faults.get(stack) or [Fault(f"has no {STACK_FILE_NAMES[0]}", file=f"{STACKS}/{stack}")])
    return stacks[0].stack


def other_files(stack: Stack) -> Mapping[str, set[str]]:
    """The names of the variables in each of the stack's files that is no stack's `.env`.

    A sandbox also reads the files of its original, which no command about the sandbox may change.
    """
    files = sorted(stack.encrypted.variable_files & stack.files)
    if sandbox := stack.contents.sandbox:
        own = (f"{STACKS}/{sandbox.folder}/", f"{SECRETS}/{own_secret(sandbox.folder, '')}")
        files = [file for file in files if file.startswith(own)]
    return {
        file: {name for source, name, _ in stack.encrypted.defined if source == file}
        for file in files
        if not (env_secret_file(file) or file.endswith(ENV_SECRET + SUFFIX))
    }


def _parsed(form: type[EnvText], content: bytes, path: Path) -> EnvText:
    return form(decode_variables(content, display_path(path)), display_path(path))

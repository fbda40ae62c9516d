"""Reads the stacks of an installation's folder. The result depends on nothing but the folder's content."""

import errno
import posixpath
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace

from skep.model.errors import Fault, InvalidError
from skep.model.spec import StackSpec
from skep.specs.compose.host import Host
from skep.specs.compose.reader import Stack, read_stack
from skep.specs.parse import SourceFile, parse
from skep.specs.short_forms import name_fault
from skep.specs.stack import request_text

STACKS = "stacks"
FILE_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml", "stack.yaml", "stack.yml")
OUTSIDE = "it is outside the installation's folder"

_ROOT = "/.installation"
"""Stands in for the folder's path, which differs between checkouts."""


@dataclass(frozen=True, slots=True)
class FolderFiles:
    """A folder's content, by relative paths without `..`. `read` and `secret` are as in `Host`.

    digest: a hash with the installation's key.
    """

    read: Callable[[str], bytes]
    secret: Callable[[str], bytes | None]
    digest: Callable[[bytes], str]


@dataclass(frozen=True, slots=True)
class FolderStack:
    """A stack that is ready to send. `mark` identifies its rendered content, including its secrets."""

    file: str
    stack: Stack
    spec: StackSpec
    mark: str


def read_folder_stack(name: str, entries: Collection[str], files: FolderFiles, cluster: str) -> FolderStack:
    """Read stacks/NAME, which has these entries. Raises InvalidError with all faults."""
    file = _stack_file(name, entries)
    host = Host(
        lambda path: files.read(_inside(path)),
        {},
        _ROOT,
        secret=lambda path: files.secret(_inside(path)),
        is_folder=True,
    )
    stack = read_stack([file], name, host)
    text = request_text(StackSpec(name, stack.contents))
    try:
        parse([SourceFile(file, text)], asked=True)
    except InvalidError as error:
        raise InvalidError([replace(fault, line=0) for fault in error.faults]) from None
    overrides = sorted(
        entry for entry in entries if entry not in FILE_NAMES and entry.replace(".override", "") in FILE_NAMES
    )
    ignored = (Fault(f"is not merged into {file}", file=f"{STACKS}/{name}/{entry}") for entry in overrides)
    stack = replace(stack, warnings=(*stack.warnings, *ignored))
    spec = StackSpec(name, stack.contents, cluster, resolve_image="changed")
    return FolderStack(file, stack, spec, files.digest(text.encode()))


def _stack_file(name: str, entries: Collection[str]) -> str:
    found = [file for file in FILE_NAMES if file in entries]
    if fault := name_fault(name):
        message = f"the stack's name {fault}"
    elif len(found) != 1:
        message = f"has several stack files; keep one of {', '.join(found)}" if found else f"has no {FILE_NAMES[0]}"
    else:
        return f"{STACKS}/{name}/{found[0]}"
    raise InvalidError([Fault(message, file=f"{STACKS}/{name}")])


def _inside(path: str) -> str:
    path = posixpath.normpath(path)
    if not f"{path}/".startswith(f"{_ROOT}/"):
        raise PermissionError(errno.EACCES, OUTSIDE)
    return path[len(_ROOT) + 1 :]

"""Finds the parts of an installation's folder that look as if they had an effect, and have none."""

import os
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from skep.installation.copies import outdated_copies
from skep.installation.folder import Folder
from skep.installation.machines import unused_logins
from skep.installation.secrets import secret_names
from skep.installation.stack_files import sandbox_names
from skep.model.errors import Fault
from skep.model.folder import ENV_FILE, ENV_SECRET, SECRETS, STACKS, SUFFIX
from skep.specs.compose.folder import FolderStack


def files_of(stacks: Sequence[FolderStack]) -> frozenset[str]:
    """The files that these stacks have read, relative to the folder."""
    return frozenset(file for stack in stacks for file in stack.stack.files)


def ignored_parts(folder: Folder, stacks: Sequence[FolderStack], skipped: Collection[str] = ()) -> Iterator[Fault]:
    """A warning for each such part. None is an error, since the folder installs without it.

    `skipped` are stacks that may not have been read.
    """
    for path in sorted(folder.path.iterdir()):
        if path.name != STACKS and path.name.lower() in (STACKS, "stack") and path.is_dir():
            yield Fault(f"rename it to {STACKS}: it is ignored, so its stacks are not deployed", file=path.name)
    read = files_of(stacks)
    read |= {f"{SECRETS}/{name}{ENV_SECRET}{SUFFIX}" for name in (*skipped, *sandbox_names(folder))}
    targets = {Path(os.path.realpath(folder.path / file)) for file in read}
    for file in (ENV_FILE, f"{STACKS}/{ENV_FILE}"):
        if (folder.path / file).is_file() and (folder.path / file).resolve() not in targets:
            yield Fault(f"move its variables to {STACKS}/NAME/{ENV_FILE}: it is ignored here", file=file)
    for name in secret_names(folder):
        if name.endswith(ENV_SECRET) and (file := f"{SECRETS}/{name}{SUFFIX}") not in read:
            why = f"It is ignored: there is no stack {name.removesuffix(ENV_SECRET)}"
            yield Fault(f"rename it along with its stack, or run `skep secret rm {name}`. {why}", file=file)
    yield from unused_logins(folder.machines())
    for stack in stacks:
        if stack.spec.name not in skipped:
            yield from outdated_copies(folder.path, stack)

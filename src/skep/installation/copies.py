"""Records the files that `skep add` has copied from a project, and warns when their originals change.

The record lies beside the stack's file, and is no part of the stack. Only `add` and the user write it. It has digests
instead of contents, so that a password that the user removes from a copy leaves the folder.
"""

import hashlib
import json
import os
import posixpath
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path

from skep.installation.checkout import git_output
from skep.installation.folder import display_path
from skep.model.errors import Fault
from skep.model.folder import COPIES_FILE
from skep.specs.compose.folder import FolderStack
from skep.specs.compose.host import FILE_BYTES_MAX
from skep.system.files import read_limited

_DIGEST_CHARACTERS = 8


@dataclass(frozen=True, slots=True)
class Origin:
    """The project's file behind a copy.

    original: its path from the stack's folder. copied: its digest at `skep add`.
    reviewed: the digest of a version from which the copy differs on purpose. The user writes it.
    is_included: the copy is a Compose file, which the stack's file corrects.
    """

    original: str
    copied: str
    reviewed: str = ""
    is_included: bool = False


def digest_of(content: bytes) -> str:
    """Identify a version of a file, whichever line ends git has given it."""
    return hashlib.sha256(content.replace(b"\r\n", b"\n")).hexdigest()[:_DIGEST_CHARACTERS]


def encode_origins(origins: Mapping[str, Origin]) -> bytes:
    """The record of these copies, which are named by their paths in the stack's folder."""
    entries = {copy: asdict(origin) for copy, origin in origins.items()}
    return f"{json.dumps(entries, indent=2)}\n".encode()


def read_origins(home: Path) -> dict[str, Origin]:
    """The record in a stack's folder. Empty if it is missing or unreadable."""
    try:
        return _decode_origins(read_limited(home / COPIES_FILE))
    except (OSError, ValueError, TypeError):
        return {}


def outdated_copies(root: Path, stack: FolderStack) -> Iterator[Fault]:
    """A warning for each copy that the stack reads, and whose original has changed. `root` is the installation."""
    home = posixpath.dirname(stack.file)
    try:
        origins = _decode_origins(read_limited(root / home / COPIES_FILE))
    except FileNotFoundError:
        return
    except (OSError, ValueError, TypeError):
        message = "correct or delete it: it is unreadable, so skep notices no change of the project's files"
        yield Fault(message, file=f"{home}/{COPIES_FILE}")
        return
    for name, origin in origins.items():
        file = f"{home}/{name}"
        if file in stack.stack.files and (warning := _warning(root / file, origin, root / stack.file)):
            yield Fault(warning, file=file)


def _decode_origins(content: bytes) -> dict[str, Origin]:
    """Raises ValueError or TypeError."""
    origins = {copy: Origin(**entry) for copy, entry in dict(json.loads(content)).items()}
    if not all(isinstance(origin.original, str) for origin in origins.values()):
        raise TypeError("an original is no path")
    return origins


def _warning(copy: Path, origin: Origin, stack_file: Path) -> str:
    """The warning for one copy. Empty if it is current, or if this computer lacks the project."""
    original = Path(os.path.normpath(stack_file.parent / origin.original))
    of_original = _digest_at(original)
    of_copy = _digest_at(copy)
    if not of_original or of_original in (of_copy, origin.reviewed):
        return ""
    is_unedited = of_copy == origin.copied or _is_version_of(original, copy)
    if not is_unedited and not origin.reviewed and of_original == origin.copied:
        return ""
    source = display_path(original)
    target = display_path(copy)
    record = display_path(stack_file.with_name(COPIES_FILE))
    review = f'set its "reviewed" to "{of_original}" in {record}'
    if is_unedited:
        advice = f"To take the change over, run `{shlex.join(['cp', source, target])}`. To keep the copy, {review}"
    else:
        command = shlex.join(["diff", "-u", target, source])
        advice = f"It may have edits of its own, so take the change over by hand from `{command}`. Then {review}"
    if origin.is_included:
        advice += f". New builds, and changes of a list with `!override`, must also go into {display_path(stack_file)}"
    return f"{source} has changed, but skep deploys this copy. {advice}"


def _digest_at(path: Path) -> str:
    """The digest of a regular file. Empty if it cannot be read."""
    try:
        if not path.is_file():
            return ""
        with path.open("rb") as file:
            return digest_of(file.read(FILE_BYTES_MAX + 1))
    except OSError:
        return ""


def _is_version_of(original: Path, copy: Path) -> bool:
    """Whether the original's git history has the copy's content. So the user's `cp` needs no new record."""
    blob = git_output(original.parent, "hash-object", f"--path={original.name}", "--", str(copy))
    if not blob:
        return False
    search = ("log", "--all", "--max-count=1", "--format=%H", f"--find-object={blob.strip()}")
    return bool(git_output(original.parent, *search, "--", f":(literal){original.name}"))

"""Finds `x-skep.sandbox_of` in a stack's first file. That is decided first, since it changes which files are read."""

import posixpath
import re
from dataclasses import dataclass

from skep.model.folder import STACK_FILE_NAMES, STACKS
from skep.specs.compose import scalars
from skep.specs.compose.host import Files, StackFolder
from skep.specs.compose.report import Place, Report
from skep.specs.compose.shapes import EXTENSION, list_of, scalar, text
from skep.specs.compose.yaml_tree import Node, child_of, parse, scalars_in
from skep.specs.validation import COUNT_MAX

KEY = "sandbox_of"
KEEP_ADDRESSES = "keep_addresses"

KEYS = {
    KEY: text,
    "inherit": list_of(text),
    KEEP_ADDRESSES: list_of(text),
    "previews": scalar(lambda written: scalars.integer(written, 0, COUNT_MAX)),
}

_WRITTEN = re.compile(rf"""^[^#\n]*\b{KEY}["']?[ \t]*:""", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Declaration:
    """The settings of a sandbox that take no variables. `file` is the path of the original's stack file."""

    of: str
    file: str
    inherited: tuple[str, ...]
    place: Place


def is_sandbox_file(content: str) -> bool:
    """Whether a stack file has the key. One with a syntax error counts if it seems to, so that it stops no install."""
    if KEY not in content:
        return False
    if (root := _root(content)) is None:
        return _WRITTEN.search(content) is not None
    return child_of(child_of(root, EXTENSION), KEY) is not None


def _root(content: str) -> Node | None:
    found = Report().in_compose(Place(), lambda *given: [parse(*given)], content, "")
    return found[0] if found else None


def declaration_in(path: str, folder: StackFolder | None, files: Files, report: Report) -> Declaration | None:
    """The declaration in the stack file at `path`, if it has one. Aborts if its original is unusable."""
    content = files.text(path, Place()) or ""
    settings = child_of(_root(content), EXTENSION) if KEY in content else None
    if (node := child_of(settings, KEY)) is None:
        return None
    place = Place(files.name(path), node.line, f"{EXTENSION}.{KEY}")
    parse(content, place.file, report)
    report.check()  # otherwise a repeated `inherit` would only show as missing values
    if folder is None:
        report.abort(place, f"applies only to a stack in the folder {STACKS}/ of an installation")
    of = node.value if isinstance(node.value, str) else ""
    stacks = posixpath.dirname(folder.directory)
    others = set(folder.entries(stacks)) - {posixpath.basename(folder.directory)}
    if of not in others or not (file := stack_file(f"{stacks}/{of}", folder)):
        report.abort(place, f"must name another stack in {STACKS}/, without a variable{report.suggest(of, others)}")
    if is_sandbox_file(files.text(file, place) or ""):
        report.abort(place, f"{of} is a sandbox itself; name its original")
    return Declaration(of, file, tuple(scalars_in(child_of(settings, "inherit"))), place)


def stack_file(directory: str, folder: StackFolder) -> str:
    """The path of the stack file in a directory beside the `folder`, or ""."""
    try:
        entries = folder.entries(directory)
    except OSError:
        return ""
    return next((f"{directory}/{name}" for name in STACK_FILE_NAMES if name in entries), "")

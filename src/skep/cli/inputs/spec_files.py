"""Reads the spec files and stack files of a command, and sends them to the server."""

import json
import os
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import cast

from skep.cli.connection.api_requests import with_reason
from skep.cli.connection.client import Answer, Client
from skep.cli.inputs.stack_files import DEFAULT_NAMES, StackFlags, is_stack_file
from skep.cli.reports.changes import refuse_blocks, report_changes, report_plans
from skep.cli.responses import ChangeView, PlanView
from skep.cli.terminal.errors import CommandError, ServerRefusalError
from skep.model.user_text import decode
from skep.system.files import read_limited, read_stream

File = dict[str, str]
"""A file in a request: its `name` and its `text`."""

SUFFIXES = (".yaml", ".yml", ".json")
STDIN = "standard input"
"""The name of `-` in error messages."""

STACK_START = '{"Kind":"stack",'
"""The start of a stack's text in a request."""
FILES_TIMEOUT_S = 120.0
"""The timeout of a request with files.

Before it responds, the server logs in to hosts, and compares a stack with the cluster and its registries.
"""


def read_files(names: Sequence[str]) -> list[File]:
    """Read each file once, in the API's format. Folders are read in name order, without subfolders."""
    named = list(dict.fromkeys(names))
    missing = [name for name in named if name != "-" and not os.access(name, os.F_OK)]
    if missing:
        raise CommandError(f"no such file or directory: {', '.join(missing)}")
    paths = dict.fromkeys(path for name in named for path in _expand(name))
    return [_read(path) for path in paths]


def _expand(name: str) -> Iterator[str]:
    if name == "-" or not Path(name).is_dir():
        yield name
        return
    found = _specs(name)
    if not found:
        raise CommandError(f"{name} contains no spec files ({', '.join('*' + suffix for suffix in SUFFIXES)})")
    yield from found


def _specs(folder: str) -> list[str]:
    try:
        with os.scandir(folder) as entries:
            return sorted(entry.path for entry in entries if Path(entry.name).suffix in SUFFIXES and entry.is_file())
    except OSError as error:
        raise CommandError(f"can't read {error.filename or folder}: {error.strerror}") from error


def _read(name: str) -> File:
    called = STDIN if name == "-" else name
    try:
        return {"name": called, "text": decode(_bytes(name))}
    except OSError as error:
        raise CommandError(f"can't read {called}: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise CommandError(
            f"{called} is not {error.encoding[:6].upper()} text: {error.reason} at byte {error.start}"
        ) from error


def _bytes(name: str) -> bytes:
    if name == "-":
        if sys.stdin is None:
            raise CommandError(f"can't read {STDIN}: it is closed")
        return read_stream(sys.stdin.buffer, STDIN)
    return read_limited(Path(name), may_be_pipe=True)


# --- Stacks among the files

_SPEC_FIELD = re.compile(
    r"""^(?:- +)?(?:Name|(?i:id|image|kind|properties)) *:|^[-\s\[]*{.*?\b(?:ID|[Ii]mage|Kind)["']? *:""", re.M | re.S
)
"""Matches groups and workloads, but neither stack files nor typical config files."""
_NAME_FIELD = re.compile(r"""^name *: *["']?([^\s"'#]+)|^(?:{\s*| {2})"name" *: *"([^"]+)""", re.M)


def read_specs(
    names: Sequence[str], flags: StackFlags, names_only: bool = False, client: Client | None = None
) -> list[File]:
    """Like `read_files`, but the stack files are replaced with one file for each stack.

    With `names_only`, the stacks have no contents, so that a deletion needs no variables or secret files.
    """
    files = read_files(names)
    if not any(is_stack_file(file["text"]) for file in files):
        if flags != StackFlags():
            raise CommandError(f"{_first_flag(flags)} requires a stack file, but no file has a top-level `services`")
        return files
    stdin = next((file["text"].encode() for file in files if file["name"] == STDIN), None)
    specs = [file for file in files if _is_spec(file["text"])]
    others = [file for file in files if file not in specs]
    for name, paths in _by_stack(list(_sources(names, others, flags.stack)), flags.stack).items():
        if names_only and "$" not in name:
            specs.append({"name": _label(paths), "text": f'{STACK_START}"Name":{json.dumps(name)}}}'})
        else:
            specs.append(read_stack(paths, flags, stdin, client))
    return specs


def _is_spec(text: str) -> bool:
    return not is_stack_file(text) and _SPEC_FIELD.search(text) is not None


def _first_flag(flags: StackFlags) -> str:
    """The first of the stack options that was passed, spelled as on the command line."""
    name = next(name for name in StackFlags.__slots__ if getattr(flags, name) != getattr(StackFlags(), name))
    return "--" + name.removesuffix("s").replace("_", "-")


def _sources(names: Sequence[str], files: Sequence[File], stack: str | None) -> Iterator[tuple[str, str]]:
    """Yield the path and text of each stack file. A directory is one stack, unless each of its files names its own."""
    texts = {"-" if file["name"] == STDIN else file["name"]: file["text"] for file in files}
    for name in dict.fromkeys(names):
        inside = {
            Path(path).name: text
            for path, text in texts.items()
            if path not in names and Path(path).parent == Path(name) and is_stack_file(text)
        }
        stacks = {_name_in(text) for text in inside.values()} - {None}
        if name in texts:
            yield name, texts[name]
        elif stack is None and len(stacks) == len(inside):
            yield from ((str(Path(name, file)), text) for file, text in inside.items())
        elif inside:
            yield name, next((inside[file] for file in DEFAULT_NAMES if file in inside), "")


def _name_in(text: str) -> str | None:
    """A file's top-level `name`, with its variables unexpanded."""
    found = _NAME_FIELD.search(text.removeprefix("\ufeff"))
    return (found[1] or found[2]) if found else None


def _by_stack(sources: Sequence[tuple[str, str]], stack: str | None) -> dict[str, list[str]]:
    """Group the paths by stack. Without --stack, a file that has no `name` extends the file before it."""
    stacks: dict[str, list[str]] = {}
    name = stack
    for path, text in sources:
        if stack is None:
            name = _name_in(text) or name
        if name is None:
            raise CommandError(
                f"the stack in {_label([path])} has no name: add --stack NAME, or `name: NAME` to the file"
            )
        stacks.setdefault(name, []).append(path)
    return stacks


def _label(paths: Sequence[str]) -> str:
    return ", ".join(STDIN if path == "-" else path for path in paths)


def read_stack(
    paths: Sequence[str], flags: StackFlags, stdin: bytes | None = None, client: Client | None = None
) -> File:
    """The file of a request for the stack in these files. Pass `stdin` if it was already read."""
    from skep.cli.inputs.stack_reader import StackRequestFile  # noqa: PLC0415 - the stack reader

    return StackRequestFile(_label(paths), paths, flags, stdin, client)


# --- Requests


def post_files(client: Client, path: str, body: Mapping[str, object], *, returns: type[Answer] | None = None) -> Answer:
    """Send an apply, plan or check request. A stack needs more room than other specs. `returns` is as in `Client`."""
    if not _has_stack(body):
        return client.post(path, body, FILES_TIMEOUT_S, returns=returns)
    from skep.cli.inputs.sender import sent_by_hand  # noqa: PLC0415 - the stack reader's types
    from skep.cli.inputs.stack_reader import root_of, warn_about_plans, with_lines  # noqa: PLC0415 - the stack reader

    root = None if path == "/v1/check" else root_of(_files_of(body))
    try:
        results = client.post(f"{path}?large=true", {**body, **sent_by_hand(root)}, FILES_TIMEOUT_S, returns=returns)
    except ServerRefusalError as refusal:
        if not refusal.faults:
            raise
        raise with_lines(refusal, _files_of(body)) from refusal
    if path != "/v1/check":
        warn_about_plans(_files_of(body), cast("Sequence[ChangeView | PlanView]", results))
    return results


def apply_files(
    client: Client,
    body: Mapping[str, object],
    dry_run: bool,
    adopt: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
    quiet: bool = False,
) -> None:
    """Apply the body's files. With `dry_run`, only print the plan."""
    if dry_run:
        refuse_blocks(show_plans(client, {**body, "adopt": adopt}, form))
        return
    changes = post_files(
        client, "/v1/apply", with_reason({**body, "adopt": adopt}, why, if_generation), returns=list[ChangeView]
    )
    try:
        report_changes(client, changes, wait, timeout_s, form, summed=True, quiet=quiet)
    finally:
        _warn_about_builds(body)


def show_plans(client: Client, body: Mapping[str, object], form: str) -> list[PlanView]:
    """Print and return the plans for the body's files."""
    plans = post_files(client, "/v1/plan", body, returns=list[PlanView])
    report_plans(plans, form)
    _warn_about_builds(body)
    return plans


def stack_name(file: Mapping[str, str]) -> str:
    """The name of the stack in a request's file. It is empty for a file of specs."""
    if not file["text"].startswith(STACK_START):
        return ""
    stack: dict[str, object] = json.loads(file["text"])
    return str(stack["Name"])


def _files_of(body: Mapping[str, object]) -> Sequence[File]:
    return cast("Sequence[File]", body["files"])


def _has_stack(body: Mapping[str, object]) -> bool:
    return any(file["text"].startswith(STACK_START) for file in _files_of(body))


def _warn_about_builds(body: Mapping[str, object]) -> None:
    """Warn of old code. This comes last, so that "Ready" is not the last word."""
    if _has_stack(body):
        from skep.cli.inputs.stack_reader import warn_about_builds  # noqa: PLC0415 - the stack reader

        warn_about_builds(_files_of(body))

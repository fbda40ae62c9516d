"""Turns stack files into requests, for `skep stack deploy` and for the commands that take `-f`."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

from skep.cli.apply import STACK_START, STDIN, store
from skep.cli.client import Client
from skep.cli.commands import split_commas
from skep.cli.output import Failure, plain
from skep.cli.stack_files import DEFAULT_NAMES, StackRequestFile, is_stack_file, load_stack
from skep.cli.stacks import check_detach

File = dict[str, str]

_SPEC_FIELD = re.compile(
    r"""^(?:- +)?(?:Name|(?i:id|image|kind|properties)) *:|^[-\s\[]*{.*?\b(?:ID|[Ii]mage|Kind)["']? *:""", re.M | re.S
)
"""Matches groups and workloads, but neither stack files nor typical config files."""
_NAME_FIELD = re.compile(r"""^name *: *["']?([^\s"'#]+)|^(?:{\s*| {2})"name" *: *"([^"]+)""", re.M)


@dataclass(frozen=True, slots=True)
class StackFlags:
    """The options that apply only to stack files."""

    stack: str | None = None
    prune: bool = False
    resolve_image: Literal["always", "changed", "never"] = "always"
    rollback_on_failure: bool = False
    cluster: str = ""
    profiles: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    compose: bool = False


def deploy(
    client: Client,
    names: tuple[str, ...],
    name: str | None,
    with_registry_auth: bool,
    adopt: bool,
    dry_run: bool,
    quiet: bool,
    detach: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
    **flags: Any,
) -> None:
    """Create or update a stack from stack files.

    Takes the same files and flags as `docker stack deploy`. NAME defaults to `name` in the file. The command prints the
    changes and returns. With --wait, it exits 0 only when all services are ready and all jobs have completed.
    Alias: up.

    \b
    Examples:
      skep stack deploy -c stack.yml shop --wait
      skep stack deploy -c stack.yml -c production.yml shop --dry-run
      skep stack deploy -c stack.yml shop --adopt
      skep stack deploy -c stack.yml shop --prune --rollback-on-failure --wait
    """
    check_detach(detach, wait)
    file = _request_file(split_commas(names), StackFlags(name, **flags))
    body: dict[str, Any] = {"files": [file]}
    if with_registry_auth:
        stack = json.loads(file["text"])
        body["registryAuth"] = {stack["Name"]: _logins(stack)}
    store(client, body, dry_run, adopt, if_generation, why, wait, timeout_s, form, quiet=quiet)


def _logins(stack: dict[str, Any]) -> dict[str, str]:
    """This user's login for each image of a stack document. Each registry is looked up once."""
    import asyncio  # noqa: PLC0415 - slow to import

    from skep.docker.registry_auth import credentials, registry_of  # noqa: PLC0415

    folder = Path(os.environ.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker"))  # noqa: PTH111 - never raises
    images = [one["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] for one in stack.get("Services", {}).values()]
    by_registry = {registry_of(image): image for image in images}
    found = {registry: asyncio.run(credentials(folder, image)) for registry, image in by_registry.items()}
    for complaint in sorted({one.complaint for one in found.values() if one.complaint}):
        print(f"skep: warning: {plain(complaint)}", file=sys.stderr)
    return {image: header for image in images if (header := found[registry_of(image)].header)}


def with_stacks(names: Sequence[str], files: Sequence[File], flags: StackFlags, names_only: bool) -> list[File]:
    """Replace the stack files among `files` with one file for each stack. `names` are the values of -f.

    With `names_only`, the stacks have no contents, so that a deletion needs no variables or secret files.
    """
    stdin = next((file["text"].encode() for file in files if file["name"] == STDIN), None)
    specs = [file for file in files if _is_spec(file["text"])]
    others = [file for file in files if file not in specs]
    if not any(is_stack_file(file["text"]) for file in others):
        if flags != StackFlags():
            raise Failure(f"{_first_flag(flags)} requires a stack file, but no file has a top-level `services`")
        return list(files)
    for name, paths in _by_stack(list(_sources(names, others, flags.stack)), flags.stack).items():
        if names_only and "$" not in name:
            specs.append({"name": _label(paths), "text": f'{STACK_START}"Name":{json.dumps(name)}}}'})
        else:
            specs.append(_request_file(paths, flags, stdin))
    return specs


def _is_spec(text: str) -> bool:
    return not is_stack_file(text) and _SPEC_FIELD.search(text) is not None


def _first_flag(flags: StackFlags) -> str:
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
            raise Failure(f"the stack in {_label([path])} has no name: add --stack NAME, or `name: NAME` to the file")
        stacks.setdefault(name, []).append(path)
    return stacks


def _label(paths: Sequence[str]) -> str:
    return ", ".join(STDIN if path == "-" else path for path in paths)


def _request_file(paths: Sequence[str], flags: StackFlags, stdin: bytes | None = None) -> File:
    from skep.model.spec import StackSpec  # noqa: PLC0415 - slow to import
    from skep.specs.stack import request_text  # noqa: PLC0415

    stack = load_stack(
        paths, flags.stack, env_files=flags.env_files, profiles=flags.profiles, compose=flags.compose, stdin=stdin
    )
    spec = StackSpec(
        stack.name, stack.contents, flags.cluster, flags.prune, flags.rollback_on_failure, flags.resolve_image
    )
    return StackRequestFile(_label(paths), request_text(spec), stack)

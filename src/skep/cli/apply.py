"""Commands that send specs: `apply`, `plan`, `delete`, `group commit` and `workload submit`."""

from __future__ import annotations

import json

# pathlib is slow to import.
# ruff: noqa: PTH110, PTH112, PTH122, PTH123
import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from skep.cli.api_requests import quoted
from skep.cli.client import Client
from skep.cli.commands import STACK_FLAG, STACK_OPTIONS
from skep.cli.output import INDENT, Failure, Refusal, Table, emit, flush, plain, show
from skep.model.user_text import decode

Change = Mapping[str, Any]


# --- Reporting changes

MEMBERS_MAX = 10
"""Maximum number of members named in one line. `-o json` lists all."""

_NODE_EFFECTS = {
    "adopt": "adopted, 0 restart",
    "join": "to join",
    "promote": "to promote",
    "demote": "to demote",
    "relabel": "to relabel in place",
    "leave": "to leave the Swarm, images and volumes stay",
    "free": "to free, the Swarm runs on",
}

UNLESS_FOUND = " (fewer if some already exist)"
"""Apply stores a new key without asking an engine for its members; plan does ask."""


def with_reason(body: dict[str, Any], why: str, if_generation: int | None = None) -> dict[str, Any]:
    """Add `--why` and `--if-generation` to a request body, if given."""
    condition = {} if if_generation is None else {"ifGeneration": if_generation}
    return {**body, **condition, "why": why} if why else {**body, **condition}


def with_query(path: str, why: str, *others: str) -> str:
    """Append `others` and `--why` to the path as a query string."""
    query = "&".join(part for part in (*others, f"why={quoted(why)}" if why else "") if part)
    return f"{path}?{query}" if query else path


def report_changes(
    client: Client,
    changes: Sequence[Mapping[str, Any]],
    wait: bool,
    timeout_s: float,
    form: str,
    nothing: str = "Nothing was changed: the files contain no specs.",
    *,
    count: bool = False,
    summed: bool = False,
    quiet: bool = False,
) -> None:
    """Print the stored changes, then wait if requested. `count` marks a pure scaling. `summed` adds the totals."""
    emit(changes, form, lambda: _with_details(show(change_table(changes), nothing), changes, summed))
    if wait:
        from skep.cli.wait import goals, wait_for  # noqa: PLC0415 - only --wait needs it

        flush()  # in a CI log, the changes must come before the progress
        wait_for(client, goals(changes, count), timeout_s, quiet)


def _with_details(lines: Sequence[str], changes: Sequence[Mapping[str, Any]], summed: bool) -> list[str]:
    """Insert the changed fields below each row. Users need to see when an omitted field was reset."""
    header, *told = lines
    below = [line for row, one in zip(told, changes, strict=True) for line in (row, *details(one), *_notes(one))]
    has_changes = any(one["change"] != "unchanged" for one in changes)
    is_new = any(one["change"] == "created" and _may_exist(one) for one in changes)
    return [
        header,
        *below,
        *([total(changes) + UNLESS_FOUND * is_new] if summed and has_changes and _needs_total(changes) else []),
    ]


def _may_exist(one: Change) -> bool:
    """An apply has logged in to all hosts, so its count of nodes is exact."""
    return any(effect["what"] != "node" for effect in one.get("effects", ()))


def _notes(one: Change) -> list[str]:
    return [f"{INDENT}Note: {plain(note)}" for note in one.get("notes", ())]


def _needs_total(found: Sequence[Change]) -> bool:
    """A single stack already ends with its own totals."""
    return len(found) > 1 or any(not one.get("stack") for one in found)


def details(one: Change) -> list[str]:
    """The changed fields, then their effects on members. An older server may send neither."""
    if one.get("rotated"):
        from skep.cli.stack_tables import name_lines  # noqa: PLC0415 - only stacks need it

        return name_lines(one["key"].partition("/")[2], one["rotated"])
    if one.get("stack"):
        from skep.cli.stack_tables import plan_lines  # noqa: PLC0415 - only stacks need it

        return plan_lines(one["stack"])
    effects = [_effect(**effect) for effect in one.get("effects", ())] if one["change"] != "unchanged" else []
    return [f"{INDENT}{plain(text)}" for text in (*one.get("changed", ()), *effects)]


def total(found: Sequence[Change]) -> str:
    """`Total: 2 configured, 1 unchanged; 3 machines to replace, their disks will be deleted`."""
    changes: dict[str, int] = {}
    effects: dict[tuple[str, str, bool], int] = {}
    order = ("create", "replace", "remove", "move", "resolve", *_NODE_EFFECTS)
    for one in found:
        word = _change_word(one)
        changes[word] = changes.get(word, 0) + 1
        for effect in one.get("effects", ()) if one["change"] != "unchanged" else ():
            if effect["effect"] != "keep":
                kind = (effect["effect"], effect["what"], effect["disks"])
                effects[kind] = effects.get(kind, 0) + effect["count"]
    told = [
        _effect(*kind[:2], count, kind[2])
        for kind, count in sorted(effects.items(), key=lambda item: order.index(item[0][0]))
    ]
    return "Total: " + "; ".join([", ".join(f"{count} {change}" for change, count in changes.items()), *told])


def _effect(effect: str, what: str, count: int, disks: bool, members: Iterable[str] = ()) -> str:
    """`3 machines to replace, their disks will be deleted: m1, m2, m3`."""
    subject = f"{count} {what}" if count == 1 else f"{count} {what}s"
    if effect == "keep":
        return f"{subject} {'keeps' if count == 1 else 'keep'} running without a restart"
    if effect == "move":
        return f"{subject} to replace where the node no longer fits"
    if effect == "resolve":
        return f"{subject} to replace if the tag points to a new image"
    gone = ", its disk will be deleted" if count == 1 else ", their disks will be deleted"
    named = [*members]
    names = ", ".join(named[:MEMBERS_MAX]) + (", …" if len(named) > MEMBERS_MAX else "")
    told = _NODE_EFFECTS.get(effect) or f"to {effect}{gone if disks else ''}"
    return f"{subject} {told}" + (f": {names}" if names else "")


# --- Reading files

SUFFIXES = (".yaml", ".yml", ".json")
STDIN = "standard input"
"""The name of `-` in error messages."""


STACK_START = '{"Kind":"stack",'
"""The start of a stack's text in a request."""
FILES_TIMEOUT_S = 120.0
"""Before it responds, the server logs in to hosts, and compares a stack with the cluster and its registries."""
_STACK_KEYS = ("services", "include")
"""A quick test for stack files. `stack_files.is_stack_file` is the exact one."""


def read_specs(names: Sequence[str], flags: Mapping[str, Any], names_only: bool = False) -> list[dict[str, str]]:
    """Like `read_files`, but also converts stack files. `flags` are the command's options for stacks."""
    files = read_files(names)
    has_flags = any(flags.get(one.name, one.default) != one.default for one in (STACK_FLAG, *STACK_OPTIONS))
    if not has_flags and not any(key in file["text"] for file in files for key in _STACK_KEYS):
        return files
    from skep.cli.stack_deploy import StackFlags, with_stacks  # noqa: PLC0415 - only stacks need it

    return with_stacks(names, files, StackFlags(**flags), names_only)


def post_files(client: Client, path: str, body: Mapping[str, Any]) -> Any:
    """Send an apply, plan or check request. A stack needs more room than other specs."""
    if not any(file["text"].startswith(STACK_START) for file in body["files"]):
        return client.post(path, body, FILES_TIMEOUT_S)
    from skep.cli.stack_files import warn_about_plans, with_lines  # noqa: PLC0415 - only stacks need it

    try:
        results = client.post(f"{path}?large=true", body, FILES_TIMEOUT_S)
    except Refusal as refusal:
        if not refusal.faults:
            raise
        raise with_lines(refusal, body["files"]) from refusal
    if path != "/v1/check":
        warn_about_plans(body["files"], results)
    return results


def read_files(names: Sequence[str]) -> list[dict[str, str]]:
    """Read each file once, in the API's format. Folders are read in name order, without subfolders."""
    named = list(dict.fromkeys(names))
    missing = [name for name in named if name != "-" and not os.path.exists(name)]
    if missing:
        raise Failure(f"no such file or directory: {', '.join(missing)}")
    return [_read(name) for name in dict.fromkeys(one for name in named for one in _expand(name))]


def _expand(name: str) -> Iterator[str]:
    if name == "-" or not os.path.isdir(name):
        yield name
        return
    found = _specs(name)
    if not found:
        raise Failure(f"{name} contains no spec files ({', '.join('*' + suffix for suffix in SUFFIXES)})")
    yield from found


def _specs(folder: str) -> list[str]:
    try:
        with os.scandir(folder) as entries:
            return sorted(one.path for one in entries if os.path.splitext(one.name)[1] in SUFFIXES and one.is_file())
    except OSError as error:
        raise Failure(f"can't read {error.filename or folder}: {error.strerror}") from error


def _read(name: str) -> dict[str, str]:
    called = STDIN if name == "-" else name
    try:
        return {"name": called, "text": decode(_bytes(name))}
    except OSError as error:
        raise Failure(f"can't read {called}: {error.strerror}") from error
    except UnicodeDecodeError as error:
        raise Failure(
            f"{called} is not {error.encoding[:6].upper()} text: {error.reason} at byte {error.start}"
        ) from error


def _bytes(name: str) -> bytes:
    if name == "-":
        if sys.stdin is None:
            raise Failure(f"can't read {STDIN}: it is closed")
        return sys.stdin.buffer.read()
    with open(name, "rb") as file:
        return file.read()


# --- Commands


def apply(
    client: Client,
    names: tuple[str, ...],
    adopt: bool,
    resolve: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
    **stack_flags: Any,
) -> None:
    """Create or update groups, workloads and stacks from files.

    The files may contain groups and workloads in any order, or be Docker stack files. The command returns once the
    specs are stored. Add --wait to wait until everything is ready.

    \b
    Examples:
      skep apply -f examples/quickstart.yaml --wait
      skep apply -f groups/ -f web.json --why "scale up for the sale"
      cat web.yaml | skep apply -f -
      skep apply -f web.yaml --if-generation 4
      skep apply -f stack.yml --stack shop --adopt
    """
    body = {"files": read_specs(names, stack_flags), "adopt": adopt, "resolve": resolve}
    changes = post_files(client, "/v1/apply", with_reason(body, why, if_generation))
    report_changes(client, changes, wait, timeout_s, form, summed=True)


def plan(client: Client, names: tuple[str, ...], adopt: bool, resolve: bool, form: str, **stack_flags: Any) -> int:
    """Show the changes that apply would make.

    Changes nothing. Exits 0 if there are no changes, 1 if there are changes, and 255 on errors.

    \b
    Examples:
      skep plan -f examples/quickstart.yaml
      skep plan -f groups/ -o json
      skep plan -f web.yaml --adopt
      skep plan -f stack.yml --stack shop --prune
    """
    plans = _planned(client, {"files": read_specs(names, stack_flags), "adopt": adopt, "resolve": resolve}, form)
    return 1 if any(one["change"] != "unchanged" or one["actions"] for one in plans) else 0


def delete(
    client: Client,
    names: tuple[str, ...],
    stack: str | None,
    cascade: bool,
    orphan: bool,
    dissolve: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
) -> None:
    """Delete the groups, workloads and stacks named in files.

    Stacks and workloads are deleted first, then workers, then managers. With --orphan, skep stops managing the
    containers and machines and leaves them running, as `skep workload free` and `skep group free` do.

    Your own hosts keep their Swarm if you delete their managers' group. With --dissolve they leave it, and its
    services, secrets and configs are lost.

    \b
    Examples:
      skep delete -f examples/quickstart.yaml --wait
      skep delete -f managers.yaml --cascade
      skep delete -f web.yaml --orphan
      skep delete -f stack.yml --stack shop
    """
    body = {"files": read_specs(names, {"stack": stack}, names_only=True), "cascade": cascade, "orphan": orphan}
    body |= {"dissolve": True} if dissolve else {}  # older servers refuse the field
    changes = client.post("/v1/delete", with_reason(body, why, if_generation))
    nothing = "Nothing to delete: the objects in these files do not exist."
    report_changes(client, changes, wait, timeout_s, form, nothing)


def commit(
    client: Client,
    kind: str,
    file: str,
    pretend: bool,
    adopt: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
) -> None:
    """Create or update groups from a file.

    Works like `skep apply`, but FILE may contain only groups. Use - to read stdin.

    \b
    Examples:
      skep group commit workers.json --pretend
      skep group commit workers.json --wait
    """
    body = {"files": read_files([file]), "kind": kind}
    store(client, body, pretend, adopt, if_generation, why, wait, timeout_s, form)


def store(
    client: Client,
    body: dict[str, Any],
    pretend: bool,
    adopt: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
    quiet: bool = False,
) -> None:
    """Apply the body's files. With `pretend`, only print the plan."""
    if pretend:
        _planned(client, {**body, "adopt": adopt}, form)
        return
    changes = post_files(client, "/v1/apply", with_reason({**body, "adopt": adopt}, why, if_generation))
    report_changes(client, changes, wait, timeout_s, form, summed=True, quiet=quiet)


def _planned(client: Client, body: dict[str, Any], form: str) -> list[dict[str, Any]]:
    # A server of release 0.1.0 refuses `adopt` and `resolve` here, even when they are false.
    plans: list[dict[str, Any]] = post_files(client, "/v1/plan", {k: v for k, v in body.items() if v is not False})
    report_plans(plans, form)
    return plans


def report_plans(plans: list[dict[str, Any]], form: str) -> None:
    """Print the plans."""
    emit(plans, form, lambda: _plan_lines(plans))


def _plan_lines(plans: list[dict[str, Any]]) -> list[str]:
    """The plan table, with details below each object and totals at the end."""
    header, *rows = show(plan_table(plans), "Nothing would change: the files contain no specs.")
    lines = [header]
    for one in plans:
        count = max(1, len(one["actions"]) + len(one["notes"]))
        lines += [*rows[:count], *details(one)]
        rows = rows[count:]
    return [*lines, total(plans)] if _needs_total(plans) else lines


# --- workload submit


COMMAND_LINE = "the command line"
"""File name of a spec that is built from options."""

_OPTIONS = (
    ("Name: ", "NAME: "),
    ("Image: ", "--image: "),
    ("Count: ", "--count: "),
    ("Cluster: ", "--cluster: "),
    ("Env", "--env: Env"),
    ("Ports", "--publish: Ports"),
    ("", f"{COMMAND_LINE}: "),
)
"""Maps spec fields to options in error messages."""


def submit(
    client: Client,
    source: str,
    image: str | None,
    count: int | None,
    cluster: str | None,
    environment: tuple[str, ...],
    ports: tuple[str, ...],
    pretend: bool,
    adopt: bool,
    resolve: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
) -> None:
    """Create or update a workload.

    Pass a FILE that contains only workloads (- reads stdin), or a NAME with --image. The options --count, --cluster,
    --env and --publish require --image. --env NAME takes the value from your environment, which keeps it out of the
    shell's history.

    An update replaces the whole spec, so omitted options such as --count return to their defaults.

    \b
    Examples:
      skep workload submit web.json --wait
      skep workload submit web --image nginx --count 5
      skep workload submit web --image nginx --publish 80 --env GREETING=hello
      skep workload submit web.json --resolve --why "nginx:latest was updated"
    """
    options = {"--count": count, "--cluster": cluster, "--env": environment, "--publish": ports}
    if image is None:
        alone = [flag for flag, value in options.items() if value not in {None, ()}]
        if alone:
            raise Failure(f"{', '.join(alone)} can only be used with --image, not with a spec file")
        files = _files(source)
    else:
        files = [{"name": COMMAND_LINE, "text": _spec(source, image, count, cluster, environment, ports)}]
    try:
        asked = {"resolve": True} if resolve else {}
        body = {"files": files, "kind": "workload", **asked}
        store(client, body, pretend, adopt, if_generation, why, wait, timeout_s, form)
    except Refusal as error:
        raise Failure(with_option_names(str(error))) from error


def with_option_names(faults: str) -> str:
    """Rewrite validation errors to name options instead of lines and fields."""
    for part, option in _OPTIONS:
        faults = faults.replace(f"{COMMAND_LINE}:1: {part}", option)
    return faults


def _files(source: str) -> list[dict[str, str]]:
    try:
        return read_files([source])
    except Failure as error:
        raise Failure(f"{error}; without a file: skep workload submit NAME --image IMAGE") from error


def _spec(
    name: str, image: str, count: int | None, cluster: str | None, environment: tuple[str, ...], ports: tuple[str, ...]
) -> str:
    """Build the workload's spec as JSON. The server validates it."""
    parts = {
        "Name": name,
        "Image": image,
        "Count": 1 if count is None else count,
        "Cluster": cluster,
        "Env": list(map(_variable, environment)),
        "Ports": list(ports),
    }
    return json.dumps({part: value for part, value in parts.items() if value not in (None, [])})


def _variable(word: str) -> str:
    """A name without a value takes this process's value. Skipping an unset one would remove it from the workload."""
    if "=" in word or not word:
        return word
    if word not in os.environ:
        raise Failure(f"--env {word}: the variable is not set; export it, or write --env {word}=VALUE")
    return f"{word}={os.environ[word]}"


def change_table(found: Iterable[Mapping[str, Any]]) -> Table:
    """A line for each spec, with its change and generation."""
    rows = tuple((one["key"], _change_word(one), str(one["generation"])) for one in found)
    return Table(("KEY", "CHANGE", "GENERATION"), rows)


def plan_table(found: Sequence[Mapping[str, Any]]) -> Table:
    """A line for each action, then for each note; a key without either has one line of its own."""
    rows: list[tuple[str, ...]] = []
    for plan in found:
        acts = [(one["kind"], one["reason"], one["text"]) for one in plan["actions"]]
        notes = [("note", "", note) for note in plan["notes"]]
        rows += [(plan["key"], _change_word(plan), *act) for act in (acts + notes) or [("", "", "")]]
    if all(plan.get("stack") for plan in found) and not any(row[2] for row in rows):
        return Table(("KEY", "CHANGE"), tuple(row[:2] for row in rows))
    return Table(("KEY", "CHANGE", "ACTION", "REASON", "DETAIL"), tuple(rows))


def _change_word(one: Change) -> str:
    """A new stack that takes over running services is shown as adopted."""
    is_adopted = one["change"] == "created" and one.get("stack") and one["stack"]["totals"]["adopted"]
    return "adopted" if is_adopted else str(one["change"])

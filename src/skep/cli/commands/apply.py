"""Commands that send specs: `apply`, `plan`, `delete`, `group commit` and `workload submit`."""

import json
import os
from typing import Any

from skep.cli.connection.api_requests import with_reason
from skep.cli.connection.client import Client
from skep.cli.inputs.rescues import ask_about_rescues
from skep.cli.inputs.spec_files import apply_files, read_files, read_specs, show_plans
from skep.cli.inputs.stack_files import StackFlags
from skep.cli.reports.changes import report_changes, report_dry_run
from skep.cli.responses import ChangeView, PlanView
from skep.cli.terminal.errors import CommandError, ServerRefusalError

NOTHING_TO_DELETE = "Nothing to delete: the objects in these files do not exist."


def apply(
    client: Client,
    names: tuple[str, ...],
    adopt: bool,
    resolve: bool,
    losses: tuple[str, ...],
    fills: tuple[tuple[str, str], ...],
    dry_run: bool,
    if_generation: int | None,
    why: str,
    wait: bool,
    timeout_s: float,
    form: str,
    **stack_flags: Any,
) -> None:
    """Create or update groups, workloads and stacks from files.

    The files may contain groups and workloads in any order, or be Docker stack files. The command returns once the
    specs are stored. Add --wait to wait until everything is ready. --dry-run prints the same as `skep plan`, but
    exits 0 unless a change is blocked.

    \b
    Examples:
      skep apply -f examples/quickstart.yaml --wait
      skep apply -f groups/ -f web.json --why "scale up for the sale"
      cat web.yaml | skep apply -f -
      skep apply -f web.yaml --if-generation 4
      skep apply -f stack.yml --stack shop --adopt
    """
    files = read_specs(names, StackFlags(**stack_flags), client=client)
    body = {"files": files, "resolve": resolve, "acceptLoss": losses, "fill": dict(fills)}
    apply_files(client, body, dry_run, adopt, if_generation, why, wait, timeout_s, form)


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
    plans = show_plans(
        client,
        {"files": read_specs(names, StackFlags(**stack_flags), client=client), "adopt": adopt, "resolve": resolve},
        form,
    )
    return 1 if any(planned["change"] != "unchanged" or planned["actions"] for planned in plans) else 0


def delete(
    client: Client,
    names: tuple[str, ...],
    stack: str | None,
    cascade: bool,
    orphan: bool,
    dissolve: bool,
    losses: tuple[str, ...],
    dry_run: bool,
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
    body: dict[str, object] = {
        "files": read_specs(names, StackFlags(stack), names_only=True),
        "cascade": cascade,
        "orphan": orphan,
        "dissolve": dissolve,
        "acceptLoss": losses,
    }
    if dry_run:
        plans = client.post("/v1/delete/plan", with_reason(body, why, if_generation), returns=list[PlanView])
        report_dry_run(plans, form, NOTHING_TO_DELETE)
        return
    if stack and stack not in losses and not orphan:
        ask_about_rescues(client, [stack], form)
    changes = client.post("/v1/delete", with_reason(body, why, if_generation), returns=list[ChangeView])
    report_changes(client, changes, wait, timeout_s, form, NOTHING_TO_DELETE)


def commit(
    client: Client,
    kind: str,
    file: str,
    dry_run: bool,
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
      skep group commit workers.json --dry-run
      skep group commit workers.json --wait
    """
    body = {"files": read_files([file]), "kind": kind}
    apply_files(client, body, dry_run, adopt, if_generation, why, wait, timeout_s, form)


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
    dry_run: bool,
    adopt: bool,
    resolve: bool,
    losses: tuple[str, ...],
    fills: tuple[tuple[str, str], ...],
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
            raise CommandError(f"{', '.join(alone)} can only be used with --image, not with a spec file")
        files = _files(source)
    else:
        files = [{"name": COMMAND_LINE, "text": _spec(source, image, count, cluster, environment, ports)}]
    try:
        body = {"files": files, "kind": "workload", "resolve": resolve, "acceptLoss": losses, "fill": dict(fills)}
        apply_files(client, body, dry_run, adopt, if_generation, why, wait, timeout_s, form)
    except ServerRefusalError as error:
        raise CommandError(with_option_names(str(error))) from error


def with_option_names(faults: str) -> str:
    """Rewrite validation errors to name options instead of lines and fields."""
    for part, option in _OPTIONS:
        faults = faults.replace(f"{COMMAND_LINE}:1: {part}", option)
    return faults


def _files(source: str) -> list[dict[str, str]]:
    try:
        return read_files([source])
    except CommandError as error:
        raise CommandError(f"{error}; without a file, run: skep workload submit NAME --image IMAGE") from error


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
    """One --env as NAME=VALUE. A name without a value takes this process's value.

    An unset one is an error: skipping it would remove the variable from the workload.
    """
    if "=" in word or not word:
        return word
    if word not in os.environ:
        raise CommandError(f"--env {word}: the variable is not set; export it, or write --env {word}=VALUE")
    return f"{word}={os.environ[word]}"

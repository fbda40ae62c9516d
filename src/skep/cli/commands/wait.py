"""The command `wait`."""

from collections.abc import Mapping, Sequence

from skep.cli.connection.client import Client
from skep.cli.inputs.spec_files import read_specs, stack_name
from skep.cli.inputs.stack_files import StackFlags
from skep.cli.responses import KeyView
from skep.cli.terminal.errors import CommandError
from skep.cli.views.keys import key_named, similar_name, validate_key
from skep.cli.views.tables import rollback_detail
from skep.cli.waits.wait import Goal, first_views, wait_for


def wait(
    client: Client,
    keys: tuple[str, ...],
    gone: bool,
    timeout_s: float,
    names: tuple[str, ...] = (),
    stack: str | None = None,
) -> None:
    """Wait until groups, workloads and stacks are ready.

    KEY is group/ID, workload/NAME, stack/NAME, or a unique name. If an object is being deleted, waits until it is gone.
    Exits 0 on success. On failure or timeout, prints the reason and exits 1.

    \b
    Examples:
      skep wait workload/web
      skep wait managers workers web --timeout 5m
      skep wait workload/old --gone
      skep wait -f stack.yml --stack shop
    """
    files = read_specs(names, StackFlags(stack), names_only=True)
    views = first_views(client, timeout_s)
    wait_for(client, _goals(views, (*keys, *_keys_in(client, files)), gone), timeout_s)


def _keys_in(client: Client, files: Sequence[Mapping[str, str]]) -> list[str]:
    specs = [file for file in files if not stack_name(file)]
    stacks = [f"stack/{name}" for file in files if (name := stack_name(file))]
    return [*(client.post("/v1/check", {"files": specs}, returns=list[str]) if specs else ()), *stacks]


def _goals(views: Mapping[str, KeyView], keys: tuple[str, ...], gone: bool) -> list[Goal]:
    named = list(
        dict.fromkeys(validate_key(key) if "/" in key else key_named(views.values(), key) or key for key in keys)
    )
    if gone:
        return [Goal(key, 0, gone=True) for key in named]
    missing = [key for key in named if key not in views]
    if missing:
        hints = (similar_name(views.values(), key) for key in missing)
        hint = next(filter(None, hints), "; to wait for a deletion, add --gone")
        raise CommandError(f"there is no {', no '.join(missing)}{hint}")
    return [Goal(key, _awaited_generation(views[key]), gone=views[key]["removed"]) for key in named]


def _awaited_generation(view: KeyView) -> int:
    """The generation that the object must reach, usually its newest.

    If skep has rolled a stack back, the wait is for the failed deploy, so that it does not report a success.
    """
    is_rolled_back = view["kind"] == "stack" and rollback_detail(view)
    newest = view["generation"]
    return newest - 1 if is_rolled_back and view["observedGeneration"] == newest else newest

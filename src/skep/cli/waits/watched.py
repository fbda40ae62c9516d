"""Deals with a *watched* stack: its newest version serves, and only the server's watch for crashes is left."""

import time
from contextlib import suppress

from skep.cli.connection.api_requests import path_of
from skep.cli.connection.client import Client
from skep.cli.connection.polling import poll
from skep.cli.responses import KeyView
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain, tell
from skep.cli.views.tables import state_of

_SETTLED = ("ready", "completed", "deploying", "kept", "orphaned")
"""The states that the services of a watched stack may have."""


def is_watched(view: KeyView) -> bool:
    """Whether the server has seen the stack's newest deploy serve, and has not yet judged it."""
    deploy = view.get("deploy")
    if not (deploy and deploy.get("isServing")) or view["observedGeneration"] != view["generation"]:
        return False
    return not state_of(view).final and all(member["life"] in _SETTLED for member in view["members"])


def _is_rolling_back(view: KeyView) -> bool:
    return any(condition["reason"] == "RollingBack" for condition in view["conditions"])


def watch_note(view: KeyView) -> str:
    """Say what the server does if a watched stack fails after the command has ended."""
    deploy = view["deploy"]
    assert deploy
    answer = "If it keeps crashing, the server reports a problem"
    if deploy["cannotUndo"]:
        answer += f". It does not roll back, because {deploy['cannotUndo']}"
    elif not _is_rolling_back(view):
        answer = "After a crash in the next seconds, it rolls back unless that would harm data, and reports a problem"
    name = view["name"]
    return plain(f"{name} serves, and the server goes on watching it. {answer}. See `skep stack history {name}`.")


def await_watch(client: Client, stack: str, timeout_s: float, *, only_rollback: bool = False) -> None:
    """Wait while the stack is watched, or with `only_rollback` while its rollback is.

    The result of the watch decides whether the next release takes a backup, and where the next rollback leads.
    A restore or restart is refused while Swarm still monitors the new containers.
    """

    def is_awaited() -> bool:
        view = client.get(path_of("stack", stack), returns=KeyView)
        return is_watched(view) and (_is_rolling_back(view) or not only_rollback)

    with suppress(CommandError):  # the caller's own request reports it
        if is_awaited():
            name = stack.removeprefix("stack/")
            tell(plain(f"stack/{name}: waiting until the server has watched its last change to the end"))
            all(poll(client, is_awaited, tell, deadline_s=time.monotonic() + timeout_s))

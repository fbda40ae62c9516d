"""Finds the object that a name or a key stands for."""

from collections.abc import Iterable

from skep.cli.connection.client import Client
from skep.cli.responses import KeyView, Status
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain, tell
from skep.cli.views import tables
from skep.model.errors import did_you_mean


def _views(client: Client) -> list[KeyView]:
    return tables.objects(client.get("/v1/status", returns=Status))


def full_key(client: Client, text: str) -> str:
    """Expand `web` to `workload/web`. Raises CommandError if the name is unknown or ambiguous."""
    if "/" in text:
        return validate_key(text)
    views = _views(client)
    found = key_named(views, text)
    if not found:
        hint = similar_name(views, text) or "; list them with `skep status`"
        raise CommandError(f"no group, workload or stack is named {text}{hint}")
    return found


def event_key(client: Client, text: str) -> str:
    """Like `full_key`, for `skep logs`: accepts clusters and repositories, and names the command for a replica."""
    kind, slash, name = text.partition("/")
    if slash:
        if kind not in {"group", "workload", "stack", "cluster", "repository"} or not name:
            raise CommandError(f"{text} is not a valid key: use group/ID, workload/NAME, stack/NAME or cluster/NAME")
        return text
    views = _views(client) if "." in text else ()
    if not key_named(views, text) and any(f"workload/{text}".startswith(f"{view['key']}.") for view in views):
        raise CommandError(f"for the output of a replica, run `skep workload logs {text}`")
    return full_key(client, text)


def similar_name(views: Iterable[KeyView], text: str) -> str:
    """The suggestion for an unknown name or key, or an empty string."""
    kind, _, name = text.rpartition("/")
    return did_you_mean(name, (view["name"] for view in views if kind in ("", view["kind"])))


def warn_if_misspelt(client: Client, key: str) -> bool:
    """Warn and return True if an unknown key resembles a known one. It is no error: it may name a deleted object."""
    views = _views(client)
    if all(view["key"] != key for view in views) and (hint := similar_name(views, key)):
        tell(f"skep: there is no {plain(key)}{hint}")
        return True
    return False


def key_named(views: Iterable[KeyView], name: str) -> str:
    """The key with this name, or an empty string. Raises CommandError if the name is ambiguous."""
    found = [view["key"] for view in views if view["name"] == name]
    if len(found) > 1:
        raise CommandError(f"{name} is ambiguous: use {' or '.join(found)}")
    return found[0] if found else ""


def validate_key(text: str) -> str:
    """Return a valid KIND/NAME unchanged, or raise CommandError."""
    kind, _, name = text.partition("/")
    if kind not in {"group", "workload", "stack"} or not name:
        raise CommandError(f"{text} is not a valid key: use group/ID, workload/NAME or stack/NAME")
    return text

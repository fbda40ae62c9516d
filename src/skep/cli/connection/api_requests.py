"""Builds the paths, bodies and headers of requests to the API."""

import json
from collections.abc import Iterable, Mapping
from urllib.parse import quote

from skep.cli.terminal.errors import CommandError
from skep.system.blocking_http import Request


def quoted(text: str) -> str:
    """Percent-encode one part of a URL."""
    return quote(text, safe="", errors="surrogateescape")


def api_request(method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None) -> Request:
    """A request that asks to close the connection after it. A body is sent as JSON."""
    fields = {"Host": "skep", "Accept": "application/json", "Connection": "close", **(headers or {})}
    if body is None:
        return Request(method, path, fields)
    return Request(method, path, {**fields, "Content-Type": "application/json"}, json.dumps(body).encode())


def with_reason(body: Mapping[str, object], why: str, if_generation: int | None = None) -> dict[str, object]:
    """Add `--why` and `--if-generation` to a request body, if given."""
    body = dict(body)
    if if_generation is not None:
        body["ifGeneration"] = if_generation
    if why:
        body["why"] = why
    return body


def with_query(path: str, why: str, *others: str) -> str:
    """Append `others` and `--why` to the path as a query string."""
    query = "&".join(part for part in (*others, f"why={quoted(why)}" if why else "") if part)
    return f"{path}?{query}" if query else path


def loss_query(losses: Iterable[str]) -> str:
    """The part of a query string for `--accept-loss`."""
    return "&".join(f"accept_loss={quoted(name)}" for name in losses)


def path_of(kind: str, name: str) -> str:
    """The object's API path. Rejects an empty name, which usually comes from an unset shell variable."""
    name = name.removeprefix(f"{kind}/")
    if not name:
        raise CommandError(f"the name of the {kind} is empty")
    return f"/v1/{kind}s/{quoted(name)}"


def volume_path(name: str, rest: str) -> str:
    """An API path below a volume."""
    return _below("volume", name, rest)


def stack_path(name: str, rest: str) -> str:
    """An API path below a stack."""
    return _below("stack", name.removeprefix("stack/"), rest)


def _below(noun: str, name: str, rest: str) -> str:
    """An API path below a volume or a stack. Rejects a name that would lead to another route."""
    if not name.strip(".") or "/" in name:
        raise CommandError(f"{name!r} is not a {noun}'s name. List the {noun}s with `skep {noun} ls`")
    return f"/v1/{noun}s/{quoted(name)}/{rest}"

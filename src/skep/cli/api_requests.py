"""Builds the paths, bodies and headers of requests to the API."""

import json
from collections.abc import Mapping
from urllib.parse import quote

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

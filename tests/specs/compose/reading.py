"""Reads stack files that exist only in memory."""

from collections.abc import Mapping
from typing import Any

import pytest

from skep.model.errors import InvalidError
from skep.specs.compose.host import Host
from skep.specs.compose.reader import Stack, read_stack


def read(
    *texts: str,
    files: Mapping[str, str | bytes] = {},
    env: Mapping[str, str] = {},
    name: str | None = "st",
    **options: Any,
) -> Stack:
    """Read the texts as 1.yml, 2.yml and so on. They and `files` are in /app."""
    given = {f"{number}.yml": text for number, text in enumerate(texts, start=1)}

    def content(path: str) -> bytes:
        found = {**files, **given}.get(path.removeprefix("/app/"))
        if found is None:
            raise FileNotFoundError(path)
        return found.encode() if isinstance(found, str) else found

    return read_stack(list(given), name, Host(content, env, "/app"), **options)


def web(*lines: str) -> str:
    """A file with the service web. The given lines start at line 4."""
    return "services:\n  web:\n    image: nginx\n" + "".join(f"    {line}\n" for line in lines)


def errors(*texts: str, **options: Any) -> list[str]:
    with pytest.raises(InvalidError) as raised:
        read(*texts, **options)
    return [str(fault) for fault in raised.value.faults]


def task(stack: Stack, service: str = "web") -> Any:
    return next(one.body["TaskTemplate"] for one in stack.contents.services if one.name == service)


def container(stack: Stack, service: str = "web") -> Any:
    return task(stack, service)["ContainerSpec"]

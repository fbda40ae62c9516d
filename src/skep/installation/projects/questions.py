"""The questions of `skep add`, and the flags that answer them."""

import posixpath
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import TypeVar

from skep.specs.compose.domains import PORT_MAX

Value = TypeVar("Value")

NO_DATA = "none"
"""The answer that a container has no folder to keep."""


class MountKind(StrEnum):
    """The content of a mounted folder."""

    CODE = "code"
    SETTINGS = "settings"
    DATA = "data"


class Flag(StrEnum):
    """A flag that answers a question."""

    FILE = "-c"
    MOUNT = "--mount"
    SERVICE = "--service"
    PORT = "--port"


@dataclass(frozen=True, slots=True)
class Question:
    """A decision that is the user's. A question for a port has no `choices`, and only one for a mount has a `path`."""

    flag: Flag
    text: str
    choices: tuple[str, ...] = ()
    path: str = ""

    @property
    def usage(self) -> str:
        """The flag with its possible values."""
        values = "|".join(self.choices) or "NUMBER"
        return f"{self.flag} {self.path}={values}" if self.path else f"{self.flag} {values}"

    def accepts(self, reply: str) -> bool:
        if self.flag is Flag.PORT:
            return reply.isdecimal() and 1 <= int(reply) <= PORT_MAX
        return reply in self.choices


@dataclass(frozen=True, slots=True)
class Answers:
    """The decisions so far. An empty value is none. Paths begin in the project's folder, and are normalized.

    data: by service, the folders of its container that get a volume. An empty tuple is the answer `none`.
    has_no_data: `none` is the answer for each service that is not in `data`.
    is_interactive: a user is there to answer the optional questions too.

    No flag sets the following. They are inferred once, and then stored, because each clone has other untracked files.

    empty_folders: the mounted folders that became volumes because they had no files.
    dotenv_mounts: the dropped mounts of code whose `.env` stays mounted.
    volumes: by service and folder of its container, the `./path` or named volume that the stack adds.
    is_behind_proxy: the stack got a domain, so the ports of the installation's proxy are not published.
    """

    files: tuple[str, ...] = ()
    mounts: Mapping[str, MountKind] = field(default_factory=dict)
    domain: str = ""
    service: str = ""
    port: int = 0
    data: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    has_no_data: bool = False
    is_interactive: bool = False
    empty_folders: tuple[str, ...] = ()
    dotenv_mounts: tuple[str, ...] = ()
    volumes: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    is_behind_proxy: bool = False

    def encode(self) -> dict[str, object]:
        """The decisions that an update needs, as JSON values. The route is in the user's own file."""
        values = {
            "files": list(self.files),
            "mounts": {path: kind.value for path, kind in sorted(self.mounts.items())},
            "data": {service: list(folders) for service, folders in sorted(self.data.items())},
            "empty_folders": sorted(self.empty_folders),
            "dotenv_mounts": sorted(self.dotenv_mounts),
            "volumes": {service: dict(sorted(added.items())) for service, added in sorted(self.volumes.items())},
            "behind_proxy": self.is_behind_proxy,
        }
        return {key: value for key, value in values.items() if value}

    @classmethod
    def decode(cls, value: object) -> "Answers":
        """The reverse of `encode`. Raises TypeError or ValueError for a damaged value."""
        stored = _mapping(value, lambda inner: inner)
        return cls(
            files=_texts(stored.get("files", [])),
            mounts=_mapping(stored.get("mounts", {}), lambda kind: MountKind(_text(kind))),
            data=_mapping(stored.get("data", {}), _texts),
            empty_folders=_texts(stored.get("empty_folders", [])),
            dotenv_mounts=_texts(stored.get("dotenv_mounts", [])),
            volumes=_mapping(stored.get("volumes", {}), lambda added: _mapping(added, _text)),
            is_behind_proxy=bool(stored.get("behind_proxy")),
        )

    def with_reply(self, question: Question, reply: str) -> "Answers":
        """Add a reply that the question accepts."""
        match question.flag:
            case Flag.FILE:
                return replace(self, files=(reply,))
            case Flag.MOUNT:
                return replace(self, mounts={**self.mounts, question.path: MountKind(reply)})
            case Flag.SERVICE:
                return replace(self, service=reply)
            case Flag.PORT:
                return replace(self, port=int(reply))


def container_folder(written: str) -> str:
    """A normalized folder of a container that can be the target of a volume. Raises ValueError."""
    if not written.startswith("/"):
        raise ValueError(f"{written} is no absolute path in the container, such as /data")
    if ":" in written or not written.isprintable():
        raise ValueError(f"{written} has a colon or a character that cannot be printed")
    folder = posixpath.normpath("/" + written.lstrip("/"))
    if folder == "/":
        raise ValueError("a volume at / would hide the whole image: name the folder that has the data")
    return folder


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{value!r} is no text")
    return value


def _texts(value: object) -> tuple[str, ...]:
    if not isinstance(value, list):
        raise TypeError(f"{value!r} is no list")
    return tuple(map(_text, value))


def _mapping(value: object, decode: Callable[[object], Value]) -> dict[str, Value]:
    if not isinstance(value, Mapping):
        raise TypeError(f"{value!r} is no mapping")
    return {_text(key): decode(inner) for key, inner in value.items()}

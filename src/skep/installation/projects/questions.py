"""The questions of `skep add`, and the flags that answer them."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum

from skep.specs.compose.domains import PORT_MAX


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
    """The user's decisions so far. An empty value is none. Paths begin in the project's folder, and are normalized."""

    files: tuple[str, ...] = ()
    mounts: Mapping[str, MountKind] = field(default_factory=dict)
    domain: str = ""
    service: str = ""
    port: int = 0
    data: tuple[str, ...] = ()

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

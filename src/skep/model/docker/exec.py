"""A command that runs in an existing container, and its result."""

from dataclasses import dataclass, field

STDOUT = 1
STDERR = 2

# Exit codes, as in a shell.
CANNOT_RUN = 126
NOT_FOUND = 127
KILLED = 137


@dataclass(frozen=True, slots=True)
class ExecRequest:
    """A request to run a command in a container, as with `docker exec`.

    `command` and `env` (NAME=VALUE) may hold secrets. `rows` and `columns` are the terminal's size, or 0.
    """

    command: tuple[str, ...] = field(repr=False)
    tty: bool = False
    stdin: bool = False
    user: str = ""
    workdir: str = ""
    env: tuple[str, ...] = field(default=(), repr=False)
    rows: int = 0
    columns: int = 0


@dataclass(frozen=True, slots=True)
class ExecTarget:
    """The replica that runs a command, with its node's name and its container's ID."""

    replica: str
    node: str
    container: str


@dataclass(frozen=True, slots=True)
class ExecResult:
    """The end of a command, with its exit code.

    `error` is empty if the command exited by itself. `detail` is the engine's message, which may quote secrets.
    """

    code: int
    error: str = ""
    detail: str = field(default="", repr=False)

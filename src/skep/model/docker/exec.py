"""A command that runs in an existing container, and its result."""

from dataclasses import dataclass, field

STDOUT = 1
STDERR = 2

# Exit codes, as in a shell.
CANNOT_RUN = 126
NOT_FOUND = 127
KILLED = 137

MARK = "SKEP_SESSION"
"""A variable that identifies a command in its container, where the engine's PID means nothing."""

_HANG_UP = """
for process in /proc/[0-9]*; do
  pid=${process#/proc/}
  read -r stat <$process/stat || continue
  stat=${stat##*) ? }
  [ "${stat%% *}" = 0 ] || [ $pid = "$2" ] || continue
  while read -r line || [ -n "$line" ]; do
    case $line in *"$1"*) kill -HUP -$pid; kill -CONT -$pid; exit;; esac
  done <$process/environ
done
"""
"""Signals the process group of the command with the mark $1. The Engine API has no call for that.

Descendants inherit the mark, and must survive under nohup or tmux. The command itself has no parent in the container,
or has the engine's PID $2 if the container shares the host's processes. `read` drops the NULs between variables.
"""


@dataclass(frozen=True, slots=True)
class ExecRequest:
    """A request to run a command in a container, as with `docker exec`.

    `command` and `env` (NAME=VALUE) may hold secrets. `rows` and `columns` are the terminal's size, or 0.
    `session` is the value of its MARK. By default, that is random.
    """

    command: tuple[str, ...] = field(repr=False)
    tty: bool = False
    stdin: bool = False
    user: str = ""
    workdir: str = ""
    env: tuple[str, ...] = field(default=(), repr=False)
    rows: int = 0
    columns: int = 0
    session: str = field(default="", compare=False)


def hang_up_request(mark: str, pid: int | None = None, user: str = "") -> ExecRequest:
    """The command that hangs up the one with this mark, as `NAME=VALUE`. `pid` is the engine's, if it is known."""
    return ExecRequest(("sh", "-c", _HANG_UP, "sh", mark, str(pid or "")), user=user)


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

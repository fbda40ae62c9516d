"""The `plugin` commands: list, start and stop external plugins."""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from signal import SIGTERM
from typing import Self

from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import Table, emit, say, show
from skep.infrakit.cli import client, log
from skep.model.errors import did_you_mean
from skep.system import discovery, folders

# --- Plugin state


ASK_S = 2.0
"""Handshake timeout. Plugins answer a handshake from memory."""


ANSWERING = "answering"
"""The state of a plugin whose handshake has succeeded."""
SILENT = "silent"
"""The state of a plugin whose handshake has failed or timed out."""
STALE = "stale"
"""The state of a socket on which no process is listening."""


@dataclass(slots=True)
class Plugin:
    """A plugin and its state. `pid` is 0 if unknown. `kinds` are interfaces, such as `Instance 0.1.0`."""

    name: str
    address: str
    state: str = SILENT
    pid: int = 0
    detail: str = ""
    kinds: tuple[str, ...] = ()

    def ask(self) -> Self:
        """Update the state with a handshake."""
        rpc = client.BlockingClient(self.name, self.address, log.Log(), ASK_S)
        try:
            self.kinds = tuple(" ".join(interface) for interface in rpc.handshake(ASK_S)[1])
            self.state = ANSWERING
        except client.PluginCallError:
            self.detail = "the process is not a plugin"
        except log.FatalError as error:
            cause = error.__cause__ or error
            if isinstance(cause, ConnectionRefusedError | FileNotFoundError):
                self.state = STALE
                self.detail = "no process is listening"
            elif isinstance(cause, TimeoutError):
                self.detail = f"no response within {ASK_S:g} s"
            else:
                self.detail = getattr(cause, "strerror", None) or str(cause)
        self.pid = rpc.pid
        return self


def plugins_folder() -> Path:
    """The folder of the plugins' sockets: `$INFRAKIT_PLUGINS_DIR`, else `~/.infrakit/plugins`."""
    return Path(os.path.abspath(folders.plugins_folder(os.environ)))  # noqa: PTH100 - links stay


def _endpoints(folder: Path) -> list[discovery.Endpoint]:
    try:
        return discovery.list_plugins(folder)
    except (FileNotFoundError, NotADirectoryError):
        return []
    except OSError as error:
        raise CommandError(f"can't read {folder}: {error.strerror}") from error


def probe_plugins(folder: Path) -> list[Plugin]:
    """All plugins in the folder, each after a handshake."""
    return [Plugin(endpoint.name, endpoint.address).ask() for endpoint in _endpoints(folder)]


def _local_plugin(folder: Path, name: str) -> Plugin | None:
    found = discovery.find_plugin(folder, name)
    return Plugin(name, found.address) if found and found.is_local else None


# --- Commands

PROGRAMS = {"group": "infrakit-group-default", "group-stateless": "infrakit-group-default"}
"""Programs whose name does not follow from their socket's name (infrakit-compat.md 1.1)."""

START_S = 20.0
"""The time for a plugin to respond after its start: ten times as long as a program takes to load on a busy host."""
STOP_S = 15.0
"""The time for a plugin to stop. InfraKit's programs give running calls 10 s to finish."""
POLL_S = 0.05

LOGS = "logs"
"""Subfolder for logs. A log file next to the sockets would be reported as a broken plugin."""
TAIL_BYTES = 2000


def ls(form: str) -> None:
    """List external plugins with their state and interfaces.

    Plugin sockets are in $INFRAKIT_PLUGINS_DIR, by default ~/.infrakit/plugins. Plugins that are built into `skep
    serve` need no socket.

    \b
    Examples:
      skep plugin ls
      skep plugin ls -o json
    """
    folder = plugins_folder()
    found = probe_plugins(folder)
    data = [
        {
            "name": plugin.name,
            "listen": plugin.address,
            "state": plugin.state,
            "pid": plugin.pid,
            "kinds": list(plugin.kinds),
            "detail": plugin.detail,
        }
        for plugin in found
    ]
    emit(data, form, lambda: show(plugins(found), f"There are no plugins in {folder}."))


def plugins(found: Iterable[Plugin]) -> Table:
    """A line for each plugin."""
    rows = tuple(
        (plugin.name, plugin.state, str(plugin.pid or ""), ", ".join(plugin.kinds), plugin.address, plugin.detail)
        for plugin in found
    )
    return Table(("NAME", "STATE", "PID", "KINDS", "LISTEN", "DETAIL"), rows)


def start(names: tuple[str, ...], flags: tuple[str, ...]) -> None:
    """Start plugins in the background.

    Runs `infrakit-NAME` (`infrakit-group-default` for `group`) and waits until it responds on the socket NAME. The
    program gets the flags after `--`, your environment and its own log file. Running plugins are left alone.

    \b
    Examples:
      skep plugin start group flavor-vanilla instance-file
      skep plugin start flavor-swarm -- --host tcp://192.168.2.200:4243
    """
    wanted = _checked(names)
    if flags and len(wanted) > 1:
        raise CommandError(f"flags can be passed to only one plugin: start {', '.join(wanted)} one by one")
    if any(flag.partition("=")[0] == "--name" for flag in flags):
        raise CommandError("--name cannot be passed as a flag: use `skep plugin start NAME`")
    folder = plugins_folder()
    begun = [_Start(folder, name, flags) for name in wanted]
    _run_all([started.wait for started in begun])


def stop(names: tuple[str, ...]) -> None:
    """Stop plugins.

    Sends SIGTERM to each plugin and waits until its socket is gone. A stale socket is removed.

    \b
    Example:
      skep plugin stop flavor-vanilla instance-file
    """
    folder = plugins_folder()
    _run_all([lambda name=name: _stop(folder, name) for name in _checked(names)])  # type: ignore[misc]


def _run_all(acts: Iterable[Callable[[], str]]) -> None:
    """Run every action and print its result. Raise one CommandError with all errors at the end."""
    faults = []
    for act in acts:
        try:
            say(act())
        except CommandError as error:
            faults.append(str(error))
    if faults:
        raise CommandError("\n".join(faults))


def _checked(names: Iterable[str]) -> tuple[str, ...]:
    """Remove duplicate names. Raises CommandError if any name is invalid."""
    wanted = tuple(dict.fromkeys(names))
    wrong = [repr(name) for name in wanted if _is_wrong(name)]
    if wrong:
        raise CommandError(f"{', '.join(wrong)} can't be the name of a plugin")
    return wanted


def _is_wrong(name: str) -> bool:
    return name in {"", ".", "..", LOGS} or "/" in name or "\0" in name or name[:1] == "-"


class _Start:
    """Starts a plugin's program unless the plugin already responds."""

    def __init__(self, folder: Path, name: str, flags: tuple[str, ...]) -> None:
        self._folder = folder
        self._name = name
        self._flags = flags
        self._log = folder / LOGS / f"{name}.log"
        self._before = self._answering()
        self._log_offset = 0
        self._fault = ""
        if self._before is None:
            try:
                self._process = self._spawn(_program(name))
            except (CommandError, OSError) as error:
                self._fault = f"can't start {name}: {error}"

    def _answering(self) -> Plugin | None:
        found = _local_plugin(self._folder, self._name)
        return found if found is not None and found.ask().state == ANSWERING else None

    def _spawn(self, program: str) -> "subprocess.Popen[bytes]":
        """Spawn in a new session, so that the program outlives the terminal. Its output goes to the log."""
        for folder in (self._folder, self._log.parent):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC | os.O_NOFOLLOW
        log = os.open(self._log, flags, 0o600)
        try:
            self._log_offset = os.fstat(log).st_size
            words = [program, "--name", self._name, *self._flags]
            return subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        finally:
            os.close(log)

    def wait(self) -> str:
        """Wait until the plugin responds, and return the message to print."""
        if self._fault:
            raise CommandError(self._fault)
        if self._before is not None:
            kept = ", with the flags that it was started with" if self._flags else ""
            return f"{self._name} is already running as process {self._before.pid}{kept}"
        end_s = time.monotonic() + START_S
        while not self._is_ours(self._answering()):
            if self._process.poll() is not None:
                raise CommandError(f"{self._name} exited during startup:\n{self._log_tail()}")
            if time.monotonic() > end_s:
                raise CommandError(
                    f"{self._name} (process {self._process.pid}) did not respond within {START_S:g} s: see {self._log}"
                )
            time.sleep(POLL_S)
        return f"started {self._name} as process {self._process.pid}; its log is {self._log}"

    def _is_ours(self, found: Plugin | None) -> bool:
        """Whether the responding process is in the spawned session. Assumed true if its PID is unknown."""
        try:
            return found is not None and (found.pid == 0 or os.getsid(found.pid) == self._process.pid)
        except ProcessLookupError:
            return False

    def _log_tail(self) -> str:
        """The end of the program's log."""
        with self._log.open("rb") as file:
            file.seek(self._log_offset)
            text = file.read().strip()
        return text[-TAIL_BYTES:].decode(errors="replace") or "(no output)"


def _program(name: str) -> str:
    """Find the program next to this interpreter, then on PATH."""
    program = PROGRAMS.get(name, f"infrakit-{name}")
    path = os.pathsep.join((str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath)))
    if found := shutil.which(program, path=path):
        return found
    raise CommandError(f"there is no program {program}")


def _stop(folder: Path, name: str) -> str:
    found = _local_plugin(folder, name)
    if found is None:
        names = [endpoint.name for endpoint in _endpoints(folder) if endpoint.is_local]
        hint = did_you_mean(name, names) or f"; there are: {', '.join(names) or 'none'}"
        raise CommandError(f"there is no plugin {name} in {folder}{hint}")
    identity = _socket_identity(found)
    found.ask()
    if found.state == STALE:
        if _socket_identity(found) == identity:
            Path(found.address).unlink()
        return f"removed the stale socket of {name}"
    if found.pid <= 0:
        raise CommandError(f"cannot identify the process that listens on {found.address}: stop it manually")
    try:
        os.kill(found.pid, SIGTERM)
    except ProcessLookupError:
        pass
    except PermissionError as error:
        raise CommandError(f"cannot stop {name}: process {found.pid} belongs to another user") from error
    end_s = time.monotonic() + STOP_S
    while _socket_identity(found) == identity:
        if time.monotonic() > end_s:
            raise CommandError(f"{name}, process {found.pid}, is still running {STOP_S:g} s after SIGTERM")
        time.sleep(POLL_S)
    return f"stopped {name}, process {found.pid}"


def _socket_identity(plugin: Plugin) -> tuple[int, int]:
    """Identifies the socket file, to detect its replacement. Zeros if it is missing."""
    try:
        status = os.lstat(plugin.address)
    except FileNotFoundError:
        return 0, 0
    return status.st_ino, status.st_ctime_ns

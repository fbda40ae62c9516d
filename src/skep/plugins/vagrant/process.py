"""Runs Vagrant with concurrency limits, idle timeouts, cancellation and redacted output.

Each process is recorded on disk, because Vagrant can outlive the plugin and keep its lock on the machine.
"""

import asyncio
import errno
import os
import re
import shutil
import signal
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from skep.model.errors import NotFoundError, RejectedError, UnavailableError
from skep.plugins.idle_timeout import unless_idle
from skep.plugins.vagrant.layout import FULL, LOG, notes_folder
from skep.specs.redaction import redacted
from skep.system.logs import log

# --- Process record

PROCESS = "process"
"""File in a machine's folder that holds the boot ID and /proc/PID/stat of the running Vagrant."""

STARTED = r"""
if [ -e /proc/$$/stat ]; then
  (
    umask 077
    read -r boot </proc/sys/kernel/random/boot_id && read -r stat </proc/$$/stat &&
      printf '%s %s\n' "$boot" "$stat" >"$1/process"
  ) || [ "$3" = destroy ] || exit 1
fi
shift
exec "$@"
"""
"""Wrapper script, called with FOLDER PROGRAM ARGUMENTS….

It records itself before exec, so a crash of the plugin never leaves an unknown process. Without /proc it records
nothing. `destroy` runs even if recording fails, as on a full disk.
"""

_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")

# Indexes of /proc/PID/stat fields after the name (proc(5): 3 and 22).
_STATE = 0
_START = 19


@dataclass(frozen=True, slots=True)
class _Process:
    """A unique process identity. PIDs are reused, but not with the same start time in the same boot."""

    boot: str
    pid: int
    start: str


def running_pid(folder: Path) -> int | None:
    """Return the PID of the folder's Vagrant if it still runs. The PID is also its process group ID."""
    noted = _parsed(_text(folder / PROCESS))
    if noted is None:
        return None
    stat = _text(Path("/proc") / str(noted.pid) / "stat")
    if not _runs(stat):
        return None
    current = _parsed(f"{_text(_BOOT_ID).strip()} {stat}")
    return noted.pid if current == noted else None


def forget(folder: Path) -> None:
    """Remove the folder's process record."""
    (folder / PROCESS).unlink(missing_ok=True)


def _parsed(text: str) -> _Process | None:
    """Parse a process record. Return None if it is incomplete, which means that `vagrant up` never started."""
    head, _, rest = text.rpartition(")")
    words = head.split(maxsplit=2)
    fields = rest.split()
    if len(words) < 3 or not words[1].isdecimal() or len(fields) <= _START:
        return None
    return _Process(words[0], int(words[1]), fields[_START])


def _runs(stat: str) -> bool:
    """Whether the process exists and is not a zombie."""
    fields = stat.rpartition(")")[2].split()
    return bool(fields) and fields[_STATE] not in {"Z", "X"}


def _text(path: Path) -> str:
    """Read a file. Return "" if the file or its process is gone."""
    with suppress(FileNotFoundError, ProcessLookupError, NotADirectoryError):
        return path.read_text(errors="replace")
    return ""


# --- Commands


UP_IDLE_S = 3600.0
"""Idle timeout of `vagrant up`. A box download can take any time, and Vagrant limits its other waits itself."""
DESTROY_IDLE_S = 600.0
"""Idle timeout of `vagrant destroy`. A hypervisor that is idle for ten minutes during a destroy has hung."""
ASK_IDLE_S = 120.0
"""Idle timeout of `vagrant ssh`. A machine that has just booted answers within seconds."""
SIMULTANEOUS = 4
"""Limit for concurrent `up`, and for `destroy`. Boxes take gigabytes, and Vagrant imports them one at a time."""
STOP_WITHIN_S = 5.0
"""Grace period for Vagrant to finish its step. With a longer wait, the plugin itself would be killed at shutdown."""

POLL_S = 0.05
"""Poll interval for an orphaned Vagrant, whose exit sends no notification."""

NOTES = "VAGRANT_DOTFILE_PATH"
CHECKPOINT = "VAGRANT_CHECKPOINT_DISABLE"

TAIL_BYTES = 16 * 1024
TAIL_LINES = 15

LOG_ROOM = 4096
"""Free bytes required for the log. `vagrant destroy` prints less."""

_CONTROL = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|[\x00-\x08\x0b-\x1f\x7f]")
_UNUSABLE = re.compile(
    r"No usable default provider|isn't\s+usable on this system|The provider '[^']*' could not be found"
)
CHOOSE = "choose another provider with the property Provider or with VAGRANT_DEFAULT_PROVIDER"
_ECHO = re.compile(r"^(?:\s*[\w.-]+: )?\s*\++ ")
"""Matches `set -x` trace lines, with or without Vagrant's machine prefix."""
LINE_MIN = 8
"""Minimum length of a script line to filter from the output. Shorter lines would match any text."""

LIST_ADDRESSES = "echo; PATH=$PATH:/sbin ip -o -4 address show scope global"  # a login may leave a line open
ADDRESSES = "addresses"
"""The file in the machine's folder that gets the output of LIST_ADDRESSES."""
_ADDRESS = re.compile(r"^\d+: (?!docker|br-)(\S+)\s+inet ([\d.]+)/", re.MULTILINE)


def private_address(listing: str) -> str:
    """The address of the second interface, or of the only one. Vagrant keeps the first for itself, often behind NAT."""
    addresses: list[str] = list(dict(_ADDRESS.findall(listing)).values())
    if len(addresses) > 1:
        return addresses[1]
    return addresses[0] if addresses else ""


class Vagrant:
    """Runs `vagrant` in machine folders."""

    def __init__(
        self,
        program: str = "vagrant",
        simultaneous: int = SIMULTANEOUS,
        environ: Mapping[str, str] = os.environ,
        stop_within_s: float = STOP_WITHIN_S,
    ) -> None:
        self._program = program
        self._environ = environ
        self._stop_within_s = stop_within_s
        self._up_slots = asyncio.Semaphore(simultaneous)
        self._destroy_slots = asyncio.Semaphore(simultaneous)
        self._stops: set[asyncio.Task[None]] = set()

    async def up(self, folder: Path, provider: str, script: str) -> None:
        """Run `vagrant up`. Raise RejectedError with the redacted end of its output, or UnavailableError on timeout."""
        arguments = ["up", "--provider", provider] if provider else ["up"]
        async with self._up_slots:
            await self._run(arguments, folder, UP_IDLE_S, script)

    async def address(self, folder: Path) -> str:
        """Ask the machine for its address in the private network; "" if it has none. Errors are as for `up`."""
        await self._run(["ssh", "--no-tty", "-c", LIST_ADDRESSES], folder, ASK_IDLE_S, "", ADDRESSES)
        return private_address(last_text(folder / ADDRESSES, TAIL_BYTES))

    async def destroy(self, folder: Path, script: str) -> None:
        """Run `vagrant destroy -f`. Errors are as for `up`.

        An orphaned Vagrant is stopped first. It holds the lock, and could create the machine after its record is gone.
        """
        await self._stop_orphan(folder)
        async with self._destroy_slots:
            await self._run(["destroy", "-f"], folder, DESTROY_IDLE_S, script)

    def holds(self, folder: Path) -> bool:
        """Whether a machine may exist: Vagrant has stored an ID or is still running."""
        return running_pid(folder) is not None or any(self.notes(folder).glob("machines/*/*/id"))

    def notes(self, folder: Path) -> Path:
        """Return Vagrant's data directory for this machine."""
        return notes_folder(folder, self._environ.get(NOTES, ""))

    async def _stop_orphan(self, folder: Path) -> None:
        """Stop an orphaned Vagrant, or raise UnavailableError.

        Stops in progress are awaited first, because a second interrupt would abort Vagrant's cleanup.
        """
        await self.close()
        for number in (signal.SIGINT, signal.SIGKILL):
            pid = running_pid(folder)
            if pid is None:
                return
            log.warning("stopping an orphaned vagrant process", machine=folder.name, pid=pid, signal=number.name)
            _signal(pid, number)
            with suppress(TimeoutError):
                await self._wait_for_exit(folder)
                _signal(pid, signal.SIGKILL)
        if pid := running_pid(folder):
            raise UnavailableError(f"vagrant (process {pid}) is still running in {folder} and can't be stopped")

    async def _wait_for_exit(self, folder: Path) -> None:
        """Wait for the folder's Vagrant to exit, or raise TimeoutError."""
        async with asyncio.timeout(self._stop_within_s):
            while running_pid(folder):  # noqa: ASYNC110 - the process is not a child, so it must be polled
                await asyncio.sleep(POLL_S)

    async def _run(self, arguments: Sequence[str], folder: Path, idle_s: float, script: str, output: str = LOG) -> None:
        """Run Vagrant until it exits, and stop it on an idle timeout or a cancellation.

        The secrets of `script`, the machine's Init, are kept out of errors. `output` names the file for its output.
        """
        command = f"vagrant {' '.join(arguments)}"
        process = await self._start(arguments, folder, output)
        try:
            status = await unless_idle(process.wait(), process.pid, idle_s)
        except TimeoutError as error:
            await self._stop(process)
            raise UnavailableError(
                f"{command} made no progress for {idle_s:.0f} s{_quoted(folder / output, script)}"
            ) from error
        except BaseException:
            await self._stop(process)
            raise
        forget(folder)
        if status != 0:
            ended = f"exit status {status}" if status > 0 else signal.Signals(-status).name
            words = _quoted(folder / output, script)
            hint = f" ({CHOOSE})" if _UNUSABLE.search(words) else ""
            raise RejectedError(f"{command} failed: {ended}{hint}{words}")

    async def _stop(self, process: asyncio.subprocess.Process) -> None:
        """Stop the process. If the caller is cancelled again, the stop continues and `close` awaits it."""
        task = asyncio.create_task(_stop(process, self._stop_within_s))
        self._stops.add(task)
        task.add_done_callback(self._stops.discard)
        await asyncio.shield(task)

    async def close(self) -> None:
        """Wait until every Vagrant that is being stopped has exited."""
        await asyncio.gather(*self._stops, return_exceptions=True)

    async def _start(self, arguments: Sequence[str], folder: Path, output: str) -> asyncio.subprocess.Process:
        """Start Vagrant in its own session, so that Ctrl-C reaches only the plugin.

        Output goes to a file. A pipe would never close, because hypervisors inherit it and keep running.
        """
        try:
            program = find_vagrant(self._environ, self._program)
        except NotFoundError as error:
            raise RejectedError(str(error)) from error
        descriptor = _open_log(folder, output)
        try:
            return await asyncio.create_subprocess_exec(
                *("/bin/sh", "-c", STARTED, "sh", str(folder), program, *arguments),
                stdin=asyncio.subprocess.DEVNULL,
                stdout=descriptor,
                stderr=asyncio.subprocess.STDOUT,
                env=self._environment(folder),
                start_new_session=True,
            )
        finally:
            os.close(descriptor)

    def _environment(self, folder: Path) -> dict[str, str]:
        """Give each machine its own data directory. Default to no version check, which stalls on offline hosts."""
        return {CHECKPOINT: "1", **self._environ, "VAGRANT_CWD": str(folder), NOTES: str(self.notes(folder))}


def find_vagrant(environ: Mapping[str, str], program: str = "vagrant") -> str:
    """Return the program's path, or raise NotFoundError."""
    if path := shutil.which(program, path=environ.get("PATH", os.defpath)):
        return path
    raise NotFoundError(f"found no {program} on the PATH: install Vagrant where this plugin runs")


def _open_log(folder: Path, name: str) -> int:
    """Open the machine's log, or /dev/null on a full disk.

    Vagrant exits if it cannot print, and could then not destroy the machine that fills the disk.
    """
    try:
        return _open_truncated(folder / name)
    except OSError as error:
        if error.errno not in FULL:
            raise
    log.warning("the disk is full: discarding vagrant's output", machine=folder.name)
    return os.open(os.devnull, os.O_WRONLY | os.O_CLOEXEC)


def _open_truncated(path: Path) -> int:
    """Open and truncate a file. Raise OSError unless LOG_ROOM bytes fit on the disk."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
    try:
        taken = os.write(descriptor, bytes(LOG_ROOM))
        os.ftruncate(descriptor, 0)
        os.lseek(descriptor, 0, os.SEEK_SET)
        if taken < LOG_ROOM:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


async def _stop(process: asyncio.subprocess.Process, within_s: float) -> None:
    """Interrupt Vagrant so that it finishes its step and releases its locks. Kill the rest after `within_s`."""
    try:
        _signal(process.pid, signal.SIGINT)
        with suppress(TimeoutError):
            async with asyncio.timeout(within_s):
                await process.wait()
    finally:
        _signal(process.pid, signal.SIGKILL)
    await process.wait()


def _signal(pid: int, number: signal.Signals) -> None:
    """Signal Vagrant and its children, ignoring exited or foreign processes. Hypervisors have their own sessions."""
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(pid, number)


def _quoted(log: Path, script: str) -> str:
    """Return the redacted end of a log, as the suffix of an error message."""
    with suppress(OSError):
        if tail := without_secrets(last_text(log, TAIL_BYTES), script):
            return f":\n{tail}"
    return ""


def last_text(log: Path, bytes_max: int) -> str:
    """Return the whole lines within the last `bytes_max` bytes of a file."""
    with log.open("rb") as file:
        size = file.seek(0, os.SEEK_END)
        file.seek(max(0, size - bytes_max))
        text = file.read().decode(errors="replace")
    return text.partition("\n")[2] if size > bytes_max else text


def without_secrets(output: str, script: str, lines_max: int = TAIL_LINES) -> str:
    """Return the last lines of Vagrant's output, with the script's secrets redacted.

    Shell traces and lines that repeat the script are dropped.
    """
    script_lines = {line.strip() for line in script.splitlines() if len(line.strip()) >= LINE_MIN}
    kept = []
    for line in _CONTROL.sub("", output.replace("\r", "\n")).splitlines():
        if line.strip() and not _ECHO.match(line) and not any(script_line in line for script_line in script_lines):
            kept.append(line.rstrip())
    return redacted("\n".join(kept[-lines_max:]), [script])

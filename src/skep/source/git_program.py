"""Runs the `git` program with limits, and without the settings, hooks and variables of this machine."""

import asyncio
import os
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from skep.system.http_client import KIB, MIB

OUTPUT_BYTES_MAX = 32 * MIB
LOG_BYTES_MAX = 64 * KIB

_SETTINGS = ("core.hooksPath=/dev/null", "gc.auto=0", "maintenance.auto=false", "fetch.unpackLimit=1", "pack.threads=1")
"""git's configuration for each call. With this unpackLimit, a fetch arrives as one file, whose size the kernel limits.
"""

_LIMITED = 'ulimit -c 0 && ulimit -f "$0" && exec git "$@"'
"""A shell script that runs git without core dumps, and with files of at most `$0` blocks."""

_BLOCK_BYTES = 512
_NOT_FOUND = 127
"""The shell's exit code for a missing program."""


class GitError(Exception):
    """A call of git has failed. The message is git's raw stderr.

    It is no OSError or SkepError, so the reader of stacks blames no file for it.
    """


class TooLargeError(GitError):
    """An object, a fetch or a listing has exceeded its limit."""


@dataclass(frozen=True, slots=True)
class Git:
    """Runs git on a bare `repository`. No file that it writes, or object that it unpacks, can exceed `bytes_max`."""

    repository: Path
    bytes_max: int
    timeout_s: float

    async def run(self, *arguments: str, home: Path | None = None) -> bytes:
        """Run a git command, and return its output. `home` is a folder with a login, from `logged_in`.

        Raises GitError, OSError or TimeoutError, and leaves no process behind.
        """
        process = await asyncio.create_subprocess_exec(
            *self._command(arguments),
            cwd=home or "/",
            env=self._environment() | ({"HOME": str(home)} if home else {}),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        )
        ended = asyncio.gather(_read_output(process), _read_log(process), process.wait())
        try:
            async with asyncio.timeout(self.timeout_s):
                output, log, code = await asyncio.shield(ended)
        except BaseException:
            _kill(process)
            await ended
            raise
        return self._checked(code, output, log)

    def blob(self, object_id: str) -> bytes:
        """Read a file's content by its object ID. This blocks, and raises only GitError. The caller has checked the
        size.
        """
        command = self._command(("cat-file", "blob", object_id))
        env = self._environment()
        try:
            done = subprocess.run(command, cwd="/", env=env, capture_output=True, check=False, timeout=self.timeout_s)
        except (OSError, subprocess.TimeoutExpired) as error:
            raise GitError(str(error)) from error
        return self._checked(done.returncode, done.stdout, done.stderr)

    def pack_sizes(self) -> list[int]:
        """The sizes of the files that fetches have written, also of unfinished ones."""
        return [path.stat().st_size for path in self.repository.glob("objects/pack/*")]

    def _command(self, arguments: Sequence[str]) -> list[str]:
        settings = (word for setting in _SETTINGS for word in ("-c", setting))
        return ["/bin/sh", "-c", _LIMITED, str(self.bytes_max // _BLOCK_BYTES), *settings, *arguments]

    def _environment(self) -> dict[str, str]:
        return {
            "PATH": os.environ.get("PATH", os.defpath),
            "LC_ALL": "C",
            "GIT_DIR": str(self.repository),
            "GIT_CONFIG_NOSYSTEM": "1",
            "GIT_TERMINAL_PROMPT": "0",
            "GIT_ALLOW_PROTOCOL": "ssh:http:https",
            "GIT_ALLOC_LIMIT": str(self.bytes_max),
        }

    def _checked(self, code: int, output: bytes, log: bytes) -> bytes:
        """Return the output of a successful call, or raise the error that fits its failure."""
        if len(output) > OUTPUT_BYTES_MAX:
            raise TooLargeError("git's output is too long")
        if code == 0:
            return output
        if code == _NOT_FOUND:
            raise GitError("the program git is missing. `skep install` adds it to the managers")
        message = log.decode(errors="replace")
        hit_memory_limit = b"\nfatal: attempting to allocate" in b"\n" + log
        if hit_memory_limit or max(self.pack_sizes(), default=0) >= self.bytes_max:
            raise TooLargeError(message)
        raise GitError(message)


async def _read_output(process: asyncio.subprocess.Process) -> bytes:
    """Read stdout to its end. Kills the process once that exceeds OUTPUT_BYTES_MAX."""
    output = bytearray()
    while process.stdout and (piece := await process.stdout.read(MIB)):
        output += piece
        if len(output) > OUTPUT_BYTES_MAX:
            _kill(process)
    return bytes(output)


async def _read_log(process: asyncio.subprocess.Process) -> bytes:
    """Read stderr, and keep its end. It keeps whole lines, so that no password is cut in two."""
    log = b""
    while process.stderr and (piece := await process.stderr.read(MIB)):
        log += piece
        if len(log) > LOG_BYTES_MAX:
            log = log[-LOG_BYTES_MAX:].partition(b"\n")[2]
    return log


def _kill(process: asyncio.subprocess.Process) -> None:
    with suppress(ProcessLookupError, PermissionError):  # macOS refuses a group that has only zombies
        os.killpg(process.pid, signal.SIGKILL)

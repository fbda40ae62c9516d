"""Asks once for the passphrase of an SSH key. An install logs in many times, and its `ssh` never prompts."""

import asyncio
import atexit
import os
import subprocess
from collections.abc import Awaitable, Callable
from typing import TypeVar

from skep.system.ssh.login_errors import SshError

LIFETIME = "2h"
"""How long the user's own agent keeps a key that skep had it add."""

_NO_AGENT = 2
"""The exit code of `ssh-add` when it cannot reach an agent."""

_KEEPER = 'echo "$SSH_AUTH_SOCK"; read -r _; kill "$SSH_AGENT_PID"'
"""Keeps a private agent. `read` returns once this process has closed the pipe, by whatever way it ends."""

T = TypeVar("T")


class Passphrases:
    """Unlocks the user's SSH keys, each at most once.

    `ssh-add` asks on the terminal, so skep sees neither the key nor its passphrase.
    """

    def __init__(self) -> None:
        self._unlocked: dict[str, bool] = {}
        self._asking = asyncio.Lock()

    async def retry(self, log_in: Callable[[], Awaitable[T]]) -> T:
        """Repeat a login after each key that the user unlocks. A jump host may need a key of its own."""
        tried = {""}  # an error without a locked key is raised at once
        while True:
            try:
                return await log_in()
            except SshError as error:
                if (key := error.locked_key) in tried:
                    raise
                tried.add(key)
                if not await self._unlock(key):
                    raise SshError(error.cause, f"{error}. Run `ssh-add {key}` first") from error

    async def _unlock(self, key: str) -> bool:
        async with self._asking:
            if key not in self._unlocked:
                self._unlocked[key] = os.isatty(0) and await _add_to_agent(key)
            return self._unlocked[key]


async def _add_to_agent(key: str) -> bool:
    try:
        if await _ssh_add("-l") == _NO_AGENT:
            _start_agent()
        return await _ssh_add("-t", LIFETIME, "--", key) == 0
    except OSError:
        return False


async def _ssh_add(*arguments: str) -> int:
    stderr = subprocess.DEVNULL if arguments == ("-l",) else None
    process = await asyncio.create_subprocess_exec("ssh-add", *arguments, stdout=subprocess.DEVNULL, stderr=stderr)
    try:
        return await process.wait()
    finally:
        if process.returncode is None:  # the login was given up, and this prompt would take the next answer
            process.terminate()
            await process.wait()


def _start_agent() -> None:
    """Start a private ssh-agent, and point SSH_AUTH_SOCK at it.

    The agent serves all later logins of this process, and ends with it, also after a kill.
    """
    agent = subprocess.Popen(
        ["ssh-agent", "sh", "-c", _KEEPER], stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
    )
    atexit.register(agent.communicate)
    assert agent.stdout is not None
    os.environ["SSH_AUTH_SOCK"] = os.fsdecode(agent.stdout.readline().strip())

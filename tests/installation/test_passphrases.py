"""The prompt for the passphrase of an SSH key."""

import asyncio
import os
from pathlib import Path

import pytest

from skep.installation.hosts.passphrases import _ssh_add


async def test_a_login_that_is_given_up_ends_its_prompt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pid_file = tmp_path / "pid"
    program = tmp_path / "ssh-add"
    program.write_text(f"#!/bin/sh\necho $$ >{pid_file}.new; mv {pid_file}.new {pid_file}; exec sleep 60\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    async with asyncio.timeout(30):
        prompt = asyncio.create_task(_ssh_add("key"))
        while not pid_file.exists():  # noqa: ASYNC110 - another process writes it
            await asyncio.sleep(0.01)
        prompt.cancel()
        await asyncio.wait([prompt])
    with pytest.raises(ProcessLookupError):
        os.kill(int(pid_file.read_text()), 0)

"""Engines behind ssh: how it is called, what is said when it fails, and that no process is left."""

import asyncio
import contextlib
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from skep.docker.endpoints import Access
from skep.docker.engine import DockerEngine
from skep.docker.tunnels import dial_command
from skep.model.errors import UnavailableError
from skep.specs.endpoints import SshTarget, ssh_endpoint, ssh_target
from skep.system.ssh.connections import Ssh, as_root
from tests.conditions import until
from tests.fakes.http_server import say, serving

DOUBLE = Path(__file__).with_name("ssh_double.py")


@pytest.mark.parametrize(
    ("endpoint", "command"),
    [
        ("ssh://ann@build:2222", "docker system dial-stdio"),
        ("ssh://root@build?sudo", "docker system dial-stdio"),
        ("ssh://ann@[::1]/run/d.sock", "docker --host unix:///run/d.sock system dial-stdio"),
        ("ssh://build/a%20b;c", "docker --host 'unix:///a b;c' system dial-stdio"),
        ("ssh://ann@build?sudo", as_root(SshTarget("build"), "docker system dial-stdio")),
    ],
)
def test_the_remote_command(endpoint: str, command: str) -> None:
    assert dial_command(endpoint) == command


@pytest.mark.parametrize(
    ("target", "sudo", "endpoint"),
    [
        (SshTarget("Build-1"), False, "ssh://Build-1"),
        (SshTarget("build", machine="g/do:1 &"), False, "ssh://build?machine=g/do:1%20%26"),
        (SshTarget("build", "root"), True, "ssh://root@build"),
        (SshTarget("::1", "ann@corp", 2222, "/a b"), True, "ssh://ann%40corp@[::1]:2222/a%20b?sudo"),
    ],
)
def test_an_endpoint_names_its_target(target: SshTarget, sudo: bool, endpoint: str) -> None:
    assert ssh_endpoint(target, sudo=sudo) == endpoint
    assert ssh_target(endpoint) == target


async def answer(head: str, writer: asyncio.StreamWriter) -> None:
    if head.startswith("HEAD /_ping"):
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n")
    elif "/events" in head:
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")  # and no end
    else:
        await say(writer, b"[]")


@pytest.fixture
async def target(tmp_path: Path) -> AsyncIterator[str]:
    """The path of an engine's socket over there."""
    async with serving(tmp_path / "s", answer):
        yield str(tmp_path / "s")


class Reached(DockerEngine):
    """An engine behind the double, which closes its `Ssh` too."""

    def __init__(self, tmp_path: Path, host: str, path: str = "/x", read_timeout_s: float = 30) -> None:
        self.ssh = Ssh((sys.executable, str(DOUBLE), str(tmp_path)))
        super().__init__(f"ssh://{host}{path}", read_timeout_s=read_timeout_s, access=Access(ssh=self.ssh))

    async def close(self) -> None:
        await super().close()
        await self.ssh.close()


def pids(tmp_path: Path) -> list[int]:
    return [int(file.name.removeprefix("pid-")) for file in tmp_path.glob("pid-*")]


def alive(tmp_path: Path) -> list[int]:
    """Those ssh processes that have not ended; ours are reaped by then."""
    return [pid for pid in pids(tmp_path) if Path(f"/proc/{pid}").exists()]


async def test_calls_go_through_processes_that_end_with_the_engine(tmp_path: Path, target: str) -> None:
    engine = Reached(tmp_path, "works", target)
    for _ in range(3):
        assert list(await engine.containers({})) == []
    assert len(alive(tmp_path)) == 2  # the master and one connection, used again
    answers = await asyncio.gather(*(engine.containers({}) for _ in range(4)))
    assert len(answers) == 4
    await engine.close()
    assert alive(tmp_path) == []


async def test_a_process_ends_when_its_connection_is_closed(tmp_path: Path, target: str) -> None:
    engine = Reached(tmp_path, "works", target)
    events = engine.events({})
    assert (await anext(events)).action == "subscribed"
    await events.aclose()

    async def left() -> int:
        return len(alive(tmp_path))

    assert len(pids(tmp_path)) == 2
    await until(left, 1, within_s=10)
    await engine.close()


@pytest.mark.parametrize(
    ("host", "told"),
    [
        ("denied", "denied denied the login (ann@denied: Permission denied (publickey))"),
        ("bare", "ssh did not reach the engine: sh: 1: docker: not found"),
        ("locked", "ssh did not reach the engine: it printed 'This account is currently not available.'"),
    ],
)
async def test_what_ssh_says_is_the_error(tmp_path: Path, target: str, host: str, told: str) -> None:
    engine = Reached(tmp_path, host, target)
    with pytest.raises(UnavailableError) as caught:
        await engine.containers({})
    assert str(caught.value).startswith(f"could not list containers on ssh://{host}{target}: {told}")
    await engine.close()
    assert alive(tmp_path) == []


async def test_the_output_of_a_login_is_skipped(tmp_path: Path, target: str) -> None:
    engine = Reached(tmp_path, "chatty", target)
    assert list(await engine.containers({})) == []
    await engine.close()


async def test_no_process_is_left_by_an_ssh_that_hangs(tmp_path: Path) -> None:
    engine = Reached(tmp_path, "hangs", read_timeout_s=0.5)
    with pytest.raises(UnavailableError, match="no response in time"):
        await engine.containers({})
    await engine.close()
    assert alive(tmp_path) == []


async def test_ssh_that_is_not_there_is_named() -> None:
    engine = DockerEngine("ssh://h", access=Access(ssh=Ssh(("/none/ssh",))))
    with pytest.raises(UnavailableError, match="cannot run /none/ssh: not found: install the OpenSSH client"):
        await engine.containers({})
    await engine.close()


def open_files() -> int:
    return sum(1 for _ in Path("/proc/self/fd").iterdir())


async def test_file_descriptors_are_given_back(tmp_path: Path, target: str) -> None:
    before = open_files()
    for host in ("works", "denied", "chatty"):
        engine = Reached(tmp_path, host, target)
        with contextlib.suppress(UnavailableError):
            await engine.containers({})
        await engine.close()

    async def too_many() -> int:
        return max(0, open_files() - before)

    await until(too_many, 0)  # the other side of the double's connections is in this process too

"""A real build on a host with little memory and a small disk, beside a container that must survive it."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from skep.cli.install.terminal import Terminal
from skep.installation.builds.guard import BuildGuard
from skep.installation.hosts import ssh_host
from skep.installation.hosts.passphrases import Passphrases
from skep.model.errors import RejectedError
from skep.model.logs.logs import LogLine
from skep.planner.doctor import output
from skep.planner.doctor.requests import DISK_SCRIPT
from skep.specs.endpoints import ssh_target
from tests.e2e.installation.test_buildx import bake_of, make_context
from tests.e2e.waiting import eventually
from tests.engines.host import HostEngine
from tests.engines.host_systems import WITH_DOCKER
from tests.engines.ssh_hosts import SshHost, ssh_hosts
from tests.engines.sshd import closing_ssh

# All hosts share one kernel, so the sites of other tests would report the kill.
pytestmark = [pytest.mark.docker, pytest.mark.alone]

BASE = 'FROM scratch\nCOPY busybox /bin/\nRUN ["/bin/busybox", "--install", "/bin"]\n'
Build = Callable[..., Awaitable[None]]


def holding(mib: int, seconds: int) -> str:
    """A command whose child keeps this much memory, since nobody reads its pipe."""
    return f"dd if=/dev/zero bs={mib}M count=1 | sleep {seconds}"


@pytest.fixture
def host(host_engine: HostEngine) -> Iterator[SshHost]:
    with ssh_hosts(host_engine, "300m") as network:
        limited = replace(WITH_DOCKER, options=(*WITH_DOCKER.options, "--memory=900m", "--memory-swap=900m"))
        yield network.create(1, limited)[0]


@pytest.fixture
async def build(host: SshHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Build]:
    """Builds `web:1` with one more step."""
    context = make_context(tmp_path, monkeypatch)
    async with closing_ssh((*host.network.enter, "ssh")) as ssh:
        builder = ssh_host.SshHost(ssh, host.address, ssh_target(f"ssh://admin@{host.address}"), Passphrases())

        async def run(step: str, *, yields: bool = False) -> None:
            (context / "Dockerfile").write_text(f"{BASE}RUN {step}\n")
            guard = BuildGuard(Terminal(is_confirmed=True), ["web:1"], lambda *_: "")
            async with guard.building(builder, yields=yields), builder.engine_socket() as engine:
                await bake_of(context, {}, "web").run(engine, {"web": "web:1"})

        yield run


def kills(host: SshHost) -> int:
    """The count that the job for disks reads."""
    lines = host.docker("run", "--rm", "--volume=/volume", "web:1", "sh", "-c", DISK_SCRIPT).splitlines()
    reading = output.disks([LogLine(0, False, line) for line in lines])
    assert reading and reading.kills
    return reading.kills.total


def processes(host: SshHost, name: str) -> list[str]:
    return host.run(f"grep -slx {name} /proc/[0-9]*/comm | cut -d/ -f3").split()


async def test_a_build_dies_before_a_larger_database(host: SshHost, build: Build) -> None:
    await build("true")
    host.docker("run", "--detach", "web:1", "sh", "-c", holding(550, 9999))
    eventually(lambda: len(processes(host, "dd")), 1)
    [database] = processes(host, "dd")
    eventually(lambda: int(host.run(f"awk '/^RssAnon/ {{print $2}}' /proc/{database}/status")) >= 550 * 1024, True)
    read_scores = f"cat /proc/{database}/oom_score_adj /proc/$(cat /run/docker.pid)/oom_score_adj"
    scores = host.run(read_scores)
    kills_before = kills(host)

    await_watch = "for _ in $(seq 30); do grep -qx 1000 /proc/self/oom_score_adj || sleep 1; done"
    with pytest.raises(RejectedError, match="for lack of memory during the build"):
        await build(f"{await_watch}; dd if=/dev/zero of=/dev/null bs=400M count=1")
    assert processes(host, "dd") == [database]
    assert host.run(read_scores) == scores
    assert kills(host) > kills_before
    eventually(lambda: processes(host, "perl"), [])


async def test_only_the_build_of_a_sandbox_yields_the_cpu(host: SshHost, build: Build) -> None:
    def low_groups() -> list[str]:
        weights = "find /sys/fs/cgroup/ -name cpu.shares -o -name cpu.weight"
        return host.call(f"{weights} | xargs grep -lxE '64|6'").stdout.split()

    for yields in (True, False):
        building = asyncio.create_task(build(f"tail -f /dev/null; echo {yields}", yields=yields))
        await asyncio.to_thread(eventually, lambda: len(processes(host, "tail")), 1)
        [step] = processes(host, "tail")
        await asyncio.to_thread(eventually, partial(host.run, f"echo -n $(cat /proc/{step}/oom_score_adj)"), "1000")
        assert [group.split("/")[-2] for group in low_groups()] == ["buildkit"] * yields
        host.run(f"kill -KILL {step}")
        await building
        await asyncio.to_thread(eventually, low_groups, [])


async def test_a_build_that_takes_the_disks_reserve_is_stopped(host: SshHost, build: Build) -> None:
    with pytest.raises(RejectedError, match="the build was stopped"):
        await build(
            "dd if=/dev/zero of=/large bs=1M count=$(($(stat -f -c '%a * %S' /) / 1048576 - 8)); tail -f /dev/null"
        )
    eventually(lambda: processes(host, "tail"), [])

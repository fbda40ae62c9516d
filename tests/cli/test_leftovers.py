"""`skep plugin leftovers`, against the cloud plugin on a socket and a simulated cloud."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from skep.infrakit.plugin_server import answer_on, plugin_socket
from skep.infrakit.rpc_server import group_methods, instance_methods, rpc_app
from skep.model.machine import CommittedGroup
from tests.api.front_double import GROUP
from tests.cli.shell import Result, Shell
from tests.fakes.clouds import CLOUDS
from tests.fakes.clouds.cloud import Cloud
from tests.plugins.cloud_machines import spec


@pytest.fixture
def cloud(tmp_path: Path) -> Iterator[Cloud]:
    with CLOUDS["gce"](tmp_path).serving() as cloud:
        yield cloud


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr("skep.cli.commands.plugins.ASK_S", 60.0)
    monkeypatch.setenv("INFRAKIT_PLUGINS_DIR", str(tmp_path / "p"))
    return tmp_path / "p"


@asynccontextmanager
async def served(folder: Path, name: str, methods: Any) -> AsyncIterator[None]:
    stop = asyncio.Event()
    with plugin_socket(name, folder) as listener:
        task = asyncio.create_task(answer_on(listener, rpc_app(methods), stop))
        try:
            yield
        finally:
            stop.set()
            await task


async def made(cloud: Cloud, group: str, **properties: Any) -> str:
    wanted = spec(cloud, group, **properties)
    return await cloud.plugin().provision(replace(wanted, tags={"infrakit.group": group}))


async def leftovers(shell: Shell, *words: str) -> Result:
    return await asyncio.to_thread(shell.skep, "plugin", "leftovers", *words)


class Groups:
    async def inspect(self) -> list[CommittedGroup]:
        return [CommittedGroup("theirs")]


async def test_only_unmanaged_machines_and_detached_disks_are_listed(shell: Shell, cloud: Cloud, folder: Path) -> None:
    _, _, gone = [await made(cloud, group) for group in (GROUP.name, "theirs", "gone")]
    await cloud.plugin().destroy(await made(cloud, GROUP.name, Options={"ex_disk_auto_delete": False}))
    plugin = cloud.plugin()
    async with served(folder, "cloud", instance_methods(plugin)), served(folder, "group", group_methods(Groups())):
        found = json.loads((await leftovers(shell, "-o", "json")).out)
        assert [(one["plugin"], one["group"], one["kind"]) for one in found] == [
            ("cloud", "gone", "machine"),
            ("cloud", GROUP.name, "disk"),
        ]
        lines = (await leftovers(shell, "gone")).out.splitlines()
        assert [line.split() for line in lines[:2]] == [
            ["PLUGIN", "GROUP", "KIND", "ID"],
            ["cloud", "gone", "machine", gone],
        ]
        assert (lines[2], lines[-1]) == ("", "  infrakit instance destroy --name PLUGIN ID")
        for one in found:
            await plugin.destroy(one["id"])
        clean = await leftovers(shell)
    assert (clean.code, clean.err) == (0, "")
    assert clean.out.startswith("Found no leftovers.\nAsked these plugin programs: cloud.\n")
    assert "built into `skep serve` were not asked" in clean.out
    assert set(clean.out.splitlines()[1:]) < set(lines)
    assert (len(cloud.machines), len(cloud.parts)) == (2, 2)


async def test_without_a_server_the_group_must_be_named(cloud: Cloud, folder: Path) -> None:
    gone, shell = await made(cloud, "gone"), Shell(folder / "none")
    async with served(folder, "cloud", instance_methods(cloud.plugin())):
        unnamed, named = await leftovers(shell), await leftovers(shell, "gone")
    assert (unnamed.out, named.code) == ("", 0)
    assert "Without a server, name the group" in unnamed.err
    assert gone in named.out


async def test_an_unasked_cloud_never_looks_clean(shell: Shell, cloud: Cloud, folder: Path) -> None:
    absent, cloud.away = await leftovers(shell), True
    async with served(folder, "cloud", instance_methods(cloud.plugin())):
        away = await leftovers(shell)
    assert (absent.code, away.code, "Found no" in absent.out + away.out) == (1, 1, False)
    assert "no instance plugin program is running" in absent.err
    assert "built into `skep serve` were not asked" in absent.err
    assert "could not ask cloud: could not list the machines on gce: connection refused" in away.err

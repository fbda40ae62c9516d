"""All shell scripts that Python strings in src hold, as their shells get them.

skep's own code puts each together, so ShellCheck also notices a variable that the caller does not set.
"""

import base64
import re
import shlex
from collections.abc import Awaitable, Iterator
from pathlib import Path

import msgspec
import pytest

from skep.api.routes import exec as exec_route
from skep.cli.commands import web
from skep.cli.forward import container_port
from skep.cli.inputs import host_visits
from skep.controller.groups.machine_login import READ_OUTPUT, with_login
from skep.docker import node_image
from skep.installation.hosts import build_watch, engine_socket, link_probe, passphrases, scripts, shutdown_hook
from skep.installation.hosts.ssh_host import SshHost
from skep.installation.platforms import compose_file
from skep.installation.projects import health_checks
from skep.installation.runtimes import python
from skep.model.app_jobs import AppRole
from skep.model.databases.databases import KNOWN_RECIPES, SERVERS
from skep.model.docker import exec as docker_exec
from skep.model.hosts.firewall import FirewallTable
from skep.model.hosts.hosts import Install
from skep.model.installation.installation import Setup, Stamp, StoreKind
from skep.model.leadership import LeaderView
from skep.model.stack import ServiceOptions
from skep.model.stack_backups.downloads import Download
from skep.model.volume_backups.freezes import FreezeAction, FreezeOrder
from skep.model.volume_backups.swaps import SwapAction, SwappedVolume
from skep.planner.doctor import mounts
from skep.planner.doctor import requests as doctor
from skep.planner.domains import connections as proxy_connections
from skep.planner.stack_backups import app_requests, recipes
from skep.planner.stack_backups.downloads import with_load
from skep.planner.volume_backups import restic_batches, restic_requests
from skep.planner.volumes.database_logins import ACCOUNTS
from skep.plugins.docker import containers
from skep.plugins.flavors import swarm_script, zookeeper
from skep.plugins.ssh import scripts as instance_ssh
from skep.plugins.vagrant import process as vagrant
from skep.source import git_program
from skep.specs.endpoints import SshTarget
from skep.system.ssh import connections, host_control, kept_logs
from skep.system.ssh.freezer import SshFreezer
from skep.system.ssh.swapper import SshSwapper
from tests.shell.findings import Script

ADDRESS = "192.0.2.1"
WORDS = "two words"
"""A sample value. ShellCheck would let a variable go unquoted if its value were one plain word."""


async def all_scripts(folder: Path) -> list[Script]:
    """Each script once. `folder` is for scratch files."""
    found = [*_constants(), *_nested(), *_inits(), *_recipes(), *await _installation(folder), *await _maintenance()]
    return list(dict.fromkeys(found))


def _constants() -> list[Script]:
    return [
        Script("agent", passphrases._KEEPER),
        Script("build-watch", build_watch._SCRIPT),
        Script("doctor", doctor.DISK_SCRIPT),
        Script("doctor", doctor.FLUSH_SCRIPT),
        Script("doctor", doctor.NETWORK_SCRIPT),
        Script("doctor", doctor.NODE_SCRIPT),
        Script("doctor", doctor.PROBE_SCRIPT),
        Script("doctor", mounts.MOUNTS_SCRIPT),
        Script("doctor", mounts.HOST_SCRIPT),
        Script("drain-gunicorn", python._DRAIN_SCRIPT, "bash"),
        Script("engine-socket", engine_socket._DIAL),
        Script("connect", proxy_connections._SCRIPT),
        Script("example", node_image.EXAMPLE_SCRIPT),
        Script("exec", docker_exec._HANG_UP),
        Script("exec", exec_route.SHELL[-1]),
        Script("forward", container_port._FIND + container_port._DIAL, "bash"),
        Script("forward", container_port._LOADER, "bash"),
        Script("git", git_program._LIMITED),
        Script("instance-docker", containers.SCRIPT),
        Script("instance-ssh", instance_ssh.EXAMINE),
        Script("instance-ssh", instance_ssh.install_script(Install.DISTRIBUTION)),
        Script("instance-ssh", instance_ssh.install_script(Install.DOCKER)),
        Script("kept-logs", kept_logs._SCRIPT),
        Script("restic", restic_requests.SCRIPT),
        Script("batch", restic_batches.BATCH_SCRIPT),
        Script("sets", app_requests.CHORE_SCRIPT),
        Script("sets", app_requests.COMMAND_SCRIPT),
        Script("sets", app_requests._HEALTH_SCRIPT),
        Script("skep-init", host_visits._EXAMINE_SCRIPT.decode()),
        Script("skep-open", web._REMOVE_LATER),
        Script("ssh", connections._KEEPER),
        Script("ssh", connections._framed(WORDS)),
        Script("vagrant", vagrant.LIST_ADDRESSES),
        Script("vagrant", vagrant.STARTED),
    ]


def _nested() -> list[Script]:
    """Scripts that are quoted within others, where ShellCheck takes them for data.

    The search misses such a script unless it is a Python string of its own.
    """
    launcher = _between(scripts.PREPARE, "<<END\n", "END\n")
    return [
        Script("apt-wrapper", host_control._APT_WRAPPER),
        Script("launcher", re.sub(r"(?<!\\)\$\w+", "/path", launcher).replace(r"\$", "$")),
        Script("link-probe", _between(link_probe.PROBE_LINKS, "try='", "'")),
        Script("link-probe", _between(link_probe.PROBE_LINKS, "sh -c '", "'")),
        Script("runner", host_control._RUNNER),
        Script("sets", _between(app_requests.COMMAND_SCRIPT, "sh -c '", "'")),
        Script("shutdown-hook", shutdown_hook.HOOK),
        *_command("ssh", connections._NO_LOGIN[-1].removeprefix("ProxyCommand=")),
        Script("unit-settings", _between(scripts.EXAMINE, "<<'END'\n", "END\n"), "bash"),
    ]


def _between(text: str, start: str, end: str) -> str:
    _, rest = text.split(start)
    return rest[: rest.index(end)]


def _command(name: str, line: str) -> Iterator[Script]:
    """A command line, and the script of each `sh -c` or `bash -c` in it."""
    yield Script(name, line)
    words = shlex.split(line)
    for shell, flag, text in zip(words, words[1:], words[2:], strict=False):
        if shell in ("sh", "bash") and flag == "-c":
            yield Script(name, text, shell)


def _inits() -> Iterator[Script]:
    for managers in ((), (f"{ADDRESS}:2377",)):
        for advertise in ("", "192.0.2.0/24"):
            target = swarm_script.JoinTarget(ADDRESS, managers, WORDS, advertise)
            yield Script("flavor-swarm", swarm_script.init_script({"id": "1"}, "id", "", target))
    # Init changes these two, so the search would not recognize them there.
    yield Script("flavor-swarm", swarm_script._FUNCTIONS + swarm_script.RELOAD_ENGINE)
    yield Script("flavor-zookeeper", zookeeper._native_script([ADDRESS], 1))
    yield Script("flavor-zookeeper", zookeeper._docker_script([ADDRESS], 1))
    yield Script("machine-login", with_login("", "KEY"))
    yield Script("machine-login", READ_OUTPUT)


def _recipes() -> Iterator[Script]:
    yield Script("redis", compose_file._REDIS_SERVER)
    yield Script("redis", compose_file._REDIS_CHECK)
    yield Script("health-check", health_checks._script(8000, "shop.test"))
    for recipe in KNOWN_RECIPES:
        yield Script("recipe", recipes.command_of(AppRole.DUMP, ServiceOptions(), recipe))
        yield Script("recipe", recipes.command_of(AppRole.LOAD, ServiceOptions(), recipe))
        _, load = with_load(Download("dump", "1", 0), recipe, "image", "copy", None).load
        yield Script("download", load)
        yield Script("download", shlex.split(load)[-1].replace(r"\$", "$"))
    yield from (Script("login", account.script) for account in ACCOUNTS)
    for database in SERVERS:
        options = ServiceOptions(database=database, verify="true")
        yield Script("recipe", recipes.command_of(AppRole.LOAD, options, ""))
        yield Script("recipe", recipes.command_of(AppRole.VERIFY, options, ""))
        yield Script("recipe", recipes.health_test(database)[-1])


# --- Scripts that are put together as they are sent


class _RecordedError(Exception):
    """Ends a call once it has sent its scripts."""


class _Recorder:
    """Stands in for `Ssh`, and keeps the scripts that it is asked to run."""

    def __init__(self, name: str) -> None:
        self.scripts: list[Script] = []
        self._name = name
        self._outputs: list[str] = []

    async def record(self, call: Awaitable[object], *outputs: str) -> None:
        """Answer the call's first scripts with `outputs`, and end it at the next one."""
        self._outputs = list(outputs)
        with pytest.raises(_RecordedError):
            await call

    async def run(self, target: SshTarget, script: str, **options: object) -> connections.Completed:
        self.scripts.append(Script(self._name, script))
        return connections.Completed(0, self._output(), "")

    async def open(self, target: SshTarget, command: str, greet: object) -> str:
        self.scripts += _command(self._name, command)
        return self._output()

    def _output(self) -> str:
        if not self._outputs:
            raise _RecordedError
        return self._outputs.pop(0)


async def _installation(folder: Path) -> list[Script]:
    ssh = _Recorder("install")
    host = SshHost(ssh, WORDS, SshTarget(ADDRESS), passphrases.Passphrases())
    setup = Setup(WORDS, WORDS, StoreKind.SWARM)
    table = FirewallTable(("192.0.2.0/24",), (2377,), (4789,))
    view = base64.b64encode(msgspec.json.encode(LeaderView("a", "leader", "a", ADDRESS, 1, "swarm"))).decode()
    archive = folder / "archive"
    archive.touch()

    await ssh.record(host.examine([WORDS]), f"user={WORDS}")
    await ssh.record(host.back_up(archive), "1 checksum path")
    await ssh.record(host.upload(WORDS, archive), WORDS, "")
    await ssh.record(host.wait_until_up(), f"view={view}")
    await ssh.record(host.wait_until_up(timeout_s=0), "")
    for call in (
        host._run("read the store's key", scripts.CHECKSUM, file=WORDS),
        host.add_shutdown_hook(),
        host.authorize([]),
        host.builder_disk([WORDS]),
        host.examine_briefly(),
        host.go_back(),
        host.has_health_check(WORDS),
        host.image_ids([WORDS]),
        host.install_git(),
        host.install_python(),
        host.keep_firewall(table),  # has the script of `try_firewall`
        host.keep_logs(1),
        host.lock(WORDS).__aenter__(),
        host.login_rules(WORDS),
        host.make_key(),
        host.move_store(setup),
        host.obstacles(),
        host.prepare(setup, {}),
        host.recover_swarm(WORDS),
        host.remove(),  # has those of `remove_server` and `remove_firewall`
        host.remove_source(),
        host.rename_image(WORDS, WORDS),
        host.set_state_aside(),
        host.stamp(Stamp(WORDS, 1)),
        host.swarm_links(),
        host.switch(setup),
        host.try_logins([WORDS]),
    ):
        await ssh.record(call)
    return ssh.scripts


async def _maintenance() -> list[Script]:
    ssh = _Recorder("maintenance")
    control = host_control.SshHostControl(ssh)
    freezer = SshFreezer(ssh)
    endpoint = f"ssh://{ADDRESS}"
    for call in (
        control.boot(endpoint),
        control.command(endpoint, "id"),
        control.engine_versions(endpoint),
        control.firewall(endpoint),
        control.forget(endpoint, "id"),
        control.forwarding(endpoint),
        control.image_disk(endpoint),
        control.keep_at_shutdown(endpoint, {WORDS: WORDS}),
        control.read(endpoint, "true", [WORDS]),
        control.reboot(endpoint, WORDS),
        control.start(endpoint, "id", WORDS),
        control.try_ports(endpoint, ADDRESS, [80]),
        freezer.obstacle(endpoint),
        SshSwapper(ssh).run(endpoint, SwapAction.SWAP, [SwappedVolume(WORDS, WORDS, WORDS)]),
        freezer.run(endpoint, FreezeOrder(FreezeAction.WATCH, WORDS, 1, (WORDS,), is_frequent=True)),
    ):
        await ssh.record(call)
    return ssh.scripts

"""The program `infrakit-manager`: a group plugin that stores groups and acts on the leader.

Its mode, `os` or `swarm`, decides where the leader and the groups are stored (infrakit-compat.md 1.1, 1.4, 3.9).
"""

import asyncio
import os
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import Any

import click

from skep.infrakit.manager import Manager
from skep.infrakit.manager_state import FileGroupStore, FileLeadership, SwarmGroupStore, SwarmLeadership
from skep.infrakit.plugin_server import Application
from skep.infrakit.ports import GroupStore, Leadership
from skep.infrakit.programs.engines import open_engines
from skep.infrakit.programs.program import (
    DEFAULT_HOST,
    SETTINGS,
    Duration,
    ProgramGroup,
    default_folder,
    log_option,
    name_option,
    run,
    tls_files,
    tls_options,
    version_command,
)
from skep.infrakit.remote_plugins import PluginFolder
from skep.infrakit.rpc_server import group_methods, rpc_app
from skep.model.errors import Fault, InvalidError
from skep.system.clock import SystemClock
from skep.system.folders import plugins_folder

Backing = Callable[[AsyncExitStack], tuple[Leadership, GroupStore]]
"""Builds a mode's leadership and store, and registers their cleanup on the stack."""


def _common_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Adds the flags that are accepted before or after the mode."""
    proxy = click.option(
        "--proxy-for-group", default="group-stateless", show_default=True, help="Group plugin to forward calls to."
    )
    return name_option("group")(proxy(log_option()(command)))


def _given(context: click.Context, option: str) -> Any:
    """The value of a common flag: the one after the mode, else the one before it, else the default."""
    outer = context.parent
    default = click.core.ParameterSource.DEFAULT
    if outer is not None and context.get_parameter_source(option) is default:
        return outer.params[option]
    return context.params[option]


def _poll_option(command: Callable[..., Any]) -> Callable[..., Any]:
    return click.option(
        "--poll-interval",
        "poll_interval_s",
        type=Duration(),
        default="5s",
        show_default=True,
        help="How often to check the leader and reconcile the stored groups.",
    )(command)


@click.group(
    cls=ProgramGroup,
    name="infrakit-manager",
    help="Group plugin that stores committed groups. The leader forwards them to another group plugin.",
    context_settings=SETTINGS,
)
@_common_options
def main(**_: Any) -> None:
    """Does nothing: the subcommands read the common flags."""


main.add_command(version_command())


@main.command("os", help="Read the leader from a file, and store groups in a directory.")
@click.option(
    "--leader-file",
    type=click.Path(path_type=Path),
    envvar="INFRAKIT_LEADER_FILE",
    default=lambda: default_folder("leader", "--leader-file"),
    show_default="~/.infrakit/leader",
    help="File with the name of the leader.  [env: INFRAKIT_LEADER_FILE]",
)
@click.option(
    "--store-dir",
    type=click.Path(path_type=Path),
    envvar="INFRAKIT_STORE_DIR",
    default=lambda: default_folder("configs", "--store-dir"),
    show_default="~/.infrakit/configs",
    help="Directory for global.config, which stores the groups.  [env: INFRAKIT_STORE_DIR]",
)
@_poll_option
@_common_options
@click.pass_context
def os_mode(context: click.Context, /, leader_file: Path, store_dir: Path, poll_interval_s: float, **_: Any) -> None:
    """Serve until stopped."""
    name = _given(context, "name")
    _serve(context, poll_interval_s, lambda stack: (FileLeadership(leader_file, name), FileGroupStore(store_dir)))


@main.command("swarm", help="Follow the Swarm's leader, and store groups in the Swarm.")
@click.option("--host", default=DEFAULT_HOST, show_default=True, help="Engine of this host, a manager of the Swarm.")
@tls_options
@_poll_option
@_common_options
@click.pass_context
def swarm_mode(
    context: click.Context,
    /,
    host: str,
    tlscacert: str,
    tlscert: str,
    tlskey: str,
    tlsverify: bool,
    poll_interval_s: float,
    **_: Any,
) -> None:
    """Serve until stopped."""
    files = tls_files(tlscacert, tlscert, tlskey, tlsverify)

    def backing(stack: AsyncExitStack) -> tuple[Leadership, GroupStore]:
        engines = open_engines(stack, {host: files} if files else {})
        engine = engines.engine(host)
        return SwarmLeadership(engine), SwarmGroupStore(engine)

    _serve(context, poll_interval_s, backing)


def _serve(context: click.Context, poll_interval_s: float, backing: Backing) -> None:
    name = _given(context, "name")
    plugin = _given(context, "proxy_for_group")

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        if plugin == name:
            raise InvalidError([Fault(f"--proxy-for-group {plugin} is this manager itself: name another group plugin")])
        plugins = PluginFolder(plugins_folder(os.environ))
        stack.push_async_callback(plugins.close)
        manager = Manager(plugins.group(plugin), plugin, *backing(stack), SystemClock(), poll_interval_s)
        running = asyncio.create_task(manager.run())
        running.add_done_callback(lambda _: stop.set())  # exit if polling ends
        stack.push_async_callback(_end, running)
        return rpc_app(group_methods(manager))

    run(name, _given(context, "log"), serve)


async def _end(running: "asyncio.Task[None]") -> None:
    running.cancel()
    with suppress(asyncio.CancelledError):
        await running


if __name__ == "__main__":
    main()

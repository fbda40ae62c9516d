"""The program `infrakit-instance-vagrant`: creates machines on any Vagrant provider (infrakit-compat.md 1.1, 5.1)."""

import asyncio
import os
from contextlib import AsyncExitStack
from pathlib import Path

import click

from skep.infrakit.plugin_server import Application
from skep.infrakit.programs.program import plugin_command, run
from skep.infrakit.rpc_server import instance_methods, rpc_app
from skep.model.errors import NotFoundError
from skep.plugins.vagrant.instances import VagrantInstances
from skep.plugins.vagrant.layout import Template
from skep.plugins.vagrant.process import Vagrant, find_vagrant
from skep.system.clock import SystemClock


@plugin_command("instance-vagrant", "Instance plugin that brings machines up with Vagrant.")
@click.option(
    "--dir",
    "folder",
    type=click.Path(path_type=Path),
    default=Path(),
    help="Directory with one subdirectory per machine.  [default: the current directory]",
)
@click.option(
    "--template",
    type=click.Path(path_type=Path),
    default=None,
    help="Jinja2 template for each machine's Vagrantfile. It can use Properties (such as Properties.Box), "
    "NetworkOptions (the arguments of private_network), LogicalID, Tags, and ruby(value) to quote a value for Ruby.",
)
def main(name: str, log: int, folder: Path, template: Path | None) -> None:
    """Serve until stopped. Vagrant inherits the environment, such as VAGRANT_DEFAULT_PROVIDER."""

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        vagrant = Vagrant(find_vagrant(os.environ))
        plugin = VagrantInstances(folder, SystemClock(), _read(template) if template else None, vagrant)
        stack.push_async_callback(plugin.close)
        return rpc_app(instance_methods(plugin))

    run(name, log, serve)


def _read(template: Path) -> Template:
    try:
        return Template(str(template), template.read_text())
    except (OSError, UnicodeDecodeError) as error:
        raise NotFoundError(f"the template {template} can't be read: {error}") from error


if __name__ == "__main__":
    main()

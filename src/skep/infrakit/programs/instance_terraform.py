"""The program `infrakit-instance-terraform`, whose machines are resources of Terraform or OpenTofu.

See infrakit-compat.md 1.1 and 5.3.
"""

import asyncio
import os
from contextlib import AsyncExitStack, suppress
from pathlib import Path

import click

from skep.infrakit.plugin_server import Application
from skep.infrakit.programs.program import default_folder, plugin_command, run, temporary_folder
from skep.infrakit.rpc_server import instance_methods, rpc_app
from skep.plugins.terraform.folder import TerraformFolder
from skep.plugins.terraform.instances import TerraformInstances
from skep.plugins.terraform.program import find_program
from skep.system.clock import SystemClock


@plugin_command("instance-terraform", "Instance plugin that creates machines with Terraform or OpenTofu.")
@click.option(
    "--dir",
    "folder",
    type=click.Path(path_type=Path),
    default=None,
    help="Directory for the machines' files and your own configuration (providers, backend, networks).  "
    "[default: ~/.infrakit/terraform]",
)
@click.option("--program", default="", help="Program to run.  [default: terraform, else tofu, on the PATH]")
def main(name: str, log: int, folder: Path | None, program: str) -> None:
    """Serve until stopped. Migrates machines from the former default directory, $TMPDIR."""
    place = (folder or default_folder("terraform", "--dir")).absolute()

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        path = find_program(program, os.environ)
        if folder is None:
            await TerraformFolder(place, SystemClock()).migrate_from(Path(temporary_folder()))
        plugin = TerraformInstances(place, path, os.environ, SystemClock(), lenient=True)
        finishing = asyncio.create_task(plugin.finish(), name="finish")
        stack.push_async_callback(_cancel, finishing)
        return rpc_app(instance_methods(plugin))

    run(name, log, serve)


async def _cancel(task: asyncio.Task[None]) -> None:
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task


if __name__ == "__main__":
    main()

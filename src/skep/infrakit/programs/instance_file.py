"""The program `infrakit-instance-file`: a machine is a file, and nothing runs (infrakit-compat.md 1.1, 5.2)."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import click

from skep.infrakit.plugin_server import Application
from skep.infrakit.programs.program import plugin_command, run, temporary_folder
from skep.infrakit.rpc_server import instance_methods, rpc_app
from skep.plugins.file import FileInstances


@plugin_command("instance-file", "Instance plugin that writes a file for each instance.")
@click.option(
    "--dir",
    "folder",
    type=click.Path(path_type=Path),
    default=temporary_folder,
    help="Directory for the instance files.  [default: $TMPDIR]",
)
def main(name: str, log: int, folder: Path) -> None:
    """Serve until stopped."""

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        return rpc_app(instance_methods(FileInstances(folder)))

    run(name, log, serve)


if __name__ == "__main__":
    main()

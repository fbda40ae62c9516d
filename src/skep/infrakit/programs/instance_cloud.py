"""The program `infrakit-instance-cloud`: creates machines on Amazon, Google, Azure, DigitalOcean and OpenStack."""

import asyncio
import os
from contextlib import AsyncExitStack
from pathlib import Path

import click

from skep.infrakit.plugin_server import Application
from skep.infrakit.programs.program import plugin_command, run
from skep.infrakit.rpc_server import instance_methods, rpc_app
from skep.plugins.cloud.account import credentials, open_accounts
from skep.plugins.cloud.instances import CloudInstances
from skep.system.clock import SystemClock


@plugin_command("instance-cloud", "Instance plugin for clouds, through apache-libcloud.")
@click.option(
    "--credentials",
    "file",
    type=click.Path(path_type=Path),
    help="JSON file (mode 0600) with each provider's credentials. SKEP_CLOUD_PROVIDER_ARGUMENT variables override it.",
)
def main(name: str, log: int, file: Path | None) -> None:
    """Serve until stopped."""

    async def serve(stack: AsyncExitStack, stop: asyncio.Event) -> Application:
        clock = SystemClock()
        accounts = open_accounts(credentials(os.environ, file), clock)
        for account in accounts.values():
            stack.callback(account.close)
        return rpc_app(instance_methods(CloudInstances(accounts, clock, lenient=True)))

    run(name, log, serve)


if __name__ == "__main__":
    main()

"""The command `logs`, which shows containers' output or skep's decisions, depending on the number of names."""

from typing import Any

import click

from skep.cli.commands import stacks
from skep.cli.commands.events import print_decisions
from skep.cli.connection.client import Client


def logs(
    client: Client,
    name: str,
    selected: tuple[str, ...],
    follow: bool,
    since: str,
    until: str | None,
    form: str,
    **of_containers: Any,
) -> int:
    """Show the output of a stack's services, or skep's decisions.

    With a stack and a SERVICE, this is `skep stack logs`. With one NAME or none, it prints skep's decisions, oldest
    first, and takes only --follow, --since, --until and -o. NAME is then group/ID, workload/NAME, stack/NAME,
    cluster/NAME, repository/NAME, or a unique name.

    \b
    Examples:
      skep logs shop web -f --tail 20
      skep logs shop web db --since 2026-01-02T03:00
      skep logs shop web --grep Traceback
      skep logs shop --since 10m  # skep's decisions
    """
    if selected:
        if form == "yaml":
            raise click.UsageError("The output of containers has no -o yaml. Use -o json.")
        return stacks.logs(client, name, selected, follow=follow, since=since, until=until, form=form, **of_containers)
    for option, value in of_containers.items():
        if value is not None and value is not False:
            raise click.UsageError(
                f"--{option.replace('_', '-')} is for the output of containers. Name a service, as in "
                "`skep logs STACK SERVICE`, or run `skep workload logs NAME`."
            )
    print_decisions(client, name, follow, since, until, "table" if form == "text" else form)
    return 0

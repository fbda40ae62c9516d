"""The commands `serve` and `down`."""

import signal
from dataclasses import replace

from skep.cli.grammar.settings_flags import Flag, settings_of
from skep.cli.terminal.output import Table, emit, show


def serve(**flags: Flag) -> None:
    """Run the skep server.

    The server keeps groups and workloads in line with their specs, and serves the API that the other commands use. Only
    one server can use a state directory at a time.

    \b
    Examples:
      skep serve
      skep serve --state-dir /srv/skep
    """
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # until the server handles it
    from skep.server.daemon import serve as run  # noqa: PLC0415 - the whole server

    settings = settings_of(flags)
    if settings.installation:
        from skep.installation.program import build_id  # noqa: PLC0415 - only installed servers need it

        settings = replace(settings, installation=replace(settings.installation, build=build_id()))
    run(settings)


def down(form: str, **flags: Flag) -> None:
    """Destroy all that this controller created, including volumes.

    Removes its machines, networks, volumes, containers and services from this host's engine and from the clusters in
    the settings, and deletes all specs. Objects are found by their labels. Your own hosts are only freed. Stop all
    servers first. If any engine is unreachable, nothing is removed.

    \b
    Example:
      skep down
    """
    from skep.server.daemon import tear_down  # noqa: PLC0415 - the whole server

    removed = tear_down(settings_of(flags))
    table = Table(("REMOVED",), tuple((name,) for name in removed))
    emit(list(removed), form, lambda: show(table, "There was nothing to remove."))

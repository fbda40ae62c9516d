"""The option -C, which every command takes before or after its name."""

import click

from skep.installation.selection import FOLDER_FLAG, FOLDER_VARIABLE, real_folder


def folder_option(*, hidden: bool = False) -> click.Option:
    """The option. It selects the installation while the line is parsed, so shell completion follows it too."""
    return click.Option(
        ["-C", "--folder", "installation_folder"],
        metavar="FOLDER",
        multiple=True,
        expose_value=False,
        hidden=hidden,
        callback=_select,
        shell_complete=click.Path(file_okay=False).shell_complete,
        help=f"The installation. [default: here or above, or else {FOLDER_VARIABLE}]",
    )


def _select(_context: click.Context, _option: click.Parameter, paths: tuple[str, ...]) -> None:
    for path in paths:
        if not path:  # usually an unset variable in a script
            raise click.BadParameter("the folder's name is empty")
        if FOLDER_FLAG.path is not None and real_folder(FOLDER_FLAG.path) != real_folder(path):
            raise click.BadParameter(f"name one installation, not both {FOLDER_FLAG.path} and {path}")
        FOLDER_FLAG.path = path

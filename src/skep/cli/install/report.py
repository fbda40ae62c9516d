"""Prints the first and last lines that `skep install` and `skep deploy` share."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager

from skep.cli.board import brief_progress
from skep.cli.client import Client
from skep.cli.domain_lines import domain_lines
from skep.cli.errors import CommandError
from skep.cli.install.builds import asking_to_commit
from skep.cli.install.source import line_end_warning
from skep.cli.output import flush, plain, say
from skep.cli.url_wait import after_certificate_orders, probed_views
from skep.cli.wait import open_progress
from skep.installation.builds.builder import FolderBuilder
from skep.installation.builds.for_rebuild import RebuildBuilder
from skep.installation.folder import Folder
from skep.model.errors import Fault, SkepError

DRY_RUN = "Dry run: nothing was changed."


def begin_plan(folder: Folder, ignored: Iterable[Fault], converted: Mapping[str, Sequence[str]]) -> None:
    """Print the site's name, and the warnings about the folder's `ignored_parts` and `converted_files`."""
    say(f"Site: {folder.marker.name}")
    files = sorted({file for of_stack in converted.values() for file in of_stack})
    for warning in (*ignored, *map(line_end_warning, files)):
        say(f"Warning: {plain(str(warning))}")
    flush()


def probed_domain_lines(client: Client, stacks: Collection[str] = ()) -> list[str]:
    """The domains of these stacks, or of the whole site, and whether each answers. It awaits new certificates."""
    try:
        views = [view for view in probed_views(client) if not stacks or view["stack"] in stacks]
        with open_progress() as progress:
            return domain_lines(after_certificate_orders(client, views, progress.say))
    except CommandError as error:
        return [f"Domains: not checked, because {plain(str(error))}"]


@contextmanager
def reporting(
    folder: Folder, builder: FolderBuilder | RebuildBuilder, last_lines: Callable[[], Sequence[str]], *, verbose: bool
) -> Iterator[None]:
    """Show the block's progress. Then ask to commit any new builds, and print the `last_lines`."""
    with brief_progress(verbose=verbose), _ending_with(last_lines), asking_to_commit(folder, builder):
        yield


@contextmanager
def _ending_with(lines: Callable[[], Sequence[str]]) -> Iterator[None]:
    """Print these lines before the command's result or error. An interrupted command does not wait for them."""
    try:
        yield
    except SkepError:
        say(*lines())
        flush()  # the error goes to stderr, and must come last
        raise
    say(*lines())

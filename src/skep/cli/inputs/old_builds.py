"""Gives a deploy by hand, which builds nothing, its builds, and warns if they lack the source's changes."""

from collections.abc import Sequence
from pathlib import Path

from skep.cli.connection.build_records import fetch_records
from skep.cli.connection.client import Client
from skep.installation.builds.builder import Freshness, freshness_of
from skep.installation.folder import Folder
from skep.installation.secrets import Secrets
from skep.installation.server_settings import has_records_on_servers
from skep.installation.stack_files import read_records
from skep.model.builds.build_record import Records
from skep.model.errors import InvalidError, RefusedError
from skep.model.folder import BUILDS_FILE
from skep.planner.installation.build_records import Purpose, chosen_builds, with_file
from skep.specs.compose.builds import ServiceBuild, unbuilt_faults


def records_by_hand(stack_folder: Path, client: Client | None) -> Records:
    """The records for `stacks/NAME`: those of the folder's file, or else the running and the supplied builds."""
    folder = Folder.at(stack_folder.parent.parent)
    if not has_records_on_servers(folder):
        return read_records(folder)
    if client is None:
        return {}
    [view] = fetch_records(client, folder.marker.name, [stack_folder.name])
    return chosen_builds(view if view.on_servers else with_file(view, read_records(folder)), Purpose.INSTALL)


def require_built(root: Path, builds: Sequence[ServiceBuild], *, has_asked: bool) -> None:
    """Raise InvalidError for the services that are known to have no build. The command `has_asked` the servers."""
    on_servers = has_records_on_servers(Folder.at(root))
    unbuilt = unbuilt_faults(builds, "or `skep deploy`", "the site" if on_servers else BUILDS_FILE)
    if unbuilt and (has_asked or not on_servers):
        raise InvalidError(unbuilt)


def old_build_warnings(root: Path, builds: Sequence[ServiceBuild]) -> list[str]:
    """The warnings for one stack's builds that are not known to be current. `root` is the installation's folder."""
    folder = Folder.at(root)
    try:
        digest = Secrets.unlock(folder).key.digest
    except RefusedError:  # a stack without secrets deploys without the key
        digest = None
    found = {build.name: freshness_of(folder, build, digest) for build in builds}
    advice = f"Run `skep build {builds[0].stack}`, and deploy again"
    warnings = []
    if outdated := [name for name, freshness in found.items() if freshness.is_outdated]:
        warnings.append(f"this deploys old code: the changed source of {', '.join(outdated)} is not built. {advice}")
    if unknown := [name for name, freshness in found.items() if freshness is Freshness.UNKNOWN]:
        doubt = f"skep cannot tell whether the source of {', '.join(unknown)} has changed"
        warnings.append(f"this may deploy old code: {doubt}. {advice}")
    return warnings

"""Tells a deploy by hand, which builds nothing, that its recorded builds lack the source's changes."""

from collections.abc import Sequence
from pathlib import Path

from skep.installation.builds.builder import Freshness, freshness_of
from skep.installation.folder import Folder
from skep.installation.secrets import Secrets
from skep.model.errors import RefusedError
from skep.specs.compose.builds import ServiceBuild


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

"""The command `deploy`, which builds and deploys stacks of an installation's folder, and changes no server."""

import asyncio
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace

from skep import __version__
from skep.cli.errors import CommandError
from skep.cli.install.builds import builds_of
from skep.cli.install.logins import ServerLogins
from skep.cli.install.release import SOURCE_DEPLOYS, ApiRelease
from skep.cli.install.report import DRY_RUN, asking_to_commit, begin_plan, reporting
from skep.cli.install.source import converted_files
from skep.cli.install.stacks.options import Pull, StackOptions
from skep.cli.install.terminal import Terminal, interruptible, lock_holder
from skep.cli.output import say
from skep.installation.builds.builder import FolderBuilder
from skep.installation.deployer import Deployer
from skep.installation.folder import Folder, display_path
from skep.installation.hosts.ssh_host import connected
from skep.installation.ignored import ignored_parts
from skep.installation.program import build_id
from skep.installation.secrets import Secrets
from skep.installation.server_settings import FolderSettings, read_settings
from skep.installation.stack_files import other_stacks, stack_reader
from skep.installation.wanted import wanted_by
from skep.planner.installation.survey import Consent


def deploy(
    names: Sequence[str], dry_run: bool, confirmed: bool, overwrite: bool, pull: bool, verbose: bool, **flags: bool
) -> None:
    """Build and deploy stacks of an installation's folder.

    Without a name, it takes all stacks. It shows a plan, and asks. Each service with `build:` is built, and is deployed
    if its image has changed. A named stack is deployed even after a rollback or a change by hand.

    Exits 0 only if the folder's version of these stacks runs. The lock, the guards of data and the rollbacks are those
    of `skep install`. Use that command for hosts, settings and upgrades of skep. With a [source], push instead.

    \b
    Examples:
      skep deploy
      skep deploy shop --yes
      skep deploy shop -C ../prod --dry-run
    """
    folder = Folder.open()
    secrets = Secrets.unlock(folder)
    settings = _deployable_settings(secrets)
    read = stack_reader(folder, secrets, settings.repositories, names)
    stacks = read()
    if not stacks:
        raise CommandError(f"the folder has no stack: create {display_path(folder.stacks_path)}/NAME/compose.yaml")
    skipped = other_stacks(folder, names)
    options = replace(_options(pull=pull, **flags), named=names, skipped=skipped)
    release = ApiRelease(folder, settings, stacks, options, ServerLogins())
    terminal = Terminal(is_confirmed=confirmed)
    builder = FolderBuilder(
        folder,
        builds_of(release.chosen),
        terminal,
        secrets.key.digest,
        builder=settings.builder,
        again=True,
        on_recorded=lambda: release.take_stacks(read()),
    )
    builder.begin_checks()
    wanted = wanted_by(folder, settings, __version__, build_id())
    deployer = Deployer(folder, wanted, connected, release, builder, terminal, lock_holder("deploy"))
    begin_plan(folder, ignored_parts(folder, stacks, skipped), converted_files(folder.path, release.chosen))
    with (
        closing(release.logins),
        interruptible(),
        reporting(release.domain_lines, verbose=verbose),
        asking_to_commit(folder, builder, "deploy"),
    ):
        has_changes = asyncio.run(deployer.run(Consent(overwrite=overwrite), is_dry=dry_run))
    say(DRY_RUN if dry_run else _result(release, has_changes=has_changes))


def _deployable_settings(secrets: Secrets) -> FolderSettings:
    """Read the settings. Raises CommandError if only a push or an install can deploy this folder."""
    marker = secrets.folder.marker
    if not marker.swarm_id:
        raise CommandError(f"{marker.name} has not been installed yet: run `skep install`")
    settings = read_settings(secrets.folder, secrets)
    if settings.source:
        raise CommandError(SOURCE_DEPLOYS)
    return settings


def _options(*, pull: bool, adopt: bool, no_backup: bool, rollback_on_failure: bool) -> StackOptions:
    return StackOptions(
        why="skep deploy",
        adopt=adopt,
        no_backup=no_backup,
        rollback_on_failure=rollback_on_failure,
        pull=Pull.TOO if pull else Pull.NO,
        builds_again=True,
    )


def _result(release: ApiRelease, *, has_changes: bool) -> str:
    names = ", ".join(stack.spec.name for stack in release.chosen)
    result = f"{release.folder.marker.name} runs this folder's version of {names}."
    return result if has_changes else f"No changes: {result}"

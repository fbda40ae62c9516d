"""The command `install`, which reads an installation's folder, and runs the installer on its hosts."""

import asyncio
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from skep import __version__
from skep.cli.install.builds import builds_of
from skep.cli.install.defaults import DefaultsSwitch
from skep.cli.install.leader import ApiLeader
from skep.cli.install.logins import ServerLogins
from skep.cli.install.machines import Machines
from skep.cli.install.records import RecordExchange
from skep.cli.install.report import DRY_RUN, asking_to_commit, begin_plan, name_sandboxes, reporting
from skep.cli.install.room import make_room
from skep.cli.install.short.builds import TimedBuilder
from skep.cli.install.source import Handover, converted_files, ignore_warnings
from skep.cli.install.stacks.options import Pull, StackOptions
from skep.cli.install.terminal import Terminal, interruptible, lock_holder
from skep.cli.terminal.errors import CommandError, blocked_dry_run
from skep.cli.terminal.output import say
from skep.installation.builds.builder import FolderBuilder, Freshness, is_outdated
from skep.installation.builds.for_rebuild import RebuildBuilder
from skep.installation.certificates import InstalledCertificates
from skep.installation.checkout import person_at
from skep.installation.folder import Folder, display_path
from skep.installation.hosts.ssh_host import connected
from skep.installation.ignored import ignored_parts
from skep.installation.installer import Installer
from skep.installation.program import build_id, fetch
from skep.installation.secrets import Secrets
from skep.installation.server_settings import FolderSettings, read_settings
from skep.installation.stack_files import first_install_faults, for_rehearsal, setup_of, stack_reader
from skep.installation.surroundings import Program, Surroundings
from skep.model.defaults import NEW_DEFAULTS
from skep.model.errors import Fault, InvalidError
from skep.model.installation.rebuild import RebuildImages
from skep.model.spec import WorkloadSpec
from skep.model.state import Role
from skep.model.suggest import NO_HEARTBEAT, NO_RECEIVER
from skep.planner.installation.build_records import Purpose
from skep.planner.installation.survey import Consent
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.folder import FolderStack

if TYPE_CHECKING:
    from skep.cli.install.rebuild import Rebuilder
from skep.specs.stack_service import workload_of

_PAUSED = (
    "The site is paused, so it takes no backup, and runs no schedule or heartbeat. If the old site is gone for good, "
    "or this one has repositories and heartbeats of its own, run `skep resume`."
)


def install(
    path: str | None,
    dry_run: bool,
    confirmed: bool,
    wheels: str | None,
    at_s: float | None,
    empty: Sequence[str],
    no_backup: bool,
    losses: Sequence[str],
    fills: Sequence[tuple[str, str]],
    any_version: bool,
    images: RebuildImages | None,
    rollback_on_failure: bool,
    build: bool,
    any_commit: bool,
    pull: bool,
    verbose: bool,
    **consent: bool,
) -> None:
    """Bring the hosts in line with an installation's folder.

    Forms the Swarm, runs a server on each manager, and deploys the stacks. Run it again after any change to the
    folder, after an upgrade of skep, and to repair a host. It shows a plan, and asks. An interrupted install can be
    repeated. Exits 1 if a step fails, or if a host was skipped. Once a [source] has synced, it deploys no stack.

    A failed release exits 1. skep rolls it back, unless it may have changed data in a volume or a database.
    The last lines say whether each domain answers. A new one that still lacks its DNS record is no failure.

    A service with `build:` and no `image` is built on one host, if it has never been built. --build builds it again.
    An unchanged tag keeps its running image. --pull rolls out the tags that have moved, also with a [source].

    With --restore, it rebuilds the site from its backups on wiped or spare hosts, and leaves it paused until `skep
    resume`. It changes no running site, and no host that the folder does not list. To try that while the site still
    runs, use --rehearse in a copy of the folder. Its services cannot reach the outside, and it cannot be resumed.

    FOLDER comes from `skep init`. The default is the installation around the working directory.

    \b
    Examples:
      skep install prod
      skep install --build
      skep install --dry-run
      skep install prod --restore
    """
    folder = Folder.open_with_commit(path)
    terminal = Terminal(is_confirmed=confirmed)
    allowed = _consent(consent, pulls=pull)
    _require_restore(allowed, {"--at": at_s, "--start-empty": empty, "--any-version": any_version, "--images": images})
    allowed = _take_new_defaults(folder, allowed)
    settings, exchange = _read(folder, allowed, builds=build, checks_commits=confirmed and not any_commit)
    program = _program(wheels or os.environ.get("SKEP_WHEELS"))
    options = StackOptions(adopt=allowed.adopt, no_backup=no_backup, rollback_on_failure=rollback_on_failure)
    options = replace(options, pull=Pull.TOO if pull else Pull.NO, builds_again=build, has_source=bool(settings.source))
    options = replace(options, losses=losses, fills=fills, is_dry_run=dry_run, verbose=verbose)
    leader = _leader(exchange, settings, terminal, allowed, program, options)
    terminal.cost = lambda: leader.cost
    if allowed.restore:
        images = images or ("folder" if build else None)
        leader.rebuilder = _rebuilder(settings, leader.stacks, terminal, empty, at_s, any_version, images)
    _install(exchange, leader, terminal, program, allowed, is_dry=dry_run)


def _install(
    exchange: RecordExchange,
    leader: ApiLeader,
    terminal: Terminal,
    program: Program,
    allowed: Consent,
    *,
    is_dry: bool,
) -> None:
    """Run the install, and print its progress and result."""
    folder = exchange.secrets.folder
    builder = _builder(leader, terminal, exchange)
    outside = _surroundings(folder, leader, terminal, program, builder)
    commit = nullcontext() if allowed.rehearse else asking_to_commit(folder, "install")
    with closing(leader), interruptible(), reporting(leader.domain_lines, verbose=leader.options.verbose) as result:
        begin_plan(folder, ignored_parts(folder, leader.stacks), leader.handover.converted)
        name_sandboxes(folder)
        with commit:
            has_changes = _run_installer(exchange.secrets, leader.settings, outside, allowed, is_dry=is_dry)
        if is_dry and leader.blocked:
            raise blocked_dry_run(leader.blocked)
        if has_changes and not (is_dry or allowed.restore) and exchange.secrets.armor_all():
            secrets = display_path(folder.secrets_path)
            result.append(f"Commit {secrets}/, whose files are now text, so git shows their conflicts.")
        result.extend(_last_lines(folder, leader, builder.staying, has_changes=has_changes, is_dry=is_dry))


def _last_lines(
    folder: Folder, leader: ApiLeader, staying: Mapping[str, Freshness], *, has_changes: bool, is_dry: bool
) -> Iterator[str]:
    rebuilder = leader.rebuilder
    if rebuilder:
        yield from rebuilder.losses()
    if not rebuilder and (notice := _silence_notice(folder, leader.settings)):
        yield notice
    yield _result(folder.marker.name, leader.handover, staying, has_changes=has_changes, is_dry=is_dry)
    if rebuilder and rebuilder.is_paused:
        yield from rebuilder.resume_advice()
    elif leader.starts_paused and not is_dry:
        yield _PAUSED


def _silence_notice(folder: Folder, settings: FolderSettings) -> str:
    """The notice that a failure would alert nobody, or "". With several managers, the others report a dead one."""
    if settings.lacks_receiver:
        return NO_RECEIVER
    managers = [host for host in folder.hosts() if host.role is Role.MANAGER]
    return NO_HEARTBEAT if len(managers) == 1 and settings.lacks_heartbeat else ""


def _rebuilder(
    settings: FolderSettings,
    stacks: Sequence[FolderStack],
    terminal: Terminal,
    empty: Sequence[str],
    at_s: float | None,
    any_version: bool,
    images: RebuildImages | None,
) -> "Rebuilder":
    from skep.cli.install.rebuild import Rebuilder  # noqa: PLC0415 - only a rebuild needs the planners of backups

    return Rebuilder(settings, stacks, terminal, empty, at_s, any_version=any_version, images=images)


def _leader(
    exchange: RecordExchange,
    settings: FolderSettings,
    terminal: Terminal,
    allowed: Consent,
    program: Program,
    options: StackOptions,
) -> ApiLeader:
    """The leader's side of the install."""
    if allowed.restore:
        exchange.take_for_rebuild({})  # the first plan needs an old folder's records, before any backup can be read
    secrets = exchange.secrets
    stacks = exchange.stacks()
    folder = secrets.folder
    converted = converted_files(folder.path, stacks)
    machines = Machines(folder.marker.name, folder.machines(), terminal, adopt=allowed.adopt)
    handover = replace(
        _handover(secrets, settings, stacks, allowed), pulls=options.pull is not Pull.NO, converted=converted
    )
    switch = DefaultsSwitch(folder.marker.defaults, is_requested=allowed.new_defaults)
    options = replace(options, is_outdated=partial(is_outdated, secrets))
    logins = ServerLogins(person=person_at(folder.path))
    return ApiLeader(
        machines, settings, stacks, program.build, options, logins, handover=handover, switch=switch, exchange=exchange
    )


def _builder(leader: ApiLeader, terminal: Terminal, exchange: RecordExchange) -> FolderBuilder | RebuildBuilder:
    """The builder of the leader's stacks. After a new build, the leader reads them again."""
    secrets = exchange.secrets

    def make(builds: Sequence[ServiceBuild], can_load: Callable[[str], bool]) -> FolderBuilder:
        return FolderBuilder(
            secrets.folder,
            builds,
            terminal,
            secrets.key.digest,
            builder=leader.settings.builder,
            logins=leader.settings.logins,
            records=exchange.records,
            again=exchange.purpose is Purpose.BUILD,
            restores=leader.rebuilder is not None,
            can_load=can_load,
            make_room=partial(make_room, secrets.folder),
            names_results=leader.options.verbose or leader.rebuilder is not None,  # some of its builds may fail
            on_recorded=lambda: leader.take_stacks(exchange.stacks()),
        )

    if leader.rebuilder:
        return RebuildBuilder(lambda: leader.stacks, make, terminal, leader.rebuilder.block)
    return make(builds_of(leader.stacks), leader.can_load)


def _surroundings(
    folder: Folder, leader: ApiLeader, terminal: Terminal, program: Program, builder: FolderBuilder | RebuildBuilder
) -> Surroundings:
    workloads = _workloads(leader.stacks)
    holder = lock_holder("install", folder.path)
    shown = TimedBuilder(builder) if isinstance(builder, FolderBuilder) else builder
    return Surroundings(
        connected, leader, terminal, program, holder, shown, workloads, builder.build_lacking, leader.options.verbose
    )


def _require_restore(allowed: Consent, options: Mapping[str, object]) -> None:
    """Raise CommandError if one of these options is given without --restore."""
    if not allowed.restore and (given := [name for name, value in options.items() if value]):
        raise CommandError(f"{given[0]} needs --restore")


def _consent(flags: Mapping[str, bool], *, pulls: bool) -> Consent:
    """The consent of these flags, where --rehearse implies --restore. Raises CommandError if a rebuild excludes one."""
    allowed = Consent(**{**flags, "restore": flags["restore"] or flags["rehearse"]})
    if allowed.restore and (pulls or allowed.new_defaults):
        given = "--pull" if pulls else "--new-defaults"
        raise CommandError(f"{given} cannot be used with --restore. Rebuild the site first")
    return allowed


def _take_new_defaults(folder: Folder, allowed: Consent) -> Consent:
    """Apply --new-defaults to the marker in memory. Returns the consent without that flag if it changes nothing.

    The file changes with the install's stamp, which is the first step after the question.
    """
    if not allowed.new_defaults or folder.marker.defaults == NEW_DEFAULTS:
        return replace(allowed, new_defaults=False)
    folder.marker = folder.marker.with_defaults(NEW_DEFAULTS)
    return allowed


def _workloads(stacks: Sequence[FolderStack]) -> list[WorkloadSpec]:
    specs = (stack.spec for stack in stacks)
    return [workload_of(service, spec.name, spec.cluster) for spec in specs for service in spec.contents.services]


def _program(wheels: str | None) -> Program:
    return Program(__version__, build_id(), partial(fetch, wheels=Path(wheels) if wheels else None))


def _run_installer(
    secrets: Secrets, settings: FolderSettings, outside: Surroundings, allowed: Consent, *, is_dry: bool
) -> bool:
    """Run the install, and return whether it had work to do.

    A new certificate of the servers is stored only if the marker has changed, also after a failure. So a refused
    install leaves the folder alone.
    """
    folder = secrets.folder
    before = folder.marker
    try:
        return asyncio.run(Installer(folder, settings, outside, allowed, is_dry=is_dry).run())
    finally:
        if folder.marker != before and settings.new_certificate:
            certificates = InstalledCertificates(secrets)
            certificates.save_server_pair(settings.new_certificate)
            if not allowed.rehearse:
                say(f"Commit {display_path(certificates.path)}/, which has a new certificate for the servers.")


def _handover(secrets: Secrets, settings: FolderSettings, stacks: Sequence[FolderStack], allowed: Consent) -> Handover:
    folder = secrets.folder
    if settings.source is None:
        return Handover() if allowed.overwrite or allowed.restore else Handover(has_commit=folder.commit.contains)
    warnings = ignore_warnings(folder.path, stacks)
    return Handover(settings.source, setup_of(folder, secrets), warnings, is_new=allowed.may_found)


def _result(name: str, handover: Handover, builds: Mapping[str, Freshness], *, has_changes: bool, is_dry: bool) -> str:
    """The last line of an install. `builds` are those that it has not built again."""
    if has_changes:
        return DRY_RUN if is_dry else f"{name} is installed."
    advice = f"To build it, run `skep {'build' if handover.options else 'deploy'}`."
    if outdated := [build for build, freshness in builds.items() if freshness.is_outdated]:
        return f"No changes: the changed source of {', '.join(outdated)} is not built. {advice}"
    if unknown := [build for build, freshness in builds.items() if freshness is Freshness.UNKNOWN]:
        return f"No changes: skep cannot tell whether the source of {', '.join(unknown)} has changed. {advice}"
    subject = f"the machines and settings of {name} are" if handover.has_stacks else f"{name} is"
    return f"No changes: {subject} up to date."


def _read(
    folder: Folder, allowed: Consent, *, builds: bool, checks_commits: bool
) -> tuple[FolderSettings, RecordExchange]:
    """Read the settings and the stacks, and check the hosts. Raises InvalidError with the faults of all files.

    Only a first install makes the server's checks too. Later, a refused stack must hold back no repair or rebuild.
    """
    secrets = Secrets.unlock(folder)
    faults: list[Fault] = []
    settings = None
    with _collecting(faults):
        folder.hosts()
    with _collecting(faults):
        folder.installed_hosts()
    with _collecting(faults):
        settings = read_settings(folder, secrets)
    read = stack_reader(folder, secrets, settings.repositories if settings else None)
    if allowed.rehearse:
        settings = settings and settings.for_rehearsal()
        read = for_rehearsal(read)
    purpose = Purpose.BUILD if builds else Purpose.INSTALL
    exchange = RecordExchange(secrets, read, purpose, checks_commits=builds and checks_commits)
    with _collecting(faults):
        stacks = exchange.stacks()
        if not (folder.marker.swarm_id or allowed.restore):
            faults += first_install_faults(stacks, adopt=allowed.adopt)
    if faults or settings is None:
        raise InvalidError(faults)
    return settings, exchange


@contextmanager
def _collecting(faults: list[Fault]) -> Iterator[None]:
    try:
        yield
    except InvalidError as error:
        faults += error.faults

"""The calls of an install to the servers' API."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING

from skep import __version__
from skep.cli.connection.client import Client, is_outage
from skep.cli.connection.polling import poll
from skep.cli.install.builds import announce_or_warn, builds_of, loadable_builds
from skep.cli.install.defaults import DefaultsSwitch, installed_defaults
from skep.cli.install.deliveries import deliver_stacks
from skep.cli.install.encryption import await_encryption, unfinished_encryption
from skep.cli.install.logins import ServerLogins
from skep.cli.install.machines import Machines
from skep.cli.install.records import RecordExchange
from skep.cli.install.report import probed_domain_lines
from skep.cli.install.repositories import deliver_repositories, plan_repositories
from skep.cli.install.servers import (
    SERVERS_PATH,
    announce_install,
    expect_servers,
    is_recorded,
    pause_site,
    store_revocations,
)
from skep.cli.install.source import Handover
from skep.cli.install.stacks.options import Pull, StackOptions
from skep.cli.install.stacks.plan import SAMPLES_HEADING, StacksPlan, plan_stacks
from skep.cli.responses import ExpectedServers
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain, say
from skep.installation.ignored import files_of
from skep.installation.server_settings import FolderSettings
from skep.installation.surroundings import LackingBuildsError, Preview
from skep.model.builds.build_record import Records
from skep.model.installation.installation import HostState
from skep.planner.stacks.delivery import held_back
from skep.specs.compose.folder import FolderStack
from skep.specs.endpoints import SshTarget

if TYPE_CHECKING:  # only a rebuild waits for its imports
    from skep.cli.install.rebuild import Rebuilder

_UNPLANNED_GROUPS = "apply machines.yaml"


@dataclass
class ApiLeader:
    """Implements `Leader` with requests to the servers, over SSH. The logins last until `close`.

    Without an `exchange`, the stacks keep the builds that they were read with.
    `blocked` has the keys of the stacks that the plan has shown as blocked.
    `cost` is that of the plan, for the question.
    `starts_paused`: the site is paused before its Swarm forms, although this install is no rebuild.
    `_told` has the lines of the stacks' plan, which a deploy does not print again.
    """

    machines: Machines
    settings: FolderSettings
    stacks: Sequence[FolderStack]
    build: str
    options: StackOptions
    handover: Handover = field(default_factory=Handover, kw_only=True)
    switch: DefaultsSwitch = field(default_factory=DefaultsSwitch, kw_only=True)
    exchange: RecordExchange | None = field(default=None, kw_only=True)
    logins: ServerLogins = field(default_factory=ServerLogins)
    blocked: Sequence[str] = field(default=(), init=False)
    cost: str = field(default="", init=False)
    starts_paused: bool = field(default=False, init=False)
    _told: Sequence[str] = ()
    _unchecked: Collection[str] = ()
    """The hosts of an adopted store that had no server to tell its names before the plan."""
    rebuilder: "Rebuilder | None" = None
    _rebuild_plan: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Empty unless this install is a rebuild."""
    _previewed_by: Client | None = None
    _new_stacks: frozenset[str] = frozenset()
    _delivered_by: Client | None = None

    def close(self) -> None:
        self.logins.close()

    def begin_login(self, server: SshTarget) -> None:
        self.logins.begin(server)

    def _client(self, servers: Sequence[SshTarget]) -> Client:
        client = self.logins.client(servers)
        client.warns_of_version = False  # the plan names the upgrade
        return client

    def take_stacks(self, stacks: Sequence[FolderStack]) -> None:
        """Deploy these stacks, which differ from the planned ones only in the tags of their builds."""
        self.stacks = stacks
        if self.rebuilder:
            self.rebuilder.stacks = stacks

    def can_load(self, build: str) -> bool:
        """Whether the leader that has given the preview can load the build from a repository."""
        return self._previewed_by is not None and build in loadable_builds(self._previewed_by, self.settings.name)

    def expect_rebuild(self, hosts: Sequence[HostState]) -> None:
        assert self.rebuilder
        self._rebuild_plan = self.rebuilder.preview(hosts)

    def expect_pause(self) -> None:
        self.starts_paused = True

    def has_this_version(self, servers: Sequence[SshTarget]) -> bool:
        client = self._client(servers)
        next(poll(client, lambda: client.get(SERVERS_PATH), say))
        return client.server_version == __version__

    def preview_machines(
        self,
        servers: Sequence[SshTarget],
        skipped: Collection[str],
        known: Collection[str],
        *,
        had_source: bool = False,
    ) -> Preview:
        client = self._client(servers) if servers else None
        self.handover.require_pull(client, had_source=had_source)
        groups = self._plan_groups(client, skipped, known, is_final=False)
        self.switch.is_due(installed_defaults(client) if client else None)  # refuses dropped defaults
        return Preview({"Groups": groups}, machines_differ=bool(groups), files=files_of(self.stacks))

    def _plan_groups(
        self, client: Client | None, skipped: Collection[str], known: Collection[str], *, is_final: bool
    ) -> list[str]:
        """The lines for the groups that would change."""
        self._unchecked = known if self.options.adopt and not client else ()
        if client is None:
            return [_UNPLANNED_GROUPS]
        if self.options.adopt:
            self.machines.await_names(client, known)
        try:
            if not self.options.adopt:
                self.machines.check_names(client, known)
            return self.machines.plan(client, skipped, self.options.losses)
        except CommandError as error:
            if is_final and not is_outage(error):
                raise
            return [_UNPLANNED_GROUPS]

    def record_servers(self, servers: Sequence[SshTarget], digests: Mapping[str, str]) -> None:
        client = self._client(servers)
        setup = next(poll(client, lambda: client.get(SERVERS_PATH, returns=ExpectedServers), say))["setup"]
        expect_servers(client, self.build, digests, setup, "", firewall=self.settings.firewall.is_on)

    def preview(
        self,
        servers: Sequence[SshTarget],
        skipped: Collection[str],
        known: Collection[str],
        *,
        is_final: bool,
        is_new: bool = False,
        had_source: bool = False,
    ) -> Preview:
        client = self._client(servers) if servers else None
        self._previewed_by = client
        self.handover.require_pull(client, had_source=had_source)
        groups = self._plan_groups(client, skipped, known, is_final=is_final)
        if self.exchange and not (is_new or self._rebuild_plan):
            self.exchange.fetch_if_possible(client)
            self.take_stacks(self.exchange.stacks())
        repositories = plan_repositories(client, self.settings, may_create=not self.rebuilder)
        source = self.handover.plan(client, self.stacks)
        installed = installed_defaults(client) if client else None
        switches = self.switch.is_due(installed)
        self.options = replace(self.options, deploys_first=is_final and not (groups or repositories or switches))
        stacks = self._plan_stacks(client, is_new=is_new, switches=switches)
        self._told = stacks.lines
        self.cost = stacks.cost
        self.options = replace(self.options, refused=stacks.refusals)
        self.blocked = stacks.blocked
        self._new_stacks |= stacks.new
        sections = {
            "Groups": self.machines.plan_new_swarm() if is_new and not client else groups,
            "Repositories": repositories,
            "Defaults": self.switch.plan(stacks, has_source=self.handover.has_stacks) if switches else [],
            "Stacks": stacks.lines,
            "Source": source.lines,
        }
        unfinished = self._unfinished(client) if client and is_final and not groups else []
        preview = Preview(
            {**sections, "Unfinished": unfinished, **self._rebuild_plan, SAMPLES_HEADING: stacks.samples},
            machines_differ=bool(groups),
            content_differs=bool(repositories) or stacks.has_work or source.has_work or switches,
            is_settled=stacks.is_settled and source.is_settled and installed is not None and not unfinished,
            deploys_stacks=not self.handover.has_stacks,
            stacks=stacks.due,
            files=files_of(self.stacks),
        )
        return self.exchange.completed(preview) if self.exchange else preview

    def _plan_stacks(self, client: Client | None, *, is_new: bool, switches: bool) -> StacksPlan:
        """Plan the install's deploys. If it `switches` the defaults, also plan those that it leaves to the source."""
        if self.handover.has_stacks and not (self._pulls or switches):
            return StacksPlan([], has_work=False)
        # The server's plan of a deploy would call a rebuild's volumes new, and name due times that are paused.
        asked = None if self._rebuild_plan else client
        options = self.options if switches else self._deploy_options()
        options = replace(options, login_for=self.settings.login_for, is_rebuild=bool(self._rebuild_plan))
        return plan_stacks(asked, self.stacks, options, is_new=is_new or bool(self._rebuild_plan))

    @property
    def _pulls(self) -> bool:
        return self.options.pull is not Pull.NO

    def _deploy_options(self) -> StackOptions:
        """The options of the install's own deploys. Beside a source, it only pulls."""
        return replace(self.options, pull=Pull.ONLY) if self._pulls and self.handover.has_stacks else self.options

    def _unfinished(self, client: Client) -> list[str]:
        """The plan's lines for work that an install would do without any step on a host."""
        try:
            record = [] if is_recorded(client, self.build) else ["record the servers of an interrupted install"]
            networks = unfinished_encryption(client) if self.settings.encrypt else []
            return [*record, *self.machines.late(client), *networks]
        except CommandError as error:
            return [f"The state of the servers and groups could not be read: {plain(str(error))}"]

    def announce(self, servers: Sequence[SshTarget]) -> None:
        announce_install(self._client(servers))

    def apply_machines(self, servers: Sequence[SshTarget], skipped: Collection[str], staying: Collection[str]) -> None:
        if self._unchecked:
            self.machines.await_names(self._client(servers), self._unchecked)
        self.handover.pause_if_new(self._client(servers))
        if self.rebuilder and self._rebuild_plan:
            self.rebuilder.pause(self._client(servers))
        elif self.starts_paused:
            self.starts_paused = pause_site(self._client(servers), is_rebuild=False)
        self.machines.apply(self._client(servers), skipped, staying, self.options.losses)

    def deliver(
        self,
        servers: Sequence[SshTarget],
        skipped: Collection[str],
        digests: Mapping[str, str],
        require_lock: Callable[[], None],
    ) -> None:
        client = self._client(servers)
        self._delivered_by = client
        if self.rebuilder and not self._rebuild_plan:
            return  # --restore changes no running site

        def expect(setup: Mapping[str, str]) -> None:
            require_lock()
            expect_servers(
                client, self.build, digests, setup, self.switch.defaults.name, firewall=self.settings.firewall.is_on
            )

        require_lock()
        failures: list[str] = []
        self.handover.pause_if_new(client)
        self.handover.hold(client, expect)
        unstored = store_revocations(client, self.settings.revoked)
        if self.settings.encrypt is not None:
            await_encryption(client)
            require_lock()
        if self.exchange and not self.rebuilder:
            self._exchange_records(client, self.exchange)
        folder = self.exchange.secrets.folder.path if self.exchange else None
        announce_or_warn(client, self.settings.name, builds_of(self.stacks), folder)
        if self.handover.has_stacks:
            unopened = deliver_repositories(client, self.settings, may_create=not self.rebuilder)
            failures += dict.fromkeys(unopened.values())
            if self._pulls:
                failures += self._deploy(client, (), require_lock)
        elif self.rebuilder:
            self.rebuild(client, require_lock)
        else:
            failures += self._deliver_content(client, require_lock)
        try:
            self.handover.finish(client, expect, self.stacks, is_delivered=not failures)
        except CommandError as error:
            failures.append(str(error))
        failures += [*unstored, *self.machines.unready(client, skipped)]
        if failures:
            raise CommandError("\n".join(failures))
        if self.exchange and not self.rebuilder:
            self.exchange.finish(client)

    def rebuild(self, client: Client, require_lock: Callable[[], None]) -> None:
        """Bring the stacks back. The records are also sent first, for the stacks that return although others fail."""
        assert self.rebuilder
        if self.exchange:
            self.exchange.send(client)
            self.rebuilder.take_builds = partial(self._take_builds, self.exchange)
        self.rebuilder.deliver(client, require_lock, self._told, self.options)
        if self.exchange:
            self.exchange.send_projects(client, self.rebuilder.with_other_builds)
            self.exchange.send(client)

    def _take_builds(self, exchange: RecordExchange, records: Records) -> None:
        exchange.take_for_rebuild(records)
        self.take_stacks(exchange.stacks())

    def _exchange_records(self, client: Client, exchange: RecordExchange) -> None:
        """Choose the builds again, since the plan may have had no server, and send them. Raises LackingBuildsError."""
        exchange.fetch(client)
        self.take_stacks(exchange.stacks())
        if unbuilt := [build.image for build in builds_of(self.stacks) if build.record is None]:
            raise LackingBuildsError(unbuilt)
        exchange.send(client)

    def domain_lines(self) -> list[str]:
        """The domains, and whether each answers now. Empty if the install has not got as far as the stacks."""
        return probed_domain_lines(self._delivered_by, new=self._new_stacks) if self._delivered_by else []

    def _deliver_content(self, client: Client, require_lock: Callable[[], None]) -> list[str]:
        """Deliver the repositories and the stacks, and return the failures.

        A stack may serve a repository. So a repository that did not open is tried again after the first deploys, before
        the stacks that use it.
        """
        names = {stack.spec.name for stack in self.stacks}
        unopened = deliver_repositories(client, self.settings)
        held = self._held_back(unopened)
        failures = self._deploy(client, held, require_lock)
        tried = names - held
        if unopened and tried:
            require_lock()
            unopened = deliver_repositories(client, self.settings)
            if freed := held - self._held_back(unopened):
                held -= freed
                failures += self._deploy(client, tried | held, require_lock)
        failures += dict.fromkeys(unopened.values())
        if held:
            failures.append(
                "Not deployed, because skep cannot see whether the repository has backups for a new volume: "
                f"{', '.join(sorted(held))}. Running services stay as they are. To deploy a stack anyway, use "
                "`skep stack deploy`."
            )
        return failures

    def _held_back(self, unopened: Collection[str]) -> set[str]:
        """The stacks that must not be deployed while these repositories do not open."""
        repositories = self.settings.repositories
        networks = {name: repositories[name].network for name in repositories if name in unopened}
        return held_back([stack.as_admitted for stack in self.stacks], networks)

    def _deploy(self, client: Client, skipped: Collection[str], require_lock: Callable[[], None]) -> list[str]:
        """Deploy the stacks that are not `skipped`, and return the failures."""
        options = replace(self._deploy_options(), skipped=skipped, spent_losses=self.machines.spent_losses)
        if self.exchange:
            require_lock = self.exchange.excluding_deployers(client, require_lock, self.stacks)
        try:
            deliver_stacks(client, self.stacks, options, told=self._told, require_lock=require_lock)
        except CommandError as error:
            return [str(error)]
        return []

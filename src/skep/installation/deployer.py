"""Runs `skep deploy`: an install's lock, serial, builds and stacks, without its steps on the hosts."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from skep.installation.folder import Folder
from skep.installation.lock_wait import visit_in_turn
from skep.installation.serial import record_change, record_unless_published, require_lock, stamp_hosts
from skep.installation.surroundings import Builder, Connect, Console, Preview
from skep.installation.visit import HostVisit
from skep.model.errors import RefusedError
from skep.planner.installation.deploy import deploy_refusals, deploy_warnings, serial_refusal, serving
from skep.planner.installation.survey import Consent, InstallationSurvey, Wanted
from skep.specs.endpoints import SshTarget


class Release(Protocol):
    """The leader's side of a deploy. Calls block."""

    def begin_login(self, server: SshTarget) -> None:
        """Start the login to a server, which the later calls then prefer. Neither waits nor raises."""

    def preview(self, servers: Sequence[SshTarget]) -> Preview:
        """Compare the stacks with the store. Raises a SkepError if the servers need an install first."""

    def deliver(self, require_lock: Callable[[], None]) -> None:
        """Deploy the due stacks. Raises a SkepError unless the folder's version of all was seen running."""


@dataclass(frozen=True, slots=True)
class Deployer:
    """One run of `skep deploy`. `holder` names it in the lock, which a dry run does not take.

    With `records_on_servers`, the serial guards only the folder's files, so the preview decides whether it counts.
    """

    folder: Folder
    wanted: Wanted
    connect: Connect
    release: Release
    builder: Builder
    console: Console
    holder: str
    records_on_servers: bool = False

    async def run(self, consent: Consent, *, is_dry: bool = False) -> bool:
        """Build and deploy, and return whether there was work to do. Raises as `Release.deliver` does."""

        def begin_login(address: str) -> None:
            if address == self.wanted.managers[0]:
                self.release.begin_login(visit.targets[address])

        visit = HostVisit(
            self.folder, self.connect, self.holder, locks=not is_dry, on_locked=begin_login, is_brief=True
        )
        async with visit:
            survey = await self._survey(visit, consent)
            preview = self.release.preview([visit.targets[host.address] for host in serving(survey)])
            if not preview.is_code_only:
                _refuse(serial_refusal(survey))
            usable = [host for host in visit.own if host.has_engine]
            builds = await self.builder.plan(usable, visit.hosts, needs_all=False)
            self.console.show({"Builds": builds.lines, **preview.sections}, list(deploy_warnings(survey)))
            has_work = preview.content_differs or bool(builds.builder)
            if is_dry:
                return has_work
            if has_work:
                self.console.confirm()
            preview.write_records()
            has_built = bool(builds.builder) and await self.builder.build(visit.hosts[builds.builder])
            has_changes = has_built or preview.content_differs
            if has_changes and not preview.is_code_only:  # a needless stamp would outdate all other copies
                await self._stamp(visit, preview)
            self.release.deliver(lambda: require_lock(visit.hosts[host.address] for host in visit.own))
        return has_changes

    async def _survey(self, visit: HostVisit, consent: Consent) -> InstallationSurvey:
        """Wait for the locks, and read the stamps. Raises RefusedError if this folder must not deploy."""
        await visit_in_turn(visit, self.console.note)
        self.folder.require_unmoved()
        states = tuple(visit.states[address] for address in visit.targets if address in visit.states)
        survey = InstallationSurvey(self.wanted, consent, states, visit.silent, visit.ancestry)
        _refuse(deploy_refusals(survey, checks_serial=not self.records_on_servers))
        return survey

    async def _stamp(self, visit: HostVisit, preview: Preview) -> None:
        """Raise the serial. A host that no install has set up stays untouched."""
        version = self.wanted.stamp.version
        if self.records_on_servers:
            stamp = record_unless_published(self.folder, visit.own, version, preview)
        else:
            stamp = record_change(self.folder, self.folder.marker, visit.own, version, preview)
        await stamp_hosts(self.folder, (visit.hosts[host.address] for host in visit.own), stamp)


def _refuse(reasons: Sequence[str]) -> None:
    if reasons:
        raise RefusedError("\n".join([*reasons, "Nothing was changed."]))

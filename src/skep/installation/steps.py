"""Carries out the steps of a plan. The first step that fails ends the install."""

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from skep.installation.firewall import FirewallSteps
from skep.installation.folder import Folder
from skep.installation.hosts.host import Host, on_each_host
from skep.installation.marker import Marker
from skep.installation.serial import record_change, require_lock, stamp_hosts
from skep.installation.server_settings import FolderSettings
from skep.installation.surroundings import Preview, Surroundings
from skep.model.errors import RejectedError, SkepError
from skep.model.hosts.host_platform import Platform
from skep.model.installation.installation import StoreKind, keys_of, logins_of
from skep.planner.installation.refusals import about
from skep.planner.installation.stamps import last_stamp
from skep.planner.installation.steps import STARTS, Act, InstallPlan, InstallStep, answering, key_owners
from skep.planner.installation.survey import InstallationSurvey, addresses, platform_of
from skep.specs.endpoints import SshTarget, ssh_endpoint

POLL_S = 2.0

PLACEMENT_POLLS = 45
"""How often to check that the hosts have their roles: for 90 s.

The leader takes a rebuilt host for healthy until the Swarm misses its node.
"""


def logins_to_record(marker: Marker, survey: InstallationSurvey, targets: Mapping[str, SshTarget]) -> dict[str, str]:
    """The logins that the marker must keep in its `hosts`, by address.

    A host that has never answered has nothing of skep's, and is left out.
    """
    touched = {*addresses(survey.hosts), *(survey.silent.keys() & marker.hosts.keys())}
    return {address: ssh_endpoint(target) for address, target in targets.items() if address in touched}


@dataclass
class StepRunner:
    """Runs the steps of one install in order, with a method for each kind of `Act`.

    `hosts` are locked. `targets` are this computer's logins to them. `archives` are the packed programs.
    """

    folder: Folder
    settings: FolderSettings
    outside: Surroundings
    survey: InstallationSurvey
    plan: InstallPlan
    hosts: Mapping[str, Host]
    targets: Mapping[str, SshTarget]
    archives: Mapping[Platform, Path]
    preview: Preview

    def __post_init__(self) -> None:
        self._states = {state.address: state for state in self.survey.hosts}
        self._known = (*self._states, *self.survey.silent)
        self._last_stamp = last_stamp(self.survey.wanted.stamp, self.survey.hosts)
        self._report = self.outside.console.progress
        self._note = self.outside.console.note

    async def run(self) -> None:
        firewall = FirewallSteps(self.survey, self.hosts, self.outside.console)
        as_a_whole = {
            Act.OPEN_PORTS: firewall.open_ports,
            Act.ADMIT: firewall.admit,
            Act.TIGHTEN: firewall.tighten,
            Act.STAMP: self._stamp,
            Act.GRANT: self._grant,
            Act.JOIN: self._place,
            Act.RETIRE: self._retire,
            Act.LEAVE: self._place,
            Act.RELEASE: self._release,
        }
        for_each_host = {
            Act.RESET: self._reset,
            Act.UPLOAD: self._upload,
            Act.INSTALL_GIT: self._install_git,
            Act.KEEP_LOGS: self._keep_logs,
            Act.REMOVE_LOGS: self._remove_logs,
            Act.ADD_HOOK: self._add_hook,
            Act.REMOVE_SOURCE: self._remove_source,
            Act.CHECK: self._check,
            Act.TRY_BACKUP: self._try_backup,
            Act.BACK_UP: self._back_up,
            Act.TRY_LOGINS: self._try_logins,
            Act.REVIVE: self._revive,
            Act.REPAIR: self._switch,
            Act.UPDATE: self._switch,
            Act.START: self._switch,
            Act.MOVE: self._move,
            Act.VERIFY: self._verify,
        }
        disruptions = (*STARTS, Act.RETIRE, Act.OPEN_PORTS)
        first_disruption = next((step for step in self.plan.steps if step.act in disruptions), None)
        for step in self.plan.steps:
            if step is first_disruption and (servers := answering(self.survey)):
                self.outside.leader.announce([self.targets[address] for address in servers])
            if step.act in as_a_whole:
                await as_a_whole[step.act](step)
            else:
                await on_each_host(step.hosts, partial(for_each_host[step.act], step))
        self.outside.console.end_progress([address for address in self._states if address not in self.survey.skipped])

    def require_lock(self) -> None:
        """Raise RefusedError if this install has lost the locks of all listed hosts."""
        require_lock(self.hosts[address] for address in addresses(self.survey.listed))

    async def _examine(self, address: str) -> None:
        self._states[address] = await self.hosts[address].examine()

    # --- The records

    async def _stamp(self, step: InstallStep) -> None:
        """Raise the serial, and record it in the folder's marker and then on the hosts.

        The folder comes first. After a kill it is ahead of the hosts, and knows each host that may have changed.

        The folder forgets its Swarm last. Until the hosts know of a rebuild, only that record keeps a plain install
        away.
        """
        marker = self.folder.marker
        survey = self.survey
        marker = replace(marker, controller=survey.controller, hosts=logins_to_record(marker, survey, self.targets))
        stamp = record_change(self.folder, marker, survey.hosts, survey.wanted.stamp.version, self.preview)
        commit = "" if self._may_write_folder_later() else stamp.commit
        stamp = replace(stamp, is_rebuilding=survey.rebuilds, is_rehearsal=survey.consent.rehearse)
        self._last_stamp = replace(stamp, commit=commit, starts_paused=survey.starts_paused)
        await stamp_hosts(self.folder, (self.hosts[address] for address in step.hosts), self._last_stamp)
        if survey.founds and marker.swarm_id:
            self.folder.save_marker(replace(self.folder.marker, swarm_id=""))

    def _may_write_folder_later(self) -> bool:
        """Whether the folder may get more than its commit has: a Swarm, fewer hosts, a certificate or a late build."""
        survey = self.survey
        marker = self.folder.marker
        records_swarm = survey.founds or survey.rebuilds or not marker.swarm_id
        forgets_hosts = not marker.hosts.keys() <= set(survey.wanted.listed)
        may_build_late = not all(host.has_engine for host in survey.listed)
        return records_swarm or forgets_hosts or may_build_late or bool(self.settings.new_certificate)

    async def end_rebuild(self) -> None:
        """Stamp the hosts as no longer rebuilding, which lets plain installs in again."""
        stamp = replace(self._last_stamp, is_rebuilding=False)
        await stamp_hosts(self.folder, (self.hosts[host.address] for host in self.survey.listed), stamp)

    async def _record_swarm(self) -> None:
        """Save the Swarm's ID in the marker, unless that has one."""
        if not self.folder.marker.swarm_id:
            await on_each_host(addresses(self.survey.managers), self._examine)
            found = max(state.swarm.id for state in self._states.values())
            self.folder.save_marker(replace(self.folder.marker, swarm_id=found))

    # --- Keys

    async def _grant(self, _: InstallStep) -> None:
        """Make the managers' missing SSH keys, and have all hosts accept them."""

        async def make_key(address: str) -> None:
            self._report(address, "making its SSH key")
            self._states[address] = replace(self._states[address], key=await self.hosts[address].make_key())

        owners = key_owners(self.survey)
        keyless = (state for state in self._states.values() if state.address in owners and not state.key)
        await on_each_host(addresses(keyless), make_key)
        await self._set_access(owners, self._known)

    async def _set_access(self, managers: Collection[str], reached: Collection[str]) -> None:
        """Let only these managers log in, and only to these hosts."""
        keys = keys_of(managers, self._states.values())
        logins = logins_of(reached, self._states.values())

        async def update(address: str) -> None:
            state = self._states[address]
            if state.authorized != keys:
                self._report(address, "updating the managers' keys")
                await self.hosts[address].authorize(keys)
            if address in managers and state.logins != logins:
                await self.hosts[address].set_logins(logins)
                state = replace(state, logins=logins)
            self._states[address] = replace(state, authorized=keys)

        await on_each_host([address for address in self._states if address in reached], update)

    async def _try_logins(self, _: InstallStep, address: str) -> None:
        if errors := await self.hosts[address].try_logins(addresses(self.survey.listed)):
            lines = [await self._login_fault(address, other, error) for other, error in errors.items()]
            raise RejectedError("\n".join(lines))

    async def _login_fault(self, manager: str, other: str, error: str) -> str:
        """The error of a manager's login, with the settings of the other host's sshd that may have caused it."""
        fault = f"{manager} cannot log in to {about(other, error)}"
        try:
            rules = await self.hosts[other].login_rules(manager)
        except SkepError:
            return fault
        if not rules:
            return fault
        user = self._states[other].login.user
        return (
            f"{fault.removesuffix('.')}. Its sshd has `{'`, `'.join(rules)}`. Check that /etc/ssh/sshd_config there "
            f"admits {user} from each manager's address, with a key alone"
        )

    # --- Servers

    async def _upload(self, _: InstallStep, address: str) -> None:
        state = self._states[address]
        if not state.has_python:
            self._report(address, "installing Python")
        await self.hosts[address].install_python()  # also completes a python3-minimal, which a failed apt may leave
        self._report(address, "uploading skep")
        await self.hosts[address].upload(self.survey.wanted.build, self.archives[platform_of(state)])

    async def _install_git(self, _: InstallStep, address: str) -> None:
        self._report(address, "installing git")
        await self.hosts[address].install_git()

    async def _remove_source(self, _: InstallStep, address: str) -> None:
        self._report(address, "removing the installation's key")
        await self.hosts[address].remove_source()

    async def _check(self, step: InstallStep, address: str) -> None:
        """Write the new settings beside the running ones, and have the new program check them."""
        self._report(address, "checking the program and its settings")
        is_shared = step.store is StoreKind.SWARM
        files = self.settings.server_files(address, is_shared=is_shared, controller=self.survey.controller).files
        await self.hosts[address].prepare(self.survey.setup(address, step.store), files)

    async def _back_up(self, _: InstallStep, address: str) -> None:
        path = await self.hosts[address].back_up()
        self._note(address, f"saved skep's state in {path}")

    async def _try_backup(self, step: InstallStep, address: str) -> None:
        try:
            await self._back_up(step, address)
        except RejectedError as error:
            self._note(address, f"repairing without a backup: {error}")

    async def _revive(self, step: InstallStep, address: str) -> None:
        """Start the server with its new setup, without waiting for it."""
        self._report(address, "starting the server")
        await self.hosts[address].switch(self.survey.setup(address, step.store))

    async def _switch(self, step: InstallStep, address: str) -> None:
        """Start the server with its new setup and wait for it. If it does not come up, go back to the last one."""
        try:
            await self._revive(step, address)
            await self._wait(address)
        except RejectedError as error:
            outcome = await self._go_back(address)
            raise RejectedError(f"{error}\n{outcome}") from error

    async def _wait(self, address: str) -> None:
        await self.hosts[address].wait_until_up()
        self._report(address, "the server is up")

    async def _go_back(self, address: str) -> str:
        """Return to the previous program and settings, and describe the outcome for the user."""
        try:
            if not await self.hosts[address].go_back():
                return f"Fix the cause on {address}, and run `skep install` again."
            self._report(address, "rolling back to the previous program and settings")
            await self._wait(address)
        except SkepError as error:
            return f"The previous program and settings did not come up either: {error}"
        return f"{address} is back on its previous program and settings. The remaining servers were not touched."

    async def _move(self, step: InstallStep, address: str) -> None:
        self._report(address, "sharing skep's state with the other managers")
        await self.hosts[address].move_store(self.survey.setup(address, step.store))
        await self._wait(address)

    async def _verify(self, _: InstallStep, address: str) -> None:
        await self.hosts[address].wait_until_up()

    async def _reset(self, _: InstallStep, address: str) -> None:
        """Remove a server that has no Swarm. Its state is renamed, not deleted."""
        self._report(address, "removing the server, which has no Swarm")
        if folder := await self.hosts[address].set_state_aside():
            self._note(address, f"its state and backups are now in {folder}")
        await self.hosts[address].remove_server()
        await self._examine(address)

    # --- Logs, and the shutdown hook

    async def _keep_logs(self, _: InstallStep, address: str) -> None:
        """Start a host's keeper. A failure must not stop a release or a rebuild, and the next install tries again."""
        self._report(address, "starting to keep logs")
        try:
            await self.hosts[address].install_python()
            await self.hosts[address].keep_logs(self.survey.wanted.log_days)
        except RejectedError as error:
            self._note(address, f"warning: it keeps no logs. Fix this, and run `skep install` again: {error}")

    async def _remove_logs(self, _: InstallStep, address: str) -> None:
        self._report(address, "removing the kept logs")
        await self.hosts[address].remove_kept_logs()

    async def _add_hook(self, _: InstallStep, address: str) -> None:
        """Add a host's shutdown hook. As with the logs, a failure is only a warning."""
        self._report(address, "adding the shutdown hook")
        try:
            await self.hosts[address].add_shutdown_hook()
        except RejectedError as error:
            loss = "a reboot deletes its data outside volumes"
            self._note(address, f"warning: {loss}. Fix this, and run `skep install` again: {error}")

    # --- The Swarm's members

    async def _place(self, step: InstallStep) -> None:
        """Have the leader apply the groups, and see the result on the hosts themselves."""
        survey = self.survey
        staying = self.plan.staying if step.act is Act.JOIN else ()
        servers = [self.targets[address] for address in step.hosts]
        waiting = [address for address in addresses(survey.misplaced) if address not in staying]
        waiting = [address for address in waiting if address in survey.wanted.listed]
        for _ in range(PLACEMENT_POLLS):
            self.require_lock()
            try:
                self.outside.leader.apply_machines(servers, survey.skipped, staying)
            except SkepError:
                with suppress(SkepError):
                    await self._record_swarm()
                raise
            await self._record_swarm()
            await on_each_host(waiting, self._examine)
            waiting = [address for address in waiting if not self._is_placed(address)]
            if not waiting:
                return
            self._report("", f"waiting for the leader to place {', '.join(waiting)}")
            await asyncio.sleep(POLL_S)
        raise RejectedError(f"the Swarm has not given {', '.join(waiting)} the listed role. See `skep status`")

    def _is_placed(self, address: str) -> bool:
        """Whether the host is in the installation's Swarm, with its listed role."""
        swarm = self._states[address].swarm
        return swarm.membership is self.survey.role_of(address) and swarm.id == self.folder.marker.swarm_id

    async def _retire(self, step: InstallStep) -> None:
        """Remove the servers of former managers, revoke their keys, and check that the others are up.

        A server goes while its host is still a manager, so that it can hand over the lead.
        """
        for address in step.hosts:
            self._report(address, "removing the server, with its key and secrets")
            await self.hosts[address].remove_server()
        await self._set_access(self.survey.wanted.managers, self._known)
        await on_each_host(addresses(self.survey.managers), partial(self._verify, step))

    async def _release(self, step: InstallStep) -> None:
        """Remove skep from the hosts that machines.yaml has dropped, and forget them."""

        async def release(address: str) -> None:
            await self._examine(address)
            if self._states[address].swarm.id:
                self._note(address, "warning: it still is in a Swarm. To end that, run `docker swarm leave` on it")
            self._report(address, "removing the managers' keys")
            await self.hosts[address].remove()

        wanted = self.survey.wanted
        marker = self.folder.marker
        await on_each_host(step.hosts, release)
        await self._set_access(wanted.managers, wanted.listed)
        kept = {address: login for address, login in marker.hosts.items() if address in wanted.listed}
        self.folder.save_marker(replace(marker, hosts=kept))

"""Reaches the engines of a Swarm's machines by their addresses, if their instance plugin knows no endpoints.

A cluster with `node_endpoint` uses that template. In any other, machines get skep's key (`machine_login.py`), and skep
logs in over SSH.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from skep.controller.clusters.machine_identity import REQUEST_TAG
from skep.controller.clusters.topology import Place
from skep.controller.groups import machine_login
from skep.model.errors import NotFoundError, RejectedError, SkepError, UnavailableError
from skep.model.machine import ADDRESS_TAG, LOGIN_TAG, InstanceDescription, InstanceSpec
from skep.model.spec import GroupSpec
from skep.model.state import HEALTH, Health, Life, Member, Observed, Role
from skep.model.swarm.nodes import MachineNode
from skep.ports import (
    Clock,
    Engines,
    InstancePlugin,
    LendsHosts,
    MachineLogins,
    Plugins,
    Reachable,
    ReportsAddresses,
    RunsNoMachines,
    can,
)
from skep.specs.endpoints import SshTarget, is_address, is_host, node_endpoint, ssh_endpoint

LOOK_S = 3.0
"""How long an observation waits for machines that have not joined. A login goes on afterwards."""

FINDING_S = 10.0
"""How long the findings about such a machine are kept."""


@dataclass(frozen=True, slots=True)
class _Finding:
    """A look at a machine. `error`: why its engine is unreachable. `is_outside`: the engine is in no Swarm."""

    error: str = ""
    is_outside: bool = False
    output: str = ""


_NOT_YET = _Finding("it has not responded yet")


@dataclass(slots=True)
class _Memory:
    """A group's machines and their nodes at the last observation, and the findings with their times."""

    listed: Mapping[str, InstanceDescription] = field(default_factory=dict)
    nodes: Mapping[str, MachineNode] = field(default_factory=dict)
    findings: dict[str, tuple[float, _Finding]] = field(default_factory=dict)


class MachineReach:
    """Finds the endpoints of machines, and the reasons why machines have not joined.

    `templates` are the `node_endpoint` of each cluster.
    """

    def __init__(
        self, plugins: Plugins, engines: Engines, logins: MachineLogins, templates: Mapping[str, str], clock: Clock
    ) -> None:
        self._plugins = plugins
        self._engines = engines
        self._logins = logins
        self._clock = clock
        self._templates = templates
        self._memories: dict[str, _Memory] = {}

    def covers(self, instance: InstancePlugin, place: Place) -> bool:
        """Whether the group's machines are nodes of one of skep's clusters, and are reached by address."""
        has_endpoints = can(instance, Reachable) or can(instance, LendsHosts)
        return place.role is not None and bool(place.cluster) and not has_endpoints

    async def why_no_way(self, spec: GroupSpec, place: Place) -> str:
        """Return why skep could not reach the managers that this spec creates, or ""."""
        try:
            instance = self._plugins.instance(spec.instance.plugin)
            if place.role is not Role.MANAGER or not self.covers(instance, place):
                return ""
            fault = await self._fault(spec, instance, self._templates.get(place.cluster, ""))
        except (NotFoundError, UnavailableError):
            return ""  # without its plugin, the group creates nothing anyway
        return f"skep would have no way to reach the managers of group {spec.id}: {fault}" if fault else ""

    async def _fault(self, spec: GroupSpec, instance: InstancePlugin, template: str) -> str:
        plugin = spec.instance.plugin
        names = [id for id in spec.allocation.logical_ids if not is_address(id)]
        if not template and can(instance, RunsNoMachines):
            return f"{plugin} runs no machines. Use another instance plugin"
        if not template and (fault := self._logins.fault()):
            return f"{fault}, or set node_endpoint for the cluster"
        needs_address = not template or "{address}" in template
        if names and needs_address and not (can(instance, ReportsAddresses) and await instance.reports_addresses()):
            return f"{plugin} reports no addresses, and {names[0]} is not one. Use IP addresses as LogicalIDs"
        return ""

    def prepared(self, spec: InstanceSpec, instance: InstancePlugin, place: Place) -> InstanceSpec:
        """Add skep's key to Init. Raises RejectedError if a manager needs it and cannot get it."""
        if place.cluster in self._templates or can(instance, RunsNoMachines):
            return spec
        key = self._logins.public_key()
        if (init := machine_login.with_login(spec.init, key)) is not None:
            return replace(spec, init=init, tags={**spec.tags, LOGIN_TAG: machine_login.key_id(key)})
        if place.role is Role.MANAGER:
            raise RejectedError(
                f"skep cannot add its SSH key, because Init is no shell script. {_set_it(place.cluster)}"
            )
        return spec

    # --- Endpoints

    def endpoint(self, place: Place, machine: InstanceDescription) -> str:
        """The endpoint of the machine's engine, or "" if it has none."""
        with suppress(UnavailableError):
            return self._endpoint(place.key.name, place.cluster, machine)
        return ""

    def login_endpoint(self, group: str, cluster: str, member: Member) -> str:
        """The SSH endpoint of an observed machine, or "" if `node_endpoint` applies or the machine lacks skep's key."""
        machine = self._memory(group).listed.get(member.id)
        if machine is None or cluster in self._templates or LOGIN_TAG not in machine.tags:
            return ""
        return self._endpoint(group, cluster, machine)

    def _endpoint(self, group: str, cluster: str, machine: InstanceDescription) -> str:
        """Return the endpoint of the machine's engine. Raises UnavailableError with the reason why there is none."""
        node = self._memory(group).nodes.get(machine.id)
        template = self._templates.get(cluster)
        known = (machine.logical_id or "", node.address if node else "")
        address = machine.tags.get(ADDRESS_TAG) or next(filter(is_address, known), "")
        if not address and "{address}" in (template or "{address}"):
            raise UnavailableError("its instance plugin has reported no address")
        if template:
            try:
                return node_endpoint(template, address, node.hostname if node else machine.logical_id or "")
            except ValueError as error:
                raise UnavailableError(f"cannot use node_endpoint: {error}") from error
        if not is_host(address):
            raise UnavailableError(f"its instance plugin reports the invalid address {address!r}")
        if LOGIN_TAG not in machine.tags:
            raise UnavailableError(f"the machine was created without skep's SSH key. {_set_it(cluster)}")
        if machine.tags[LOGIN_TAG] != machine_login.key_id(self._logins.public_key()):
            raise UnavailableError(
                f"the machine has the SSH key of a lost state. {_set_it(cluster)}, or restore a backup"
            )
        return ssh_endpoint(SshTarget(address, machine_login.USER, machine=_name(group, machine)))

    def _memory(self, group: str) -> _Memory:
        return self._memories.setdefault(group, _Memory())

    def forget(self, group: str) -> None:
        self._memories.pop(group, None)

    # --- Observations

    async def explained(
        self, spec: GroupSpec, place: Place, listed: Sequence[InstanceDescription], observed: Observed, *, formed: bool
    ) -> Observed:
        """Add to each machine without a node why skep cannot reach it, and the last output of its Init.

        Until the Swarm is `formed`, only a manager's own engine can show that its Init has failed.
        """
        memory = self._memory(spec.id)
        memory.listed = {machine.id: machine for machine in listed}
        memory.nodes = {member.id: member.node for member in observed.members if member.node}
        is_silent = HEALTH in observed.silent
        are_managers = place.role is Role.MANAGER
        if place.removed or (is_silent and not are_managers):
            return observed
        due = [
            member.id
            for member in observed.members
            if member.id in memory.listed and member.life in (Life.RUNNING, Life.PENDING)
            if member.health is Health.UNKNOWN and (is_silent or member.node is None)
        ]
        findings = await asyncio.gather(*(self._finding(spec, place, memory.listed[id]) for id in due))
        memory.findings = dict(zip(due, findings, strict=True))
        members = (
            _with_finding(m, memory.findings[m.id][1], decides=are_managers and not formed) if m.id in due else m
            for m in observed.members
        )
        return replace(observed, members=tuple(members))

    async def forget_others(self, group: str, listed: Sequence[InstanceDescription]) -> None:
        """Forget the host keys of the group's former machines."""
        await self._logins.forget_host_keys(f"{group}/", {_name(group, machine) for machine in listed})

    async def _finding(self, spec: GroupSpec, place: Place, machine: InstanceDescription) -> tuple[float, _Finding]:
        """Return a recent finding with its time, or look at the machine again for at most LOOK_S."""
        known = self._memory(spec.id).findings.get(machine.id)
        if known and self._clock.monotonic_s() - known[0] < FINDING_S:
            return known
        finding = replace(known[1], is_outside=False) if known else _NOT_YET
        with suppress(TimeoutError):
            async with asyncio.timeout(LOOK_S):
                finding = await self._look(spec, place, machine)
        return self._clock.monotonic_s(), finding

    async def _look(self, spec: GroupSpec, place: Place, machine: InstanceDescription) -> _Finding:
        output = ""
        try:
            endpoint = self._endpoint(spec.id, place.cluster, machine)
            if place.cluster not in self._templates:
                printed = await self._logins.output_of(endpoint, machine_login.READ_OUTPUT)
                output = machine_login.last_output(printed, spec.flavor.properties)
            info = await self._engines.engine(endpoint).info()
        except SkepError as error:
            return _Finding(str(error), output=output)
        return _Finding(is_outside=info.swarm_state == "inactive", output=output)


def _with_finding(member: Member, finding: _Finding, *, decides: bool) -> Member:
    """Add the finding to the member's detail. `decides`: no Swarm is formed yet that could tell its state."""
    parts = [member.detail]
    if finding.error:
        parts.append(f"skep cannot reach the engine of {member.slot or member.id}: {finding.error}")
    if finding.output and member.node is None:
        parts.append(f"Init's last output: {finding.output}")
    detail = "; ".join(part for part in parts if part)
    return replace(member, detail=detail, unreached=decides and not finding.is_outside)


def _name(group: str, machine: InstanceDescription) -> str:
    """The name under which the host key is kept. Some plugins reuse IDs, but no request is ever reused."""
    return f"{group}/{machine.id}/{machine.tags.get(REQUEST_TAG, '')}"


def _set_it(cluster: str) -> str:
    return f"Set node_endpoint in [clusters.{cluster}]"

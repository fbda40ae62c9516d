"""The two calls of `instance-ssh` to a host: examine it, and install Docker."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from skep.model.errors import Fault, InvalidError, RejectedError, SkepError, shortened
from skep.model.hosts.host_networks import own_addresses, routed
from skep.model.hosts.hosts import HostFacts, HostSpec, Install
from skep.model.json import RawJson
from skep.model.machine import InstanceDescription, InstanceSpec
from skep.model.text_cache import cache_recent
from skep.plugins.ssh.scripts import EXAMINE, install_script
from skep.ports import Clock, Engines
from skep.specs.endpoints import SshTarget, ssh_endpoint, ssh_target
from skep.specs.ssh_hosts import SshProperties, address_fault
from skep.specs.validation import read
from skep.system.ssh.connections import Ssh

EXAMINE_S = 30.0

INSTALL_S = 1800.0
"""Timeout for installing Docker: ten minutes for apt's lock, and then 100 MB over a slow line."""

OUTPUT_MAX = 600
"""Characters of a failed script's output in an error."""

_NOT_OWNED = "instance-ssh neither creates nor destroys machines"


@cache_recent
def _read(properties: RawJson) -> SshProperties:
    return read(properties, SshProperties)


class SshInstances:
    """Examines existing hosts and installs Docker on them. It never creates or destroys a machine.

    Implements InstancePlugin, ChecksLogicalIds and LendsHosts. It keeps no state, so its groups fail over.

    With `is_installed`, the server belongs to an installation. The spec's `User` and `Hosts` are then the laptop's,
    and are ignored: the server's own ssh config knows each address.
    """

    def __init__(self, ssh: Ssh, engines: Engines, clock: Clock, *, is_installed: bool = False) -> None:
        self._ssh = ssh
        self._engines = engines
        self._clock = clock
        self._is_installed = is_installed

    async def validate(self, properties: RawJson) -> None:
        _read(properties)

    async def check_ids(self, properties: RawJson, logical_ids: Sequence[str]) -> None:
        found = enumerate(map(address_fault, logical_ids))
        if faults := [Fault(why, f"Allocation.LogicalIDs[{index}]") for index, why in found if why]:
            raise InvalidError(faults)

    async def provision(self, spec: InstanceSpec) -> str:
        raise RejectedError(_NOT_OWNED)

    async def destroy(self, instance: str) -> None:
        raise RejectedError(_NOT_OWNED)

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        """Return no machines, because the controller stores which hosts belong to a group."""
        return ()

    def host(self, properties: RawJson, address: str) -> HostSpec:
        wanted = _read(properties)
        target = SshTarget(address) if self._is_installed else wanted.target(address)
        endpoint = ssh_endpoint(target, sudo=True)
        return HostSpec(address, endpoint, Install(wanted.install))

    async def examine(self, endpoint: str) -> HostFacts:
        done = await self._ssh.run(ssh_target(endpoint), EXAMINE, timeout_s=EXAMINE_S)
        try:
            facts = _facts(done.stdout, self._clock.wall_s())
        except (KeyError, ValueError) as error:
            raise RejectedError(f"its shell cannot run skep's checks: {_output(done.stdout + done.stderr)}") from error
        if not facts.has_docker or facts.sudo_error:
            return facts
        try:
            return replace(facts, engine=await self._engines.engine(endpoint).info())
        except SkepError as error:
            return replace(facts, engine_error=str(error))

    async def install(self, host: HostSpec) -> None:
        script = install_script(host.install)
        done = await self._ssh.run(ssh_target(host.endpoint), script, sudo=True, timeout_s=INSTALL_S)
        if done.code:
            raise RejectedError(f"could not install Docker on {host.address}: {_output(done.stdout + done.stderr)}")


def _facts(output: str, wall_s: float) -> HostFacts:
    """Parse the output of EXAMINE. Raises KeyError or ValueError if it is incomplete."""
    pairs = (line.partition("=") for line in output.splitlines())
    values = {name: value for name, _, value in pairs}
    return HostFacts(
        machine_id=values["machine"],
        hostname=values["hostname"],
        system=values["system"] or "an unknown system",
        addresses=own_addresses(values["addresses"].split()),
        routes=routed(values["routes"].split(";")),
        ahead_s=int(values["time"]) - wall_s,
        sudo_error=values["sudo"].strip(),
        installable=values["installable"] == "yes",
        has_docker=values["docker"] == "yes",
        refused_settings=tuple(values.get("refused", "").split()),
        has_firewall=values.get("firewall") == "yes",
        data_path=values.get("data_path", ""),
    )


def _output(text: str) -> str:
    return shortened("; ".join(line.strip() for line in text.splitlines() if line.strip()), OUTPUT_MAX) or "no output"

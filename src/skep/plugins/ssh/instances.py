"""The properties of `instance-ssh`, and its two calls to a host: examine it, and install Docker."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address
from typing import Annotated, Literal

import msgspec

from skep.model.errors import Fault, InvalidError, RejectedError, SkepError, shortened
from skep.model.host_networks import own_addresses, routed
from skep.model.hosts import HostFacts, HostSpec, Install
from skep.model.json import RawJson
from skep.model.machine import InstanceDescription, InstanceSpec
from skep.model.text_cache import recent
from skep.plugins.ssh.scripts import EXAMINE, install_script
from skep.ports import Clock, Engines
from skep.specs.endpoints import SshTarget, ssh_endpoint, ssh_target
from skep.specs.schema import Properties
from skep.specs.validation import read, validated_by
from skep.system.ssh.connections import Ssh

EXAMINE_S = 30.0

INSTALL_S = 1800.0
"""Enough to wait ten minutes for apt's lock, and then to download 100 MB over a slow line."""

OUTPUT_MAX = 600
"""Characters of a failed script's output in an error."""

_NOT_OWNED = "instance-ssh neither creates nor destroys machines"


def _user_fault(user: str) -> str:
    is_plain = user.isprintable() and not user.startswith("-") and not set(user) & set(" '\"`$\\;&|<>(){}")
    return "" if is_plain else "must be a user name"


def _name_fault(name: str) -> str:
    try:
        target = _target(name)
    except ValueError:
        return "must be [USER@]HOST[:PORT], where HOST may be a name from the SSH config"
    is_plain = all(one.isalnum() or one in "._-:" for one in target.host) and not target.path and "?" not in name
    return _user_fault(target.user) if is_plain else "must be [USER@]HOST[:PORT], without spaces or a path"


def _target(name: str) -> SshTarget:
    with suppress(ValueError):
        return SshTarget(str(ip_address(name)))
    return ssh_target(f"ssh://{name}")


class SshProperties(Properties):
    """Properties of the instance plugin `ssh`.

    user: root, or a user with sudo and no password. Empty leaves the choice to the SSH config.
    hosts: the names for SSH, by address, where they differ from it.
    """

    user: Annotated[str, validated_by(_user_fault)] = ""
    hosts: dict[str, Annotated[str, validated_by(_name_fault)]] = msgspec.field(default_factory=dict)
    install: Literal["distribution", "docker", "none"] = "distribution"

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        names = given.get("Hosts")
        for address in names if isinstance(names, Mapping) else ():
            if why := _address_fault(str(address)):
                yield Fault(why, f"Hosts.{address}")


def _address_fault(text: str) -> str:
    try:
        address = ip_address(text)
    except ValueError:
        advice = f". A name for SSH goes into Hosts: {{ADDRESS: {text}}}" if text[:1].isalpha() else ""
        return f"{text} must be the IP address that the Swarm uses{advice}"
    if address.is_loopback or address.is_unspecified or address.is_multicast:
        return f"{text} must be an address at which the other hosts reach this one"
    return "" if str(address) == text else f"write {text} as {address}"


@recent
def _read(properties: RawJson) -> SshProperties:
    return read(properties, SshProperties)


class SshInstances:
    """Implements InstancePlugin, ChecksLogicalIds and LendsHosts. It keeps no state, so its groups fail over."""

    def __init__(self, ssh: Ssh, engines: Engines, clock: Clock) -> None:
        self._ssh, self._engines, self._clock = ssh, engines, clock

    async def validate(self, properties: RawJson) -> None:
        _read(properties)

    async def check_ids(self, properties: RawJson, logical_ids: Sequence[str]) -> None:
        found = enumerate(map(_address_fault, logical_ids))
        if faults := [Fault(why, f"Allocation.LogicalIDs[{index}]") for index, why in found if why]:
            raise InvalidError(faults)

    async def provision(self, spec: InstanceSpec) -> str:
        raise RejectedError(_NOT_OWNED)

    async def destroy(self, instance: str) -> None:
        raise RejectedError(_NOT_OWNED)

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        """Empty, because the controller stores which hosts belong to a group."""
        return ()

    def host(self, properties: RawJson, address: str) -> HostSpec:
        wanted = _read(properties)
        target = _target(wanted.hosts.get(address, address))
        endpoint = ssh_endpoint(replace(target, user=target.user or wanted.user), sudo=True)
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
    told = dict(line.partition("=")[::2] for line in output.splitlines())
    return HostFacts(
        machine_id=told["machine"],
        hostname=told["hostname"],
        system=told["system"] or "an unknown system",
        addresses=own_addresses(told["addresses"].split()),
        routes=routed(told["routes"].split(";")),
        ahead_s=int(told["time"]) - wall_s,
        sudo_error=told["sudo"].strip(),
        installable=told["installable"] == "yes",
        has_docker=told["docker"] == "yes",
    )


def _output(text: str) -> str:
    return shortened("; ".join(line.strip() for line in text.splitlines() if line.strip()), OUTPUT_MAX) or "no output"

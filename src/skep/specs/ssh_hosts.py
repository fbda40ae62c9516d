"""The properties of `instance-ssh`: the addresses of hosts, and their logins."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address
from typing import Annotated, Literal

import msgspec

from skep.model.errors import Fault
from skep.specs.endpoints import SshTarget, ssh_target
from skep.specs.schema import Properties
from skep.specs.validation import validated_by


def _user_fault(user: str) -> str:
    is_plain = user.isprintable() and not user.startswith("-") and not set(user) & set(" '\"`$\\;&|<>(){}")
    return "" if is_plain else "must be a user name"


def login_fault(name: str) -> str:
    """The error in `[USER@]HOST[:PORT]`, or an empty string."""
    try:
        target = login_target(name)
    except ValueError:
        return "must be [USER@]HOST[:PORT], where HOST may be a name from the SSH config"
    is_plain = (
        all(character.isalnum() or character in "._-:" for character in target.host)
        and not target.path
        and "?" not in name
    )
    return _user_fault(target.user) if is_plain else "must be [USER@]HOST[:PORT], without spaces or a path"


def login_target(name: str) -> SshTarget:
    """Parse `[USER@]HOST[:PORT]`. Raises ValueError."""
    with suppress(ValueError):
        return SshTarget(str(ip_address(name)))
    return ssh_target(f"ssh://{name}")


class SshProperties(Properties):
    """Properties of the instance plugin `ssh`.

    user: root, or a user with sudo and no password. Empty leaves the choice to the SSH config.
    hosts: the names for SSH, by address, where they differ from it.
    """

    user: Annotated[str, validated_by(_user_fault)] = ""
    hosts: dict[str, Annotated[str, validated_by(login_fault)]] = msgspec.field(default_factory=dict)
    install: Literal["distribution", "docker", "none"] = "distribution"

    def target(self, address: str) -> SshTarget:
        """The login of the host with this address."""
        target = login_target(self.hosts.get(address, address))
        return replace(target, user=target.user or self.user)

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        names = given.get("Hosts")
        if not isinstance(names, Mapping):
            return
        for address in names:
            if why := address_fault(str(address)):
                yield Fault(why, f"Hosts.{address}")


def address_fault(text: str) -> str:
    """Why the Swarm cannot use this as a host's address, or an empty string."""
    try:
        address = ip_address(text)
    except ValueError:
        advice = f". A name for SSH goes into Hosts: {{ADDRESS: {text}}}" if text[:1].isalpha() else ""
        return f"{text} must be the IP address that the Swarm uses{advice}"
    if address.is_loopback or address.is_unspecified or address.is_multicast:
        return f"{text} must be an address at which the other hosts reach this one"
    return "" if str(address) == text else f"write {text} as {address}"

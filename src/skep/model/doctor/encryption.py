"""Docker's encrypted overlay networks, whose packets cross between hosts as ESP."""

from dataclasses import dataclass

from skep.model.doctor.doctor import Finding
from skep.model.json import JsonObject, object_at

ENCRYPTED_OPTION = "encrypted"

ESP = "esp"
"""The name of IP protocol 50 in firewalls."""


@dataclass(frozen=True, slots=True)
class EncryptionView:
    """The state of an installation's setting `encrypt`.

    `isPending`: a host still awaits its test of encrypted traffic, or the routing mesh its new network.
    `findings` are those of the tests that have not passed.
    """

    is_pending: bool
    findings: tuple[Finding, ...] = ()


def is_encrypted(network: JsonObject) -> bool:
    """Whether a network has the option. Docker ignores its value."""
    return ENCRYPTED_OPTION in object_at(network, "Options")


def encrypted(network: JsonObject) -> JsonObject:
    """The request for a Swarm's network, with the option if it is an overlay."""
    if network.get("Driver") not in ("overlay", "", None):
        return network
    return {**network, "Options": {ENCRYPTED_OPTION: "", **object_at(network, "Options")}}

"""IP addresses in one spelling, for comparisons. Engine 29 rewrites those that it is given."""

from contextlib import suppress
from ipaddress import ip_address, ip_network

from skep.model.json import Json


def normal_address(value: Json) -> Json:
    """Normalise an IP address or subnet, and return any other value unchanged.

    `2001:DB8:0::53` becomes `2001:db8::53`, and a subnet loses its host bits.
    """
    if isinstance(value, str):
        with suppress(ValueError):
            return str(ip_network(value, strict=False) if "/" in value else ip_address(value))
    return value

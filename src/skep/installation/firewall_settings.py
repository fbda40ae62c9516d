"""Reads the firewall's settings from the folder's skep.toml. No server gets them, so a change restarts none."""

from collections.abc import Callable
from contextlib import suppress
from ipaddress import ip_network

from skep.model.hosts.firewall import TCP_PORTS, FirewallOptions
from skep.specs.endpoints import listen_address


def take_firewall(
    document: dict[str, object], add_fault: Callable[[str, str], None], *, creates_machines: bool
) -> FirewallOptions:
    """Take `firewall` and `firewall_allow` out of the document. `add_fault` gets each error's place and message.

    A missing key means on, unless that would shut out each machine that skep creates from now on.
    """
    allowed = document.pop("firewall_allow", [])
    is_on = document.pop("firewall", None if creates_machines and not allowed else True)
    if not isinstance(is_on, bool | None):
        add_fault("firewall", "must be true or false, without quotes")
        is_on = None
    if not isinstance(allowed, list):
        add_fault("firewall_allow", 'must be a list, such as ["10.1.0.0/24"]')
        allowed = []
    for index, source in enumerate(allowed):
        if why := _source_fault(source):
            add_fault(f"firewall_allow[{index}]", why)
    with suppress(ValueError):
        _, port = listen_address(str(document.get("tls_listen")))
        if is_on and port in TCP_PORTS:
            add_fault("tls_listen", f'the firewall closes port {port} to clients: choose another, such as ":2476"')
    return FirewallOptions(is_on, tuple(allowed))


def _source_fault(source: object) -> str:
    with suppress(ValueError):
        if isinstance(source, str) and "%" not in source:
            return "" if ip_network(source).prefixlen else "admits everybody: to do that, write `firewall = false`"
    return 'must be an IP address, or a subnet from its first address, such as "10.1.0.0/24"'

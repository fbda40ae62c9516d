"""Refuses the private ports that a deploy would open on a Swarm, and reports those that are open already.

`model/stacks/private_ports.py` says which ports are private.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import groupby

from skep.model import suggest
from skep.model.domains.domains import PROXY_NETWORK
from skep.model.errors import Fault
from skep.model.spec import Kind, WorkloadSpec
from skep.model.stack import StackContents
from skep.model.stacks.open_ports import OpenPort, forward_advice, ports_text
from skep.model.stacks.private_ports import Privacy, PrivatePort, private_ports
from skep.model.views.overview import Attention, ProblemView
from skep.planner.stacks.objects import declared

_HARMS = {
    Privacy.ADDRESS: "a Swarm ignores the address",
    Privacy.DATABASE: "that exposes a database, even behind ufw",
    Privacy.MAIL: "each visitor gets a private address, which can make a mail server an open relay",
}


def private_ports_of(specs: Iterable[WorkloadSpec], contents: StackContents) -> list[PrivatePort]:
    """The private ports of these services of a stack."""
    closes = contents.defaults.closes_needless_ports and ("network", PROXY_NETWORK) not in declared(contents)
    return [
        port
        for spec in specs
        if spec.stack and spec.ports
        for port in private_ports(spec, leaves_out_databases=closes and spec.stack.options.compose)
    ]


def private_port_faults(
    stack: str, wanted: Sequence[PrivatePort], known: Collection[PrivatePort], unmanaged: Iterable[WorkloadSpec]
) -> Iterator[Fault]:
    """Refuse the `wanted` ports, except for the `known` ones, and those that a take-over finds open.

    An address that is added to an open port is refused too, because the user expects it to close the port.
    """
    running = {
        (spec.stack.service, port.protocol, port.published, port.target)
        for spec in unmanaged
        if spec.stack
        for port in spec.ports
    }
    new = (one for one in wanted if one not in known)
    closed = [
        one for one in new if (one.service, one.port.protocol, one.port.published, one.port.target) not in running
    ]
    for ports in _alike(closed):
        first = ports[0]
        cause = f"would open {_listed(ports)} to everybody: {_HARMS[first.privacy]}"
        yield Fault(f"{cause}. {_remedy(stack, first)}", f"services.{first.service}.ports")


def private_port_problems(
    stack: str, cluster: str, found: Sequence[PrivatePort], site: suggest.SiteKind
) -> Iterator[ProblemView]:
    """The problems of a stack that runs with these ports: one for each service and reason."""
    for ports in _alike(found):
        first = ports[0]
        yield ProblemView(
            id=f"{Kind.STACK}/{stack}/PortOpen/{first.service}/{first.privacy}",
            attention=Attention.NEEDS_YOU,
            kind=Kind.STACK.value,
            subject=stack,
            name=stack,
            reason="PrivatePortOpen",
            cause=f"everybody can reach {_listed(ports)}: {_HARMS[first.privacy]}",
            cluster=cluster,
            advice=f"{_remedy(stack, first)}. After the edit, {suggest.to_release(site, stack)}.",
        )


def _alike(ports: Iterable[PrivatePort]) -> Iterator[list[PrivatePort]]:
    """Group the ports by service and reason."""

    def key(port: PrivatePort) -> tuple[str, Privacy]:
        return port.service, port.privacy

    return (list(alike) for _, alike in groupby(sorted(ports, key=key), key))


def _listed(ports: Sequence[PrivatePort]) -> str:
    opened = {OpenPort(one.service, one.port.protocol, one.port.published) for one in ports}
    if not all(port.number for port in opened):
        return ports_text(opened)
    return f"{'port' if len(opened) == 1 else 'ports'} {ports_text(opened)}"


def _remedy(stack: str, private: PrivatePort) -> str:
    port = private.port
    published = f", published: {port.published}" if port.published else ""
    protocol = "" if port.protocol == "tcp" else f", protocol: {port.protocol}"
    entry = f"target: {port.target}{published}{protocol}"
    if private.privacy is Privacy.MAIL:
        return f"Write `{{{entry}, mode: host}}` in `ports`. If only other services send mail, remove the entry"
    way_in = f"{forward_advice(stack, private.service, port.target)}. " if port.protocol == "tcp" else ""
    return (
        f"Remove the entry from `ports`: other services do not need it. {way_in}"
        f"If everybody may reach it, write `{{{entry}, mode: ingress}}`"
    )

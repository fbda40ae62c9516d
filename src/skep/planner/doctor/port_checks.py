"""Finds the ports that a stack file keeps to one address, and that the Swarm has opened on all of them."""

from collections.abc import Iterable, Iterator

from skep.model.doctor import Check, CheckResult, Finding
from skep.model.engine import Service
from skep.model.json import list_at, value_at
from skep.model.spec import WorkloadSpec

_ADVICE = (
    "remove each entry from `ports`, since other services need no published port. In an installation, "
    "`x-skep: {compose: true}` leaves out ports on loopback. If everybody may reach a port, remove only its address"
)


def port_findings(services: Iterable[Service], workloads: Iterable[WorkloadSpec]) -> Iterator[Finding]:
    """The finding `ports`, if a running service has such a port."""
    by_name = {service.name: service for service in services}
    found = [text for spec in workloads if spec.name in by_name for text in _open_ports(spec, by_name[spec.name])]
    if found:
        detail = f"open on every address of the nodes, although the stack file names one: {', '.join(sorted(found))}"
        yield Finding(Check.PORTS, CheckResult.WARNING, detail, _ADVICE)


def _open_ports(spec: WorkloadSpec, service: Service) -> set[str]:
    """Describe each port with a host address that the service publishes."""
    live = {value_at(port, "TargetPort") for port in list_at(service.spec, "EndpointSpec", "Ports")}
    bound = (port for port in spec.ports if port.host_ip and port.target in live)
    return {f"port {port.published or port.target} of {spec.name} ({port.host_ip})" for port in bound}

"""Lists the ports that a Swarm has opened, and warns of those that were hardly meant for everybody."""

from collections.abc import Iterator, Sequence

from skep.model.databases.database_images import is_data_store
from skep.model.docker.engine import Service
from skep.model.doctor.doctor import Check, CheckResult, Finding
from skep.model.json import list_at, value_at
from skep.model.spec import WorkloadSpec
from skep.model.stacks.open_ports import forward_advice, open_ports, ports_text
from skep.planner.render.service_spec import image_of
from skep.planner.stacks.ports import CLOSING_ADVICE, OPEN, OPEN_DATABASE

_ADVICE = (
    "remove each entry from `ports`, since other services need no published port. In an installation, "
    "`x-skep: {compose: true}` leaves out ports on loopback. If everybody may reach a port, remove only its address"
)


def port_findings(services: Sequence[Service], workloads: Sequence[WorkloadSpec]) -> Iterator[Finding]:
    """The findings `ports`. There are none if no service publishes a port."""
    if ports := [port for service in services for port in open_ports(service.spec)]:
        yield Finding(Check.PORTS, CheckResult.OK, f"{OPEN}: {ports_text(ports)}")
    dumped = {spec.name for spec in workloads if spec.stack and spec.stack.options.is_dumped}
    databases = (service for service in services if service.name in dumped or is_data_store(image_of(service.spec)))
    if ports := [port for service in databases for port in open_ports(service.spec)]:
        detail = f"{OPEN_DATABASE}: {ports_text(ports)}"
        advice = f"remove {CLOSING_ADVICE}. {forward_advice('STACK', 'SERVICE', 'PORT')}"
        yield Finding(Check.PORTS, CheckResult.WARNING, detail, advice)
    yield from _address_findings(services, workloads)


def _address_findings(services: Sequence[Service], workloads: Sequence[WorkloadSpec]) -> Iterator[Finding]:
    """The warning about ports that a stack file keeps to one address, and that the Swarm has opened on all."""
    by_name = {service.name: service for service in services}
    found = [text for spec in workloads if spec.name in by_name for text in _bound_ports(spec, by_name[spec.name])]
    if found:
        detail = f"open on every address of the nodes, although the stack file names one: {', '.join(sorted(found))}"
        yield Finding(Check.PORTS, CheckResult.WARNING, detail, _ADVICE)


def _bound_ports(spec: WorkloadSpec, service: Service) -> set[str]:
    """Describe each port with a host address that the service publishes."""
    live = {value_at(port, "TargetPort") for port in list_at(service.spec, "EndpointSpec", "Ports")}
    bound = (port for port in spec.ports if port.host_ip and port.target in live)
    return {f"port {port.published or port.target} of {spec.name} ({port.host_ip})" for port in bound}

"""Takes ports 80 and 443 from a project that gets a domain, because the installation's proxy has them."""

from dataclasses import replace

from skep.installation.projects.draft import Draft, Override, as_written
from skep.installation.projects.project import Project
from skep.installation.projects.questions import Answers
from skep.installation.projects.routing import Route
from skep.model.defaults import Defaults
from skep.model.open_ports import PROXY_PORTS
from skep.specs.compose.shapes import Section


def settle_web_ports(
    project: Project, answers: Answers, stored: Answers, route: Route | None, defaults: Defaults
) -> Answers:
    """Add the services that must give up those ports."""
    names = [name for name in stored.behind_proxy if name in project.services]
    for name, service in project.services.items() if route else ():
        taken = [port for port in service.get("ports", ()) if _is_taken(port, service)]
        # The reader leaves out the ports of a service with a domain, unless they have a `mode`.
        is_routed = route is not None and name == route.service and defaults.closes_needless_ports
        if any(not is_routed or "mode" in port.places for port in taken):
            names.append(name)
    return replace(answers, behind_proxy=tuple(names))


def take_web_ports(draft: Draft, answers: Answers) -> None:
    """Leave those services only their other ports."""
    for name in answers.behind_proxy:
        service = draft.project.services[name]
        entries: list[object] = []
        for port in service.get("ports", ()):
            if not _is_taken(port, service) and _entry(port) not in entries:  # a range with a variable is one entry
                entries.append(_entry(port))
        draft.section("services", name)["ports"] = Override(entries)


def _is_taken(port: Section, service: Section) -> bool:
    """Whether the proxy needs a port. One for UDP counts beside one for TCP, as for HTTP/3. Alone it may be a VPN's."""
    over_tcp = (other["published"] for other in service["ports"] if (other.get("protocol") or "tcp") == "tcp")
    return port["published"] in PROXY_PORTS and port["published"] in over_tcp


def _entry(port: Section) -> object:
    """A port as the stack's file must write it. The short form stays short, because a written `mode` keeps a port."""
    if port.places:
        return {key: as_written(port, key) for key, value in port.items() if value}
    if port.place.template:
        return port.place.template
    address = f"[{port['host_ip']}]" if ":" in port["host_ip"] else port["host_ip"]
    outside = f"{address}:{port['published'] or ''}:" if address else f"{port['published']}:".removeprefix("0:")
    return f"{outside}{port['target']}/{port['protocol']}"

"""Checks the `x-skep.domain` of a stack's services against their Swarm, and words the plan's notes about it."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from skep.model.domains.domains import (
    LAN_CERTIFICATE,
    MERGE_ADVICE,
    PROXY_NETWORK,
    REDIRECT_BESIDE_PATH,
    has_path,
    is_lan_name,
    split_domain,
)
from skep.model.domains.passwords import PORT_BESIDE_PASSWORD
from skep.model.domains.routers import implied_labels, password_label, router_labels
from skep.model.errors import Fault
from skep.model.json import JsonObject, list_at, object_at, value_at
from skep.model.remarks import Remark
from skep.model.sandboxes import SANDBOXES_NETWORK
from skep.model.stack import ServiceOptions, StackService
from skep.model.views.views import FieldView
from skep.planner.explain.object_problems import listing
from skep.planner.stacks.routes import Definition, Reachable, reachable

NO_PROXY = (
    f"needs a proxy on the network {PROXY_NETWORK}, but no stack defines that network, and none exists. Deploy the "
    "stack that `skep init --https EMAIL` writes as stacks/proxy, or give your own Traefik an overlay network with "
    f"`name: {PROXY_NETWORK}`"
)
NO_SWARM = "needs a Swarm. On a plain Engine, write Traefik's labels under `labels`, and use x-skep.url"


def domain_path(service: StackService, name: str = "") -> str:
    """The path of a service's `domain` in a stack file, for a fault. If `name` is redirected, that of `redirect`."""
    key = "redirect" if name in service.options.redirects else "domain"
    return f"services.{service.name}.x-skep.{key}"


# --- Refusals


def router_faults(service: StackService) -> Iterator[Fault]:
    """Find a request whose settings and spec disagree. The reader of stack files never sends one."""
    options = service.options
    networks = (str(value_at(network, "Target")) for network in list_at(service.body, "TaskTemplate", "Networks"))
    if not options.domains:
        if options.port or options.middlewares or options.redirects:
            yield Fault("is missing, but the service has a port, middlewares or redirects for it", domain_path(service))
        elif options.sticky or options.scheme != "http" or options.password:
            yield Fault("is missing, but the service has `sticky`, a `scheme` or a `password`", domain_path(service))
    elif both := sorted({*options.domains} & {*options.redirects}):
        yield Fault("repeats a name of `domain`", domain_path(service, both[0]))
    elif options.redirects and any(map(has_path, options.domains)):
        yield Fault(REDIRECT_BESIDE_PATH, domain_path(service, options.redirects[0]))
    elif options.schedule:
        yield Fault("needs a service that runs all the time, but this one has a schedule", domain_path(service))
    elif not (options.port and _is_routed(service) and {PROXY_NETWORK, SANDBOXES_NETWORK}.intersection(networks)):
        message = "lacks its port, labels or network in the service's spec. Deploy from the stack file"
        yield Fault(message, domain_path(service))
    elif options.password and list_at(service.body, "EndpointSpec", "Ports"):
        yield Fault(PORT_BESIDE_PASSWORD, _password_path(service))


def _password_path(service: StackService) -> str:
    return f"services.{service.name}.x-skep.password"


def password_faults(services: Sequence[StackService], specs: Sequence[JsonObject]) -> Iterator[Fault]:
    """Find the services whose password differs from that of another service of their name.

    `specs` are those of all services after the deploy. A page of one service could not load the files of the other.
    """
    passwords = {spec["Name"]: value_at(spec, "Labels", password_label(str(spec["Name"]))) for spec in specs}
    if not any(passwords.values()):
        return
    hosts = {spec["Name"]: {split_domain(route.domain)[0] for route in reachable(spec, {}).routes} for spec in specs}
    for service in services:
        name = service.body["Name"]
        for other in (other for other in hosts if passwords[other] != passwords[name]):
            if shared := sorted(hosts[name] & hosts[other]):
                message = f"must equal that of {other}, because both serve {shared[0]}"
                yield Fault(f"{message}. To change it, deploy both in one command", _password_path(service))
                break


def without_lost_domains(service: StackService) -> StackService:
    """The service without its domains, if its spec lacks their labels. Another tool's deploy ignores `x-skep`."""
    if _is_routed(service):
        return service
    options = replace(service.options, domains=(), redirects=(), port=0, middlewares=(), password="")
    return replace(service, options=replace(options, sticky=False, scheme="http", callers=()))


def _is_routed(service: StackService) -> bool:
    """Whether the service's spec has all labels of its domains."""
    labels = object_at(service.body, "Labels")
    generated = router_labels(str(service.body.get("Name")), service.options)
    return all(labels.get(label) == value for label, value in generated.items())


def taken_domains(
    services: Sequence[StackService],
    after: Sequence[Reachable],
    held: Mapping[str, Collection[str]],
    orphans: Collection[str],
) -> Iterator[Fault]:
    """Find the new domains that another service has.

    after: all services of the Swarm after the deploy.
    held: the domains that each of `services` has already, by its full name. A clash of those is only a warning, since
        it must not block the releases of the service that came first.
    orphans: the stack's services that are in no file.
    """
    holders: dict[str, list[Reachable]] = {}
    for other in after:
        for domain in other.domains:
            holders.setdefault(domain, []).append(other)
    reported: list[list[str]] = []
    for service in services:
        name = str(service.body["Name"])
        for domain in service.options.routed_names:
            rival = next((other for other in holders.get(domain, ()) if other.name != name), None)
            if rival is None or domain in held.get(name, ()):
                continue
            twins = [one.name for one in services if domain in one.options.routed_names]
            if len(twins) == 1:
                yield Fault(_taken(domain, rival, is_orphan=rival.name in orphans), domain_path(service, domain))
            elif twins not in reported:
                reported.append(twins)
                message = f"{domain} is set for the services {listing(twins)}, but only one can have it. {MERGE_ADVICE}"
                yield Fault(message, domain_path(service, domain))


def _taken(domain: str, rival: Reachable, *, is_orphan: bool) -> str:
    if is_orphan:
        return f"{domain} still belongs to {rival.name}, which is in no file. Use --prune to remove that service"
    place = f" in stack {rival.stack}" if rival.stack else ""
    return (
        f"{domain} also belongs to {rival.name}{place}, and either could get the other's visitors. Choose another "
        "domain. To move this one, remove it there: first, or in the same install or push"
    )


# --- Notes


def domain_warnings(services: Sequence[StackService], after: Sequence[Reachable]) -> Iterator[Remark]:
    """Warn of ways around the router, and of middlewares that would turn it off. `after` is as above."""
    defined = {definition for service in after for definition in service.definitions}
    for service in services:
        name = service.body["Name"]
        options = service.options
        if ports := _bypassing_ports(service):
            skipped = "HTTPS and its middlewares" if options.middlewares else "HTTPS"
            yield Remark.warning(
                "remove the entry from `ports`, which the proxy does not need: "
                f"{name} also answers on {listing(ports)}, without {skipped}"
            )
        for middleware in options.middlewares:
            if warning := _middleware_warning(middleware, defined, options.domains):
                yield Remark.warning(warning)


def _middleware_warning(middleware: str, defined: Collection[Definition], domains: Sequence[str]) -> str:
    """The warning that Traefik will not find a middleware of these domains, or ""."""
    short, _, provider = middleware.partition("@")
    effect = f"Otherwise {listing(list(domains))} will be down"
    if provider == "docker":
        return (
            f"define the middleware in deploy.labels, and write {short}. {effect}, unless the proxy has the provider "
            f"docker for {middleware}. skep's proxy has only the provider swarm"
        )
    if provider in ("", "swarm") and Definition("http", "middleware", short) not in defined:
        return (
            f"define {short}, or write {short}@file if it is in Traefik's own files. {effect}, because no service "
            f"defines the middleware {short} in its deploy.labels"
        )
    return ""


def lan_notes(services: Sequence[StackService]) -> list[Remark]:
    """Name the domains that get no public certificate, unless their service has a private CA."""
    without_ca = (service.options for service in services if not service.options.ca)
    hosts = (split_domain(domain)[0] for options in without_ca for domain in options.routed_names)
    names = list(dict.fromkeys(filter(is_lan_name, hosts)))
    return [Remark(f"{listing(names)}: {LAN_CERTIFICATE.removesuffix('.')}")] if names else []


def _bypassing_ports(service: StackService) -> list[str]:
    """The published ports that lead to the same container port as the domains."""
    found = []
    for port in map(object_at, list_at(service.body, "EndpointSpec", "Ports")):
        is_tcp = str(port.get("Protocol") or "tcp").lower() == "tcp"
        if service.options.domains and is_tcp and port.get("TargetPort") == service.options.port:
            published = port.get("PublishedPort")
            found.append(f"port {published}" if published else "a port that Swarm chooses")
    return found


# --- Fields


def without_router(
    fields: Iterable[FieldView], service: str, before: ServiceOptions, after: ServiceOptions
) -> list[FieldView]:
    """The changed fields of a service, without the labels that only repeat a change of its `x-skep` settings."""
    old = implied_labels(service, before)
    new = implied_labels(service, after)

    def is_implied(field: FieldView) -> bool:
        section, _, label = field.field.partition(".")
        is_generated = section in ("Labels", "ServiceLabels") and (label in old or label in new)
        return is_generated and (field.old, field.new) == (old.get(label, ""), new.get(label, ""))

    return [field for field in fields if not is_implied(field)]

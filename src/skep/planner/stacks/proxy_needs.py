"""Words the refusals and warnings about a proxy that lacks the settings for a service's `sticky` or `scheme`.

A new `scheme: https` is refused if the proxy certainly lacks its transport. All else is a warning, because a proxy may
have those settings in files that skep cannot read.
"""

from collections.abc import Iterable, Iterator, Sequence

from skep.model.errors import Fault
from skep.model.json import JsonObject
from skep.model.remarks import Remark
from skep.model.stack import StackService
from skep.planner.domains.proxy_abilities import has_transports, lacks_transports, reloads_quickly
from skep.planner.explain.object_problems import listing


def scheme_faults(
    services: Iterable[StackService], stored: Iterable[StackService], proxies: Sequence[JsonObject]
) -> Iterator[Fault]:
    """Refuse each `scheme: https` that the `stored` services lack, if no proxy can serve it."""
    if not proxies or not all(map(lacks_transports, proxies)):
        return
    known = {service.name for service in stored if service.options.scheme == "https"}
    for service in services:
        if service.options.scheme == "https" and service.name not in known:
            yield Fault(
                f"{listing(list(service.options.domains))} would be down, because {proxies[0]['Name']} lacks the "
                "transport for `https`. First give that proxy the lines that `skep doctor` prints. In an "
                "installation's folder, `skep add proxy --update` adds them",
                f"services.{service.name}.x-skep.scheme",
            )


def unmet_needs(services: Iterable[StackService], proxy: JsonObject) -> Iterator[Remark]:
    """Warn of each need of these services that the proxy with this service spec does not meet."""
    remedy = f"give {proxy['Name']} the lines that `skep doctor` prints"
    for service in services:
        name = service.body["Name"]
        if service.options.scheme == "https" and not has_transports(proxy):
            yield Remark.warning(
                f"{remedy}. Otherwise {listing(list(service.options.domains))} will be down, because that proxy "
                f"lacks the transport for `scheme: https` of {name}"
            )
        if service.options.sticky and not reloads_quickly(proxy):
            yield Remark.warning(
                f"{remedy}. Otherwise releases of {name} can fail requests, because that proxy still follows the "
                "cookie of `sticky` to a replica that has just stopped"
            )

"""Words the plan's warnings about a proxy that lacks the settings for a service's `sticky` or `scheme`.

They are no refusals, because a proxy may have those settings in files that skep cannot read.
"""

from collections.abc import Iterable, Iterator

from skep.model.json import JsonObject
from skep.model.remarks import Remark
from skep.model.stack import StackService
from skep.planner.domains.proxy_abilities import has_transports, reloads_quickly
from skep.planner.explain.object_problems import listing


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

"""Refuses a path that newly escapes the login or allow-list of its name.

A middleware guards one router. If `shop_web` has `shop.test` behind a login, and `shop_media` has `shop.test/media`,
that path is open unless it lists the login too. `closed_routes.py` decides which middlewares are guards.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from skep.model.errors import Fault
from skep.model.json import JsonObject
from skep.model.stack import StackService
from skep.planner.stacks.closed_routes import routers_of
from skep.planner.stacks.domains import domain_path


class OpenPath(NamedTuple):
    """A `path` of a `service` that lacks a guard of the domain `above` it. The service `guarded` has that domain."""

    path: str
    service: str
    above: str
    guarded: str


def open_paths(specs: Sequence[JsonObject]) -> set[OpenPath]:
    """The open paths among these services."""
    routes = [(route.domain, router) for router in routers_of(specs) for route in router.routes if not route.condition]
    return {
        OpenPath(path, router.service, above, outer.service)
        for above, outer in routes
        if outer.guards
        for path, router in routes
        if path.startswith(f"{above}/") and router.service != outer.service and not outer.guards <= router.guards
    }


def open_path_faults(
    own: Sequence[StackService], others: Sequence[StackService], after: set[OpenPath], before: set[OpenPath]
) -> Iterator[Fault]:
    """A fault for each path that the services `own` newly leave open, as its owner or as the guarded one.

    `others` are those of the other stacks. A router in a service's own labels is the user's business.
    """
    known = {(found.path, found.above) for found in before}
    sent = {service.body["Name"]: service for service in own}
    checked = {one.body["Name"] for one in (*own, *others) if one.options.domains and not one.options.open_path}
    for found in sorted(after):
        service = sent.get(found.service) or sent.get(found.guarded)
        if service and found.service in checked and (found.path, found.above) not in known:
            yield Fault(
                f"the visitors of {found.path} would skip the middlewares that guard {found.guarded} at {found.above}. "
                f"List them in x-skep.middlewares of {found.service} too. If that path is meant to go without them, "
                "add `open_path: true` there",
                domain_path(service),
                lasting=True,
            )

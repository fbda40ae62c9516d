"""Refuses to turn a name that serves visitors into a redirect, until its target has answered.

A redirect is permanent, and browsers keep it. With `domain: new.org, redirect: [old.org]` in one step, the visitors of
old.org would be sent to a name that may have neither a DNS record nor a certificate.

The target must get as far as the old name gets, and no further. So a site behind a home router, which never reaches
its own public address, can still be renamed.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum

from skep.model.domains.domains import split_domain
from skep.model.domains.urls import UrlFault, UrlState
from skep.model.errors import Fault
from skep.model.stack import ServiceOptions, StackService
from skep.planner.domains.reports import Watched
from skep.planner.domains.targets import Result, Target
from skep.planner.domains.watch import Watch
from skep.planner.explain.object_problems import listing
from skep.planner.stacks.domains import domain_path


class Reach(IntEnum):
    """How far skep has followed the visitors' way to a name. Each step from `PROXY` on includes the one before."""

    NONE = 0
    """It has no router, has never answered, or has lost its certificate."""
    UNPROBED = 1
    """It has a router, but skep has not asked it, as with hand-written labels or on a paused site."""
    PROXY = 2
    """It has answered through a proxy, with a certificate that counts."""
    RESOLVED = 3
    """It has a DNS record too, but skep gets no answer there."""
    VISITORS = 4
    """It has answered through DNS or `connect_to`."""


@dataclass(frozen=True, slots=True)
class Sighting:
    """The knowledge about one domain of a service. `watch` is None if skep does not probe the domain."""

    domain: str
    reach: Reach
    watch: Watch | None = None

    @property
    def host(self) -> str:
        return split_domain(self.domain)[0]


@dataclass(frozen=True, slots=True)
class PresentNames:
    """The names of a Swarm before a deploy.

    redirects: the target of each name that redirects.
    kept: the domains that stay with other services, and so lose no visitor to this deploy.
    """

    sightings: Sequence[Sighting]
    redirects: Mapping[str, str]
    kept: Collection[str]


def sightings_of(watched: Iterable[Watched], routed: Iterable[str]) -> list[Sighting]:
    """The knowledge about the domains of the `watched` services, and about the others that labels have `routed`."""
    probed = [Sighting(one.name, _reach(one, site.watch), site.watch) for site in watched for one in site.targets]
    unprobed = set(routed) - {sighting.domain for sighting in probed}
    return [*probed, *(Sighting(domain, Reach.UNPROBED) for domain in sorted(unprobed))]


def redirects_of(services: Iterable[ServiceOptions]) -> dict[str, str]:
    """The target of each name that these services redirect."""
    return {name: options.domains[0] for options in services if options.domains for name in options.redirects}


def early_redirects(services: Iterable[StackService], present: PresentNames) -> Iterator[Fault]:
    """Find the new redirects that would take visitors from a working name to one that has not answered."""
    for service in services:
        if not (service.options.domains and service.options.redirects):
            continue
        target = service.options.domains[0]
        seen = [sighting for sighting in present.sightings if sighting.host == target]
        proven = max(map(_proof, seen), default=Reach.NONE)
        changed = (name for name in service.options.redirects if present.redirects.get(name) != target)
        if early := [name for name in changed if _at_stake(name, present) > proven]:
            harm = f"visitors of {listing(early)} would be sent to {target} permanently"
            remedy = _wait_advice(seen, proven) if seen else _two_steps(early, target, present)
            yield Fault(f"{harm}, but {remedy}", domain_path(service, early[0]))


def _last_result(target: Target, watch: Watch) -> Result | None:
    results = watch.last.results if watch.last else ()
    return next((result for result in results if result.target.name == target.name), None)


def _reach(target: Target, watch: Watch) -> Reach:
    """The last probe decides. While the service is down or stopped, and for a new leader, the stored answers do."""
    result = _last_result(target, watch)
    if result and result.is_reached:
        return Reach.VISITORS
    if result and result.is_served:
        return Reach.PROXY if result.outside.fault is UrlFault.NAME else Reach.RESOLVED
    if result and result.reply.fault is UrlFault.CERTIFICATE:
        return Reach.NONE
    if target.name in watch.record.reached:
        return Reach.VISITORS
    if target.name in watch.record.answered:
        return Reach.PROXY
    return Reach.NONE if result else Reach.UNPROBED


def _proof(sighting: Sighting) -> Reach:
    """The reach of a target. A router alone counts only if no probe will come, as for hand-written labels."""
    return Reach.NONE if sighting.reach is Reach.UNPROBED and sighting.watch else sighting.reach


def _at_stake(name: str, present: PresentNames) -> Reach:
    """The reach that a name has to lose. One that redirects already works only as well as its present target."""
    reach = _best_reach(name, (one for one in present.sightings if one.domain not in present.kept))
    if name in present.redirects:
        return min(reach, _best_reach(present.redirects[name], present.sightings))
    return reach


def _best_reach(host: str, sightings: Iterable[Sighting]) -> Reach:
    return max((sighting.reach for sighting in sightings if sighting.host == host), default=Reach.NONE)


# --- Words


def _two_steps(early: Sequence[str], target: str, present: PresentNames) -> str:
    """The end of the refusal, for a target without a router."""
    serving = dict.fromkeys(present.redirects.get(name, name) for name in early)
    return (
        f"that name has not answered yet. First deploy `domain: [{', '.join((*serving, target))}]`, and wait until "
        f"`skep status` shows that {target} answers. Then deploy this file"
    )


def _wait_advice(seen: Sequence[Sighting], proven: Reach) -> str:
    """The end of the refusal, for a target that has its router."""
    watches = [sighting.watch for sighting in seen if sighting.watch]
    if not watches:
        return "skep does not probe that name. First deploy both names in `domain`, and wait until they answer"
    until = "Until then, keep both names in `domain`"
    if any(watch.state is UrlState.PAUSED for watch in watches):
        return f"a paused site is not probed. Run `skep resume`, and wait until that name answers. {until}"
    if proven < Reach.PROXY:
        return f"that name has not answered yet. Deploy this file once `skep status` shows that it does. {until}"
    return (
        "that name answers only through the proxy, and not through DNS. Correct its DNS record, or set "
        f"x-skep.connect_to if only the servers cannot follow it. Deploy this file once `skep status` agrees. {until}"
    )

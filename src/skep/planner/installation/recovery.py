"""Decides whether an installation's Swarm may be recovered from one manager."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from skep.model.errors import RefusedError
from skep.model.installation.installation import HostState, Membership
from skep.planner.installation.refusals import about, split_refusal
from skep.planner.installation.survey import addresses, is_manager, named
from skep.planner.quorum import majority


@dataclass(frozen=True, slots=True)
class Recovery:
    """The plan to revive a Swarm from the manager `survivor`.

    `managers` is the number that the Swarm had, and `lost` are those that no longer answer as managers.
    """

    survivor: str
    managers: int
    lost: tuple[str, ...]


def plan_recovery(
    hosts: Sequence[HostState], silent: Mapping[str, str], denying: Collection[str], wanted: str
) -> Recovery:
    """Choose the manager to recover from. Raises RefusedError while a majority of the managers may be alive.

    hosts: the Swarm's nodes that have answered. `silent` has the errors of the others.
    denying: the silent hosts that have refused a login, and so are on.
    wanted: the address that the user has chosen, or empty.
    """
    if split := split_refusal(hosts):
        raise RefusedError("\n".join(split))
    if leading := [host for host in hosts if host.swarm.has_quorum]:
        raise RefusedError(
            f"there is nothing to recover: the Swarm has a quorum on {named(leading)}. `skep install` repairs servers. "
            "If the other managers have just failed, try again in 20 s"
        )
    left = addresses(filter(is_manager, hosts))
    stuck = {host.address: host.swarm.error for host in hosts if host.swarm.membership is Membership.UNKNOWN}
    causes = "".join(f"\n  {about(address, why)}" for address, why in {**silent, **stuck}.items())
    if not left:
        raise RefusedError(
            "found no manager of the installation's Swarm to recover from. Bring one back. If all are gone for good, "
            f"rebuild the site from its backups with `skep install --restore`{causes}"
        )
    managers = {*left, *(address for host in filter(is_manager, hosts) for address in host.swarm.managers)}
    alive = managers.intersection((*left, *stuck, *denying))
    if len(alive) >= majority(len(managers)):
        raise RefusedError(
            f"{len(alive)} of {len(managers)} managers answer: {', '.join(sorted(alive))}. This majority should elect "
            "a leader within 20 s. If it does not, check their Docker and the network between them. Switch off a "
            f"manager that is beyond repair{causes}"
        )
    survivor = _choose(left, wanted)
    if any(host.swarm.has_autolock for host in hosts if host.address == survivor):
        raise RefusedError(
            "the Swarm has autolock, with which Docker cannot recover it. Bring a majority of its managers back, and "
            f"unlock them. If they are gone for good, rebuild the site with `skep install --restore`{causes}"
        )
    return Recovery(survivor, len(managers), tuple(sorted(managers.difference(left))))


def _choose(left: Sequence[str], wanted: str) -> str:
    if wanted and wanted not in left:
        raise RefusedError(f"{wanted} is not a surviving manager. Choose one of: {', '.join(left)}")
    if not wanted and len(left) > 1:
        raise RefusedError(
            f"several managers are left: {', '.join(left)}. Use --from to choose the one that lost contact with the "
            "others last"
        )
    return wanted or left[0]

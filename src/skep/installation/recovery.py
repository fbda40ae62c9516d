"""Restores the quorum of an installation's Swarm, for `skep recover`.

It works over the user's own SSH logins, because no server leads without a quorum.
"""

from skep.installation.hosts.host import on_each_host
from skep.installation.surroundings import Console
from skep.installation.visit import HostVisit
from skep.model.errors import RejectedError, SkepError
from skep.planner.installation.recovery import Recovery, plan_recovery
from skep.planner.installation.survey import addresses
from skep.system.ssh.login_errors import SshCause, SshError


async def recover(visit: HostVisit, console: Console, wanted: str, why: str, *, is_confirmed: bool) -> Recovery:
    """Plan the recovery, and carry it out if confirmed.

    `wanted` names the manager to recover from, and `why` goes into its journal. Nothing of the folder is installed, so
    the serial stays.
    """
    async with visit:
        await visit.add_listed()
        await visit.add_unlisted()
        swarm_id = visit.folder.marker.swarm_id or next((host.swarm.id for host in visit.own if host.setup), "")
        nodes = [host for _, host in sorted(visit.states.items()) if swarm_id and host.swarm.id == swarm_id]
        denying = [address for address, error in visit.errors.items() if _shows_host_is_up(error)]
        plan = plan_recovery(nodes, visit.silent, denying, _address_of(visit, wanted))
        if is_confirmed:
            await _carry_out(visit, console, plan, why)
    return plan


def _shows_host_is_up(error: SkepError) -> bool:
    """Whether the error shows that the host runs, although it could not be examined."""
    if isinstance(error, SshError):
        return error.cause not in (SshCause.UNREACHABLE, SshCause.TIMEOUT)
    return isinstance(error, RejectedError)


def _address_of(visit: HostVisit, wanted: str) -> str:
    """The address of the host that the user has named.

    Users also know a host by its name, and by their login to it.
    """
    name = wanted.rpartition("@")[2] or wanted
    found = [address for address, host in visit.states.items() if name in (host.hostname, visit.targets[address].host)]
    return found[0] if len(found) == 1 else name


async def _carry_out(visit: HostVisit, console: Console, plan: Recovery, why: str) -> None:
    """Revoke the lost managers' keys, make the survivor the only manager, and wait for its server.

    The keys go first: lost managers that return together may lead an old copy of the store.
    """

    async def revoke(address: str) -> None:
        console.progress(address, "removing the lost managers' keys")
        keys = visit.states[address].authorized
        await visit.hosts[address].authorize([key for key in keys if key.address not in plan.lost])

    survivor = visit.hosts[plan.survivor]
    try:
        await on_each_host(addresses(visit.own), revoke)
        console.progress(plan.survivor, "making it the only manager")
        await survivor.recover_swarm(why)
    except SkepError as error:
        advice = "Run `skep recover` again. If the Swarm has a quorum by then, run `skep install`."
        raise RejectedError(f"{error}\n{advice}") from error
    try:
        if not visit.states[plan.survivor].is_running:
            raise RejectedError(f"{plan.survivor}: its server does not run")
        console.progress(plan.survivor, "waiting for its server")
        await survivor.wait_until_up()
    except SkepError as error:
        raise RejectedError(f"{error}\nThe Swarm was recovered. To repair the server, run `skep install`.") from error

"""A round stops if a published port no longer answers."""

import pytest

from skep.model.maintenance import PortReply, RoundStep, Work
from tests.fakes.host_control import Outcome
from tests.sim.maintenance.maintained import HOSTS, Fleet, maintained
from tests.sim.own_hosts import B, C

pytestmark = pytest.mark.slow


async def publish(fleet: Fleet, mode: str, reply: PortReply = PortReply.ANSWERED) -> None:
    ports = [{"Published": 80, "Target": 8080, "Mode": mode}]
    await fleet.site.apply({"Name": "proxy", "Image": "web:1", "Mode": "global", "Ports": ports})
    await fleet.sim.converged(300)
    for host in HOSTS:
        fleet.systems[host].ports[80] = reply


@pytest.mark.parametrize(("mode", "force"), [("ingress", False), ("host", True)])
def test_a_lost_port_stops_the_round_also_after_a_resume_and_a_restart(mode: str, force: bool) -> None:
    async def test(fleet: Fleet) -> None:
        await publish(fleet, mode)
        fleet.systems[B].outcome = Outcome(exit_code=1)
        await fleet.start(Work("true"), nodes=(B, C))
        await fleet.result()
        fleet.systems[B].outcome, fleet.systems[B].ports[80] = Outcome(), PortReply.CONNECTED
        await fleet.restart()
        error = (await fleet.resume()).error
        assert error.startswith(f"port 80 of proxy on node {B} no longer answers")
        assert ([problem.error for problem in await fleet.needs_you()], fleet.order) == ([error], [B])
        if not force:
            fleet.systems[B].ports[80] = PortReply.ANSWERED
        round = await fleet.resume(force=force)
        assert (round.state, fleet.order, bool(round.warnings)) == ("succeeded", [B, C], force)

    maintained(test)


def test_the_ports_are_tried_again_after_the_replicas_are_spread() -> None:
    async def test(fleet: Fleet) -> None:
        await publish(fleet, "ingress")
        await fleet.start(Work("true"), nodes=(B,))
        await fleet.reach(RoundStep.MOVE)
        fleet.systems[B].ports.clear()
        round = await fleet.result()
        assert (round.state, round.step, "port 80" in round.error) == ("stopped", RoundStep.SPREAD, True)

    maintained(test)


def test_ports_that_never_answered_are_only_a_warning() -> None:
    async def test(fleet: Fleet) -> None:
        await publish(fleet, "ingress", PortReply.NONE)
        await fleet.start(Work("true"), nodes=(B,))
        round = await fleet.result()
        assert (round.state, ["tests none" in warning for warning in round.warnings]) == ("succeeded", [True])

    maintained(test)


def test_a_node_that_does_not_forward_stops_the_round_before_a_port_moves_there() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.start(Work("true"), nodes=(B, C))
        await fleet.reach(RoundStep.RUN)
        fleet.sim.world.probes.hosts[B].forwards = False
        assert ("net.ipv4.ip_forward=1" in (await fleet.result()).error, fleet.order) == (True, [B])

    maintained(test)

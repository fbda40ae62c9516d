"""The address pool of a new Swarm, the notes of plans about networks, and checkups while a Swarm forms."""

import pytest

from skep.model.hosts.host_networks import ranges
from tests.sim import controller
from tests.sim.database import with_database
from tests.sim.loop import run
from tests.sim.own_hosts import A, B, C, D, Site, managers, new_site, on_hosts, workers


async def notes(site: Site, *documents: object) -> str:
    return "\n".join(note for plan in await site.plan(*documents) for note in plan.notes)


@pytest.mark.parametrize(
    ("chosen", "pool", "note"),
    [
        ("", "10.212.0.0/14", "get their subnets from 10.212.0.0/14"),
        ("10.99.0.0/16", "10.99.0.0/16", "get their subnets from 10.99.0.0/16"),
        ("10.77.0.0/16", "10.77.0.0/16", f"AddressPool: the address pool 10.77.0.0/16 overlaps 10.77.0.0/24 of {D}"),
    ],
)
def test_the_swarm_gets_the_pool_that_the_plan_names(chosen: str, pool: str, note: str) -> None:
    async def body(site: Site) -> None:
        site.change(D, routes=ranges(["10.77.0.0/24"]))
        documents = managers(A, AddressPool=chosen), workers(D)
        assert note in await notes(site, *documents)
        await site.apply(*documents)
        await site.sim.converged(120)
        assert (site.swarm.address_pool, await notes(site, *documents)) == (pool, "")
        assert "AddressPool changes nothing" in await notes(site, managers(A, AddressPool="10.98.0.0/16"))

    on_hosts(body)


def test_a_plan_names_the_overlap_and_the_public_address_of_a_new_host() -> None:
    async def body(site: Site) -> None:
        await site.apply(managers(A))
        await site.sim.converged(120)
        network = {"Name": "shop", "Driver": "overlay", "IPAM": {"Config": [{"Subnet": "10.76.1.0/24"}]}}
        site.swarm.objects.create("network", network)
        site.change(D, addresses=(D, "192.88.99.1"), routes=ranges(["10.76.0.0/16"]))
        told = await notes(site, workers(C, D))
        assert f"warning: network shop: 10.76.1.0/24 overlaps 10.76.0.0/16 of {D}," in told
        assert f"warning: close the Swarm's ports: on {D}, the Swarm's ports" in told
        assert "iptables -I INPUT -d 192.88.99.1 -p udp" in told

    on_hosts(body)


@with_database
async def test_machines_avoid_their_addresses_and_a_new_pool_replaces_none(shop):
    assert shop.swarm.address_pool == "10.76.0.0/14"
    nodes, group = set(shop.swarm.nodes), controller.managers()
    machines = set(shop.sim.world.machines)
    group["Properties"]["Flavor"]["Properties"]["AddressPool"] = "10.99.0.0/16"
    await shop.sim.apply(group)
    await shop.sim.converged(300)
    assert (set(shop.swarm.nodes), set(shop.sim.world.machines)) == (nodes, machines)


@pytest.mark.slow
def test_scheduled_checkups_are_silent_until_the_swarm_has_formed() -> None:
    async def main() -> None:
        site = new_site(docker=True)
        sim = site.sim
        sim.doctor = {"managers": "@every 1m"}
        async with sim.running():
            await sim.clock.sleep(2 * 3600)
            await site.apply(managers(A, B, C))
            site.hosts[C].engine.halt()
            await sim.clock.sleep(200)
            assert (await sim.core.doctor.examine("managers")).findings[0].detail.startswith("2 managers")
            await sim.clock.sleep(30)
            assert not [problem for problem in await sim.core.status.problems() if "Checkup" in problem.reason]
            site.hosts[C].engine.boot()
            await sim.converged(600)
            assert not [event for event in sim.core.event_log.since(0) if "check" in event.message]
            sim.world.probes.hosts[C].forwards = False
            await sim.clock.sleep(90)
            assert [problem.reason for problem in await sim.core.status.problems()] == ["CheckupFailed"]

    run(main, 4 * 3600)


@pytest.mark.slow
def test_a_stuck_group_puts_a_checkup_off_for_only_half_an_hour() -> None:
    async def main() -> None:
        site = new_site(docker=True)
        site.sim.doctor = {"managers": "@every 10m"}
        site.sim.world.probes.hosts[A].forwards = False
        async with site.sim.running():
            await site.apply(managers(A), workers(D))
            site.switch(D, on=False)
            for wait_s, is_found in ((0, False), (1500, False), (200, True)):
                site.sim.clock.step(wait_s)
                await site.sim.clock.sleep(70)
                reasons = [problem.reason for problem in await site.sim.core.status.problems()]
                assert "CheckupFailed" in reasons, "the watch of the forwarding waits for no group"
                stored = await site.sim.core.doctor.records.get("managers")
                assert any(finding.check == "forwarding" for finding in stored.findings) == is_found

    run(main, 3600)


def test_a_host_joins_only_with_an_address_in_the_managers_data_path() -> None:
    async def body(site: Site) -> None:
        await site.by_hand([A], [])
        site.change(A, data_path="198.18.7.1", routes=ranges(["198.18.7.1", "198.18.7.0/24"]))
        await site.apply(managers(A), workers(D), adopt=True)
        await site.sim.clock.sleep(60)
        assert len(site.swarm.nodes) == 1
        site.change(D, addresses=(D, "198.18.7.4"))
        await site.sim.converged(600)
        assert [node.host.data_path for node in site.swarm.nodes.values() if node.host.address == D] == ["198.18.7.4"]

    on_hosts(body)

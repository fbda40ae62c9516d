"""The leader tells each host which containers its shutdown hook must keep."""

import pytest

from skep.model.unsaved import KEPT_PREFIX
from tests.sim.installation.served_site import ServedSite, served

pytestmark = pytest.mark.slow

NOTES = {"Name": "notes", "Image": "web:2", "Count": 1}
REBOOT = "a plain reboot deletes it"


def lists(site: ServedSite) -> dict[str, dict[str, str]]:
    return {host: dict(system.shutdown_list) for host, system in site.sim.systems.items() if system.shutdown_list}


def wanted(site: ServedSite) -> dict[str, dict[str, str]]:
    [container] = site.sim.world.probes.files.running("notes")
    return {container.host.name: {container.id: f"{KEPT_PREFIX}notes-{container.id[:12]}"}}


async def with_database(site: ServedSite) -> None:
    site.sim.disk_check_s = 600
    site.sim.world.probes.image_databases["web:2"] = ["/app/db.sqlite3"]
    await site.restart()
    await site.site.apply(NOTES)
    await site.clock.sleep(120)


async def advice(site: ServedSite) -> str:
    await site.clock.sleep(90)
    [problem] = [problem for problem in await site.core.status.problems() if problem.reason == "UnsavedDatabase"]
    return problem.advice


@pytest.mark.guard
def test_a_host_s_list_has_just_its_running_containers_with_data() -> None:
    async def body(site: ServedSite) -> None:
        await with_database(site)
        first = wanted(site)
        assert (lists(site), REBOOT in await advice(site)) == (first, False)
        [container] = site.sim.world.probes.files.running("notes")
        site.site.swarm.services.kill(container.id)
        await site.clock.sleep(120)
        assert lists(site) == wanted(site) != first

    served(body)


def test_a_new_leader_empties_an_outdated_list() -> None:
    async def body(site: ServedSite) -> None:
        site.sim.systems[site.db_host].shutdown_list = {"id": "name"}
        await site.restart()
        await site.clock.sleep(60)
        assert lists(site) == {}

    served(body)


@pytest.mark.parametrize("ability", ["has_systemd", "has_sudo"])
def test_the_problem_warns_of_a_reboot_until_the_host_has_taken_its_list(ability: str) -> None:
    async def body(site: ServedSite) -> None:
        for is_able in (False, True):
            for host in site.site.hosts:
                setattr(site.sim.systems[host], ability, is_able)
            if not is_able:
                await with_database(site)
            assert (REBOOT in await advice(site), lists(site) == wanted(site)) == (not is_able, is_able)

    served(body)

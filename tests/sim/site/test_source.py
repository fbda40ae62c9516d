"""Pushes among the other features: backups before a release, patch rounds, stopping backups and a lost quorum."""

from collections.abc import Awaitable, Callable

import pytest

from skep.model.installation.installed import ExpectedServers, RepositoryAccess
from skep.model.maintenance import RoundStep
from skep.model.spec import Key
from skep.model.stack_backups.stack_transfers import StackTransferKind
from skep.store.documents import REPOSITORY_ACCESS_PATH, encode
from tests.fakes.restic import REPOSITORY
from tests.sim.maintenance.maintained import ANN
from tests.sim.own_hosts import A, B
from tests.sim.site.installation import WIKI_FILE, Installation, installed
from tests.sim.source.followed import SETUP, add_source, settled, stack_from

pytestmark = pytest.mark.slow

GUARDED = WIKI_FILE.replace("to: offsite,", "to: offsite, before_release: true,")
ONE, TWO = (stack_from("wiki", GUARDED.replace("web:1", image)) for image in ("web:1", "web:2"))


def released(body: Callable[[Installation], Awaitable[None]]) -> Callable[[], None]:
    """The body pushes TWO, which must end up live, after a backup and without a lost row."""

    async def around(site: Installation) -> None:
        add_source(site.sim)
        access = RepositoryAccess(REPOSITORY.url, REPOSITORY.env, REPOSITORY.network, REPOSITORY.secrets)
        await site.sim.store.put(REPOSITORY_ACCESS_PATH + REPOSITORY.name, encode(access))
        site.sim.git.push(ONE)
        await site.restart()
        await site.core.installation.servers.expect(ExpectedServers(setup=SETUP))
        assert (await settled(site.sim)).state == "synced"
        await body(site)
        view = await settled(site.sim, 900)
        assert (view.state, image(site), site.lost_rows()) == ("synced", "web:2", set()), view
        assert (await site.core.catalog.require(Key.parse("stack/wiki"))).history[0].deploy.set_id

    return lambda: installed(around)


def image(site: Installation) -> str:
    return site.site.swarm.services.named("wiki_db").image


@released
async def test_a_push_during_a_backup_goes_on_under_a_new_leader(site: Installation) -> None:
    await site.transfer_wiki(StackTransferKind.BACKUP)
    site.sim.git.push(TWO)
    await site.core.source.sync(ANN)
    await site.clock.sleep(5)
    await site.hand_over()


@released
async def test_a_push_during_a_patch_round_stops_neither(site: Installation) -> None:
    await site.start(nodes=(B,))
    await site.reach(RoundStep.RUN)
    site.sim.git.push(TWO)
    assert ((await site.result()).state, site.alerts()) == ("succeeded", [])


@released
async def test_a_failed_backup_fails_the_commit_until_a_sync(site: Installation) -> None:
    site.sim.world.databases.failures["dump"] = (1, "no space left")
    site.sim.git.push(TWO)
    assert ((await settled(site.sim)).state, image(site)) == ("failed", "web:1")
    await site.clock.sleep(150)
    assert [(alert.reason, "no space left" in alert.error) for alert in site.alerts()] == [("DeployFailed", True)]
    site.sim.world.databases.failures.clear()
    await site.core.source.sync(ANN)


@released
async def test_a_push_waits_for_an_unreachable_cluster(site: Installation) -> None:
    for host in (A, B):
        site.site.switch(host, on=False)
    await site.clock.sleep(20)
    site.sim.git.push(TWO)
    await site.clock.sleep(200)
    assert [row.state for row in (await site.core.source.view()).stacks] == ["waiting"]
    for host in (A, B):
        site.site.switch(host, on=True)

"""Volumes that move out of the way: for `drain --move-data`, and for a group that holds."""

import re

import pytest

from skep.model.errors import RefusedError
from skep.model.views.overview import Attention
from skep.model.views.views import Caller, NodeChangeView, NodeView
from skep.model.volume_backups.transfers import TransferKind, TransferRequest, TransferState, TransferStep
from skep.model.volumes.copy_marks import TRIAL_S
from tests.fakes.restic import REPOSITORY
from tests.sim import own_hosts
from tests.sim.controller import workers, workload
from tests.sim.data.backed_up import BackedUp, with_repository
from tests.sim.data.data_run import DATA
from tests.sim.database import VOLUME
from tests.sim.own_hosts import A, B, D, Site, on_hosts
from tests.sim.seeds import batches

ANN, GOOD = Caller("ann", "new disk"), TransferState.SUCCEEDED
MOVE = re.compile(r"`skep volume move (\S+) (\S+)`")


async def deployed(shop: BackedUp, *more: str) -> tuple[str, str]:
    """Deploy the database, and beside it a service for each further volume. Returns its node, and the other worker."""
    await shop.deploy()
    [home] = shop.runs_on()
    for key in more:
        placed = {"placement": {"constraints": [f"node.hostname=={home}"]}}
        shop.file["volumes"][key] = {}
        shop.file["services"][key] = {"image": "web:1", "volumes": [f"{key}:/data"], "deploy": placed}
        await shop.deploy()
    shop.restic.write(shop.node().host, VOLUME, "row")
    return home, next(node.host.name for node in shop.workers if node.host.name != home)


async def unbind(shop: BackedUp, key: str) -> None:
    shop.file["services"][key]["deploy"] = shop.db["deploy"]
    await shop.send()
    await shop.settle()


async def drain(shop: BackedUp, node: str, **options: bool) -> NodeChangeView:
    return await shop.core.nodes.drain(node, "", ANN, move_data=True, **options)


async def view(shop: BackedUp, name: str) -> NodeView:
    return next(one for one in (await shop.core.nodes.list("")).nodes if one.name == name)


async def ended(shop: BackedUp, name: str, details: set[str] | None = None) -> NodeView:
    """Wait as `skep drain` does."""
    for _ in range(900):
        if (node := await view(shop, name)).availability != "draining":
            return node
        (set() if details is None else details).add(node.detail)
        await shop.sim.clock.sleep(1)
    raise AssertionError(node)


def rows(shop: BackedUp) -> tuple[object, ...]:
    content = shop.restic.content(shop.node().host, VOLUME)
    assert content is not None
    assert not content.torn
    return content.rows


@pytest.mark.slow
@with_repository
async def test_a_drain_moves_every_volume_first_or_names_every_fault(shop: BackedUp):
    home, other = await deployed(shop, "one", "two")
    with pytest.raises(RefusedError, match="To move its data first, use --move-data"):
        await shop.core.nodes.drain(home, "", ANN)
    with pytest.raises(RefusedError) as refused:
        await drain(shop, home)
    fault = "volume shop_{0}: no other active node satisfies node.hostname=={1} for shop_{0}"
    assert str(refused.value).splitlines()[1:] == [fault.format(key, home) for key in ("one", "two")]
    for key in ("one", "two"):
        await unbind(shop, key)
    plan = await drain(shop, home, dry_run=True)
    assert [(one.volumes, one.target) for one in plan.moves] == [
        ((v,), other) for v in (VOLUME, "shop_one", "shop_two")
    ]
    assert {(one.effect, one.needs_force) for one in plan.effects} == {("replace", False)}
    assert (shop.history(), (await view(shop, home)).availability) == ([], "active")

    assert [(await drain(shop, home)).changed for _ in range(2)] == [True, False]
    assert (await shop.problems(2))["NodeMovingData"].attention is Attention.UNDER_WAY
    node = await ended(shop, home, details := set())
    assert (node.availability, node.drained_by, node.why) == ("drained", "ann", "new disk")
    assert any(one.startswith(f"moving volume shop_one to {other} (2 of 3): ") for one in details)
    assert (shop.runs_on(), shop.runs_on("shop_two"), rows(shop)) == ([other], [other], ("row",))
    assert list(await shop.problems()) == ["NodeDrained"]


@pytest.mark.slow
@with_repository
async def test_nothing_moves_if_the_drain_itself_would_be_refused(shop: BackedUp):
    home, other = await deployed(shop)
    shop.file["services"]["web"] = {
        "image": "web:1",
        "deploy": {"placement": {"constraints": [f"node.hostname=={home}"]}},
    }
    await shop.deploy()
    with pytest.raises(RefusedError, match="safely: shop_web: no other active node"):
        await drain(shop, home)
    assert shop.history() == []
    await drain(shop, home, force=True)
    assert ((await ended(shop, home)).availability, shop.runs_on()) == ("drained", [other])


@pytest.mark.parametrize("seed", batches(6, 1, in_ci=1))
def test_a_drain_moves_its_volume_once_across_crashes(seed: int):
    async def test(shop: BackedUp):
        home, other = await deployed(shop)
        await drain(shop, home)
        await shop.restart()
        await shop.sim.clock.sleep(3 + 5 * seed)
        await shop.restart()
        await shop.until(lambda: not shop.history()[-1].is_active, 900)
        await shop.restart()
        assert (await ended(shop, home)).availability == "drained"
        assert ([one.state for one in shop.history()], shop.runs_on(), rows(shop)) == ([GOOD], [other], ("row",))

    with_repository(test, seed)()


@with_repository
async def test_a_failed_or_cancelled_move_leaves_the_node_active(shop: BackedUp):
    home, _ = await deployed(shop)
    await drain(shop, home)
    shop.restic.repository.cut = True
    node = await ended(shop, home)
    assert (node.availability, shop.runs_on()) == ("active", [home])
    assert node.detail.startswith(f"the drain was cancelled: the move of volume {VOLUME} to ")
    assert list(await shop.problems(2)) == ["MoveFailed"]

    shop.restic.repository.cut = False
    await drain(shop, home)
    await shop.until(lambda: shop.history()[-1].step is TransferStep.BACKUP, 300)
    assert (await shop.core.nodes.activate(home, "", ANN)).changed
    await shop.restart()
    assert await shop.problems(120) == {}
    assert (shop.history()[-1].state, (await view(shop, home)).availability) == (TransferState.CANCELLED, "active")
    assert (shop.runs_on(), rows(shop)) == ([home], ("row",))


@pytest.mark.guard
@pytest.mark.slow
def test_a_drain_does_not_interrupt_a_transfer():
    async def test(shop: BackedUp):
        home, other = await deployed(shop, "one")
        await unbind(shop, "one")
        await drain(shop, home)
        await shop.until(shop.history, 60)
        with pytest.raises(RefusedError, match=f"{VOLUME}: the move of this volume would fail"):
            await shop.core.nodes.drain(other, "", ANN)
        await shop.until(lambda: shop.history()[-1].step is TransferStep.TIDY, 900)
        await shop.core.transfers.start(TransferRequest(TransferKind.BACKUP, "shop_one", "bob"))
        assert (await ended(shop, home, details := set())).availability == "drained"
        assert "waiting for the backup of volume shop_one" in details

    with_repository(test)()


async def follow_the_advice(shop: BackedUp) -> str:
    """Run the move that the hold names. Returns its target."""
    [(volume, node)] = MOVE.findall((await shop.problems(200))["HoldsData"].error)
    assert await shop.transfer(TransferKind.MOVE, volume, node) is GOOD
    problems = await shop.problems(TRIAL_S - 30)
    assert ([problem.attention for problem in problems.values()], len(shop.copies())) == ([Attention.UNDER_WAY], 2)
    await shop.sim.converged(200)
    assert (shop.runs_on(), rows(shop)) == ([node], ("row",))
    return node


@with_repository
async def test_a_held_rollout_names_a_new_machine_and_goes_on_after_the_move(shop: BackedUp):
    before = set(await deployed(shop))
    await shop.sim.apply(workers(2, Note="new"))
    assert "wait for the group's new machines" in (await shop.problems(1))["HoldsData"].error
    assert await follow_the_advice(shop) not in before
    assert not before & {one.id for one in shop.sim.world.group("workers")}


@pytest.mark.slow
@with_repository
async def test_a_held_group_of_one_says_how_to_get_a_node(shop: BackedUp):
    await deployed(shop)
    await shop.sim.apply(workers(1))
    await shop.sim.converged(200)
    await shop.sim.apply(workers(1, Note="new"))
    assert "add a machine with `skep group scale workers 2`" in (await shop.problems())["HoldsData"].error
    await shop.sim.apply(workers(2, Note="new"))
    await follow_the_advice(shop)


@pytest.mark.slow
@with_repository
async def test_a_held_scale_in_names_a_node_that_stays(shop: BackedUp):
    del shop.db["deploy"]["placement"]
    await shop.core.nodes.drain(manager := shop.sim.world.group("managers")[0].id, "", ANN)
    await ended(shop, manager)
    await deployed(shop)
    await shop.core.nodes.activate(manager, "", ANN)
    await shop.sim.apply(workers(0))
    assert await follow_the_advice(shop) == manager
    assert shop.sim.world.group("workers") == []


def test_a_held_host_names_a_listed_one_and_leaves_after_the_move():
    async def body(site: Site):
        sim, database = site.sim, workload("db", 1) | DATA | {"Constraints": ["node.role==worker"]}
        sim.repositories["offsite"] = REPOSITORY
        await site.apply(own_hosts.managers(A), own_hosts.workers(B), database)
        await sim.converged(120)
        sim.world.restic.add_secret(site.swarm)
        await site.apply(own_hosts.workers(D))
        await sim.clock.sleep(100)
        [problem] = await sim.core.status.problems()
        assert MOVE.findall(problem.error) == [("data", D)]
        await sim.core.transfers.start(TransferRequest(TransferKind.MOVE, "data", "ann", node=D))
        await sim.converged(300 + TRIAL_S)
        assert site.roles() == {A: "manager", D: "worker"}

    on_hosts(body)


@pytest.mark.slow
@with_repository
async def test_a_drain_passes_over_a_volume_that_has_left_meanwhile(shop: BackedUp):
    home, other = await deployed(shop, "one")
    await unbind(shop, "one")
    shop.restic.pass_s = 60
    await drain(shop, home)
    assert await shop.transfer(TransferKind.MOVE, "shop_one", other) is GOOD
    assert ((await ended(shop, home)).availability, len(shop.history("shop_one"))) == ("drained", 1)

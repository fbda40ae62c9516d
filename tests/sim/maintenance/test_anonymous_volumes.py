"""No round drains a database whose files lie in an anonymous volume."""

import pytest

from skep.model.errors import RefusedError
from skep.model.maintenance import RoundState
from tests.sim.maintenance.maintained import ANN, DB, Fleet, maintained
from tests.sim.maintenance.test_maintenance import next_due, notes, scheduled
from tests.sim.own_hosts import D, E, workers

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("is_early", [True, False])
def test_a_scheduled_round_skips_the_node_even_if_outages_are_allowed(is_early: bool) -> None:
    async def test(fleet: Fleet) -> None:
        fleet.sim.world.probes.image_volumes["web:1"] = paths = {"/config": is_early}
        home = fleet.db_host
        await fleet.site.apply(scheduled(workers(D, E), AllowOutages=True))
        await next_due(fleet)
        assert home not in fleet.order
        paths["/config"] = True
        assert "moving db would delete the files in /config" in notes(await fleet.result())[home]
        assert fleet.order == [*{D, E} - {home}]

    maintained(test)


def test_a_forced_round_takes_the_node_only_once_the_path_is_disposable() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.sim.world.probes.image_volumes["web:1"] = paths = {"/config": True}
        with pytest.raises(RefusedError, match="Type: volume, Source: db-config, Target: /config"):
            await fleet.start(force=True)
        paths["/config"], home = False, fleet.db_host
        await fleet.start(force=True, nodes=(home,))
        paths["/config"] = True
        round = await fleet.until(lambda round: round.state is not RoundState.RUNNING)
        assert ("would delete the files" in round.error, fleet.order) == (True, [])
        await fleet.site.apply(DB | {"Mounts": [*DB["Mounts"], {"Target": "/config", "Disposable": True}]})
        await fleet.rounds.resume("managers", ANN)
        await fleet.result()
        assert fleet.order == [home]

    maintained(test)

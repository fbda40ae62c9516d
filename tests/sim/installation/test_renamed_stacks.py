"""A renamed stack whose encrypted variables have kept the old name."""

import pytest

from skep.model.stacks.risks import Road
from tests.sim.installation.roads import Roads
from tests.sim.installation.roads import roads as roads  # noqa: PLC0414 - a fixture
from tests.sim.installation.test_risks import stack

STORE = stack(name="store", environment={"MODE": "${MODE:-test}"})


@pytest.mark.parametrize("road", [Road.INSTALL, Road.PUSH])
def test_a_new_stack_is_refused_while_its_variables_have_another_name(roads: Roads, road: Road) -> None:
    secrets = roads.laptop.secrets
    secrets.put("shop@env", b"MODE=live\n")
    refused = roads.send(road, STORE)
    assert not refused.has_succeeded and "rename that file to secrets/store@env.age" in refused.told
    assert "stack/store: blocked" in roads.laptop.plan() or road is Road.PUSH
    assert not roads.laptop.get("/v1/stacks")
    secrets.path("shop@env").rename(secrets.path("store@env"))
    roads.start(road, STORE)


@pytest.mark.parametrize("road", [Road.INSTALL, Road.PUSH])
def test_an_unused_secret_holds_up_no_unrelated_or_deployed_stack(roads: Roads, road: Road) -> None:
    roads.laptop.secrets.put("shop@env", b"OTHER=1\n")
    roads.start(road, STORE)
    roads.laptop.secrets.put("shop@env", b"MODE=live\n", replace=True)
    roads.start(road, stack("", "web:2", name="store", environment={"MODE": "${MODE:-test}"}))


@pytest.mark.guard
@pytest.mark.parametrize("road", [Road.INSTALL, Road.PUSH])
def test_a_damaged_secret_holds_up_a_new_stack_with_unset_variables(roads: Roads, road: Road) -> None:
    secrets = roads.laptop.secrets
    secrets.put("shop@env", b"MODE=live\n")
    secrets.path("shop@env").write_text("<<<<<<< HEAD\n")
    refused = roads.send(road, STORE)
    assert not refused.has_succeeded and "MODE, which may be in secrets/shop@env.age" in refused.told
    roads.start(road, stack(name="store"))
    roads.start(road, stack("", "web:2", name="store", environment={"MODE": "${MODE:-test}"}))

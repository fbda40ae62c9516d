"""A patch round takes the node of a sandbox like any other."""

import pytest

from skep.model.maintenance import Work
from skep.model.sandboxes import SANDBOX_LABEL
from tests.sim.maintenance.maintained import Fleet, maintained

pytestmark = pytest.mark.slow

PINNED = f"""
services:
  db:
    image: web:1
    volumes: [data:/data]
    deploy: {{labels: {{{SANDBOX_LABEL}: rescue}}}}
volumes:
  data:
"""
"""A stack with the label of a sandbox's services. This fleet has no repository for a real rescue."""


def test_a_pinned_service_of_a_sandbox_is_no_outage() -> None:
    async def test(fleet: Fleet) -> None:
        await fleet.deploy("rescue", PINNED)
        await fleet.clock.sleep(60)
        [host] = fleet.replicas("rescue_db")
        [node] = (await fleet.start(Work(reboot="always"), nodes=(host,))).nodes
        assert "rescue_db" not in [outage.service for outage in node.outages]
        assert (await fleet.result()).state == "succeeded"
        assert fleet.reboots()[host] == 1
        await fleet.clock.sleep(60)
        assert [*fleet.replicas("rescue_db")] == [host]

    maintained(test)

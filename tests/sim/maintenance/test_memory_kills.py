"""A node's kills for memory become a problem and an alert."""

import pytest

from skep.model.disks.memory_kills import ClusterKills, KillCount, NodeKills
from skep.planner.disks.memory_kills import KILLED, REPORTED_S, with_counts
from tests.sim.maintenance.test_cleaning import CHECK_S, Site, on_site


@pytest.mark.slow
def test_new_kills_alert_once_even_if_the_leader_changes() -> None:
    async def body(site: Site) -> None:
        async def causes(after_s: float = CHECK_S + 60) -> list[str]:
            await site.sim.clock.sleep(after_s)
            return [one.cause for one in await site.core.status.monitor.problems() if one.reason == KILLED]

        site.disk.memory_kills = 5
        assert await causes() == []
        site.disk.memory_kills = 7
        for _ in range(2):
            await site.restart()
            assert await causes() == ["2 processes were killed for lack of memory"]
        assert len(site.alerts()) == 1
        assert await causes(REPORTED_S) == []

    on_site(body)


def test_a_reboot_counts_anew_and_a_silent_node_keeps_its_count() -> None:
    known = NodeKills(KillCount("first", 5))
    before = ClusterKills({"rebooted": known, "silent": known, "gone": known})
    after = with_counts(before, {"rebooted": KillCount("second", 1), "silent": None}, 9000)
    assert after.nodes == {"rebooted": NodeKills(KillCount("second", 1), 1, 9000), "silent": known}

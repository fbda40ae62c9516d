"""An open page adds readings of a cluster. The success of one must not hide the failure of another."""

from unittest.mock import patch

import pytest

from skep.controller.status.overview.readers import ClusterReader
from tests.log_lines import capture_logs
from tests.sim.runs.schedule_run import Site, on_site


@pytest.mark.parametrize("reading", ["_read_nodes", "_read_reservations", "_read_use"])
def test_a_failing_reading_is_a_problem_while_it_is_needed(reading: str) -> None:
    async def reasons(site: Site) -> list[str]:
        return [problem.reason for problem in await site.core.status.problems() if problem.attention == "needs-you"]

    async def watch(site: Site, for_s: int) -> None:
        for _ in range(for_s // 5):
            await site.core.status.monitor.overview("", 0)
            await site.sleep(5)

    async def body(site: Site) -> None:
        site.sim.overview = True
        await site.outage(1)
        await watch(site, 10)
        with patch.object(ClusterReader, reading, side_effect=KeyError("bug")), capture_logs() as lines:
            await watch(site, 90)
            assert await reasons(site) == ["WorkFailing"]
            await site.sleep(120)
            assert await reasons(site) == ["WorkFailing"] * (reading == "_read_nodes")
        assert [line["level"] for line in lines].count("error") == 1

    on_site(body)

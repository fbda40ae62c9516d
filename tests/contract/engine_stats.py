"""The counters of a container's CPU and memory, on a real engine."""

from unittest.mock import patch

import pytest

from skep.docker import decode
from skep.model.docker.engine import UseCounters
from skep.model.errors import NotFoundError
from skep.ports import Engine, MeasuresContainers
from tests.conditions import until
from tests.contract.engine_bed import WITHIN_S, body, name
from tests.engines.host import HostEngine

BUSY_UNTIL_RESTARTED = ["sh", "-c", "[ -e /ran ] && exec sleep 3600; : >/ran; while :; do :; done"]
BUSY_NS = 10**9


async def counters_come_in_one_shot_and_begin_at_each_start(engine: Engine, host: HostEngine) -> None:
    assert isinstance(engine, MeasuresContainers)
    id = await engine.create_container(name(), body(name(), Cmd=BUSY_UNTIL_RESTARTED, NetworkDisabled=True))

    async def has_worked() -> bool:
        return (await engine.container_counters(id)).cpu_ns > BUSY_NS

    try:
        await engine.start_container(id)
        await until(has_worked, True, within_s=WITHIN_S)
        host.docker("pause", id)
        with patch.object(decode, "read_counters", wraps=decode.read_counters) as read:
            paused = await engine.container_counters(id)
        assert read.call_args.args[0].precpu_stats.cpu_usage.total_usage == 0, "the engine took a second sample"
        assert paused.cpu_ns > BUSY_NS
        assert paused.memory_bytes > 0
        host.docker("unpause", id)
        await engine.stop_container(id, 0)
        assert await engine.container_counters(id) == UseCounters(0, 0)
        await engine.start_container(id)
        assert 0 < (await engine.container_counters(id)).cpu_ns < paused.cpu_ns
    finally:
        await engine.remove_container(id)
    with pytest.raises(NotFoundError):
        await engine.container_counters(id)

"""ports.StreamsLogs, on the fake and on a real engine."""

from collections.abc import AsyncIterator

import pytest

from skep.docker.engine import DockerEngine
from skep.docker.node_image import EXAMPLE_IMAGE, build_example_image
from skep.model.errors import NotFoundError, RejectedError
from skep.model.logs.logs import LogLine, LogOptions
from skep.ports import StreamsLogs
from tests.engines.host import HostEngine
from tests.fakes.logs import LogCluster

LONG = "0" * 40_000
SCRIPT = r"printf 'first\n\n%040000d\nbad \377\nlast' 0"


async def read(engine: StreamsLogs, id: str, options: LogOptions) -> list[LogLine]:
    batches = [lines async for lines in engine.logs(id, options)]
    assert batches[0] == []
    return [line for lines in batches for line in lines]


async def check(engine: StreamsLogs, id: str, stderr: bool) -> None:
    lines = await read(engine, id, LogOptions())
    assert [line.text for line in lines] == ["first", "", LONG, "bad \ufffd", "last"]
    assert {line.stderr for line in lines} == {stderr}
    assert await read(engine, id, LogOptions(follow=True)) == lines
    assert await read(engine, id, LogOptions(tail=2)) == lines[-2:]
    assert await read(engine, id, LogOptions(since_ns=lines[2].time_ns)) == lines[2:]
    assert await read(engine, id, LogOptions(since_ns=lines[2].time_ns + 1)) == lines[3:]
    with pytest.raises(NotFoundError):
        await read(engine, "missing", LogOptions())


@pytest.mark.parametrize("tty", [False, True])
async def test_fake(tty: bool) -> None:
    cluster = LogCluster()
    container = cluster.add("web.1", tty=tty)
    for text in (b"first", b"", LONG.encode(), b"bad \xff"):
        container.write(text, stderr=True)
    container.write("last", stderr=True, end=b"")
    container.exit()
    await check(cluster, container.replica.id, stderr=not tty)


@pytest.fixture
async def engine(host_engine: HostEngine) -> AsyncIterator[DockerEngine]:
    engine = DockerEngine(host_engine.endpoint)
    await build_example_image(engine)
    yield engine
    for container in await engine.containers({"log-contract": ""}):
        await engine.remove_container(container.id)
    await engine.close()


def run_script(host: HostEngine, *flags: str) -> str:
    common = ("-d", "--label=log-contract=1", "--network=none", "--entrypoint=sh")
    id = host.docker("run", *common, *flags, EXAMPLE_IMAGE, "-c", f"{SCRIPT} >&2").strip()
    host.docker("wait", id)
    return id


@pytest.mark.docker
@pytest.mark.slow
@pytest.mark.parametrize("driver", ["json-file", "local"])
@pytest.mark.parametrize("tty", [False, True])
async def test_real(engine: DockerEngine, host_engine: HostEngine, driver: str, tty: bool) -> None:
    await check(engine, run_script(host_engine, f"--log-driver={driver}", f"--tty={tty}"), stderr=not tty)


@pytest.mark.docker
@pytest.mark.slow
async def test_an_unreadable_driver_is_named(engine: DockerEngine, host_engine: HostEngine) -> None:
    with pytest.raises(RejectedError, match="log driver does not support reading: use json-file"):
        await read(engine, run_script(host_engine, "--log-driver=none"), LogOptions())

"""Commands in containers, on real engines. Each kind of connection must pass binary data and a half-close."""

import asyncio
import os

from skep.model.docker.exec import STDERR, STDOUT, ExecRequest, ExecResult
from skep.ports import Process, RunsCommands
from tests.contract.engine_bed import WITHIN_S, Bed, body, name


async def communicate(process: Process, data: bytes = b"") -> tuple[bytes, bytes, ExecResult]:
    async def send() -> None:
        await process.write(data)
        await process.close_stdin()

    sending, output = asyncio.create_task(send()), {STDOUT: b"", STDERR: b""}
    try:
        while piece := await process.read():
            output[piece[0]] += piece[1]
    finally:
        sending.cancel()
        await asyncio.wait([sending])
    return output[STDOUT], output[STDERR], await process.result()


async def a_command_keeps_writing_after_its_input_ends(bed: Bed) -> None:
    engine, data = bed.worker, os.urandom(4_000_000)
    assert isinstance(engine, RunsCommands)
    container = await engine.create_container(name(), body(name(), NetworkDisabled=True))
    try:
        await engine.start_container(container)
        request = ExecRequest(("sh", "-c", "cat; echo done >&2; exit 3"), stdin=True)
        async with asyncio.timeout(WITHIN_S), engine.exec(container, request) as process:
            stdout, stderr, result = await communicate(process, data)
        assert (stdout == data, stderr, result) == (True, b"done\n", ExecResult(3))
    finally:
        await engine.remove_container(container)


async def a_disconnect_never_passes_for_the_end_of_the_input(bed: Bed) -> None:
    engine = bed.worker
    assert isinstance(engine, RunsCommands)
    container = await engine.create_container(name(), body(name(), NetworkDisabled=True))
    try:
        await engine.start_container(container)
        async with asyncio.timeout(WITHIN_S):
            async with engine.exec(container, ExecRequest(("sh", "-c", "cat && touch /whole"), stdin=True)) as process:
                await process.write(b"half")
                assert await process.read() == (STDOUT, b"half")
            while not await process.hang_up():
                pass
            async with engine.exec(container, ExecRequest(("test", "-e", "/whole"))) as process:
                assert await communicate(process) == (b"", b"", ExecResult(1))
    finally:
        await engine.remove_container(container)

"""Runs one of skep's own short commands in a replica."""

import asyncio

from skep.controller.operations.node_engines import NodeEngines, Replica, Replicas
from skep.model.docker.exec import STDOUT, ExecRequest
from skep.model.errors import SkepError, StaleTermError
from skep.model.spec import Key
from skep.ports import RunsCommands, can
from skep.system.logs import log

LOGIN_S = 15.0
"""The time for a login to a database, with the way to its node. MongoDB's shell alone may need several seconds."""

_LOGIN_BYTES_MAX = 64 * 1024


async def output_of(
    engines: NodeEngines,
    replica: Replica,
    command: tuple[str, ...],
    bytes_max: int,
    *,
    must_succeed: bool,
    env: tuple[str, ...] = (),
) -> str:
    """The command's standard output. Empty if it is too long, or the engine runs no commands.

    With `must_succeed`, it is also empty after any exit code but 0. The caller limits the time.
    """
    engine = await engines.of_replica(replica)
    if not can(engine, RunsCommands):
        return ""
    output = bytearray()
    async with engine.exec(replica.container, ExecRequest(command, env=env)) as process:
        while piece := await process.read():
            stream, data = piece
            if stream == STDOUT:
                output += data
            if len(output) > bytes_max:
                return ""
        if must_succeed and (await process.result()).code:
            return ""
    return output.decode(errors="replace")


async def output_of_login(replicas: Replicas, engines: NodeEngines, key: Key, login: ExecRequest) -> str | None:
    """The output of a login in a running replica of the workload. None if none runs, or skep cannot reach it."""
    try:
        async with asyncio.timeout(LOGIN_S):
            replica, *_ = await replicas.running(key.name)
            return await output_of(engines, replica, login.command, _LOGIN_BYTES_MAX, must_succeed=True, env=login.env)
    except StaleTermError:
        raise
    except (SkepError, TimeoutError) as error:
        log.info("cannot try a database's new login", workload=key.name, error=type(error).__name__)
        return None

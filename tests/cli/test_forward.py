"""The parts of `skep forward`. tests/e2e/installation/test_forward.py runs it with real databases."""

import asyncio
from types import SimpleNamespace

import pytest

from skep.cli.connection.client import Client
from skep.cli.forward import session
from skep.cli.forward.forwarder import LOOPBACK, listening
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.values import PortPair, port_pair
from skep.controller.operations.forward_sessions import Hold
from skep.model.errors import NotFoundError, RefusedError
from skep.model.swarm.forward import ForwardTarget
from tests.api.front_double import FrontDouble
from tests.api.running import Running
from tests.cli.shell import run_skep

OLD = ForwardTarget("shop_db.1", "node-1", "01d", 5432, LOOPBACK, f"ssh://{LOOPBACK}")
NEW = ForwardTarget("shop_db.1", "node-2", "c0ffee", 5432, LOOPBACK, f"ssh://{LOOPBACK}")


def answer(front: FrontDouble, *outcomes: ForwardTarget | Exception) -> None:
    """Give each session its outcome. Containers stop at once."""
    left = iter(outcomes)

    async def run(name: str, port: int, who: str, hold: Hold) -> None:
        outcome = next(left)
        if isinstance(outcome, Exception):
            raise outcome
        await hold(outcome, lambda: asyncio.sleep(0))

    front.forwards = SimpleNamespace(run=run)


@pytest.mark.parametrize(("text", "local"), [("80", 80), ("8080:80", 8080), ("0:80", 0), (":80", 0)])
def test_the_local_port_is_optional(text: str, local: int) -> None:
    assert port_pair(text) == PortPair(local, 80)


@pytest.mark.parametrize("text", ["", "0", "80:", "65536", "65536:80", "53/udp", "0.0.0.0:80:80", "²"])
def test_other_ports_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match="is not a TCP port"):
        port_pair(text)


def test_only_loopback_listens_and_a_port_in_use_is_an_error() -> None:
    with listening(0, 5432) as listeners:
        assert {listener.getsockname()[0] for listener in listeners} <= {LOOPBACK, "::1"}
        port = listeners[0].getsockname()[1]
        for listener in listeners:
            with pytest.raises(CommandError, match=r"already in use.*0:5432"), listening(port, 5432):
                pass
            listener.close()


def test_a_service_without_a_replica_fails_at_once(server: Running, front: FrontDouble) -> None:
    answer(front, RefusedError("no running replica"))
    result = run_skep("forward", "shop", "db", "--socket", str(server.path))
    assert result.err == "skep: no running replica\n"
    assert result.code == 1


def test_sessions_follow_the_service_until_it_is_removed(
    server: Running, front: FrontDouble, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "RETRY_S", 0)
    answer(front, OLD, RefusedError("no running replica"), NEW, NotFoundError("removed"))
    seen: list[object] = []
    with pytest.raises(CommandError, match="removed"):
        seen.extend(map(str, session.targets(Client(server.path), "shop_db", 0)))
    stopped = "the container of shop_db has stopped"
    assert seen == [str(OLD), stopped, "no running replica", str(NEW), stopped]

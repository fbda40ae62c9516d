"""The loop of the waiting commands, in virtual time."""

import math
from collections.abc import Iterator

import pytest

from skep.cli.connection import polling
from skep.cli.connection.client import Client
from skep.cli.terminal.errors import CommandError, ConnectionLostError, NoServerError, ServerRefusalError

DOWN, STALE = NoServerError("down"), "stale"


class Server:
    """Gives these responses, one a second, and then repeats the last. It is the clock too."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, *responses: object) -> None:
        monkeypatch.setattr(polling, "time", self)
        self.client, self.responses, self.now_s = Client("skep.sock"), responses, 0
        self.said: list[str] = []

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, _: float) -> None:
        self.now_s += 1

    def read(self) -> object:
        response = self.responses[min(self.now_s, len(self.responses) - 1)]
        if isinstance(response, CommandError):
            raise response
        self.client.note_headers({"skep-stale": "5"} if response == STALE else {})
        return response

    def poll(self, deadline_s: float = math.inf) -> Iterator[object]:
        return polling.poll(self.client, self.read, self.said.append, "Look.", outage_s=3, deadline_s=deadline_s)


def test_each_outage_gets_the_whole_limit_and_one_message(monkeypatch: pytest.MonkeyPatch) -> None:
    server = Server(monkeypatch, 1, DOWN, ConnectionLostError("cut"), DOWN, 2, DOWN, DOWN, STALE, 3)
    assert [*server.poll(deadline_s=9)] == [1, 2, 3, 3]
    unreachable = "cannot reach the server at skep.sock: waiting for it"
    assert server.said == [unreachable, unreachable, "no server leads: waiting for a leader"]


@pytest.mark.parametrize(
    ("response", "deadline_s", "ends_s"),
    [
        (DOWN, 60, 3),
        (DOWN, 2, 2),
        (ServerRefusalError(503, {}), 60, 3),
        (STALE, 60, 60),
        (ServerRefusalError(403, {}), 60, 0),
    ],
)
def test_a_wait_without_a_result_ends_with_its_advice(
    monkeypatch: pytest.MonkeyPatch, response: object, deadline_s: int, ends_s: int
) -> None:
    server = Server(monkeypatch, response)
    with pytest.raises(CommandError, match=r"\nOnly the wait has ended\. Look\.$"):
        next(server.poll(deadline_s))
    assert server.now_s == ends_s


def test_work_that_is_gone_is_not_said_to_continue(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ServerRefusalError, match=r"^gone$"):
        next(Server(monkeypatch, ServerRefusalError(404, {"error": "gone"})).poll())


def test_a_past_deadline_allows_one_read(monkeypatch: pytest.MonkeyPatch) -> None:
    assert [*Server(monkeypatch, 1, 2).poll(deadline_s=0)] == [1]

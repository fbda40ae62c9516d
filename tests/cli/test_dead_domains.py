"""The dead domains that replace the length of an outage at the end of a restore or move."""

from itertools import count
from types import SimpleNamespace
from typing import Any

import pytest

from skep.cli.terminal.errors import CommandError
from skep.cli.waits import dead_domains
from skep.cli.waits.dead_domains import dead_domain_lines


def url(state: str) -> dict[str, str]:
    return {"service": "shop_web", "url": "https://shop.test/", "state": state, "detail": "silence", "advice": ""}


@pytest.mark.parametrize(
    ("restarted", "last", "fresh", "is_told"),
    [
        ("blog_db", "failing", ["failing"], True),
        ("blog_db", "failing", ["answering"], False),
        ("blog_db", "halted", [], False),
        ("shop_db", "answering", ["failing"] * 3, True),
        ("shop_web", "halted", ["failing"] * 3, True),
        ("shop_web", "halted", ["failing", "answering"], False),
    ],
)
def test_only_a_domain_that_still_fails_is_told(
    restarted: str, last: str, fresh: list[str], is_told: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    workloads = [{"name": name, "stack": name[:4]} for name in ("blog_db", "shop_db")]
    status = {"workloads": [*workloads, {"name": "shop_web", "stack": "shop", "url": url(last)}]}
    states = iter(fresh)
    client: Any = SimpleNamespace(
        get=lambda route, returns=None: status if route == "/v1/status" else [url(next(states))]
    )
    monkeypatch.setattr(dead_domains, "time", SimpleNamespace(monotonic=count(0, 8).__next__, sleep=lambda _: None))
    assert ("  shop.test  does not answer: silence" in dead_domain_lines(client, [restarted])) is is_told


def test_a_failed_check_is_told(capsys: pytest.CaptureFixture[str]) -> None:
    def get(route: str, returns: object) -> None:
        raise CommandError("no server leads")

    client: Any = SimpleNamespace(get=get)
    assert dead_domain_lines(client, ["shop_db"]) == []
    assert "could not check whether the domains answer: no server leads" in capsys.readouterr().err

"""The dead domains that replace the length of an outage at the end of a restore or move."""

from types import SimpleNamespace
from typing import Any

import pytest

from skep.cli.dead_domains import dead_domain_lines
from skep.cli.errors import CommandError


def url(state: str) -> dict[str, str]:
    return {"service": "shop_web", "url": "https://shop.test/", "state": state, "detail": "silence", "advice": ""}


@pytest.mark.parametrize(
    ("last", "fresh", "is_told"), [("failing", "failing", True), ("failing", "answering", False), ("halted", "", False)]
)
def test_only_a_domain_that_still_fails_is_told(last: str, fresh: str, is_told: bool) -> None:
    answers = {"/v1/status": {"workloads": [{"url": url(last)}, {}]}, "/v1/urls?service=shop_web": [url(fresh)]}
    client: Any = SimpleNamespace(get=answers.__getitem__)
    assert ("  shop.test  does not answer: silence" in dead_domain_lines(client)) is is_told


def test_a_failed_check_is_told(capsys: pytest.CaptureFixture[str]) -> None:
    def get(route: str) -> None:
        raise CommandError("no server leads")

    client: Any = SimpleNamespace(get=get)
    assert dead_domain_lines(client) == []
    assert "could not check whether the domains answer: no server leads" in capsys.readouterr().err

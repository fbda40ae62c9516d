"""--wait and `status` for a service with a URL."""

from dataclasses import replace
from typing import Any

import pytest

from skep.cli.connection.client import Client
from skep.cli.terminal.errors import CommandError, StaleAnswerError
from skep.cli.views import tables
from skep.cli.waits.wait import Goal, wait_for
from skep.model.domains.urls import UrlState, UrlView
from skep.model.views.views import KeyView, MemberView
from tests.api.bodies import as_json
from tests.cli.test_wait import DONE

GOOD = UrlView("web", "https://shop.test/", UrlState.ANSWERING, "HTTP 200", confirmed=True)
BAD = replace(GOOD, state=UrlState.FAILING, detail="HTTP 502", advice="Check the port.")
WEB = replace(DONE, url=GOOD)
SHOP = replace(DONE, key="stack/shop", kind="stack", name="shop", members=(MemberView("web", life="ready"),))


class Leader(Client):
    """Gives each of `probes` once."""

    def __init__(self, *probes: list[UrlView] | CommandError, web: KeyView = WEB, shop: KeyView = SHOP) -> None:
        self.probes, self.stale_cause = list(probes), "no leader"
        self.status = {"groups": [], "stacks": [as_json(shop)], "workloads": [as_json(web)]}

    def get(self, path: str, timeout_s: float = 0, *, returns: object = None) -> Any:
        if path != "/v1/urls?service=web":
            return self.status
        if isinstance(result := self.probes.pop(0), CommandError):
            raise result
        return [as_json(url) for url in result]


def wait(leader: Leader, timeout_s: float = 600) -> None:
    wait_for(leader, [Goal("stack/shop", 4)], timeout_s)


def test_only_a_new_and_confirmed_answer_ends_the_wait(capsys: pytest.CaptureFixture[str]) -> None:
    leader = Leader([replace(GOOD, confirmed=False)], StaleAnswerError("no leader"), [], [BAD], [GOOD])
    wait(leader)
    assert leader.probes == []
    assert "Waiting: https://shop.test/ does not answer: HTTP 502 (for up to 2m)" in capsys.readouterr().err


def test_the_limit_fails_the_wait_with_cause_and_advice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skep.cli.waits.url_wait.ANSWER_S", 0)
    monkeypatch.setattr(
        "skep.cli.waits.wait.last_outputs", lambda _, names, since_s: [f"The output of {', '.join(names)}"]
    )
    ending = r"HTTP 502\. Check the port\.\nNothing was rolled back.*\nThe output of web"
    with pytest.raises(CommandError, match=f"does not answer: {ending}"):
        wait(Leader([BAD]))


def test_a_shorter_timeout_names_the_url() -> None:
    with pytest.raises(CommandError, match=r"not done after .* HTTP 502"):
        wait(Leader([BAD]), 0)


def test_no_probe_is_asked_for_during_the_rollout() -> None:
    leader = Leader([GOOD], shop=replace(SHOP, converged=False))
    with pytest.raises(CommandError, match="not done"):
        wait(leader, 0)
    assert leader.probes


@pytest.mark.parametrize(
    "views", [{"web": replace(WEB, desired=0)}, {"shop": replace(SHOP, members=(MemberView("web", life="orphaned"),))}]
)
def test_a_stopped_or_orphaned_service_is_not_awaited(views: dict[str, KeyView]) -> None:
    wait(leader := Leader([BAD], **views))
    assert leader.probes


def test_status_and_describe_show_the_url() -> None:
    assert tables.keys([as_json(WEB)], tables.STATUS).rows[0][-1] == "https://shop.test/ answers"
    lines = tables.facts(as_json(replace(WEB, url=BAD)), "")
    assert "URL:        https://shop.test/ does not answer: HTTP 502" in lines

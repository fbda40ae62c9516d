"""The outages and waits that `skep status` names."""

from skep.cli.terminal.output import moment
from skep.cli.views.domain_lines import domain_lines, domains, last_wait, outage_lines, verdict, wait_lines
from skep.model.domains.domain_history import DomainHistoryView, Outage, Wait
from skep.model.domains.urls import DomainView, UrlState
from tests.cli.top.domains import answering, url_of
from tests.cli.top.overviews import as_json


def lines(**outages: tuple[Outage, ...]) -> list[str]:
    return outage_lines([as_json(DomainHistoryView(name, "web", 9000, outages=own)) for name, own in outages.items()])


def test_domains_without_an_outage_add_no_line() -> None:
    assert lines(shop=()) == []


def test_domains_that_were_down_together_share_the_line() -> None:
    found = lines(shop=(Outage(100, 720, "HTTP 502"),), blog=(Outage(110, 710, "HTTP 502"),), wiki=())
    assert found == [f"  Last outage: blog, shop, from {moment(110)} for 10 min: HTTP 502"]


def test_a_short_outage_does_not_hide_the_longest_of_the_day() -> None:
    night = Outage(100, 700, "HTTP 502", may_be_longer=True)
    assert lines(shop=(night, Outage(8980, 9000, "web is stopped", is_ongoing=True))) == [
        f"  Current outage: shop, from {moment(8980)} for 20 s: web is stopped",
        f"  Longest in 24 h: shop, from {moment(100)} for at least 10 min: HTTP 502",
    ]


def test_an_ongoing_outage_is_not_hidden_by_a_later_one() -> None:
    found = lines(shop=(Outage(100, 9000, "HTTP 502", is_ongoing=True),), blog=(Outage(500, 600, "HTTP 502"),))
    assert found[0].startswith("  Current outage: shop,")


def test_an_outage_is_rounded_up_unless_its_length_is_a_lower_bound() -> None:
    assert " for 2 min: " in lines(shop=(Outage(100, 218, "HTTP 502"),))[0]
    assert " for at least 1 min: " in lines(shop=(Outage(100, 218, "HTTP 502", may_be_longer=True),))[0]


def test_the_last_wait_names_the_domains_of_its_service() -> None:
    waits = {"blog": (Wait(50, 20),), "shop": (Wait(10, 9), Wait(100, 5.2)), "www": (Wait(100, 5.2),)}
    histories = [as_json(DomainHistoryView(name, "web", 9000, waits=own)) for name, own in waits.items()]
    assert wait_lines(histories) == [
        f"  Last wait: visitors of shop, www waited up to 6 s at {moment(100)}, during a release"
    ]
    assert last_wait(histories) == {"startSeconds": 100, "waitedSeconds": 5.2, "domains": ["shop", "www"]}
    assert outage_lines(histories) == []


def test_a_domain_whose_visitors_wait_is_not_down() -> None:
    held = DomainView("shop.test", UrlState.FAILING, "HTTP 503", is_held=True)
    views = [{"url": as_json(url_of("web", held, answering("blog.test")))}]
    assert domain_lines(views) == [
        "Domains: 1 of 2 up, 1 holding requests",
        "  shop.test  is holding requests during a release",
        "  blog.test  answers through 3 of 3 proxies",
    ]
    assert verdict(domains(views)) == "1 of 2 domains is holding requests"

"""The lines that say whether each domain answers."""

from skep.cli.views.domain_lines import domain_lines


def proxies(*answers: bool) -> list[dict]:
    return [
        {"node": f"n{number}", "address": f"10.0.0.{number}", "answers": is_up, "detail": "" if is_up else "timed out"}
        for number, is_up in enumerate(answers, 1)
    ]


def domain(name: str, state: str = "answering", **fields) -> dict:
    empty = {"detail": "", "cause": "", "advice": "", "proxies": [], "throughDns": "unknown"}
    return {"name": name, "state": state, **empty, **fields}


def service(url: str, state: str = "answering", **fields) -> dict:
    return {"url": {"service": "shop_web", "url": url, "state": state, "detail": "", "advice": "", **fields}}


def serving(*domains: dict) -> dict:
    return service(f"https://{domains[0]['name']}/", domains=list(domains))


def test_objects_without_a_url_give_no_lines():
    assert domain_lines([{"url": None}, {}]) == []


def test_each_domain_says_through_how_many_proxies_it_answers():
    assert domain_lines(
        [
            serving(domain("shop.test", proxies=proxies(True, True), throughDns="answering")),
            serving(domain("new.test", proxies=proxies(True)), domain("x.test", proxies=proxies(True, False))),
            serving(domain("blog.test")),
        ]
    ) == [
        "Domains: 4 of 4 up",
        "  new.test   answers through 1 of 1 proxy, not yet through DNS",
        "  x.test     answers through 1 of 2 proxies, not yet through DNS",
        "  blog.test  answers",
        "  shop.test  answers through 2 of 2 proxies",
        "  Proxy: no answer through n2 (10.0.0.2): timed out",
    ]


def test_dead_domains_come_first_and_share_their_cause_and_advice():
    dead = {"detail": "HTTP 502", "cause": "node n1 is down", "proxies": proxies(False, False)}
    assert domain_lines(
        [
            serving(domain("a.test")),
            serving(domain("b.test", "failing", advice="Look.", **dead)),
            serving(domain("c.test", "failing", advice="Look.", **dead), domain("d.test", "failing", **dead)),
        ]
    ) == [
        "Domains: 1 of 4 up",
        "  b.test  does not answer: HTTP 502",
        "  c.test  does not answer: HTTP 502",
        "  d.test  does not answer: HTTP 502",
        "  a.test  answers",
        "  Cause: node n1 is down",
        "  For b.test, c.test:",
        "    To do: Look.",
    ]


def test_dns_that_leads_to_no_working_proxy_names_the_hosts_that_have_one():
    view = serving(domain("shop.test", "failing", proxies=proxies(False, True, True), throughDns="failing"))
    assert domain_lines([view]) == [
        "Domains: 0 of 1 up",
        "  shop.test  does not answer through DNS, but through 2 of 3 proxies",
        "  Proxy: no answer through n1 (10.0.0.1): timed out",
        "  DNS: leads to no working proxy. These hosts have one: n2 (10.0.0.2), n3 (10.0.0.3)",
    ]


def test_the_urls_of_an_older_server_are_listed_and_a_shared_host_shows_its_paths():
    views = [
        service("https://shop.test/", "failing", detail="HTTP 502\x1b[2J", advice="Look."),
        service("https://shop.test/api"),
        service("http://blog.test:81/health", "paused"),
    ]
    lines = domain_lines(views)
    assert lines[1].startswith("  shop.test      does not answer: HTTP 502") and "\x1b" not in lines[1]
    assert lines[2:] == [
        "  blog.test:81   is not probed while the site is paused",
        "  shop.test/api  answers",
        "  To do: Look.",
    ]


def test_a_domain_that_only_dns_has_reached_says_so():
    reached = {"throughDns": "answering", "isRouted": True}
    view = serving(domain("a.test", proxies=proxies(False, False), **reached), domain("b.test", **reached))
    assert domain_lines([view])[1:] == [
        "  a.test  answers through DNS, but through 0 of 2 proxies",
        "  b.test  answers through DNS; skep knows no proxy to ask",
    ]

"""A first `skep add` has databases and the service with the domain checked often while they start."""

from pathlib import Path

import pytest

from tests.cli.shell import run_skep
from tests.installation.projects import Site, compose

DOMAIN = ("--domain", "shop.example.org", "--service", "web", "--port", "80")
CHECK = "healthcheck: {test: 'true'}"
IMAGE_CHECK = "HEALTHCHECK --interval=9s CMD true"


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(tmp_path, monkeypatch)


def interval_s(shop: Site, service: str = "web") -> float:
    return shop.service(service)["healthcheck"].get("start_interval", 0) / 1e9


@pytest.mark.parametrize(
    ("keys", "instruction", "expected_s"),
    [
        (CHECK, "", 0.25),
        ("", IMAGE_CHECK, 0.25),
        ("", "", 2),
        ("", "HEALTHCHECK NONE", 2),
        ("healthcheck: {test: 'true', start_interval: 3s}", "", 3),
        ("healthcheck: {disable: true}", IMAGE_CHECK, 0),
        ("healthcheck: {test: [NONE]}", IMAGE_CHECK, 0),
    ],
)
def test_only_a_check_without_an_interval_gets_one(shop: Site, keys: str, instruction: str, expected_s: float) -> None:
    files = compose(f"web: {{build: ., {keys}}}, worker: {{build: ., {CHECK}}}")
    shop.added(files | {"Dockerfile": f"FROM a\n{instruction}"}, *DOMAIN)
    assert (interval_s(shop), interval_s(shop, "worker")) == (expected_s, 2)


def test_a_database_or_cache_with_a_check_gets_one_too(shop: Site) -> None:
    stores = f"db: {{image: 'postgres:17', {CHECK}}}, cache: {{image: 'redis:8', {CHECK}}}, idle: {{image: 'redis:8'}}"
    shop.added(compose(f"web: {{build: .}}, {stores}"), *DOMAIN)
    assert [interval_s(shop, name) for name in ("db", "cache", "idle")] == [0.25, 0.25, 2]


def test_an_update_adds_no_interval(shop: Site) -> None:
    shop.added(compose(f"web: {{build: ., {CHECK}}}"), *DOMAIN)
    own = Path("stacks/shop/compose.yaml")
    own.write_text(own.read_text().replace("    healthcheck:\n      start_interval: 250ms\n", ""))
    before = shop.stack().contents
    assert run_skep("add", "shop", "--update").code == 0
    assert (shop.stack().contents, interval_s(shop)) == (before, 2)

"""The cluster of a command that names none."""

from typing import Any

import click
import pytest

from skep.cli.connection.client import Client
from skep.cli.connection.only_cluster import named_or_only


def client_of(monkeypatch: pytest.MonkeyPatch, *clusters: str) -> Client:
    def get(path: str, *, returns: object) -> Any:
        assert path == "/v1/clusters"
        return [{"name": name} for name in clusters]

    client = Client("unused")
    monkeypatch.setattr(client, "get", get)
    return client


@pytest.mark.parametrize(("given", "chosen"), [(None, "prod"), ("other", "other"), ("", "")])
def test_only_a_missing_name_is_replaced(monkeypatch: pytest.MonkeyPatch, given: str | None, chosen: str) -> None:
    assert named_or_only(client_of(monkeypatch, "prod"), given) == chosen


def test_an_installation_names_its_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    client = client_of(monkeypatch)
    client.installation = "prod"
    assert named_or_only(client, None) == "prod"


@pytest.mark.parametrize(("clusters", "hint"), [((), "has no cluster"), (("a", "b"), "one of: a, b")])
def test_no_cluster_is_guessed(monkeypatch: pytest.MonkeyPatch, clusters: tuple[str, ...], hint: str) -> None:
    with pytest.raises(click.UsageError, match=hint):
        named_or_only(client_of(monkeypatch, *clusters), None)

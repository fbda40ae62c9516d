"""A login in a receiver's URL reaches Apprise as it was meant, or is an error."""

from pathlib import Path

import pytest
from apprise.utils.parse import parse_url

from skep.model.errors import Fault
from skep.settings.receivers import read_receivers


def read(url: str) -> str:
    """The URL that is used, or the error."""
    faults: list[Fault] = []
    receivers = read_receivers({"ops": {"url": url}}, Path("skep.toml"), 1, faults)
    return receivers[0].url if receivers else faults[0].message


@pytest.mark.parametrize(
    ("login", "user", "password"),
    [
        ("ann:p@ss", "ann", "p%40ss"),
        ("ann:p%40ss", "ann", "p%40ss"),
        ("ann@example.org:a:b@", "ann%40example.org", "a%3Ab%40"),
    ],
)
def test_the_host_follows_the_last_at_sign(login: str, user: str, password: str) -> None:
    parts = parse_url(read(f"mailtos://{login}@smtp.example.org:465?to=ops@example.org"))
    assert (parts["user"], parts["password"], parts["host"]) == (user, password, "smtp.example.org")
    assert parts["qsd"] == {"to": "ops@example.org"}


@pytest.mark.parametrize("sign", "/?#")
def test_a_password_that_ends_the_host_is_an_error(sign: str) -> None:
    assert read(f"mailtos://ann:pa{sign}ss@smtp.example.org").startswith("its password must have %2F")


@pytest.mark.parametrize(
    "url",
    [
        "mailto://example.org:25?from=a@example.org",
        "mailto://ann@example.org:25/ops@example.org",
        "https://[2001:db8::1]:8443/@ops",
        "tgram://123:ABC/@channel",
    ],
)
def test_other_urls_stay_as_they_are(url: str) -> None:
    assert read(url) == url

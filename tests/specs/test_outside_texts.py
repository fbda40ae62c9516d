"""Hidden values leave the texts of engines and plugins, and hide the texts of a spec that contain them."""

import html
import json
import shlex
from collections.abc import Callable
from urllib.parse import quote, quote_plus

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.controller.state.revisions import changes, shown_spec
from skep.model.placeholders import for_swarm
from skep.model.spec import Spec, WorkloadSpec
from skep.specs.canonical import to_json
from skep.specs.hidden_values import HiddenValues, looks_secret
from skep.specs.parse import SourceFile, parse


def web(**fields: object) -> Spec:
    [parsed] = parse([SourceFile("a.json", json.dumps({"Name": "web", "Image": "postgres:16", "Count": 1, **fields}))])
    return parsed.spec


def env(value: str) -> dict[str, object]:
    return {"Env": {"DB": value}}


def log(value: str) -> dict[str, object]:
    return {"Logging": {"Driver": "syslog", "Options": {"address": value}}}


def volume(options: str) -> dict[str, object]:
    return {"Mounts": [{"Type": "volume", "Source": "data", "Target": "/d", "Options": {"o": options}}]}


@pytest.mark.parametrize(
    ("fields", "error", "shown"),
    [
        (
            env("a{{b"),
            'expanding env "DB=a{{b": template: expansion:1: function "b" not defined',
            'expanding env "DB=[hidden]": template: expansion:1: function "[hidden]" not defined',
        ),
        (
            env('Sec"r\\et{{tail é<'),
            r'expanding env "DB=Sec\"r\\et{{tail é<": template: expansion:1: function "tail" not defined',
            'expanding env "DB=[hidden]": template: expansion:1: function "[hidden]" not defined',
        ),
        (
            env("head{{.Tail}}x"),
            'env "DB=head{{.Tail}}x": executing "expansion" at <.Tail>: can\'t evaluate field Tail in type',
            'env "DB=[hidden]": executing "expansion" at <[hidden]>: can\'t evaluate field [hidden] in type',
        ),
        (
            volume("username=u,ro,key=geheim,uid=0"),
            "mount //nas/s:/v/_data, flags: 0x1, data: username=u,key=geheim,uid=0: no such device",
            "mount //nas/s:/v/_data, flags: 0x1, data: [hidden]: no such device",
        ),
        (
            {"Command": ['/bin/app --password=Se"k\\r3t']},
            r'exec: "/bin/app --password=Se\"k\\r3t": stat /bin/app --password=Se"k\r3t: no such file or directory',
            'exec: "[hidden]": stat [hidden]: no such file or directory',
        ),
        (
            log("tcp://ann:Sekr/3t@logs:1"),
            'parse "tcp://ann:Sekr/3t@logs:1": invalid port ":Sekr" after host',
            'parse "[hidden]": invalid port "[hidden]" after host',
        ),
        (
            log("ann:Sekr3t@logs:1"),
            "invalid fluentd-address ann:Sekr3t@logs:1: address ann:Sekr3t@logs:1: too many colons in address",
            "invalid fluentd-address [hidden]: address [hidden]: too many colons in address",
        ),
        (log("geheim"), "invalid size: 'geheim'", "invalid size: '[hidden]'"),
        ({}, "got ftp://ann:geheim@logs:1 and password=abc", "got ftp://ann:[hidden]@logs:1 and password=[hidden]"),
        (env("first line\nMIIEvQIBADANBgkqhkiG9w0BAQEFAASC"), "…ANBgkqhkiG9w0BAQ is cut", "…[hidden] is cut"),
    ],
)
def test_an_error_loses_the_value_and_keeps_the_cause(fields: dict[str, object], error: str, shown: str) -> None:
    """The first seven errors are those of Engine 20.10."""
    assert HiddenValues.of(web(**fields)).removed_from(error) == shown


QUOTINGS: list[Callable[[str], str]] = [json.dumps, repr, ascii, quote, quote_plus, shlex.quote, html.escape, for_swarm]


@given(inner=st.text("ab\"'\\%+ <&{\n\té😀\x01", max_size=8), layers=st.lists(st.sampled_from(QUOTINGS), max_size=2))
def test_a_value_is_found_in_any_quoting(inner: str, layers: list[Callable[[str], str]]) -> None:
    text = value = f"QX{inner}ZJ"
    for layer in layers:
        text = layer(text)
    shown = HiddenValues.of(WorkloadSpec("web", "web:1", 1, env=(("A", value),))).removed_from(f"bad {text}: no")
    assert ("QX" in shown, "ZJ" in shown, shown[:4], shown[-4:]) == (False, False, "bad ", ": no")


@pytest.mark.parametrize(
    "error",
    [
        "task: non-zero exit (137)",
        "No such image: postgres:16",
        "starting container failed: executable file not found",
        "pull access denied for postgres, unauthorized",
        "no suitable node (scheduling constraints not satisfied on 3 nodes)",
        "node no longer meets constraints",
        "dial tcp 10.0.0.7:5432: connection refused",
    ],
)
def test_values_that_are_words_of_an_error_do_not_garble_it(error: str) -> None:
    words = error.replace(":", " ").replace("(", " ").replace(")", " ").replace(",", " ").split()
    variables = {f"V{number}": word for number, word in enumerate(words)} | {"MOTD": f"Hello. {error.upper()}"}
    assert HiddenValues.of(web(Env=variables)).removed_from(error) == error


def test_an_error_and_its_causes_keep_their_types() -> None:
    def fail() -> None:
        with HiddenValues.of(web(**env("Sekr3t"))).removed_from_errors():
            raise KeyError("no Sekr3t") from ValueError("bad Sekr3t")

    with pytest.raises(KeyError, match=r"no \[hidden\]") as caught:
        fail()
    assert repr(caught.value.__cause__) == "ValueError('bad [hidden]')"


@pytest.mark.parametrize("password", ["Sekr3t", "geheim", 'a"b\\c d', "1234"])
@pytest.mark.parametrize(
    "field",
    [
        lambda text: {"HealthCheck": {"Test": ["CMD-SHELL", f"ping -p{text}"]}},
        lambda text: {"Command": ["app", f"-a{text}"]},
        lambda text: {"Args": [f"db://x/?p={quote(text)}"]},
        lambda text: {"Labels": {"backup": f"dump -p{text}"}},
        lambda text: {"Mounts": [{"Type": "volume", "Source": "data", "Target": "/d", "Labels": {"backup": text}}]},
    ],
)
def test_a_text_that_contains_a_hidden_value_is_hidden(
    field: Callable[[str], dict[str, object]], password: str
) -> None:
    old, new = (to_json(web(Env={"DB_PASSWORD": text}, **field(text))) for text in (password, password + "2"))
    assert [line for line in changes(old, new) if not line.endswith(" changed")] == []
    assert shown_spec(new, lambda _: "0" * 12).count("hmac:") > 1


@pytest.mark.parametrize("value", ["1", "true", "8080", "30s", "production", "localhost", "postgres", "heal", ""])
def test_short_common_and_public_values_hide_nothing(value: str) -> None:
    test = "pg_isready -U postgres -h localhost -p 8080 -t 30s --health production || exit 1; true"
    old, new = (to_json(web(**env(value), HealthCheck={"Test": text})) for text in ("true", test))
    assert "pg_isready" in changes(old, new)[0]
    assert test in shown_spec(new, lambda _: "0" * 12)


@pytest.mark.parametrize(
    ("text", "is_secret"),
    [
        ("mysqladmin ping -h db -pgeheim", True),
        ('["CMD","redis-cli","-a","geheim","ping"]', True),
        ("mysqladmin ping -P 3306 && mkdir -p /data", False),
        ("tokenizer", False),
        ("http://example.com:8080/a@b", False),
    ],
)
def test_the_password_options_of_database_clients_look_secret(text: str, is_secret: bool) -> None:
    assert looks_secret("", text) is is_secret

"""Values that viewers don't see: hidden wherever a spec is shown, and refused when the hidden form is applied."""

from collections.abc import Iterator

import pytest

from skep.model.spec import GroupSpec, WorkloadSpec
from skep.specs.canonical import hidden_faults, hidden_text, to_json
from skep.specs.parse import SourceFile, parse

WEB = 'Name: web\nImage: nginx\nCount: 1\nLabels: {team: shop}\nEnv:\n  PASSWORD: "geheim"\n  EMPTY: ""\n'

WORKERS = """\
ID: workers
Properties:
  Allocation: {Size: 2}
  Instance:
    Plugin: instance-docker
    Properties: {Memory: 5501KiB, Cpus: 4711, Options: [{user: root, pin: 0815.5}], Keep: true, None: null}
  Flavor:
    Plugin: flavor-vanilla
    Properties:
      Init:
        - export PASSWORD=geheim
        - join
"""


def _hash(value: str) -> str:
    return f"{sum(map(ord, value)):040x}"[::-1]


def _shown(text: str) -> str:
    (parsed,) = parse([SourceFile("a.yaml", text)])
    return hidden_text(parsed.spec, _hash)


def _hidden_values(text: str) -> Iterator[tuple[str, int]]:
    for parsed in parse([SourceFile("a.yaml", text)]):
        yield from ((fault.path, fault.line) for fault in hidden_faults(parsed))


@pytest.mark.parametrize(
    ("text", "secrets", "plain"),
    [
        (WEB, ("geheim",), ("PASSWORD", "EMPTY", "nginx", "shop")),
        (
            WORKERS,
            ("geheim", "join", "5501", "4711", "root", "0815", "true"),
            ("Memory", "Init", "instance-docker", '"Size":2', '"None":null'),
        ),
    ],
)
def test_viewers_see_names_and_no_values(text: str, secrets: tuple[str, ...], plain: tuple[str, ...]) -> None:
    shown = _shown(text)
    assert [secret for secret in secrets if secret in shown] == []
    assert [word for word in plain if word not in shown] == []


def test_each_hidden_value_is_refused_as_input_with_its_place() -> None:
    assert list(_hidden_values(WEB + WORKERS.replace("ID:", "---\nID:"))) == []
    assert [path for path, _ in _hidden_values(_shown(WEB))] == ["Env.PASSWORD", "Env.EMPTY"]
    instance, flavor = "Properties.Instance.Properties", "Properties.Flavor.Properties"
    assert [path for path, _ in _hidden_values(_shown(WORKERS))] == [
        f"{instance}.Memory",
        f"{instance}.Cpus",
        f"{instance}.Options[0].user",
        f"{instance}.Options[0].pin",
        f"{instance}.Keep",
        f"{flavor}.Init[0]",
        f"{flavor}.Init[1]",
    ]


def test_values_that_only_resemble_the_hidden_form_are_taken() -> None:
    kept = ("hmac:", "hmac:0123", "hmac:0123456789abc", "hmac-0123456789ab", "see hmac:0123456789ab")
    text = "Name: web\nImage: a\nCount: 1\nEnv:\n" + "".join(f'  A{n}: "{value}"\n' for n, value in enumerate(kept))
    assert list(_hidden_values(text)) == []
    assert list(_hidden_values("Name: web\nImage: a\nCount: 1\nEnv:\n  - A=b\n  - C=hmac:0123456789ab\n")) == [
        ("Env.C", 4)
    ]


def test_a_spec_without_values_to_hide_is_shown_as_it_is() -> None:
    for text in ("Name: web\nImage: a\nCount: 1\n", WORKERS.split("  Instance:", maxsplit=1)[0] + _BARE):
        (parsed,) = parse([SourceFile("a.yaml", text)])
        assert isinstance(parsed.spec, GroupSpec | WorkloadSpec)
        assert hidden_text(parsed.spec, _hash) == to_json(parsed.spec).decode()


_BARE = "  Instance: {Plugin: instance-docker}\n  Flavor: {Plugin: flavor-vanilla}\n"


@pytest.mark.parametrize(
    "field",
    [
        "Args: [--password=geheim]",
        "Command: redis-server --requirepass geheim",
        "Labels: {proxy.basicauth.users: 'ann:geheim'}",
        "HealthCheck: {Test: 'curl http://ann:geheim@localhost'}",
    ],
)
def test_a_login_outside_env_is_hidden_and_refused(field: str) -> None:
    shown = _shown(f"Name: web\nImage: nginx\nCount: 1\n{field}\n")
    assert "geheim" not in shown
    assert list(_hidden_values(shown))

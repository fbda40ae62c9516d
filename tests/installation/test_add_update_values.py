"""A service keeps the stack's values when its project renames or moves a variable or a secret's file."""

import re
import shlex

import pytest

from skep.installation.secrets import Secrets
from tests.cli.shell import run_skep
from tests.installation.test_add_command import added, secrets, service, web
from tests.installation.test_add_update import current, update, updated

__all__ = ["secrets"]

FORMS = {
    "env file": (web("env_file: a.env") | {"a.env": "KEY=local\n"}, ("--file", "shop-a-env")),
    "dotenv": (web("env_file: .env") | {".env": "KEY=local\n"}, ()),
    "reference": (web("environment: {KEY: '${KEY}'}") | {".env": "KEY=local\n"}, ()),
}


@pytest.mark.parametrize(
    ("form", "files"),
    [
        ("env file", web("env_file: b.env") | {"b.env": "KEY=local\n"}),
        ("env file", FORMS["dotenv"][0]),
        ("env file", web("environment: ['KEY=${NEW:?}']") | {".env": "NEW=local\n"}),
        ("dotenv", FORMS["env file"][0]),
        ("reference", web("environment: {KEY: $NEW}") | {".env": "NEW=local\n"}),
    ],
)
def test_a_moved_variable_keeps_its_value(secrets: Secrets, form: str, files: dict[str, str | None]) -> None:
    first, flags = FORMS[form]
    added(secrets, first)
    assert run_skep("env", "set", "shop", *flags, "KEY=hunter2 $x").code == 0
    assert service(updated(secrets, files))["environment"]["KEY"] == "hunter2 $x"


def test_a_renamed_variable_in_a_url_keeps_its_value(secrets: Secrets) -> None:
    added(secrets, web("environment: {URL: 'redis://:${OLD}@cache'}") | {".env": "OLD=hunter2\n"})
    result = update(web("environment: {URL: 'redis://:${NEW}@cache'}") | {".env": "NEW=local\n"})
    assert "NEW of shop@env replaces OLD of shop@env" in result.err
    assert service(current(secrets))["environment"] == {"URL": "redis://:hunter2@cache"}


def test_a_value_that_cannot_move_is_named(secrets: Secrets) -> None:
    added(secrets, web("environment: {MODE: '${OLD}'}") | {".env": "OLD=live\n"})
    result = update(web("environment: {MODE: '${NEW:-test}'}"))
    [command] = re.findall(r"web loses the value of OLD.*`skep (.*)`", result.err)
    assert run_skep(*shlex.split(f"{command}=live")).code == 0
    assert service(current(secrets))["environment"] == {"MODE": "live"}


def test_an_equal_name_in_another_service_is_another_variable(secrets: Secrets) -> None:
    text = "services: {web: {image: app, env_file: a.env}, jobs: {image: app, env_file: b.env}}"
    added(secrets, {"compose.yaml": text, "a.env": "PORT=80\n", "b.env": "A=1\n"})
    assert service(updated(secrets, {"b.env": "A=1\nPORT=81\n"}), "jobs")["environment"]["PORT"] == "81"


@pytest.mark.parametrize(
    ("keys", "objects"),
    [("secrets: [token]", "secrets: {token: {file: NAME.key}}"), ("volumes: ['./NAME.key:/tls.key:ro']", "")],
)
def test_a_renamed_secret_file_keeps_its_value(secrets: Secrets, keys: str, objects: str) -> None:
    added(secrets, web(keys.replace("NAME", "a"), objects.replace("NAME", "a")) | {"a.key": "hunter2"})
    renamed = web(keys.replace("NAME", "b"), objects.replace("NAME", "b")) | {"a.key": None, "b.key": "local"}
    assert [secret.content for secret in updated(secrets, renamed).contents.secrets] == [b"hunter2"]


def test_a_clone_without_a_dotenv_is_told_how_to_set_a_new_variable(secrets: Secrets) -> None:
    added(secrets, web(""))
    assert "--env WHO=VALUE" in update(web("user: '${WHO:?}'")).err
    assert run_skep("add", "shop", "--update", "--env", "WHO=ann").code == 0
    assert service(updated(secrets, {}))["user"] == "ann"

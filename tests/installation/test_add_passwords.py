"""`skep add` leaves no password in the clear, and names the published ones until they change."""

import re
import shlex
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest

from skep.installation.projects import published
from skep.installation.secrets import Secrets
from skep.installation.stack_files import read_stacks
from skep.specs.compose.reader import Stack
from tests.cli.shell import run_skep
from tests.installation.test_add_command import add, added, secrets, service, web

__all__ = ["secrets"]

FEEDS = """
services:
  web:
    image: feeds  # the application
    environment:
      - DATABASE_URL=postgres://feeds:hunter2@db/feeds
      - ADMIN_PASSWORD=hunter2
  db:
    image: postgres:17
    environment: {POSTGRES_USER: feeds, POSTGRES_PASSWORD: hunter2}
    volumes: [data:/var/lib/postgresql/data]
volumes: {data: }
"""


def read(secrets: Secrets) -> Stack:
    return read_stacks(secrets.folder, secrets)[0].stack


def variables(secrets: Secrets, name: str = "web") -> dict[str, str]:
    return dict(service(read(secrets), name)["environment"])


def samples(secrets: Secrets) -> str:
    """The warnings about published passwords, once the stack's file no longer keeps them."""
    file = Path("stacks/shop/compose.yaml")
    file.write_text(re.sub(r"  keep_samples:\n(    - .*\n)+", "", file.read_text()))
    return "\n".join(warning.message for warning in read(secrets).sample_warnings)


def set_variables(*words: str) -> None:
    assert run_skep("env", "set", "shop", *words).code == 0


def commit(files: dict[str, str]) -> None:
    Path("../shop").mkdir()
    for name, text in files.items():
        Path("../shop", name).write_text(text)
    for command in ("init", "add .", "-c user.name=a -c user.email=a@example.org commit -m a"):
        subprocess.run(["git", "-C", "../shop", *command.split()], check=True, capture_output=True)


def test_one_variable_changes_both_sides_and_no_login(secrets: Secrets) -> None:
    added(secrets, {"compose.yaml": FEEDS})
    assert "feeds  # the application" in Path("stacks/shop/project.compose.yaml").read_text()
    set_variables("POSTGRES_PASSWORD=new")
    assert variables(secrets) == {"DATABASE_URL": "postgres://feeds:new@db/feeds", "ADMIN_PASSWORD": "hunter2"}
    assert variables(secrets, "db") == {"POSTGRES_USER": "feeds", "POSTGRES_PASSWORD": "new"}


def test_samples_are_named_until_they_change(secrets: Secrets) -> None:
    added(secrets, {"compose.yaml": FEEDS})
    assert "knows ADMIN_PASSWORD, POSTGRES_PASSWORD." in samples(secrets)
    set_variables("POSTGRES_PASSWORD=new")
    assert samples(secrets).endswith("`skep env set shop ADMIN_PASSWORD`")
    set_variables("ADMIN_PASSWORD=new")
    assert not samples(secrets)


@pytest.mark.parametrize(
    "text",
    [
        FEEDS,
        FEEDS.replace("hunter2", "other"),
        FEEDS.replace("web:", "app:").replace("  db:", "  postgres:"),
        FEEDS.replace("  db:", "  job: {image: feeds, environment: {DB_PASS: hunter2}}\n  db:"),
        FEEDS.replace("hunter2}", "'${PW:-hunter2}'}"),
    ],
)
def test_an_update_keeps_the_chosen_passwords_on_all_sides(secrets: Secrets, text: str) -> None:
    added(secrets, {"compose.yaml": FEEDS})
    set_variables("POSTGRES_PASSWORD=chosen", "ADMIN_PASSWORD=login")
    before = secrets.get("shop@env")
    Path("../shop/compose.yaml").write_text(text)
    result = run_skep("add", "shop", "--update")
    assert result.code == 0, result.err
    assert secrets.get("shop@env") == before
    services = read(secrets).project["services"].values()
    values = {value for one in services for value in one["environment"].values()}
    assert values == {"postgres://feeds:chosen@db/feeds", "login", "feeds", "chosen"}
    assert ("keeps its own" in result.err) == ("other" in text)


def test_a_password_that_only_the_database_gets_has_other_advice(secrets: Secrets) -> None:
    added(secrets, {"compose.yaml": FEEDS.replace("feeds:hunter2@", "")})
    assert "only the database gets POSTGRES_PASSWORD" in samples(secrets)


def test_a_password_shares_the_equal_variable_of_the_project(secrets: Secrets) -> None:
    added(secrets, web("environment: {A: $DB_PASS, URL: 'mysql://a:hunter2@db'}") | {".env": "DB_PASS=hunter2"})
    set_variables("DB_PASS=new")
    assert variables(secrets) == {"A": "new", "URL": "mysql://a:new@db"}


@pytest.mark.parametrize(
    ("other", "files"),
    [
        ("environment: {B: '${A_KEY:-}'}", {}),
        ("environment: [A_KEY]", {}),
        ("env_file: .env", {".env": "A_KEY=own\r\nB=1"}),
        ("env_file: [a.env, .env]", {"a.env": "A_KEY=own", ".env": ""}),
    ],
)
def test_a_new_variable_takes_no_name_that_is_in_use(secrets: Secrets, other: str, files: dict[str, str]) -> None:
    text = f"services: {{web: {{image: a, environment: {{A_KEY: hunter2}}}}, other: {{image: a, {other}}}}}"
    added(secrets, {"compose.yaml": text} | files)
    assert variables(secrets) == {"A_KEY": "hunter2"}
    assert "${WEB_A_KEY:?}" in Path("stacks/shop/project.compose.yaml").read_text()


@pytest.mark.parametrize(("dotenv", "values"), [("", ["hunter2", "other"]), ("PW=own", ["own", "own"])])
def test_defaults_leave_the_copy_and_keep_their_values(secrets: Secrets, dotenv: str, values: list[str]) -> None:
    added(secrets, web("environment: {A_KEY: '${PW:-hunter2}', B_KEY: '${PW:-other}'}") | {".env": dotenv})
    assert [*variables(secrets).values()] == values
    set_variables("PW=new")
    assert [*variables(secrets).values()] == ["new", "new"]


def test_a_password_in_other_text_is_named() -> None:
    warnings = add(web("environment: {A_KEY: s3cr3t}, command: login s3cr3t")).err
    assert "the value of A_KEY also stands unencrypted at project.compose.yaml:1" in warnings


def test_only_the_committed_values_of_env_files_are_samples(secrets: Secrets) -> None:
    commit({".env.example": "A_KEY=sample\nB_KEY=change", "a.env": "C_KEY=public\nD_KEY=change"})
    files = {".env": "A_KEY=sample\nB_KEY=hunter2\nURL=a://b:$A_KEY@c", "a.env": "C_KEY=public\nD_KEY=hunter2"}
    added(secrets, web("env_file: [.env, a.env]") | files)
    commands = re.findall(r"`skep (.*?)`", samples(secrets))
    assert commands == ["env set shop --file shop-a-env C_KEY", "env set shop A_KEY"]
    for command in commands:
        assert run_skep(*shlex.split(f"{command}=new")).code == 0
    assert not samples(secrets)


def test_a_sample_that_cannot_be_read_is_named(secrets: Secrets, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(published, "read_limited", Mock(side_effect=PermissionError(13, "Permission denied")))
    result = add(web("env_file: .env") | {".env": "A_KEY=sample", ".env.example": "A_KEY=sample"})
    assert ".env.example: skep cannot read that file (Permission denied)" in " ".join((result.out + result.err).split())


def test_an_encoded_password_in_a_url_is_named_as_the_other_side(secrets: Secrets) -> None:
    added(secrets, web("environment: {DB_PASS: hunter2!, DB_URL: 'mysql://a:hunter2%21@db'}"))
    assert "if DB_PASS and DB_PASSWORD are for one database" in samples(secrets)


def test_the_other_side_in_an_env_file_is_named(secrets: Secrets) -> None:
    added(secrets, web("environment: {DB_PASS: hunter2}, env_file: a.env") | {"a.env": "DB_URL=a://b:hunter2@c"})
    assert "if DB_URL of secrets/shop-a-env.age and DB_PASS are for one database" in samples(secrets)


@pytest.mark.parametrize(
    ("keys", "text", "mode"),
    [
        ("volumes: [./a.ini:/etc/a]", "password = hunter2\n", None),
        ("volumes: [./a.ini:/etc/a]", "#!/bin/sh\nPASSWORD=hunter2\n", 0o555),
        ("configs: [{source: a, target: /etc/a, mode: 0400}, b]", "password = hunter2\n", 0o400),
    ],
)
def test_settings_with_a_password_become_a_secret(secrets: Secrets, keys: str, text: str, mode: int | None) -> None:
    configs = "configs: {a: {file: a.ini}, b: {content: b}}" if "configs" in keys else ""
    stack = added(secrets, web(keys, configs) | {"a.ini": text})
    [reference] = service(stack)["secrets"]
    assert (reference["target"], reference.get("mode")) == ("/etc/a", mode)
    assert [secret.content for secret in stack.contents.secrets] == [text.encode()]
    assert [config["source"] for config in service(stack).get("configs", ())] == (["b"] if configs else [])


def test_empty_values_and_unusual_names_arrive_unchanged(secrets: Secrets) -> None:
    values = {"GITEA__mailer__PASSWD": "", "password": "", "Smtp": "", "a.B-c": "", "PADDING": "=="}
    added(secrets, web("env_file: a.env") | {"a.env": "".join(f"{name}={value}\n" for name, value in values.items())})
    set_variables("--file", "shop-a-env", "Later=")
    assert variables(secrets) == values | {"Later": ""}


def test_the_samples_of_a_mounted_env_file_are_named(secrets: Secrets) -> None:
    files = {".env": "JWT_SECRET=sample\nOWN_KEY=hunter2", ".env.example": "JWT_SECRET=sample"}
    added(secrets, web("volumes: [./.env:/app/.env]") | files)
    assert samples(secrets).endswith("`skep env set shop JWT_SECRET`")


def test_the_advice_for_a_handwritten_stack_can_be_followed(secrets: Secrets) -> None:
    file = Path("stacks/shop/compose.yaml")
    file.parent.mkdir(parents=True)
    file.write_text("services: {web: {image: a, environment: {A_KEY: 'hunter2', B_KEY: '${B_KEY:-hunter3}'}}}")
    commands, reference = re.findall("`(.*?)`", samples(secrets))
    assert commands == "skep env set shop A_KEY && skep env set shop B_KEY"
    for command in commands.split(" && "):
        assert run_skep(*shlex.split(f"{command}=new")[1:]).code == 0
    file.write_text(file.read_text().replace("hunter2", reference))
    assert variables(secrets) == {"A_KEY": "new", "B_KEY": "new"}
    assert not samples(secrets)

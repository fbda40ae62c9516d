"""The passwords and local addresses that a published Compose file brings along."""

import json
from typing import Any

import pytest

from skep.specs.compose.host import Host, StackFolder
from skep.specs.compose.reader import Stack, read_stack
from skep.specs.compose.sample_values import find_sample_values

DOMAIN = {"x-skep": {"domain": "shop.example.org", "port": 80}}
VARIABLES = b"OWN_PASSWORD=shop\nOWN_HOST=db\nOWN_URL=http://localhost\n"


def read(environment: Any, **keys: Any) -> Stack:
    text = json.dumps({"services": {"web": {"image": "web:1", "environment": environment, **keys}}})
    files = {"/shop/s.yml": text.encode(), "/shop/.env": VARIABLES}
    host = Host(files.__getitem__, {}, "/", stack_folder=StackFolder("/shop", lambda _: ()))
    return read_stack(["/shop/s.yml"], "shop", host, compose=True)


@pytest.mark.parametrize(
    ("name", "value", "found"),
    [
        ("ADMIN_PASSWORD", "1234", "ADMIN_PASSWORD"),
        ("SECRET_KEY_BASE", "a$$b", "SECRET_KEY_BASE"),
        ("JWT_SECRET", "${SIGNING:-changeme}", "SIGNING"),
        ("DB_PASS", "${OUTER-${INNER:-changeme}}", "INNER"),
        ("DATABASE_URL", "postgres://shop:shop@${OWN_HOST}/shop", "DATABASE_URL"),
        ("DATABASE_URL", "postgres://shop:${DB:-changeme}@db/shop", "DB"),
        ("CONNECTION", "Host=db;Password=changeme;Port=1", "CONNECTION"),
        ("DATABASE_URL", "postgres://shop:${OWN_PASSWORD}@db/shop", ""),
        ("DB_PASS", "${OWN_PASSWORD:-changeme}", ""),
        ("DB_PASS", "${UNSET:-}", ""),
        ("REDIS_URL", "redis://redis:6379/0", ""),
        ("PASSWORD_FILE", "password.txt", ""),
        ("TLS_KEY", "/run/secrets/key", ""),
        ("PUBLIC_KEY", "abcdef", ""),
        ("ALLOW_EMPTY_PASSWORD", "yes", ""),
        ("LOGIN_URL", "/login", ""),
    ],
)
def test_written_passwords_are_found(name: str, value: str, found: str) -> None:
    for environment in ({name: value}, [f"{name}={value}"]):
        assert [*find_sample_values(read(environment).project).passwords] == found.split()


def test_a_password_from_another_file_is_not_written() -> None:
    for stack in (read(["OWN_PASSWORD"]), read({"OWN_PASSWORD": None}), read({}, env_file=".env")):
        assert not find_sample_values(stack.project).passwords


@pytest.mark.parametrize(
    ("variable", "is_found"),
    [
        ("APP_URL=http://localhost:3000", True),
        ("APP_URL=${OWN_URL}", True),
        ("DOMAIN=shop.localhost", True),
        ("ALLOWED_HOSTS=127.0.0.1", True),
        ("ALLOWED_HOSTS=localhost,shop.example.org", False),
        ("LISTEN_HOST=127.0.0.1", False),
        ("NO_PROXY=localhost", False),
    ],
)
def test_localhost_is_found_only_beside_a_domain(variable: str, is_found: bool) -> None:
    assert bool(find_sample_values(read([variable], **DOMAIN).project).local_addresses) == is_found
    assert not find_sample_values(read([variable]).project).local_addresses


def test_the_warnings_name_all_variables_and_no_password() -> None:
    stack = read({"A_KEY": "hunter2", "B_TOKEN": "hunter2", "APP_URL": "localhost"}, **DOMAIN)
    [address, warning] = filter(stack.is_for_first_deploy, stack.warnings)
    assert "A_KEY, B_TOKEN" in warning.message
    assert "localhost in APP_URL" in address.message
    assert "hunter2" not in str(warning)

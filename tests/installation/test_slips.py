"""Slips in an installation's files get one message, and its advice works."""

import os
import re
from pathlib import Path

import pytest

from skep.installation.secrets import Secrets
from skep.installation.server_settings import read_settings
from skep.model.errors import InvalidError
from tests.cli.shell import run_skep
from tests.installation.folders import make_old
from tests.installation.test_stack_files import FILE, faults, read, secrets, with_secret, write
from tests.specs.compose.reading import container, web

__all__ = ["secrets"]

DOTENVX = "encrypted:B" + "Ab1+" * 32


def warnings(secrets: Secrets) -> list[str]:
    return [str(warning) for warning in read(secrets).stack.warnings]


# --- The marker and the settings


@pytest.mark.parametrize("key", ["default", "Defaults", "defualts"])
def test_misspelled_defaults_do_not_give_the_old_ones(secrets: Secrets, key: str) -> None:
    marker = secrets.folder.path / "installation.json"
    marker.write_text(marker.read_text().replace("defaults", key))
    assert f"{key}: unknown key; did you mean defaults?" in run_skep("secret", "ls").err


@pytest.mark.parametrize(
    ("table", "line"),
    [
        ("clusters.prod", "firewall = true"),
        ("notify.ops", 'tls_listen = ":2476"'),
        ("repositories.offsite", 'build_record = "servers"'),
        ("registries.localhost", "firewall_allow = []"),
        ("source", 'builder = "192.0.2.11"'),
    ],
)
def test_a_setting_at_the_end_of_the_file_is_sent_up(secrets: Secrets, table: str, line: str) -> None:
    secrets.folder.settings_path.write_text(f"[{table}]\n{line}\n")
    with pytest.raises(InvalidError) as raised:
        read_settings(secrets.folder, secrets)
    [fault] = [fault for fault in raised.value.faults if fault.path == f"{table}.{line.split(maxsplit=1)[0]}"]
    assert "above the first" in fault.message


# --- Unset variables


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("environment: {A: '${S3_REGION}'}", "add `S3_REGION=` to .env, with a value if it needs one"),
        ("environment: {A: $S3_REGION}", "add `S3_REGION=` to .env, with a value if it needs one"),
        ("environment: [A=$S3_REGION]", "add `S3_REGION=` to .env, with a value if it needs one"),
        ("environment: ['A=s3.${region}.org']", "add `region=` to .env, with a value if it needs one"),
        ("environment: {A: pa$sword}", "set it, or write $$ for a literal $"),
        ("command: echo ${HOME}", "For the container's own variable, write $${HOME}"),
        ("volumes: ['${DATA}/db:/db']", "add `DATA=VALUE` to .env"),
        ("volumes: ['${PWD}/db:/db']", "write . in its place"),
    ],
)
def test_the_advice_for_an_unset_variable_suits_its_place(secrets: Secrets, line: str, advice: str) -> None:
    write(FILE, web(line))
    assert faults(secrets).endswith(advice)


def test_an_unset_variable_goes_into_the_encrypted_env(secrets: Secrets) -> None:
    write(FILE, web("environment: {A: '${S3_REGION}'}"))
    secrets.put("shop@env", b"B=1\n")
    assert "add `S3_REGION=` to secrets/shop@env.age" in faults(secrets)
    secrets.put("shop@env", b"B=1\nS3_REGION=\n", replace=True)
    assert container(read(secrets).stack)["Env"] == ["A="]


# --- Plain passwords


@pytest.mark.parametrize("file", ["./.env.production", "./db.env", "../../shared/env"])
@pytest.mark.parametrize(
    "text",
    [
        web("env_file: FILE"),
        web("env_file: FILE") + "x-skep: {compose: true}",
        web("env_file: [{path: FILE, format: raw}]"),
        web("volumes: ['FILE:/app/.env:ro']"),
        with_secret("FILE"),
    ],
    ids=["env_file", "compose", "raw", "mount", "secret"],
)
def test_a_plain_password_gets_advice_that_ends_the_warning(secrets: Secrets, file: str, text: str) -> None:
    write(f"stacks/shop/{file}", "PORT=80\nDB_PASSWORD=hunter2\n")
    write(FILE, text.replace("FILE", file))
    before = container(read(secrets).stack).get("Env")
    [warning] = warnings(secrets)
    assert "hunter2" not in warning
    [(name, plain, encrypted)] = re.findall(r"secret set (\S+) .*< (\S+)`.* name (\S+) in its place", warning)
    secrets.put(name, Path(plain).read_bytes())
    Path(plain).unlink()
    write(FILE, text.replace("FILE", encrypted))
    assert warnings(secrets) == []
    assert container(read(secrets).stack).get("Env") == before


@pytest.mark.parametrize("content", [b"A=1\rDB_PASSWORD = hunter2", "DB_PASSWORD='hunter2'".encode("utf-16")])
def test_a_mounted_password_is_found_as_editors_save_it(secrets: Secrets, content: bytes) -> None:
    Path("stacks/shop/app.env").write_bytes(content)
    write(FILE, web("volumes: ['./app.env:/app/.env:ro']"))
    [warning] = warnings(secrets)
    assert "can read DB_PASSWORD" in warning


def test_the_variables_of_an_included_project_get_the_warning(secrets: Secrets) -> None:
    write(FILE, "include: [db/compose.yaml]")
    write("stacks/shop/db/compose.yaml", web())
    write("stacks/shop/db/.env", "DB_PASSWORD=hunter2")
    [warning] = warnings(secrets)
    assert "can read DB_PASSWORD" in warning
    assert "move each to the stack's own .env" in warning


# --- Ciphertext


@pytest.mark.parametrize(
    ("tool", "start"),
    [
        ("Ansible Vault", b"$ANSIBLE_VAULT;1.1;AES256\n3132"),
        ("GnuPG", b"\xef\xbb\xbf-----BEGIN PGP MESSAGE-----\r\n"),
        ("GnuPG", bytes.fromhex("8c0d040903028336852404339b5460d2")),
        ("GnuPG", bytes.fromhex("845e030f0888e705bc1b3c120107408a")),
        ("GnuPG", bytes.fromhex("85010c03dcc5c6cba84155a7010800c8")),
        ("GnuPG", "-----BEGIN PGP MESSAGE-----".encode("utf-16")),
        ("OpenSSL", b"U2FsdGVkX1/nVpy3y3I+kQMPvTBnxvxY3FfmtGzv25o=\n"),
        ("OpenSSL", b"Salted__\xe7\x56"),
        ("Strongbox", b"# STRONGBOX ENCRYPTED RESOURCE ;\nYWdl"),
    ],
)
def test_an_encrypted_file_is_deployed_only_on_request(secrets: Secrets, tool: str, start: bytes) -> None:
    Path("stacks/shop/file").write_bytes(start)
    for text in (with_secret("file"), web("env_file: file"), web("volumes: ['./file:/file']")):
        write(FILE, text)
        assert f"encrypted by {tool}" in faults(secrets)
    write(FILE, with_secret("file, x-skep: {encrypted: true}"))
    assert warnings(secrets) == []


@pytest.mark.parametrize("value", [DOTENVX, "ENC[PKCS7,MIIB]", f"EJ[1:{'a' * 43}=:b:c]"])
@pytest.mark.parametrize("line", ["env_file: .env", "environment: [TOKEN]", "command: run ${TOKEN:-none}"])
def test_an_encrypted_variable_is_refused(secrets: Secrets, value: str, line: str) -> None:
    write("stacks/shop/.env", f"TOKEN={value}\n")
    write(FILE, web(line))
    [fault] = faults(secrets).splitlines()
    assert "variable TOKEN is encrypted by" in fault


@pytest.mark.parametrize(
    "lines", [["env_file: [{path: .env, format: raw}]"], ["env_file: .env", "environment: [DOTENV_PRIVATE_KEY=a]"]]
)
def test_a_container_may_decrypt_its_variables(secrets: Secrets, lines: list[str]) -> None:
    write("stacks/shop/.env", f"TOKEN={DOTENVX}\n")
    write(FILE, web(*lines))
    assert f"TOKEN={DOTENVX}" in container(read(secrets).stack)["Env"]
    assert [line for line in warnings(secrets) if "can read DOTENV_PRIVATE_KEY" not in line] == []


# --- Security options

COMPOSE = "x-skep: {compose: true}"


@pytest.mark.parametrize(("value", "is_set"), [("", True), (":true", True), ("=true", True), (":false", False)])
def test_no_new_privileges_reaches_the_request(secrets: Secrets, value: str, is_set: bool) -> None:
    write(FILE, web(f"security_opt: ['no-new-privileges{value}']") + COMPOSE)
    assert container(read(secrets).stack)["Privileges"]["NoNewPrivileges"] is is_set
    assert warnings(secrets) == []


def test_only_an_option_without_a_field_is_ignored(secrets: Secrets) -> None:
    write(FILE, web("security_opt: [label=type:web_t, 'label:level:s0:c1', seccomp=own.json]") + COMPOSE)
    labels = container(read(secrets).stack)["Privileges"]["SELinuxContext"]
    assert labels == {"Disable": False, "User": "", "Role": "", "Type": "web_t", "Level": "s0:c1"}
    [warning] = warnings(secrets)
    assert warning.endswith("a Swarm ignores seccomp=own.json")


@pytest.mark.parametrize("key", ["", COMPOSE], ids=["take-over", "upgrade"])
def test_security_options_restart_no_existing_service(secrets: Secrets, key: str) -> None:
    if key:
        make_old(secrets.folder)
    write(FILE, web("security_opt: [no-new-privileges]") + key)
    assert container(read(secrets).stack)["Privileges"]["NoNewPrivileges"] is False
    [warning] = warnings(secrets)
    assert f"ignored on a Swarm; it needs `{COMPOSE}`" in warning


# --- Limits


@pytest.mark.parametrize("line", ["volumes: ['%s:/data']", "env_file: %s", "extends: {service: a, file: %s}"])
def test_a_deep_path_names_the_limit(secrets: Secrets, line: str) -> None:
    write(FILE, web(line % ("." + "/a" * 1500)))
    assert "a path may be at most 100 folders deep" in faults(secrets)


@pytest.mark.parametrize(
    ("file", "command", "limit"),
    [
        ("stacks/shop/.env", "secret encrypt-env shop", "511999 bytes"),
        ("secrets/key.age", "secret get key", "16 MiB"),
        ("installation.json", "secret ls", "16 MiB"),
        ("stacks/shop/other.yaml", "stack render -c stacks/shop shop", "16 MiB"),
    ],
)
@pytest.mark.usefixtures("secrets")
def test_a_file_that_exceeds_the_memory_names_the_limit(file: str, command: str, limit: str) -> None:
    Path(file).touch()
    os.truncate(file, 2**40)
    result = run_skep(*command.split())
    Path(file).unlink()
    assert result.code == 1
    assert limit in result.err


def test_a_mounted_folder_has_the_same_limit(secrets: Secrets) -> None:
    Path("stacks/shop" + "/a" * 110).mkdir(parents=True)
    write(FILE, web("volumes: ['./a:/data']"))
    assert "a path may be at most 100 folders deep" in faults(secrets)

"""Slips in a stack file that would turn its backups off, or aim them at the wrong data."""

import pytest

from tests.specs.compose.reading import read, web

DUMPED = """\
x-skep: {backup: offsite}
services:
  db:
    image: db
    %s
    volumes: [data:/data]
    x-skep: {dump_of: data, dump: "pg_dump %s", load: pg_restore}
volumes: {data: }
"""


def warnings(text: str) -> list[str]:
    return [str(warning) for warning in read(text, files={"db.env": "POSTGRES_DB=shop"}).warnings]


@pytest.mark.parametrize("key", ["x-skpe", "x-Skep", "x-SKEP", "x-sekp", "x-skp", "x-skeep", "x-scep", "x--skep"])
def test_a_misspelled_extension_gets_a_warning_in_each_place(key: str) -> None:
    text = web(f"{key}: {{database: postgres}}", "volumes: [data:/data]")
    found = warnings(f"{text}{key}: {{backup: offsite}}\nvolumes: {{data: {{{key}: {{backup: offsite}}}}}}")
    assert ["did you mean x-skep?" in warning for warning in found] == [True] * 3


@pytest.mark.parametrize("key", ["x-skep-common", "x-skep-db", "x-skep-backup", "x-logging", "x-env", "x-spec"])
def test_a_users_own_extension_gets_none(key: str) -> None:
    assert warnings(f"{web()}{key}: {{backup: offsite}}") == []


def test_a_policy_without_a_value_gets_a_warning() -> None:
    [warning] = warnings(f"{web()}x-skep:\n  backup:\n")
    assert "x-skep.backup: ignored: it has no value" in warning


@pytest.mark.parametrize("source", ["environment: {POSTGRES_DB: shop}", "env_file: db.env"])
@pytest.mark.parametrize(
    "reference", ["${POSTGRES_DB:-postgres}", "${POSTGRES_DB-postgres}", "${A:-${POSTGRES_DB:-b}}"]
)
def test_a_variable_of_the_service_needs_two_dollars(source: str, reference: str) -> None:
    assert sum("write $$POSTGRES_DB" in warning for warning in warnings(DUMPED % (source, reference))) == 1


@pytest.mark.parametrize("reference", ["$$POSTGRES_DB", "$${POSTGRES_DB:-postgres}", "${OTHER:-shop}"])
def test_other_variables_get_no_warning(reference: str) -> None:
    assert warnings(DUMPED % ("environment: {POSTGRES_DB: shop}", reference)) == []


@pytest.mark.parametrize(
    "key", ["x-skep.backup", "x-skep:backup", "x-skep/backup", "x-skep-backup", "x-skep_backup", "x-skpe.backup"]
)
def test_a_joined_key_gets_its_nested_form_in_each_place(key: str) -> None:
    text = web(f"{key}: offsite", "volumes: [data:/data]", f"labels: ['{key}=offsite']", f"deploy: {{'{key}': a}}")
    found = warnings(f"{text}{key}: offsite\nvolumes: {{data: {{'{key}': offsite}}}}")
    assert len(found) == 5
    assert [warning for warning in found if "`x-skep: {backup: …}`" not in warning] == []


def test_a_joined_key_may_be_deep_or_have_a_mapping() -> None:
    [warning] = warnings(f"{web()}x-skep.backup.keep: {{daily: 7}}")
    assert warning.endswith("write `x-skep: {backup: {keep: …}}`")

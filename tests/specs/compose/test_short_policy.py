"""The short form `backup: NAME`, of a stack and of a volume."""

from dataclasses import replace

import pytest

from skep.model.backup_policy import BackupPolicy, Keep, StackPolicy
from skep.model.spec import StackSpec
from skep.specs.canonical import from_json, to_json
from tests.specs.compose.reading import errors, read

APP = "services: {db: {image: db, volumes: [data:/data]}}\nvolumes: {data: }\n"
USUAL = StackPolicy(
    "offsite", "47 3 * * *", keep=Keep(daily=7, weekly=4), before_release="without-stop", drill="47 5 * * 0"
)


def policy(*backups: str, name: str = "shop", compose: bool = False) -> StackPolicy:
    """The policy of files with these values of `backup`, without any warning."""
    stack = read(APP, *(f"x-skep: {{backup: {backup}}}" for backup in backups), name=name, compose=compose)
    assert stack.contents.backup
    assert all(warning in stack.occasional for warning in stack.warnings)
    return stack.contents.backup


def test_a_name_is_the_usual_policy_and_is_stored_in_full() -> None:
    spec = StackSpec("shop", read(APP, "x-skep: {backup: offsite}", name="shop").contents)
    assert spec.contents.backup == USUAL
    assert from_json(to_json(spec)) == spec


def test_the_minute_of_a_name_never_changes() -> None:
    assert [policy("offsite", name=name).schedule.split()[0] for name in ("shop", "blog", "wiki")] == ["47", "33", "36"]


FREQUENT = replace(USUAL, every_s=900, keep=Keep(last=16, hourly=24, daily=7, weekly=4))


@pytest.mark.parametrize(
    ("backups", "expected"),
    [
        (("{to: offsite, every: 15m}",), replace(FREQUENT, implied_keep=True)),
        (("offsite", "{every: 15m}"), FREQUENT),
        (("{every: 12h}", "offsite"), replace(FREQUENT, every_s=43_200)),
        (("{to: offsite, every: 15m, keep: {daily: 30}}",), replace(FREQUENT, keep=Keep(16, 24, 30))),
        (("{to: offsite, keep: {last: 3, hourly: 0}}", "{every: 15m}"), replace(FREQUENT, keep=Keep(3))),
        (
            ("{to: offsite, every: 15m, schedule: '@daily', before_release: false}",),
            replace(FREQUENT, schedule="@daily", before_release=False, implied_keep=True),
        ),
    ],
)
def test_every_implies_the_keys_that_are_not_written(backups: tuple[str, ...], expected: StackPolicy) -> None:
    assert policy(*backups) == expected
    spec = StackSpec("shop", replace(read(APP, name="shop").contents, backup=expected))
    assert from_json(to_json(spec)) == spec


@pytest.mark.parametrize("every", ["0s", "299s", "13h"])
def test_every_has_limits(every: str) -> None:
    assert "must be from 5m to 12h" in str(errors(APP, f"x-skep: {{backup: {{to: offsite, every: {every}}}}}"))


def test_a_volume_has_no_every() -> None:
    assert "top-level" in str(errors(APP, "volumes: {data: {x-skep: {backup: {to: offsite, every: 5m}}}}"))


def test_the_long_form_gets_no_defaults() -> None:
    assert policy("{to: offsite}") == StackPolicy("offsite")
    assert policy("{to: offsite, before_release: without-stop}").before_release == "without-stop"


@pytest.mark.parametrize("compose", [False, True])
@pytest.mark.parametrize(
    ("backups", "expected"),
    [
        (("other", "offsite"), USUAL),
        (("other", "{to: offsite}"), USUAL),
        (("offsite", "{timezone: Asia/Tokyo}"), replace(USUAL, timezone="Asia/Tokyo")),
        (("offsite", "{keep: {monthly: 6}}"), replace(USUAL, keep=Keep(daily=7, weekly=4, monthly=6))),
        (("offsite", "{before_release: false}"), replace(USUAL, before_release=False)),
        (("offsite", "{drill: !reset null}"), replace(USUAL, drill="")),
        (("offsite", "!override {to: other}"), StackPolicy("other")),
        (("{to: other, keep: {daily: 30}}", "offsite"), replace(USUAL, keep=Keep(daily=30, weekly=4))),
        (("{to: other, before_release: true}", "offsite"), replace(USUAL, before_release=True)),
        (("{to: other, keep: {daily: 30}}", "!override offsite"), USUAL),
    ],
)
def test_a_key_that_a_file_writes_out_wins(backups: tuple[str, ...], expected: StackPolicy, compose: bool) -> None:
    assert policy(*backups, compose=compose) == expected


def test_a_volume_has_the_same_short_policy_in_each_stack() -> None:
    shared = APP.replace("{data: }", "{data: {name: shop, x-skep: {backup: offsite}}}")
    expected = (("shop", BackupPolicy("offsite", USUAL.schedule, keep=USUAL.keep)),)
    for name in ("blog", "wiki"):
        assert read(shared, name=name).contents.services[0].options.backups == expected


@pytest.mark.parametrize(("value", "fault"), [("true", "or the name of a repository"), ("''", "needs `to`")])
def test_a_value_that_names_no_repository_is_refused(value: str, fault: str) -> None:
    [error] = errors(APP, f"x-skep: {{backup: {value}}}")
    assert fault in error

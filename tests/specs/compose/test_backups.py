"""Backup policies in stack files, and on the mounts of workloads."""

import pytest

from skep.model.backup_policy import BackupPolicy, Keep
from skep.model.errors import Fault
from skep.model.spec import StackSpec, WorkloadSpec
from skep.specs import parse
from skep.specs.canonical import from_json, to_json
from skep.specs.compose.reader import create_requests
from skep.specs.stack_service import workload_of
from tests.specs.compose.reading import errors, read, web

WHOLE = (
    "{to: offsite, schedule: '0  3 * * *', timezone: Europe/Berlin, keep: {daily: 7, weekly: 4}, while: running, "
    "stop_deadline: 2m}"
)
POLICY = BackupPolicy("offsite", "0 3 * * *", "Europe/Berlin", Keep(daily=7, weekly=4), "running", 120)


def stack(backup: str, more: str = "") -> str:
    """The policy is on line 8."""
    return web("volumes: [data:/data]") + f"volumes:\n  data:\n    x-skep:\n      backup: {backup}\n{more}"


def mount(backup: str, source: str = "data") -> parse.SourceFile:
    """The policy is on line 7."""
    text = f"Name: db\nImage: db\nCount: 1\nMounts:\n- Source: {source}\n  Target: /data\n  Backup: {backup}\n"
    return parse.SourceFile("db.yml", text)


@pytest.mark.parametrize(("text", "policy"), [(WHOLE, POLICY), ("{to: offsite}", BackupPolicy("offsite"))])
def test_a_policy_reaches_the_stored_stack_and_its_workload(text: str, policy: BackupPolicy) -> None:
    found = read(stack(text))
    spec, workload = StackSpec("st", found.contents), workload_of(found.contents.services[0], "st", "")
    assert (found.warnings, workload.mounts[0].backup) == ((), policy)
    assert (from_json(to_json(spec)), from_json(to_json(workload))) == (spec, workload)


def test_a_policy_changes_no_request_and_its_absence_is_not_stored() -> None:
    plain = read(stack("null"))
    assert create_requests(read(stack(WHOLE)).contents) == create_requests(plain.contents)
    assert b"Backup" not in to_json(StackSpec("st", plain.contents))


def test_compose_merges_the_keys_of_a_later_file() -> None:
    found = read(stack("{to: offsite}"), "volumes: {data: {x-skep: {backup: {schedule: '@daily'}}}}", compose=True)
    assert found.contents.services[0].options.backups == (("st_data", BackupPolicy("offsite", "@daily")),)


@pytest.mark.parametrize(
    ("backup", "fault"),
    [
        ("{}", ": needs `to`"),
        ("{to: ''}", ".to: needs `to`"),
        ("[offsite]", ": must be a mapping"),
        ("{to: a, shedule: '@daily'}", ".shedule: unknown key; did you mean schedule?"),
        ("{to: a, schedule: 0 3 30 2 *}", ".schedule: is never due"),
        ("{to: a, schedule: ''}", ".schedule: must have 5 fields"),
        ("{to: a, schedule: '@daily', timezone: Berlin}", ".timezone: must be a time zone"),
        ("{to: a, keep: {}}", ".keep: would keep no backup"),
        ("{to: a, keep: {daily: 0}}", ".keep: would keep no backup"),
        ("{to: a, keep: {daily: -1}}", ".keep.daily: must be at least 0"),
        ("{to: a, keep: 7}", ".keep: must be a mapping"),
        ("{to: a, while: paused}", ".while: must be frozen, stopped or running"),
        ("{to: a, stop_deadline: 0}", ".stop_deadline: must be at least 1s"),
    ],
)
def test_a_mistake_in_a_stack_file_has_its_line(backup: str, fault: str) -> None:
    (error,) = errors(stack(backup))
    assert error.startswith(f"1.yml:8: volumes.data.x-skep.backup{fault}")


def test_two_keys_of_one_volume_need_the_same_policy() -> None:
    (error,) = errors(stack("{to: a}", "  alias: {name: st_data, x-skep: {backup: {to: b}}}"))
    assert error == "1.yml:9: volumes.alias.x-skep.backup: differs from that of data, which is the same volume"


@pytest.mark.parametrize(("more", "name"), [("", "st_data"), ("    name: rows.v2", "rows.v2")])
def test_a_fault_of_the_server_finds_the_key_of_its_volume(more: str, name: str) -> None:
    located = read(stack("{to: a}", more)).locate(Fault("unknown", f"volumes.{name}.x-skep.backup.to"))
    assert str(located) == "1.yml:8: volumes.data.x-skep.backup.to: unknown"


def test_a_mount_takes_the_same_policy() -> None:
    [parsed] = parse.parse([mount(WHOLE.replace("stop_deadline", "StopDeadline").replace("0  3", "0 3"))])
    assert isinstance(parsed.spec, WorkloadSpec)
    assert parsed.spec.mounts[0].backup == POLICY
    assert from_json(to_json(parsed.spec)) == parsed.spec


@pytest.mark.parametrize(
    ("file", "fault"),
    [
        (mount("{}"), ".To: is required"),
        (mount("{To: a, Schedule: 0 3 30 2 *}"), ".Schedule: is never due"),
        (mount("{To: a, Keep: {Daily: 0}}"), ".Keep: would keep no backup"),
        (mount("{To: a, While: paused}"), ".While: must be frozen, stopped or running"),
        (mount("{To: a}", "/srv/data"), ": is used only with Type volume"),
    ],
)
def test_a_mistake_in_a_mount_has_its_line(file: parse.SourceFile, fault: str) -> None:
    (error,) = parse.read([file])[1]
    assert str(error).startswith(f"db.yml:7: Mounts[0].Backup{fault}")

"""Schedules in workloads, in `x-skep` and in the labels of swarm-cronjob."""

from dataclasses import replace

import pytest

from skep.model.docker.engine import ClusterKind
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stack import ServiceOptions
from skep.planner.render.docker_limits import faults_on
from skep.specs import parse
from skep.specs.canonical import from_json, to_json
from skep.specs.compose.reader import create_requests
from skep.specs.stack_service import workload_of
from tests.specs.compose.reading import errors, read, web

IDLE = "deploy: {replicas: 0}"
TAKE_OVER = "x-skep: {schedule: labels}\n"


def labelled(*labels: str, deploy: str = "replicas: 0") -> str:
    """The first label is in line 7."""
    return web("deploy:", f"  {deploy}", "  labels:", *(f"    - swarm.cronjob.{label}" for label in labels))


def options(*texts: str, **more: object) -> ServiceOptions:
    return read(*texts, **more).contents.services[0].options


def test_schedule_reaches_the_stored_workload_and_no_request() -> None:
    settings = 'schedule: "30 2 * * *", timezone: Europe/Berlin, overlap: allow, timeout: 1d2h, replicas_per_run: 3'
    stack = read(web(IDLE, f"x-skep: {{{settings}}}"))
    spec, one = StackSpec("st", stack.contents), workload_of(stack.contents.services[0], "st", "")
    assert stack.warnings == ()
    assert (one.schedule, one.timezone, one.overlap) == ("30 2 * * *", "Europe/Berlin", "allow")
    assert (one.timeout_s, one.replicas_per_run) == (93_600, 3)
    assert (from_json(to_json(spec)), from_json(to_json(one))) == (spec, one)
    assert create_requests(stack.contents) == create_requests(read(web(IDLE)).contents)


def test_later_file_changes_the_schedule() -> None:
    first = web(IDLE, 'x-skep: {schedule: "@daily", timezone: Asia/Tokyo}')
    assert options(first, web('x-skep: {schedule: "@hourly"}')) == ServiceOptions(
        schedule="@hourly", timezone="Asia/Tokyo"
    )


def test_labels_stay_with_swarm_cronjob_without_the_key() -> None:
    (service,) = read(labelled("enable=true", "schedule=wrong")).contents.services
    assert service.options == ServiceOptions()
    assert service.body["Labels"]["swarm.cronjob.enable"] == "true"


def test_labels_that_skep_takes_over_do_not_reach_the_cluster() -> None:
    stack = read(labelled("enable=1", "schedule=0 * * * * ?", "replicas=2", "registry-auth=true") + TAKE_OVER)
    expected = ServiceOptions(schedule="0 * * * * ?", overlap="replace", replicas_per_run=2)
    assert (stack.contents.services[0].options, stack.warnings) == (expected, ())
    assert create_requests(stack.contents) == create_requests(read(web(IDLE)).contents)


def test_settings_add_to_the_labels() -> None:
    text = labelled("enable=true", "schedule=@daily", "skip-running=true")
    assert options(text, web("x-skep: {timezone: Asia/Tokyo}") + TAKE_OVER) == ServiceOptions(
        schedule="@daily", timezone="Asia/Tokyo"
    )


def test_disabled_labels_are_no_schedule() -> None:
    assert options(labelled("enable=false", "schedule=@daily") + TAKE_OVER) == ServiceOptions()


def test_key_of_an_included_file_covers_only_its_own_services() -> None:
    text = labelled("enable=true", "schedule=@daily")
    stack = read(text + "include: [jobs.yml]", files={"jobs.yml": text.replace("web", "job") + TAKE_OVER})
    assert {one.name: one.options.schedule for one in stack.contents.services} == {"job": "@daily", "web": ""}


DAILY = 'x-skep: {schedule: "@daily"}'
AWAITS = "  app: {image: nginx, depends_on: {web: {condition: service_completed_successfully}}}"


@pytest.mark.parametrize(
    ("text", "line", "part"),
    [
        (web(IDLE, 'x-skep: {schedule: "0 0 30 2 *"}'), 5, "x-skep.schedule: is never due"),
        (web(IDLE, 'x-skep: {schedule: ""}'), 5, "x-skep.schedule: must have 5 fields"),
        (web(IDLE, "x-skep: {schedule: labels}"), 5, "x-skep.schedule: must have 5 fields"),
        (web(IDLE, "x-skep:", '  schedule: "@daily"', "  timezone: Berlin"), 7, "did you mean Europe/Berlin?"),
        (web(IDLE, 'x-skep: {schedule: "TZ=UTC @daily", timezone: Asia/Tokyo}'), 5, "differs"),
        (web(IDLE, 'x-skep: {schedule: "@daily", overlap: queue}'), 5, "must be skip, allow or replace"),
        (web("x-skep: {timeout: 0}"), 4, "must be at least 1s"),
        (web(DAILY), 4, "would also run all the time; set deploy.replicas to 0"),
        (web("deploy: {mode: global}", DAILY), 5, "set deploy.restart_policy.condition to none"),
        (web(IDLE, DAILY) + AWAITS, 5, "no deploy runs it"),
        (web() + DAILY, 4, "x-skep.schedule: must be labels"),
        (labelled("enable=true") + f"    {DAILY}", 7, "swarm-cronjob would run the service too"),
        (labelled("enable=true") + TAKE_OVER, 7, "needs the label swarm.cronjob.schedule"),
        (labelled("enable=yes", "schedule=@daily") + TAKE_OVER, 7, "must be true or false"),
        (labelled("enable=true", "schedule=61 * * * *") + TAKE_OVER, 8, "the minute must be"),
        (labelled("enable=true", "schedule=@daily", "replicas=0") + TAKE_OVER, 9, "must be at least 1"),
    ],
)
def test_mistake_in_a_stack_file_is_an_error_with_its_line(text: str, line: int, part: str) -> None:
    (error,) = errors(text)
    assert error.startswith(f"1.yml:{line}: ")
    assert part in error


@pytest.mark.parametrize(
    ("text", "part"),
    [
        (web("deploy: {mode: replicated-job}", DAILY), "also runs once when a deploy creates or changes it"),
        (web("deploy: {mode: global-job}", DAILY), "also runs once when a deploy creates or changes it"),
        (web("x-skep: {timezone: UTC}"), "ignored: the service has no schedule"),
        (labelled("schedule=@daily") + TAKE_OVER, "need swarm.cronjob.enable=true"),
        (labelled("enable=t", "schedule=@daily", "query-registry=t") + TAKE_OVER, "the image of the last deploy"),
        (labelled("enable=t", "schedule=@daily", "skip_running=t") + TAKE_OVER, "mean swarm.cronjob.skip-running?"),
        (labelled("enable=t", "schedule=@hourly") + f"    {DAILY}\n{TAKE_OVER}", "x-skep.schedule overrides it"),
    ],
)
def test_doubtful_schedule_is_a_warning(text: str, part: str) -> None:
    (warning,) = read(text).warnings
    assert part in warning.message


@pytest.mark.parametrize("schedule", ["* * * * *", "*/5 * * * *", "@daily"])
def test_schedule_without_quotes_gets_a_hint(schedule: str) -> None:
    hint = f"put a value that starts with {schedule[0]} in quotes"
    assert errors(web("x-skep:", f"  schedule: {schedule}"))[0].endswith(hint)
    _, (fault,) = parse.read([parse.SourceFile("a.yml", f"Name: a\nSchedule: {schedule}\nImage: a")])
    assert (fault.line, fault.message.endswith(hint)) == (2, True)


def test_workload_with_a_schedule_needs_no_count() -> None:
    (one,) = parse.parse([parse.SourceFile("a.yml", "Name: a\nImage: a\nSchedule: '@daily'\nTimeout: 5m")])
    assert one.spec == WorkloadSpec("a", "a", 0, schedule="@daily", timeout_s=300)


def test_mistakes_in_a_workload_are_errors_with_their_lines() -> None:
    text = "Name: a\nImage: a\nSchedule: 0 0 31 2 *\nTimezone: Mars\nTimeout: 0"
    _, faults = parse.read([parse.SourceFile("a.yml", text)])
    assert [(one.line, one.path) for one in faults] == [(3, "Schedule"), (4, "Timezone"), (5, "Timeout")]


@pytest.mark.parametrize(
    ("fields", "part"),
    [
        ({"count": 1}, "set Count to 0"),
        ({"mode": "global"}, "set Restart to none"),
        ({"service_labels": (("swarm.cronjob.enable", "true"),)}, "swarm-cronjob would run"),
        ({"schedule": "", "timezone": "UTC"}, "only with Schedule"),
    ],
)
def test_workload_that_contradicts_its_schedule_is_refused(fields: dict[str, object], part: str) -> None:
    (fault,) = faults_on(ClusterKind.UNKNOWN, replace(WorkloadSpec("a", "a", 0, schedule="@daily"), **fields))
    assert part in fault.message


def zone_warnings(variable: str, keys: str) -> list[str]:
    return [str(one) for one in read(web(IDLE, f"environment: ['TZ={variable}']", f"x-skep: {{{keys}}}")).warnings]


@pytest.mark.parametrize("variable", ["Asia/Tokyo", ":asia/tokyo"])
@pytest.mark.parametrize("schedule", ["30 2 * * *", "@daily", "*/5 * * * 1-5"])
def test_tz_without_a_timezone_is_a_warning_with_the_line_to_add(variable: str, schedule: str) -> None:
    [warning] = zone_warnings(variable, f"schedule: '{schedule}'")
    assert "x-skep.schedule: the job is due in UTC" in warning
    assert "add `timezone: Asia/Tokyo` to" in warning


def test_tz_does_not_move_a_schedule() -> None:
    assert options(web(IDLE, "environment: [TZ=Asia/Tokyo]", DAILY)).timezone == ""


def test_tz_that_is_no_zone_is_not_quoted() -> None:
    [warning] = zone_warnings("JST-9", "schedule: '@daily'")
    assert "JST" not in warning
    assert "such as `timezone: Europe/Berlin`" in warning


@pytest.mark.parametrize(
    ("variable", "keys"),
    [
        ("Asia/Tokyo", "schedule: '@daily', timezone: UTC"),
        ("Asia/Tokyo", "schedule: 'CRON_TZ=UTC 0 6 * * *'"),
        ("Asia/Tokyo", "schedule: '*/5 * * * *'"),
        ("Asia/Tokyo", "schedule: '@every 6h'"),
        ("Etc/UTC", "schedule: '@daily'"),
        ("", "schedule: '@daily'"),
    ],
)
def test_tz_is_no_warning_if_the_zone_is_chosen_or_irrelevant(variable: str, keys: str) -> None:
    assert zone_warnings(variable, keys) == []

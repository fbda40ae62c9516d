"""The syntax of schedules, and their due times."""

import subprocess
import sys
from datetime import datetime
from itertools import islice, takewhile

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.model.formats.timetable import in_words, next_due_s, schedule_fault, timetable, zone_name
from skep.model.formats.zones import zone_fault


def at(text: str) -> int:
    return int(datetime.fromisoformat(text if "+" in text else f"{text}Z").timestamp())


@pytest.mark.parametrize(
    ("schedule", "expected"),
    [
        ("30 2 * * *", ["2027-01-02 02:30", "2027-01-03 02:30"]),
        ("  30\t2 * * * ", ["2027-01-02 02:30"]),
        ("*/20 * * * * *", ["2027-01-01 12:00:20", "2027-01-01 12:00:40", "2027-01-01 12:01"]),
        ("15 30 2 ? * mon", ["2027-01-04 02:30:15", "2027-01-11 02:30:15"]),
        ("0 0 1 JAN-MAR ?", ["2027-02-01 00:00", "2027-03-01 00:00", "2028-01-01 00:00"]),
        ("0 0 29 2 *", ["2028-02-29 00:00", "2032-02-29 00:00"]),
        ("0 0 L * *", ["2027-01-31 00:00", "2027-02-28 00:00"]),
        ("0 0 * * 7", ["2027-01-03 00:00"]),
        ("0 0 5 * SUN", ["2027-01-03 00:00", "2027-01-05 00:00"]),
        ("0 0 */10 * SUN", ["2027-01-03 00:00", "2027-01-10 00:00", "2027-01-11 00:00"]),
        ("0 0 */1 * SUN", ["2027-01-03 00:00", "2027-01-10 00:00"]),
        ("0 0 * * 1/2", ["2027-01-04 00:00", "2027-01-06 00:00", "2027-01-08 00:00", "2027-01-11 00:00"]),
        ("0 0 * * SAT-SUN", ["2027-01-02 00:00", "2027-01-03 00:00", "2027-01-09 00:00"]),
        ("0 0 * * 3,sat-1", ["2027-01-02 00:00", "2027-01-03 00:00", "2027-01-04 00:00", "2027-01-06 00:00"]),
        ("0 0 * * SUN-SUN", ["2027-01-03 00:00", "2027-01-10 00:00"]),
        ("@every 1d", ["2027-01-02 00:00", "2027-01-03 00:00"]),
        ("TZ=utc 0 6 * * *", ["2027-01-02 06:00"]),
        ("TZ=etc/gmt-2 0 6 * * *", ["2027-01-02 06:00+02:00"]),
        ("@hourly", ["2027-01-01 13:00"]),
        ("@daily", ["2027-01-02 00:00"]),
        ("@midnight", ["2027-01-02 00:00"]),
        ("@weekly", ["2027-01-03 00:00"]),
        ("@monthly", ["2027-02-01 00:00"]),
        ("@yearly", ["2028-01-01 00:00"]),
        ("@annually", ["2028-01-01 00:00"]),
        ("@every 10s", ["2027-01-01 12:00:10", "2027-01-01 12:00:20"]),
        ("@every 1h30m", ["2027-01-01 13:30", "2027-01-01 15:00"]),
        ("CRON_TZ=Asia/Tokyo 0 6 * * *", ["2027-01-02 06:00+09:00"]),
        ("TZ=Asia/Kolkata @daily", ["2027-01-02 00:00+05:30"]),
    ],
)
def test_due_times(schedule: str, expected: list[str]) -> None:
    assert [*islice(timetable(schedule).after(at("2027-01-01 12:00")), len(expected))] == [*map(at, expected)]


SPRING, AUTUMN = "2027-03-28", "2027-10-31"


@pytest.mark.parametrize(
    ("schedule", "day", "expected"),
    [
        ("30 2 * * *", SPRING, ["03:00+02:00"]),
        ("30 2 * * *", AUTUMN, ["02:30+02:00"]),
        ("15 30 2 * * *", SPRING, ["03:00:15+02:00"]),
        ("15 30 2 * * *", AUTUMN, ["02:30:15+02:00"]),
        ("0,30 2,3 * * *", SPRING, ["03:00+02:00", "03:30+02:00"]),
        ("30 * * * *", SPRING, ["01:30+01:00", "03:30+02:00", "04:30+02:00"]),
        ("30 * * * *", AUTUMN, ["02:30+02:00", "02:30+01:00", "03:30+01:00"]),
    ],
)
def test_change_of_daylight_saving_time(schedule: str, day: str, expected: list[str]) -> None:
    """A scheduler may start at any time of that night, and must find the same due times."""
    start_s, end_s = at(f"{day} 00:00"), at(f"{day} 03:00")
    times = [at(f"{day} {one}") for one in expected]
    for now_s in range(start_s, end_s, 295):
        found = takewhile(lambda due_s: due_s < end_s, timetable(schedule, "Europe/Berlin").after(now_s))
        assert [*found] == [one for one in times if one > now_s]


@pytest.mark.parametrize(
    ("schedule", "start"),
    [
        ("", "must have 5 fields"),
        ("30 2 * *", "must have 5 fields"),
        ("0 0 0 1 1 * 2027", "must have 5 fields"),
        ("61 * * * *", "the minute must be *, or 0 to 59"),
        ("60 0 24 * * *", "the second must be *, or 0 to 59, or a list, range or step of these; the hour must"),
        ("*/0 * * * *", "the minute must"),
        ("0 0 0 * *", "the day of the month must"),
        ("0 0 * 13 *", "the month must"),
        ("0 0 * * FRI-MOON", "the day of the week must"),
        ("0 0 30 2 *", "is never due"),
        ("0 0 31 4,6 ?", "is never due"),
        ("CRON_TZ=Europe/Berlin * 2 * 3 0L", "is never due"),
        ("@reboot", "after @ must come"),
        ("@daily 3", "after @ must come"),
        ("@every", "@every needs a duration"),
        ("@every 1w", "@every needs a duration"),
        ("@every 0s", "@every needs whole seconds"),
        ("@every 1500ms", "@every needs whole seconds"),
        ("@every 99999999h", "@every needs whole seconds"),
        ("CRON_TZ= @daily", "its CRON_TZ must be a time zone"),
        ("CRON_TZ=Europe/Berlin", "must have 5 fields"),
        ("1," * 300 + "1 * * * *", "must have at most 500"),
    ],
)
def test_invalid_schedule(schedule: str, start: str) -> None:
    assert schedule_fault(schedule).startswith(start)


def test_two_zones_must_agree() -> None:
    assert "differs" in schedule_fault("CRON_TZ=Asia/Tokyo @daily", "Europe/Berlin")
    assert not schedule_fault("CRON_TZ=Asia/Tokyo @daily", "asia/tokyo")
    assert zone_name("@daily", "europe/berlin") == "Europe/Berlin"
    assert (zone_name("CRON_TZ=Asia/Tokyo @daily", ""), zone_name("@daily", "")) == ("Asia/Tokyo", "UTC")


@pytest.mark.parametrize("name", ["", "localtime", "Europe", "../../etc/passwd", "+01:00"])
def test_invalid_zone(name: str) -> None:
    assert zone_fault(name).startswith("must be a time zone")


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        *((name, "Europe/Berlin?") for name in ("Berlin", "Europe/Berln", "Europa/Berlin", "CEST")),
        *((name, "Etc/GMT-2, which is UTC+2 all year?") for name in ("GMT+2", "utc+02", "+02:00")),
        ("UTC-8", "Etc/GMT+8, which is UTC-8 all year?"),
        ("PST", "America/Los_Angeles?"),
        ("New York", "America/New_York?"),
        *((name, "") for name in ("America/Seattle", "Portland", "Asia/Mumbai", "SAST", "UTC+5:30", "GMT+20", "")),
    ],
)
def test_a_hint_names_the_zone_that_is_meant_or_none(name: str, meant: str) -> None:
    assert zone_fault(name).partition("did you mean ")[2] == meant


def test_zones_work_on_a_host_that_has_none() -> None:
    code = "from skep.model.formats.timetable import next_due_s; print(next_due_s('@daily', 'Asia/Tokyo', 0))"
    done = subprocess.run([sys.executable, "-c", code], env={"PYTHONTZPATH": ""}, capture_output=True, check=True)
    assert int(done.stdout) == 15 * 3600


FIELD = st.lists(st.sampled_from([*"*?/-,#LW01257²", "31", "MON", "FEB"]), min_size=1, max_size=5).map("".join)


@given(st.lists(FIELD | st.just("*"), min_size=5, max_size=6).map(" ".join))
def test_any_text_is_refused_or_becomes_due(schedule: str) -> None:
    assert schedule_fault(schedule) or next_due_s(schedule, "", at("2027-01-01 00:00"))


@pytest.mark.parametrize(
    ("schedule", "timezone", "words"),
    [
        ("0 3 * * *", "", "every day at 03:00 UTC"),
        ("0 47 5 ? * sun", "Europe/Berlin", "every Sunday at 05:47 Europe/Berlin"),
        ("CRON_TZ=Asia/Tokyo 0 5 * * 7", "", "every Sunday at 05:00 Asia/Tokyo"),
        ("@hourly", "", "every hour at minute 0"),
        ("@every 90m", "", "every 1h30m"),
        ("* 0 3 * * *", "", ""),
        ("* 3 * * *", "", ""),
        ("0 3 1-20 * *", "", ""),
        ("0 3 * * 1-5", "", "every Monday, Tuesday, Wednesday, Thursday and Friday at 03:00 UTC"),
        ("0 3 * * SAT-SUN", "", "every Saturday and Sunday at 03:00 UTC"),
        ("30 */8 * * *", "", "every day at 00:30, 08:30 and 16:30 UTC"),
        ("*/15 * * * *", "", "every 15 minutes"),
        ("*/25 * * * *", "", "every hour at minute 0, 25 and 50"),
        ("* * * * *", "", "every minute"),
        ("0 5 1,15 * *", "", "on day 1 and 15 of the month at 05:00 UTC"),
        ("0 5 1 * 1", "", ""),
        ("0 5 * * 1#2", "", ""),
        ("0 5 * * 5L", "", ""),
        ("0 * * * 1", "", ""),
    ],
)
def test_only_a_plain_schedule_has_words(schedule: str, timezone: str, words: str) -> None:
    assert in_words(schedule, timezone) == words

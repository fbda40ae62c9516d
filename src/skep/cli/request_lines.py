"""The lines of `skep status` about the requests that visitors have sent in the last hour."""

from collections.abc import Sequence

from skep.cli.domain_lines import View
from skep.cli.output import INDENT, display_width, plain

HOUR_MINUTES = 60


def last_hours(histories: Sequence[View]) -> list[View]:
    """The `RequestsView` of each domain in /v1/domains. A mere URL has none, and an older server sends none."""
    return [history["requests"] for history in histories if history.get("requests")]


def request_lines(histories: Sequence[View]) -> list[str]:
    """A line for each domain, and then each reason for missing figures once."""
    hours = last_hours(histories)
    causes = dict.fromkeys(plain(hour["cause"]) for hour in hours if hour["cause"])
    if all(hour["total"] is None for hour in hours):
        return [f"{INDENT}Requests are not measured: {cause}" for cause in causes]
    width = max(display_width(plain(hour["domain"])) for hour in hours)
    lines = [*(_row(hour, width) for hour in hours), *(f"Not measured now: {cause}" for cause in causes)]
    return [f"{INDENT}Requests in the last hour:", *(2 * INDENT + line for line in lines)]


def _row(hour: View, width: int) -> str:
    name = plain(hour["domain"])
    return f"{name}{' ' * (width - display_width(name))}  {_figures(hour)}"


def _figures(hour: View) -> str:
    if hour["total"] is None:
        return "not measured"
    noun = "request" if hour["total"] == 1 else "requests"
    figures = f"{hour['total']:,} {noun}, {_failures(hour)}"
    span = f"{hour['minutes']} min measured" if hour["minutes"] < HOUR_MINUTES else ""
    remarks = ", ".join(filter(None, (span, "some not counted" if hour["isPartial"] else "")))
    return f"{figures} ({remarks})" if remarks else figures


def _failures(hour: View) -> str:
    """The failed requests. A domain that was down has lost its counters meanwhile, so it never gets "0 failed"."""
    failed = f"{hour['failed']:,} failed"
    if not hour.get("downMinutes"):
        return failed
    count = f"{hour['turnedAway']:,} to any name" if hour["turnedAway"] else "an unknown number"
    turned_away = f"and {count} turned away in {hour['downMinutes']} min with downtime"
    return f"{failed}, {turned_away}" if hour["failed"] else turned_away

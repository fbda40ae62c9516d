"""The lines of `skep status` that name the past outages of domains."""

from collections.abc import Sequence

from skep.cli.domain_lines import View
from skep.cli.output import INDENT, moment, plain
from skep.model.durations import age_text

DAY_S = 86_400.0

NAMES_MAX = 3
"""The most domains that one line names. The others are counted."""

SAME_S = 45.0
"""Two outages that begin and end this close together are the same one. Services are probed at different moments."""


def outage_lines(histories: Sequence[View]) -> list[str]:
    """The last outage of any domain in /v1/domains. The day's longest follows, so that a short one cannot hide it."""
    outages = [{**outage, "name": history["name"]} for history in histories for outage in history["outages"]]
    if not outages:
        return []
    last = max(outages, key=lambda outage: outage["startSeconds"])
    lines = [_line("Current outage" if last["isOngoing"] else "Last outage", last, outages)]
    recent = [outage for outage in outages if outage["endSeconds"] > histories[0]["untilSeconds"] - DAY_S]
    longest = max(recent, key=_length_s, default=last)
    if not _is_same(longest, last):
        lines.append(_line("Longest in 24 h", longest, outages))
    return lines


def _line(label: str, outage: View, outages: Sequence[View]) -> str:
    names = sorted({other["name"] for other in outages if _is_same(other, outage)})
    more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
    bound = "at least " if outage["mayBeLonger"] else ""
    when = f"from {moment(outage['startSeconds'])} for {bound}{age_text(_length_s(outage))}"
    return INDENT + plain(f"{label}: {', '.join(names[:NAMES_MAX])}{more}, {when}: {outage['reason']}")


def _length_s(outage: View) -> float:
    return float(outage["endSeconds"] - outage["startSeconds"])


def _is_same(one: View, other: View) -> bool:
    is_close = all(abs(one[edge] - other[edge]) <= SAME_S for edge in ("startSeconds", "endSeconds"))
    return is_close and one["isOngoing"] == other["isOngoing"]

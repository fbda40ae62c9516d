"""The names of time zones, and hints for what people write in their place."""

import re
from difflib import get_close_matches
from functools import cache
from importlib.resources import files

_ABBREVIATIONS = {
    "Europe/London": "BST",
    "Europe/Lisbon": "WEST",
    "Europe/Berlin": "CEST MEZ MESZ",
    "Europe/Athens": "EEST",
    "Europe/Moscow": "MSK",
    "America/New_York": "EDT ET",
    "America/Chicago": "CDT CT",
    "America/Denver": "MDT MT",
    "America/Los_Angeles": "PST PDT PT",
    "America/Chicago or Asia/Shanghai": "CST",
    "Asia/Kolkata, Asia/Jerusalem or Europe/Dublin": "IST",
    "Asia/Tokyo": "JST",
    "Australia/Sydney": "AEST AEDT",
}
_OFFSET = re.compile(r"(?:gmt|utc)? ?([+-][0-9]{1,2})(?::?00)?")
_UTC = re.compile(r"(?:etc/)?(?:(?:utc|gmt)(?:[+-]?0)?|uct|universal|zulu|greenwich)")

TYPO_LETTERS_MIN = 5
TYPO_LIKENESS = 0.87
"""The least similarity for a suggestion: about one wrong letter. Cities that are merely alike lie hours apart."""


def known_zone(name: str) -> str:
    """The zone's own spelling, such as UTC for `utc`, or "" if there is no such zone."""
    return _zones().get(name.lower(), "")


def is_utc(name: str) -> bool:
    """Whether this is one of the names of UTC, such as `Etc/UTC` or `GMT`."""
    return bool(_UTC.fullmatch(name.lower()))


def zone_fault(name: str) -> str:
    """The reason why a time zone is invalid, or ""."""
    if known_zone(name):
        return ""
    meant = _suggested_zone(name[:64].lower())
    hint = f"; did you mean {meant}?" if meant else ""
    return f"must be a time zone such as UTC or Europe/Berlin{hint}"


def _suggested_zone(name: str) -> str:
    """The zone that an offset, an abbreviation or a misspelled city probably stands for, or ""."""
    if offset := _OFFSET.fullmatch(name):
        hours = int(offset[1])
        zone = known_zone(f"Etc/GMT{-hours:+d}")  # these names have the opposite sign
        return f"{zone}, which is UTC{hours:+d} all year" if zone else ""
    if zones := [zone for zone, words in _ABBREVIATIONS.items() if name.upper() in words.split()]:
        return zones[0]
    cities = {key.rpartition("/")[2]: zone for key, zone in _zones().items() if re.fullmatch(r"\D+/\D+", key)}
    city = name.rpartition("/")[2].replace(" ", "_")
    close = get_close_matches(city, cities, 1, TYPO_LIKENESS if len(city) >= TYPO_LETTERS_MIN else 1)
    return cities[close[0]] if close else ""


@cache
def _zones() -> dict[str, str]:
    """The zones of the package tzdata, by their names in lower case.

    The host's zones are not used: it may have none, or add its own `localtime`.
    """
    return {name.lower(): name for name in sorted(files("tzdata").joinpath("zones").read_text().split(), key=len)}

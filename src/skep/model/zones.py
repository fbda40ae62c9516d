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

TYPO_LETTERS_MIN = 5
TYPO_LIKENESS = 0.87
"""About one wrong letter in a city. Names that are merely alike lie hours apart."""


def known_zone(name: str) -> str:
    """The zone's own spelling, such as UTC for `utc`, or "" if there is no such zone."""
    return _zones().get(name.lower(), "")


def zone_fault(name: str) -> str:
    """The reason why a time zone is invalid, or ""."""
    if known_zone(name):
        return ""
    meant = _meant(name[:64].lower())
    return "must be a time zone such as UTC or Europe/Berlin" + (meant and f"; did you mean {meant}?")


def _meant(name: str) -> str:
    if offset := _OFFSET.fullmatch(name):
        zone = known_zone(f"Etc/GMT{-int(offset[1]):+d}")
        return zone and f"{zone}, which is UTC{int(offset[1]):+d} all year"
    if zones := [zone for zone, words in _ABBREVIATIONS.items() if name.upper() in words.split()]:
        return zones[0]
    cities = {key.rpartition("/")[2]: zone for key, zone in _zones().items() if re.fullmatch(r"\D+/\D+", key)}
    city = name.rpartition("/")[2].replace(" ", "_")
    close = get_close_matches(city, cities, 1, TYPO_LIKENESS if len(city) >= TYPO_LETTERS_MIN else 1)
    return cities[close[0]] if close else ""


@cache
def _zones() -> dict[str, str]:
    """Those of the package tzdata, by their names in lower case. A host may know none, or its own `localtime`."""
    return {name.lower(): name for name in sorted(files("tzdata").joinpath("zones").read_text().split(), key=len)}

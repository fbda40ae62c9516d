"""Finds top-level settings that were added at the end of skep.toml, where TOML puts them into the last table."""

from collections.abc import Iterator
from typing import Any, Final

from skep.model.errors import Fault
from skep.settings.definitions import SETTINGS

_FOLDER_SETTINGS: Final = ("firewall", "firewall_allow", "builder", "build_record", "log_days", "alerts", "encrypt")
"""The settings that only an installation's folder has."""
_TOP_LEVEL: Final = frozenset((*_FOLDER_SETTINGS, *(row.name for row in SETTINGS if not row.repeated)))
_NAMED_TABLES: Final = ("clusters", "notify", "repositories", "registries")


def take_misplaced(document: dict[str, Any], file: str) -> list[Fault]:
    """Remove those settings from the document's tables, and return an error for each."""
    faults = []
    for place, table in _tables(document):
        for key in sorted(_TOP_LEVEL.intersection(table)):
            del table[key]
            faults.append(Fault("belongs to no table: move this line above the first [table]", f"{place}.{key}", file))
    return faults


def _tables(document: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    """The tables with fixed keys, and their places. In the others, users choose the keys."""
    if isinstance(source := document.get("source"), dict):
        yield "source", source
    for kind in _NAMED_TABLES:
        if isinstance(named := document.get(kind), dict):
            yield from ((f"{kind}.{name}", table) for name, table in named.items() if isinstance(table, dict))

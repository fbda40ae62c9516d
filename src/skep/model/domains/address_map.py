"""Finds production's host names in a text, and puts those of a sandbox in their place."""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import cached_property

from skep.model.domains.domains import split_domain

NAME_END = r"(?![\w-]|\.\w)"
"""Matches where a host name or a part of a path ends."""

_NAME_START = r"(?:(?<![\w./@-])|(?<=//)|(?<=\\/)|(?<=%2F)|(?<=:-)|(?P<login>://[^\s/@]{0,512}+@))"
"""Matches where a host name begins, also in an escaped URL. A mail address or a file's path leads nowhere."""

_COOKIE_DOMAIN = re.compile(r"(?:COOKIES?|SESSION)\w*DOMAIN", re.IGNORECASE)


def name_pattern(names: Collection[str]) -> re.Pattern[str]:
    """Matches one of these host names as `name`, maybe after a `dot`, but no longer name that contains it."""
    alternatives = "|".join(map(re.escape, sorted(names, key=len, reverse=True))) or "(?!)"
    return re.compile(rf"{_NAME_START}(?P<dot>\.)?(?P<name>{alternatives}){NAME_END}", re.IGNORECASE)


@dataclass(frozen=True)
class AddressMap:
    """The host names of `production`, and the sandbox's `counterparts` of some. Those may have paths on both sides.

    A name after a dot, as in `.shop.example.org`, stands for all names below it. So does the domain of a cookie.
    The methods take the name of the `variable` that has the text, if any.
    """

    production: Collection[str]
    counterparts: Mapping[str, str]

    def names_in(self, text: str, variable: str = "") -> list[str]:
        """The names in the text that lead to production."""
        return [match["name"].lower() for match in self._matches(text, variable)]

    def strays_in(self, text: str, variable: str = "") -> list[str]:
        """Those of the `names_in` the text for which the sandbox has no counterpart."""
        matches = self._matches(text, variable)
        return [match["name"].lower() for match in matches if not self._counterpart(match, variable)]

    def replaced(self, text: str, variable: str = "") -> str:
        """The text with each counterpart."""
        for match in reversed(self._matches(text, variable)):
            own = self._counterpart(match, variable) or match["name"]
            text = text[: match.start("name")] + own + text[match.end("name") :]
        return text

    def _matches(self, text: str, variable: str) -> list[re.Match[str]]:
        return [
            match
            for match in self._pattern.finditer(text)
            if _is_wide(match, variable) or split_domain(match["name"].lower())[0] in self.production
        ]

    def _counterpart(self, match: re.Match[str], variable: str) -> str:
        if _is_wide(match, variable):
            return self._own_parent
        return self._by_lower_case.get(match["name"].lower(), "")

    @cached_property
    def _by_lower_case(self) -> Mapping[str, str]:
        return {domain.lower(): own for domain, own in self.counterparts.items()}

    @cached_property
    def _above_production(self) -> set[str]:
        """The names whose cookies reach production."""
        return {above for name in self.production for above in _covering(name)}

    @cached_property
    def _pattern(self) -> re.Pattern[str]:
        return name_pattern({*self._above_production, *self.counterparts})

    @cached_property
    def _own_parent(self) -> str:
        """The longest name that covers all of the sandbox's. Empty if that would cover one of production too."""
        covering = [_covering(split_domain(own)[0]) for own in self.counterparts.values()]
        parent = max(set.intersection(*covering), key=len, default="") if covering else ""
        return "" if parent in self._above_production else parent


def _covering(name: str) -> set[str]:
    """The name and those above it, without the top-level domain."""
    labels = name.split(".")
    return {".".join(labels[start:]) for start in range(len(labels) - 1)}


def _is_wide(match: re.Match[str], variable: str) -> bool:
    """Whether the name stands for all names below it."""
    return bool(match["dot"] or _COOKIE_DOMAIN.search(variable))

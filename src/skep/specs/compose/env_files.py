"""Parses the two formats of variable files: Compose's `.env`, and Docker's literal `env_file`."""

import re
from collections import ChainMap
from collections.abc import Iterator, Mapping

from skep.specs.compose.report import CHARACTERS, VALUES, Place, Report
from skep.specs.compose.variables import Variables

_DOTENV_ENTRY = re.compile(
    r"""
    [ \t\xa0]*+ (?:export[ \t\xa0]++)? (?P<name>[\w.\-\[\]]++) [ \t\xa0]*+
    (?: [=:] (?: [ \t\xa0]*+ ' (?P<single>(?:\\'|[^'])*+) '
               | [ \t\xa0]*+ " (?P<double>(?:\\[\s\S]|[^"\\])*+) "
               | (?![ \t\xa0]*+["']) (?P<unquoted>.*+) ) )?
    [ \t\xa0]*+ (?:\#.*)? (?:\n|\Z)
    | (?P<other>.*) \n*
    """,
    re.VERBOSE,
)
_COMMENT = re.compile(r"[ \t\xa0]#")
_ESCAPE = re.compile(r'\\([nrt"\\$])')
_ESCAPED = {"n": "\n", "r": "\r", "t": "\t", "$": "$$"}
_QUOTED = re.compile(r"""(["']).*\1""")


def parse_dotenv(text: str, file: str, environment: Mapping[str, str], found: dict[str, str], report: Report) -> None:
    """Add the variables of a `.env` file to `found`. Values may be quoted, and may refer to earlier variables."""
    report.count(CHARACTERS, len(text), Place(file))
    variables = Variables(ChainMap(dict(environment), found), report)
    line = 1
    for match in _DOTENV_ENTRY.finditer(text.replace("\r", "\n")):
        place = Place(file, line)
        report.count(VALUES, 1, place)
        line += match[0].count("\n")
        if "\0" in match[0] or (match["other"] or "").strip()[:1] not in ("", "#"):
            report.error(place, "can't use this line: expected NAME=VALUE, with matching quotes")
        elif match["single"] is not None:
            found[match["name"]] = match["single"].replace("\\'", "'")
        elif match["double"] is not None:
            template = _ESCAPE.sub(lambda escape: _ESCAPED.get(escape[1], escape[1]), match["double"])
            found[match["name"]] = variables.substitute(template, place, strict=False) or ""
        elif match["unquoted"] is not None:
            template = _COMMENT.split(match["unquoted"], maxsplit=1)[0].strip()
            found[match["name"]] = variables.substitute(template, place, strict=False) or ""


def parse_env_file(text: str, file: str, report: Report) -> Iterator[tuple[str, str | None, Place]]:
    """The entries of a service's `env_file`. Values are literal. A name without `=` has the value None."""
    report.count(CHARACTERS, len(text), Place(file))
    report.count(VALUES, text.count("\n") + 1, Place(file))
    for number, line in enumerate(text.split("\n"), start=1):
        name, equals, value = line.lstrip().partition("=")
        if not (name or equals) or name.startswith("#"):
            continue
        place = Place(file, number)
        if not name or name.split() != [name]:
            report.error(place, "expected NAME=VALUE, without export and without spaces before the =")
            continue
        value = value.removesuffix("\r")
        if "\r" in value:
            report.warn(place, "a carriage return does not end a line; save the file with LF or CRLF line endings")
        if _QUOTED.fullmatch(value):
            report.warn(place, "the quotes are part of the value, as in docker stack deploy")
        yield name, value if equals else None, place

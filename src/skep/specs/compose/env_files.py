"""Parses the two formats of variable files: Compose's, and the literal one of Docker's `env_file`."""

import re
from collections import ChainMap
from collections.abc import Iterable, Iterator, Mapping

from skep.specs.compose.report import CHARACTERS, VALUES, Place, Report
from skep.specs.compose.variables import Variables

Entry = tuple[str, str | None, Place]
"""A variable's name, value and line. A name without `=` has the value None."""

BAD_LINE = "can't use this line: expected NAME=VALUE, with matching quotes"

DOTENV_ENTRY = re.compile(
    r"""
    [ \t\xa0]*+ (?:export[ \t\xa0]++)? (?P<name>[\w.\-\[\]]++) [ \t\xa0]*+
    (?: [=:] (?: [ \t\xa0]*+ ' (?P<single>(?>\\[\s\S]|[^'\\])*+) '
               | [ \t\xa0]*+ " (?P<double>(?>\\[\s\S]|[^"\\])*+) "
               | (?![ \t\xa0]*+["']) (?P<unquoted>.*+) ) )?
    [ \t\xa0]*+ (?:\#.*)? (?:\n|\Z)
    | (?P<other>.*) \n*
    """,
    re.VERBOSE,
)
_COMMENT = re.compile(r"[ \t\xa0]#")
_ESCAPE = re.compile(r'\\([nrt"\\$])')
_COMPOSE_ESCAPE = re.compile(r'\\([abfnrtv"\\$]|0[0-3][0-7]{2})')
_ESCAPED = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True)) | {"$": "$$"}
_SECRET_NAME = re.compile(r"[\w.\-\[\]]+")
_NAME_OF_WORDS = re.compile(r"[a-z][a-z0-9]*+[_.][a-z0-9_.]++|[A-Za-z]++(?>__[A-Za-z_]++)++")
"""A name such as `http_proxy` or `GITEA__mailer__PASSWD`. A single word in lower case may be a password."""
_TEMPLATE = re.compile(r'\{\{(?!"\{\{"\}\})(?!"\}\})')
_QUOTED = re.compile(r"""(["']).*\1""")


def parse_dotenv(
    text: str, file: str, environment: Mapping[str, str], found: dict[str, str], report: Report
) -> Iterator[Entry]:
    """The entries of a file in Compose's format. Values may refer to `environment` and `found`, and join the latter."""
    report.count(CHARACTERS, len(text), Place(file))
    report.encrypted.note_sample_marks(text, file)
    variables = Variables(ChainMap(dict(environment), found), report)
    line = 1
    for match in DOTENV_ENTRY.finditer(text.replace("\r", "\n")):
        place = Place(file, line)
        report.count(VALUES, 1, place)
        line += match[0].count("\n")
        if is_bad_line(match):
            report.error(place, BAD_LINE)
        elif name := match["name"]:
            if (value := _value(match, variables, place)) is not None:
                found[name] = value
            yield name, value, place


def is_bad_line(match: re.Match[str]) -> bool:
    """Whether a match of `DOTENV_ENTRY` is neither a variable, a comment nor empty."""
    return "\0" in match[0] or (match["other"] or "").strip()[:1] not in ("", "#")


def _value(match: re.Match[str], variables: Variables, place: Place) -> str | None:
    """The value of an entry in Compose's format, with its variables replaced. None for a name without `=`.

    Unless the whole stack is read as in Compose, a tab also starts a comment, and fewer escapes are known.
    """
    is_exact = variables.report.as_compose
    if match["single"] is not None:
        return match["single"].replace("\\'", "'")
    if match["double"] is not None:
        template = (_COMPOSE_ESCAPE if is_exact else _ESCAPE).sub(_unescaped, match["double"])
    elif (written := match["unquoted"]) is not None:
        parts = written.lstrip().partition(" #") if is_exact else _COMMENT.split(written, maxsplit=1)
        template = parts[0].strip()
    else:
        return None
    return variables.substitute(template, place, strict=False) or ""


def _unescaped(escape: re.Match[str]) -> str:
    return chr(int(escape[1], 8)) if escape[1][0] == "0" else _ESCAPED.get(escape[1], escape[1])


def parse_literal(text: str, file: str, report: Report, *, is_secret: bool = False) -> Iterator[Entry]:
    """The entries of a file in Docker's format, which Compose calls `raw`."""
    report.encrypted.literal_files.add(file)
    report.encrypted.note_sample_marks(text, file)
    report.count(CHARACTERS, len(text), Place(file))
    report.count(VALUES, text.count("\n") + 1, Place(file))
    for number, line in enumerate(text.split("\n"), start=1):
        name, equals, value = line.lstrip().partition("=")
        if not (name or equals) or name.startswith("#"):
            continue
        place = Place(file, number)
        if not name or name.split() != [name]:
            hint = "" if report.as_compose or is_secret else f"; for Compose's syntax, use {report.compose_switch}"
            report.error(place, f"expected NAME=VALUE, without export and without spaces before the ={hint}")
            continue
        value = value.removesuffix("\r")
        if "\r" in value:
            report.warn(place, "save the file with LF or CRLF line endings: a carriage return does not end a line")
        yield name, value if equals else None, place


def parse_secret(text: str, file: str, report: Report, *, is_raw: bool) -> Iterator[Entry]:
    """The entries of a decrypted file. It is always literal, so that no message names a part of a value as a variable.

    Plans show names. So a bare password, or base64 with its padding, must not pass for one.
    """
    lines = set(text.splitlines())
    for name, value, place in parse_literal(text.replace("\r", "\n"), file, report, is_secret=True):
        if value is None or (may_be_no_variable(name, value) and variable_mark(name) not in lines):
            report.error(place, "expected NAME=VALUE in each line of a secret that is an env_file")
            continue
        if not is_raw and (_QUOTED.fullmatch(value) or _COMMENT.search(value) or value != value.strip()):
            report.warn(
                place, "write a bare value, or add `format: raw`: quotes, comments and spaces are part of the value"
            )
        _warn_about_template(value, place, report)
        yield name, value, place


def may_be_no_variable(name: str, value: str) -> bool:
    """Whether the line `name=value` of a secret may be a stray password, or base64 with its padding."""
    is_padding = set(value) == {"="} if value else not (name.isupper() or _NAME_OF_WORDS.fullmatch(name))
    return is_padding or not _SECRET_NAME.fullmatch(name)


def variable_mark(name: str) -> str:
    """The comment by which skep vouches for a doubtful name that it has written itself."""
    return f"# {name} is a variable"


def _warn_about_template(value: str, place: Place, report: Report) -> None:
    """Warn that Swarm expands a variable. Escaping it here would change a password that a database already has."""
    if _TEMPLATE.search(value):
        why = "a container does not get this value as it is: Swarm reads {{ in a variable as the start of a template"
        report.warn(place, 'write {{"{{"}} for the braces themselves. Otherwise ' + why)


def note_values(entries: Iterable[Entry], file: str, report: Report) -> None:
    """Record a file's variables. If it is an encrypted `.env`, keep their values out of later messages."""
    report.encrypted.variable_files.add(file)
    for name, value, place in entries:
        if value is not None:
            report.encrypted.defined.add((file, name, value))
        if value and file in report.encrypted.files:
            report.encrypted.values.add((name, value))
            _warn_about_template(value, place, report)


def warn_about_overrides(entries: Iterable[Entry], environment: Mapping[str, str], report: Report) -> None:
    """Warn of each variable of an installation's stack that a deploy by hand takes from the shell instead."""
    for name, value, place in entries:
        if value is not None and environment.get(name, value) != value:
            advice = f"To use this value, as an install or a push does, put `env -u {name}` before the command"
            report.warn(place, f"ignored: {name} has another value in your shell. {advice}")


def check_literal_names(text: str, entries: Iterable[Entry], file: str, report: Report) -> None:
    """Refuse an encrypted `.env` in which the literal format takes a line of a value for a name, which plans show."""
    if file in report.encrypted.files:
        quoted = (match[0] for match in DOTENV_ENTRY.finditer(text) if match["single"] or match["double"])
        inner = {line.lstrip().partition("=")[0] for entry in quoted for line in entry.split("\n")[1:]}
        for place in [place for name, _, place in entries if name in inner][:1]:
            why = "as an env_file, this line of a quoted value would be a variable's name, which plans show"
            report.error(place, f"{why}; move that value to a secret of its own")


def differences(ours: Iterable[Entry], compose: Iterable[Entry]) -> Iterator[tuple[str, str, Place]]:
    """The name, the reason and the line of each variable that Compose reads differently."""
    literal = {name: (value, place) for name, value, place in ours}
    for name, (value, place) in {name: (value, place) for name, value, place in compose}.items():
        written, line = literal.get(name, (None, place))
        if written != value:
            yield name, _reason(written or ""), line


def _reason(written: str) -> str:
    """Explain why a literal value differs from Compose's reading."""
    if _QUOTED.match(written.strip()):
        return "the quotes are part of the value"
    if written.strip().startswith(("'", '"')):
        return "the quoted value ends with this line"
    if " #" in written:
        return "the # and the text after it are part of the value"
    return "the $ is literal" if "$" in written else "the line is taken literally"

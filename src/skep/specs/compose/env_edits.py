"""Reads a file of variables for `skep env`, changes single variables in it, and keeps its other lines."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from skep.model.errors import Fault, InvalidError
from skep.model.user_text import decode
from skep.specs.compose import ciphertext, sops
from skep.specs.compose.env_files import (
    BAD_LINE,
    DOTENV_ENTRY,
    is_bad_line,
    may_be_no_variable,
    parse_dotenv,
    parse_secret,
    variable_mark,
)
from skep.specs.compose.report import Report, without_floods

NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
NAME_RULE = "a name has letters, digits and _ . - and starts with a letter or _"

_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "$": "\\$", "\n": "\\n", "\r": "\\r"})
_LONE_RETURN = "a carriage return does not end a line; save the file with LF or CRLF line endings"


class Line(NamedTuple):
    """An entry of a file. Its `text` ends with LF, and has several lines if its quoted value does.

    A comment has no `name`. A word without `=` has one, but is no assignment, and may be a stray password.
    """

    text: str
    name: str
    is_assignment: bool

    @property
    def is_empty(self) -> bool:
        """Whether nothing follows the name but an empty value."""
        return self.text.partition("=")[2].strip() in ("", '""', "''")


class EnvText:
    """A text in Compose's format, such as a `.env`. Raises InvalidError if it is unclear where a variable ends."""

    def __init__(self, text: str, file: str) -> None:
        self._file = file
        self._line_end = "\r\n" if "\r\n" in text else "\n"
        self.lines = list(self._split(text.replace("\r\n", "\n")))

    def names(self) -> list[str]:
        """The sorted names of the variables."""
        return sorted({line.name for line in self.lines if line.is_assignment})

    def changed(self, values: Mapping[str, str | None]) -> str:
        """The text with these values. None removes a variable. Each keeps its place, since later lines may use it."""
        pending = {name: self._assignment(name, value) for name, value in values.items() if value is not None}
        lines = [pending.pop(line.name, "") if line.name in values else line.text for line in self.lines]
        return self.joined([*lines, *pending.values()])

    def joined(self, lines: Iterable[str]) -> str:
        """These lines, with the line ends of this text."""
        return "".join(lines).replace("\n", self._line_end)

    def _split(self, text: str) -> Iterator[Line]:
        faults = []
        number = 1
        for entry in DOTENV_ENTRY.finditer(text):
            if "\r" in entry[0] or is_bad_line(entry):
                faults.append(Fault(_LONE_RETURN if "\r" in entry[0] else BAD_LINE, file=self._file, line=number))
            elif entry[0]:
                is_assignment = entry.lastgroup in ("single", "double", "unquoted")
                yield Line(entry[0].removesuffix("\n") + "\n", entry["name"] or "", is_assignment)
            number += entry[0].count("\n")
        if faults:
            raise InvalidError(without_floods(faults))

    def _assignment(self, name: str, value: str) -> str:
        return f'{name}="{value.translate(_ESCAPES)}"\n' if needs_quotes(value) else f"{name}={value}\n"


class LiteralText(EnvText):
    """A text in Docker's format, which has no quotes. So `changed` raises InvalidError for a value of several lines."""

    def _split(self, text: str) -> Iterator[Line]:
        for number, line in enumerate(text.removesuffix("\n").split("\n") if text else (), start=1):
            if "\r" in line:
                raise InvalidError([Fault(_LONE_RETURN, file=self._file, line=number)])
            name, equals, _ = line.lstrip().partition("=")
            yield Line(f"{line}\n", "", False) if name.startswith("#") else Line(f"{line}\n", name, bool(equals))

    def _assignment(self, name: str, value: str) -> str:
        if "\n" in value or "\r" in value:
            why = f"the value of {name} has several lines, which a literal env_file cannot hold: set it in .env"
            raise InvalidError([Fault(why, file=self._file)])
        mark = f"{variable_mark(name)}\n"
        needs_mark = may_be_no_variable(name, value) and all(line.text != mark for line in self.lines)
        return f"{mark if needs_mark else ''}{name}={value}\n"


def needs_quotes(value: str) -> bool:
    """Whether some reader of a `.env` would change the value, if it were written as it is."""
    for report in (Report(), Report(as_compose=True)):
        try:
            if [read for _, read, _ in parse_dotenv(f"NAME={value}", "", {}, {}, report)] != [value]:
                return True
        except InvalidError:
            return True
    return False


def decode_variables(content: bytes, file: str) -> str:
    """The text of a file of variables. Raises InvalidError for ciphertext, or for an unknown encoding."""
    if tool := "SOPS" if sops.encrypted_type(decode(content, "replace")) else ciphertext.tool_of_file(content):
        raise InvalidError([Fault(f"is encrypted by {tool}; decrypt it first", file=file)])
    try:
        return decode(content)
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise InvalidError([Fault("invalid character; save the file as UTF-8", file=file, line=line)]) from None


def compose_values(content: bytes, file: str, environment: Mapping[str, str]) -> dict[str, str]:
    """A file's variables by Compose's rules. Raises InvalidError, which quotes nothing of the file.

    A variable that neither the file nor `environment` sets is an error. Compose would cut `pa$word` to `pa`.
    """
    text = decode_variables(content, file).replace("\r\n", "\n")
    report = Report(as_compose=True, is_folder=True)
    report.encrypted.files.add(file)
    values: dict[str, str] = {}
    for name, value, place in parse_dotenv(text, file, environment, values, report):
        if not NAME.fullmatch(name):
            report.error(place, NAME_RULE)
        elif value is None and name in environment:
            values[name] = environment[name]
        elif value is None:
            report.error(place, "expected NAME=VALUE: skep takes no value from your shell")
        elif tool := ciphertext.tool_of_value(value):
            report.error(place, f"this value is encrypted by {tool}; decrypt the file first")
    report.check()
    return values


def secret_text(content: bytes, *, is_dotenv: bool) -> EnvText | None:
    """A secret as a stack's `.env`, or else as an `env_file`. None if its content is invalid as such a file."""
    report = Report()
    try:
        text = decode_variables(content, "")
        if is_dotenv:
            return EnvText(text, "")
        list(parse_secret(text, "", report, is_raw=True))
        report.check()
        return LiteralText(text, "")
    except InvalidError:
        return None

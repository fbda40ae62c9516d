"""Changes single variables in the text of a `.env`, and keeps its other lines."""

import re
from collections.abc import Mapping

from skep.model.errors import Fault, InvalidError
from skep.specs.compose.env_files import BAD_LINE, DOTENV_ENTRY, is_bad_line, parse_dotenv
from skep.specs.compose.report import Report

NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")

_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "$": "\\$", "\n": "\\n", "\r": "\\r"})
_LONE_RETURN = "a carriage return does not end a line; save the file with LF or CRLF line endings"


class EnvText:
    """The text of a `.env`. Raises InvalidError if it is unclear where a variable ends."""

    def __init__(self, text: str, file: str) -> None:
        self._line_end = "\r\n" if "\r\n" in text else "\n"
        self._entries = [entry for entry in DOTENV_ENTRY.finditer(text.replace("\r\n", "\n")) if entry[0]]
        faults = []
        line = 1
        for entry in self._entries:
            if "\r" in entry[0] or is_bad_line(entry):
                faults.append(Fault(_LONE_RETURN if "\r" in entry[0] else BAD_LINE, file=file, line=line))
            line += entry[0].count("\n")
        if faults:
            raise InvalidError(faults)

    def names(self) -> list[str]:
        """The sorted names of the variables. A word without `=` sets nothing, and may be a stray password."""
        assigned = (entry for entry in self._entries if entry.lastgroup in ("single", "double", "unquoted"))
        return sorted({entry["name"] for entry in assigned})

    def changed(self, values: Mapping[str, str | None]) -> str:
        """The text with these values. None removes a variable. Each keeps its place, since later lines may use it."""
        pending = {name: f"{name}={_spelled(value)}\n" for name, value in values.items() if value is not None}
        lines = [
            pending.pop(entry["name"], "") if entry["name"] in values else entry[0].removesuffix("\n") + "\n"
            for entry in self._entries
        ]
        return "".join([*lines, *pending.values()]).replace("\n", self._line_end)


def needs_quotes(value: str) -> bool:
    """Whether some reader of a `.env` would change the value, if it were written as it is."""
    for report in (Report(), Report(as_compose=True)):
        try:
            if [read for _, read, _ in parse_dotenv(f"NAME={value}", "", {}, {}, report)] != [value]:
                return True
        except InvalidError:
            return True
    return False


def _spelled(value: str) -> str:
    return f'"{value.translate(_ESCAPES)}"' if needs_quotes(value) else value

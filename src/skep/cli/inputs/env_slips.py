"""Refuses a whole file where one value belongs, and one value where a whole file belongs. No error has a value."""

import os
import re
from collections.abc import Mapping

from skep.cli.terminal.errors import CommandError
from skep.model.folder import ENV_SECRET
from skep.specs.compose.env_edits import NAME, secret_text

_ASSIGNMENT = re.compile(
    rf"^[ \t]*(?:export[ \t]+)?(?:{NAME.pattern}[ \t]*=[ \t]*[^=\s]|[A-Z_][A-Z0-9_]*=\r?$(?!\n-----END))", re.MULTILINE
)
"""A line that sets a variable. The last line of base64 ends with `=` too."""
_QUOTED = re.compile(r"""(["'])(?:(?!\1).)*\1""")
_REFERENCE = re.compile(r"\$\{?(\w+)")


def import_advice(stack: str) -> str:
    """The sentence that names the command for a whole file."""
    return f"To set a file's variables, run `skep env import {stack} FILE`"


def check_arguments(stack: str, values: Mapping[str, str]) -> None:
    """Raise CommandError for the words that a shell makes of `$(cat FILE)`, with or without quotes around it."""
    for name, value in values.items():
        if sign := _sign_of_file(value, set(values) - {name}):
            raise CommandError(
                f"nothing was changed: the value of {name} {sign}. {import_advice(stack)}. "
                "If the value is meant as it is, write it there in single quotes"
            )


def _sign_of_file(value: str, others: set[str]) -> str:
    if value.endswith("\r"):
        return "ends with a carriage return"
    if _ASSIGNMENT.search(value.replace("\r", "\n").partition("\n")[2]) or "\n#" in value:
        return "has further lines of a file"
    if others and has_quotes(value):
        return "would keep its quotes"
    return "refers to another variable" if others.intersection(_REFERENCE.findall(value)) else ""


def has_quotes(value: str) -> bool:
    """Whether a value is in quotes, which a reader of a file would have removed."""
    return bool(_QUOTED.fullmatch(value))


def check_asked_name(stack: str, name: str) -> None:
    """Raise CommandError if the single NAME is that of a file."""
    if "." in name and os.path.lexists(name):
        raise CommandError(f"nothing was changed: {name} is a file. {import_advice(stack)}")


def check_input(stack: str, name: str, value: bytes) -> None:
    """Raise CommandError if the value of a single NAME is a file of variables. `Server=db;User=shop` is none."""
    text = secret_text(value, is_dotenv=True)
    if text is None or not any(_ASSIGNMENT.match(line.text) for line in text.lines):
        return
    if len(text.lines) > 1 or name in text.names() or "env" in name.split("."):
        raise CommandError(
            f"nothing was changed: the input has NAME=VALUE lines, which would become one value. "
            f"{import_advice(stack)}. If the value is meant as it is, write it there in single quotes"
        )


def dropped_variables(secret: str, old: bytes, new: bytes, *, raw: bool) -> list[str]:
    """The variables that a secret's new content lacks. Raises CommandError if that content is only one value.

    With `raw`, one of the variables may remain alone, as on the way back to a previous file.
    """
    stack = secret.removesuffix(ENV_SECRET)
    is_dotenv = stack != secret
    before = _names(old, is_dotenv=is_dotenv)
    after = _names(new, is_dotenv=is_dotenv)
    if not is_dotenv and len(before) <= 1:  # may be a password with an `=`
        return []
    dropped = sorted(before - after)
    is_one_value = len(after) == 1 and not (raw and after <= before)
    if not after or (dropped and is_one_value):
        target = stack if is_dotenv else f"STACK --file {secret}"
        effect = f"would erase {', '.join(dropped)}" if dropped else "is no such file"
        other_way = "" if is_dotenv else f". To store something else, first run `skep secret rm {secret}`"
        raise CommandError(
            f"nothing was changed: {secret} is a whole file of variables, and this value {effect}. "
            f"To change one variable, run `skep env set {target} NAME`{other_way}"
        )
    return dropped


def _names(content: bytes, *, is_dotenv: bool) -> set[str]:
    text = secret_text(content, is_dotenv=is_dotenv)
    return set(text.names() if text else ())

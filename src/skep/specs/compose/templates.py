"""Keeps the braces in a service's variables, host name and mounts as text, where Swarm would refuse them.

Swarm reads these values as Go templates, so it refuses `Hello {{name}}`. A value is escaped only if that refusal is
certain. Every other value may belong to a running service, which any change would restart.
"""

import re
from collections.abc import Iterator

from skep.model.json import Json
from skep.model.placeholders import literal
from skep.specs.compose.report import Place, Report

_FIELDS: dict[str, set[str]] = {
    "": {"Service", "Node", "Task", "Expand"},
    ".Service": {"ID", "Name", "Labels"},
    ".Node": {"ID", "Hostname", "Platform"},
    ".Node.Platform": {"Architecture", "OS"},
    ".Task": {"ID", "Name", "Slot"},
}
"""The fields of each object that Swarm gives a template."""

_BLOCKS = {"if", "range", "with", "block", "define"}
_WORDS = {
    *_BLOCKS,
    *("else", "end", "template", "break", "continue", "nil", "true", "false"),
    *("and", "or", "not", "eq", "ne", "lt", "le", "gt", "ge", "call", "index", "slice", "len"),
    *("html", "js", "urlquery", "print", "printf", "println", "join"),
}
"""Go's keywords and functions, and Swarm's `join`."""

_STRING = r""""(?:\\.|[^"\\\n])*"|`[^`]*`|'(?:\\.|[^'\\\n])+'"""
_COMMENT = r"(?:-\s)?/\*.*?\*/(?:\s-)?\}\}"
_CODE = _STRING + r"""|[^}"'`]|\}(?!\})"""
_ACTION = re.compile(r"\{\{" + f"(?:{_COMMENT}|(?P<code>(?:{_CODE})*)" + r"(?P<end>\}\})?)", re.DOTALL)
_WORD = re.compile(r"(?<![\w.$])[A-Za-z_]\w*")
_FIELD = re.compile(r"(?<![\w.)$])(?:\.[A-Za-z_]\w*)+")
_FOREIGN_CHARACTER = re.compile(r"[{}#%<>&!?@^~*/\\\[\];]|:(?!=)")
_PLACEHOLDER = re.compile(
    r"""\{\{(?:-\s)?\s*+(?:
        \.(?:Service\.(?:ID|Name|Labels(?:\.\w+)?) | Task\.(?:ID|Name|Slot)
            | Node\.(?:ID|Hostname|Platform(?:\.Architecture|\.OS)?))
        | index\s+\.Service\.Labels\s+"[^"\\\n]*" | "\{\{"
    )(?:\s+-|\s*)\}\}""",
    re.VERBOSE,
)
"""The actions that are clearly meant for Swarm."""
_NEAR_PLACEHOLDER = re.compile(r"\{\{[^{}]{0,80}?(?:(?<![\w.])\.(?:Service|Node|Task)\b|(?<![\w.])Task\.Slot\b)")

_ESCAPE = 'write {{"{{"}} for the braces themselves'
_UNKNOWN = (
    "Swarm refuses this template. Use a placeholder such as {{.Task.Slot}}, {{.Service.Name}} or {{.Node.Hostname}}, "
    f"or {_ESCAPE}"
)
_CHANGED = f"{_ESCAPE}. Otherwise a container does not get this value as it is, since Swarm reads it as a template"


def for_swarm(value: str, place: Place, report: Report) -> str:
    """A value as Swarm must get it. Reports a mistyped placeholder, and text that Swarm would change."""
    if "{{" not in value:
        return value
    texts = _PLACEHOLDER.split(value)
    if not is_refused(value):
        is_for_swarm = _NEAR_PLACEHOLDER.search(value) or not any("{{" in text for text in texts)
        if report.has_compose_key and not is_for_swarm:
            report.warn(place, _CHANGED)
        return value
    if any(map(_NEAR_PLACEHOLDER.search, texts)):
        report.error(place, _UNKNOWN)
    placeholders = [*_PLACEHOLDER.findall(value), ""]
    return "".join(_escaped(text) + placeholder for text, placeholder in zip(texts, placeholders, strict=True))


def values_for_swarm(value: Json, place: Place, report: Report) -> Json:
    """`for_swarm` for each text in the body of a mount."""
    if isinstance(value, dict):
        return {key: values_for_swarm(inner, place, report) for key, inner in value.items()}
    return for_swarm(value, place, report) if isinstance(value, str) else value


def stays_text(value: str) -> bool:
    """Whether a container gets this value exactly as it is written."""
    if "{{" not in value:
        return True
    return is_refused(value) and not _PLACEHOLDER.search(value) and not _NEAR_PLACEHOLDER.search(value)


def is_refused(value: str) -> bool:
    """Whether Swarm certainly refuses a value. False also stands for a doubt."""
    depth = 0
    has_variables = ":=" in value
    for code in _actions(value):
        if code is None:
            return True
        words = _WORD.findall(code)
        if not code.strip() or _FOREIGN_CHARACTER.search(code) or not _WORDS.issuperset(words):
            return True
        if re.search(r"\$\w", code) and not has_variables:
            return True
        always_runs = depth == 0 and {"and", "or"}.isdisjoint(words)
        if always_runs and (_lacks_field(code) or re.fullmatch(r"-?\s*range\s+\.\s*-?", code)):
            return True
        depth += len(_BLOCKS.intersection(words[:1])) - (words[:1] == ["end"])
        if depth < 0:
            return True
    return depth > 0


def _actions(value: str) -> Iterator[str | None]:
    """The code between each pair of double braces, with a 0 for each string. None if the braces do not close."""
    for action in _ACTION.finditer(value):
        if action["code"] is not None:
            yield re.sub(_STRING, " 0 ", action["code"]) if action["end"] else None


def _lacks_field(code: str) -> bool:
    """Whether an action names a field that Swarm's objects do not have."""
    for chain in _FIELD.findall(code):
        owner = ""
        for name in chain.split(".")[1:]:
            if owner in _FIELDS and name not in _FIELDS[owner]:
                return True
            owner += f".{name}"
    return False


def _escaped(text: str) -> str:
    """A text between placeholders. Its last brace must not join those of the next one."""
    escaped = literal(text)
    return escaped.removesuffix("{") + '{{"{"}}' if escaped.endswith("{") else escaped

"""Recognises stack files, and holds the options that apply to them. `stack_reader.py` reads them."""

import re
from dataclasses import dataclass
from typing import Literal

DEFAULT_NAMES = tuple(
    f"{stem}.{suffix}" for stem in ("stack", "docker-stack", "compose", "docker-compose") for suffix in ("yaml", "yml")
)
"""The names of a directory's stack file, in order of preference."""

_FIRST_CONTENT = re.compile(r"^(?!---|%)( *)([^\s#])", re.MULTILINE)
_STACK_KEY = r"""(?P<quote>["']?)(?:services|include)(?P=quote)[ \t]*:"""
_FLOW_TOKEN = re.compile(rf"""(?P<key>{_STACK_KEY})|"(?>[^"\\]|\\.)*+"?|'[^']*'|#.*|[\w.-]+|[{{}}]""")


def is_stack_file(text: str) -> bool:
    """Whether YAML or JSON text has the top-level key `services` or `include`. Works on invalid text too."""
    text = text.removeprefix("\ufeff")
    first = _FIRST_CONTENT.search(text)
    if first is None:
        return False
    if first[2] != "{":
        return re.search(rf"^{first[1]}{_STACK_KEY}", text, re.MULTILINE) is not None
    depth = 0
    for token in _FLOW_TOKEN.finditer(text, first.start()):
        if token["key"] and depth == 1:
            return True
        depth += {"{": 1, "}": -1}.get(token[0], 0)
    return False


@dataclass(frozen=True, slots=True)
class StackFlags:
    """The options that apply only to stack files."""

    stack: str | None = None
    prune: bool = False
    resolve_image: Literal["always", "changed", "never"] = "always"
    rollback_on_failure: bool = False
    cluster: str = ""
    profiles: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    compose: bool = False

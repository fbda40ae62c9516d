"""Removes the secrets of a machine's Init script from texts that people read: errors, events, logs.

A shell that fails prints the part of a line that it could not run. Where a password was written without quotes, that
part is the rest of the password, so short words count too if they stand where values stand.
"""

import base64
import re
from collections.abc import Iterable

WORD_CHARS_MIN = 12
"""The shortest word that is hidden by itself. Commands and options are shorter; tokens and passwords are longer."""
LINE_CHARS_MIN = 6
VALUE_CHARS_MIN = 3
"""The shortest value that is hidden. Shorter ones, such as `1` and `no`, are found in any text."""
HIDDEN = "[hidden]"

_TOKEN = re.compile(r"SWMTKN-[\w.-]+")
_SEPARATOR = re.compile(r"(?:&&|\|\||;;|[;|]|\s&)(?=\s|$)")
"""Separates the commands of a line."""
_BREAKS = re.compile(r"""[\s'"`=,;:()<>|&$\\{}]+""")
"""Characters at which a shell may cut a word, or that stand around it."""
_SPLITS = re.compile(r"[`$&;|()<>\\]")
_PLAIN = re.compile(r"[^A-Za-z]*|-.*|\.{0,2}/(usr|etc|var|bin|sbin|lib|opt|root|home|tmp|run|mnt|srv|dev|proc|sys)\b.*")
"""Numbers, addresses, options and system paths. They stay visible, because errors are useless without them."""
_SECRET_NAME = re.compile(r"pass|pwd|secret|token|key|cred|auth|bearer", re.IGNORECASE)
_COMPLAINT = re.compile(r"(?<!\S)\S+(?=: (?:(?:command )?not found|No such file|Permission denied|bad variable name))")
"""The word that a shell could not run or open."""


def redacted(text: str, scripts: Iterable[str] = (), secrets: Iterable[str] = ()) -> str:
    """The text without join tokens, without the secrets, and without lines, values and long words of the scripts."""
    hidden = {secret for secret in secrets if secret}
    for script in scripts:
        hidden |= _parts(script) | _rewritten(script, text)
    for part in sorted(hidden, key=len, reverse=True):  # a line before the words in it
        text = _without(text, part)
    return _TOKEN.sub("SWMTKN-…", text)


def _without(text: str, part: str) -> str:
    """Hide each occurrence of a part in the text. A short part is hidden only as a whole word."""
    if len(part) > VALUE_CHARS_MIN:
        return text.replace(part, HIDDEN)
    return re.sub(rf"(?<!\w){re.escape(part)}(?!\w)", HIDDEN, text)


def _parts(script: str) -> set[str]:
    """Parts of a script that may be secret and show up in an error."""
    if not script.strip():
        return set()
    lines = {line.strip() for line in script.splitlines()}
    commands = [command for line in lines if not line.startswith("#") for command in _SEPARATOR.split(line)]
    long = {word for line in lines for word in _BREAKS.split(line) if len(word) >= WORD_CHARS_MIN}
    values = {value for command in commands for value in _values(command) if len(value) >= VALUE_CHARS_MIN}
    whole = base64.b64encode(script.encode(errors="replace")).decode()
    long_lines = {line for line in lines if len(line) >= LINE_CHARS_MIN}
    long_words = {word for word in long if not _PLAIN.fullmatch(word)}
    return {whole} | long_lines | long_words | values


def _rewritten(script: str, text: str) -> set[str]:
    """Words in a shell's errors that come from a cut word. The shell drops quotes, backslashes and variables from
    them, so the script does not hold them literally."""
    words = _SEPARATOR.sub(" ", script).split()
    cut = [word for word in words if _SPLITS.search(word)]
    named = {word for word in _COMPLAINT.findall(text) if word not in words}
    return {word for word in named if any(_is_subsequence(word, whole) for whole in cut if not _is_path(whole))}


def _is_subsequence(part: str, whole: str) -> bool:
    characters = iter(whole)
    return all(character in characters for character in part)


def _is_path(word: str) -> bool:
    """Whether the word is a path, or a redirection to one."""
    return word.lstrip("012<>").startswith("/")


def _values(command: str) -> set[str]:
    """Possible secrets in a command: words after a name such as PASSWORD or after `=`, and words a shell would cut."""
    found: set[str] = set()
    follows_secret = False
    for word in command.split():
        name, _, value = word.partition("=")
        if follows_secret:
            found |= {word, *_BREAKS.split(word)}
        elif value:
            found |= {value, *_BREAKS.split(value)}
        elif _SPLITS.search(word.strip("`$&;|()<>\\\"'")):
            found |= set(_BREAKS.split(word))
        follows_secret = follows_secret or _SECRET_NAME.search(name) is not None
    return found

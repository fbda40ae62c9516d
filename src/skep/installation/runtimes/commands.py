"""Turns a start command into a CMD that gets SIGTERM, and recognizes the commands that do not suit production."""

import posixpath
import re
import shlex
from collections.abc import Iterator, Sequence
from itertools import groupby, takewhile

from skep.installation.runtimes.code import quoted
from skep.installation.runtimes.runtime import STATIC_SITE, unsupported
from skep.model.errors import RefusedError

Words = tuple[str, ...]

_COMMAND_MAX = 4000
"""In characters. A line of a Dockerfile holds 65,535 bytes, and JSON needs up to 12 for a character."""
_SHELL_SYNTAX = re.compile(r"[|&;<>()$`*?\[\]{}~#\\\n]|^\s*(?:\w+=|(?:exec|cd|source|\.)\s)")
_SETTING = re.compile(r"\w+=.*", re.DOTALL)
_OPERATOR = re.compile(r"[();|&]+")
_REDIRECTION = re.compile(r"&?[<>]+&?")
_WRAPPERS = ("exec", "env", "cross-env", "npx", "dotenv", "--")

_STATIC_SITE_SERVERS = (
    *(("vite",), ("parcel",), ("webpack-dev-server",), ("webpack", "serve"), ("ng", "serve")),
    *(("react-scripts", "start"), ("craco", "start"), ("vue-cli-service", "serve"), ("docusaurus", "start")),
    ("gatsby", "develop"),
    ("astro", "preview"),
)
_DEVELOPMENT_SERVERS = (
    *(("nodemon",), ("ts-node-dev",), ("tsnd",), ("node-dev",), ("tsx", "watch"), ("flask", "run")),
    ("nest", "start"),
    *((program, "dev") for program in ("next", "nuxt", "nuxi", "astro", "remix", "react-router", "fastapi")),
    *((program, "--watch") for program in ("node", "tsx")),
    *((program, "--reload") for program in ("uvicorn", "gunicorn", "hypercorn", "fastapi")),
    *((program, command) for program in ("manage.py", "django-admin") for command in ("runserver", "runserver_plus")),
)
"""Each is a program, and a word among its arguments."""
_BUILD_WORDS = ("build", "optimize")

_OTHER_TOOLS = {"yarn": "Yarn", "bun": "Bun", "bunx": "Bun", "deno": "Deno"}
_ENVIRONMENT_TOOLS = ("poetry", "pipenv", "pdm")


def start_words(command: str) -> Words:
    """A command as a CMD. Raises RefusedError.

    Debian's `sh -c` stays the parent of its last command, and does not pass SIGTERM on. Bash becomes that command.
    """
    if len(command) > _COMMAND_MAX or "\0" in command:
        raise RefusedError(f"the start command {quoted(command)} is too long, or has a null byte")
    if _SHELL_SYNTAX.search(command):
        return ("bash", "-c", command)
    try:
        return tuple(shlex.split(command))
    except ValueError as error:
        raise RefusedError(f"the start command {quoted(command)} has a quote without an end") from error


def simple_commands(line: str) -> list[Words]:
    """The commands of a shell's line. Each begins with the name of its program, without wrappers such as `npx`."""
    groups = groupby(_tokens(line), lambda word: bool(_OPERATOR.fullmatch(word)))
    return list(filter(None, (_unwrapped(list(group)) for is_operator, group in groups if not is_operator)))


def check_commands(commands: Sequence[Words], advice: str) -> None:
    """Raise RefusedError if the start runs a development server, or a tool that the image lacks.

    `advice` says where to name another command.
    """
    for words in commands:
        shown = quoted(" ".join(words))
        if words[0] in _ENVIRONMENT_TOOLS and words[1:2] == ("run",):
            way_on = f"Remove `{words[0]} run`: the image has the dependencies on its PATH"
            raise unsupported(f"its start command {shown} needs {words[0]}, which the image lacks", way_on)
        if tool := _OTHER_TOOLS.get(words[0]):
            raise unsupported(f"its start command {shown} needs {tool}, for which skep writes none")
        if _is_one_of(_STATIC_SITE_SERVERS, words) and set(words).isdisjoint(_BUILD_WORDS):
            way_on = f"{STATIC_SITE}. Otherwise, {advice}"
            raise unsupported(f"its start command {shown} is a development server", way_on)
        if _is_one_of(_DEVELOPMENT_SERVERS, words) or words == ("next",):
            raise unsupported(f"its start command {shown} is a development server", f"For production, {advice}")


def command_notes(lines: Sequence[str]) -> Iterator[str]:
    """Warnings for a server that the proxy would not reach, or that a release would kill. `lines` start it."""
    for words in (words for line in lines for words in simple_commands(line)):
        has_address = any(word.startswith(("--host", "--uds", "--fd", "--bind", "-b")) for word in words)
        if words[0] in ("uvicorn", "hypercorn", "daphne") and not has_address:
            option = "--host" if words[0] == "uvicorn" else "--bind"
            yield f"{words[0]} listens only inside its container, unless its command has `{option} 0.0.0.0`"
    yield from filter(None, map(_signal_note, lines))


def signalled_program(line: str) -> str:
    """The program that gets the SIGTERM of a start command, or "" if a shell keeps it."""
    commands = simple_commands(line)
    return commands[-1][0] if commands and not _signal_note(line) else ""


def _signal_note(line: str) -> str:
    """Why SIGTERM does not reach the last command of a line, or "" if it does."""
    tokens = _tokens(line)
    last = [*takewhile(lambda token: token not in ("&&", "||", ";"), reversed(tokens))][::-1]
    is_wrapped = any(_REDIRECTION.fullmatch(token) for token in last) or last[:2] == ["sh", "-c"]
    if {"|", "&"}.intersection(tokens):
        return f"{quoted(line)} runs several processes, so SIGTERM will not reach the server. Give each a service"
    if is_wrapped and not any(token.split()[:1] == ["exec"] for token in last):
        return f"a shell in {quoted(line)} keeps SIGTERM from the server. Put `exec` before the server's command"
    return ""


def _tokens(line: str) -> list[str]:
    """The words and operators of a shell's line."""
    lexer = shlex.shlex(line[:_COMMAND_MAX], posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    try:
        return list(lexer)
    except ValueError:
        return line[:_COMMAND_MAX].split()


def _unwrapped(words: list[str]) -> Words:
    while words:
        program = posixpath.basename(words[0])
        if _SETTING.fullmatch(words[0]) or program in _WRAPPERS or words[0].startswith("-"):
            words = words[1:]
        elif words[:2] in (["uv", "run"], ["pnpm", "exec"], ["npm", "exec"]):
            words = words[2:]
        elif program.startswith("python") and words[1:] and (words[1] == "-m" or words[1].endswith("manage.py")):
            words = words[1:]
        else:
            return (program, *words[1:])
    return ()


def _is_one_of(servers: Sequence[Words], words: Words) -> bool:
    return any(words[0] == program and set(signs) <= set(words[1:]) for program, *signs in servers)

"""Shapes for values with a syntax of their own, such as commands and host entries."""

import re
from contextlib import suppress

from skep.specs.compose import scalars
from skep.specs.compose.report import VALUES, Place, Report
from skep.specs.compose.shapes import Context, Section, list_of, pairs, scalar, shorthand, text
from skep.specs.compose.yaml_tree import Node

_QUOTED = r"""'([^']*+)'|"((?>[^"\\]++|\\.)*+)"|\\(.)"""
_WORD = re.compile(rf"""#[^\n]*|(?P<word>(?:[^ \t\r\n'"\\]+|{_QUOTED})+)|(?P<unclosed>['"\\])""", re.DOTALL)
_QUOTED_PART = re.compile(_QUOTED, re.DOTALL)
_SUBSTITUTION = r"\$\((?>[^()\\]++|\\.)*+\)"
_COMPOSE_WORD = re.compile(
    rf"""(?P<word>(?>{_SUBSTITUTION}|`[^`]*+`|[^ \t\r\n'"\\`();&|<>$]++|\$|{_QUOTED})++)"""
    r"""|(?P<operator>[;&|<>])|(?P<unclosed>['"\\`()])""",
    re.DOTALL,
)
_COMPOSE_PART = re.compile(f"{_QUOTED}|{_SUBSTITUTION}", re.DOTALL)
_READ_DIFFERENTLY = re.compile(r"[\\#`(;&|<>]")
_BACKSLASH = re.compile(r"\\(.)", re.DOTALL)
_OCTAL = re.compile(r"(?:0o)?[0-7]{1,5}")


def command(node: Node, place: Place, context: Context) -> list[str]:
    """Split a command. Neither Docker nor Compose does it as a shell or Python's shlex would."""
    line = text(node, place, context)
    report = context.report
    report.count(VALUES, sum(map(line.count, "'\"\\#")), place)
    if report.as_compose:
        return _compose_words(line, place, report)
    words = []
    for match in _WORD.finditer(line):
        report.count(VALUES, 1, place)
        if match["unclosed"]:
            raise ValueError("has an unclosed quote or ends with a backslash")
        if match["word"]:
            words.append(_QUOTED_PART.sub(_unquoted, match["word"]))
    with suppress(ValueError):  # a command that Compose refuses was not written for it
        if _READ_DIFFERENTLY.search(line) and report.in_compose(place, _compose_words, line, place) != words:
            report.unlike_compose(
                place, "Compose splits this command differently at \\ # ` $( ; & | < or >; write a list"
            )
    return words


def _compose_words(line: str, place: Place, report: Report) -> list[str]:
    """Split as mattn/go-shellwords does."""
    words = []
    for match in _COMPOSE_WORD.finditer(line):
        report.count(VALUES, 1, place)
        if match["unclosed"]:
            raise ValueError("has an unclosed quote or a stray parenthesis, or ends with a backslash")
        if match["operator"]:
            report.warn(place, "the command ends at the first unquoted ; & | < or >, as in Compose; use sh -c")
            break
        word = _COMPOSE_PART.sub(_compose_unquoted, match["word"])
        is_descriptor = word[:1].isdigit() and line.startswith(">", match.end())  # the 2 of `2>file`
        if not is_descriptor:
            words.append(word)
    return words


def _compose_unquoted(match: re.Match[str]) -> str:
    if match[1] is not None:
        return match[1]
    inner = match[0] if match[2] is None else match[2]
    return _BACKSLASH.sub(lambda escape: {"n": "\n", "t": "\t"}.get(escape[1], escape[1]), inner)


def _unquoted(match: re.Match[str]) -> str:
    single, double, escaped = match.groups(default="")
    return single or escaped or _BACKSLASH.sub(r"\1", double)


def shell_test(node: Node, place: Place, context: Context) -> list[str]:
    """A health check that a shell runs."""
    return ["CMD-SHELL", text(node, place, context)]


def extra_hosts(node: Node, place: Place, context: Context) -> list[str]:
    """Lines for /etc/hosts, from a mapping or from a list of `host:address` or `host=address`."""
    entries: list[str] = []
    if isinstance(node.value, list):
        for item in list_of(shorthand("line"))(node, place, context):
            if ":" in (entry := item["line"].replace("=", ":", 1)):
                entries.append(entry)
            else:
                context.report.warn(item.place, "ignored: expected HOST:ADDRESS")
    else:
        hosts = pairs(list_of(text, or_single=True))(node, place, context)
        entries = sorted(f"{host}:{address}" for host, addresses in hosts.items() for address in addresses)
    parts = (entry.partition(":") for entry in entries)
    return [f"{address.removeprefix('[').removesuffix(']')} {host}" for host, _, address in parts]


def ulimit(node: Node, place: Place, context: Context) -> Section:
    """One number for both the soft and the hard limit."""
    limit = scalar(scalars.integer)(node, place, context)
    return Section(place, soft=limit, hard=limit)


def file_mode(node: Node, place: Place, context: Context) -> int:
    """Permission bits. Quoted digits are octal, as in Compose. Docker's rules apply to all other forms."""
    written = text(node, place, context)
    if _OCTAL.fullmatch(written) and not node.plain and not node.template:
        return int(written, 8)
    mode = scalars.integer(scalars.go_spelling(written) if node.plain else written, 0, 2**32 - 1)
    if _OCTAL.fullmatch(written) and int(written, 8) != mode:
        context.report.warn(place, "is read as a decimal number, as in Docker; for octal, write it like 0440")
    return mode


def device(node: Node, place: Place, context: Context) -> Section:
    """Read a device in the form `SOURCE[:TARGET][:PERMISSIONS]`."""
    source, *rest = text(node, place, context).split(":", 2)
    section = Section(place, source=source)
    for part in rest:
        section["target" if part.startswith("/") else "permissions"] = part
    return section

"""Finds the strings of Python files that may be shell code.

A string is suspect if it is a block in triple quotes, has one of the `_SIGNS`, or is the argument of `sh -c`. A plain
command such as `uname -m` is not.
"""

import ast
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.shell.findings import Script

_SIGNS = re.compile(
    r"""
    \$[\w({@?!*\#]                 # an expansion
    | \S\ (&&|\|\|)\s | \ \|\ [a-z]  # a list or a pipe
    | [\ \d][<>]+\ ?[/&]\w | \ >+\w  # a redirection
    | ;\ (fi|done|esac)\b
    | ^\#!/ | ^set\ -
    """,
    re.VERBOSE | re.MULTILINE,
)
_TRIPLE_QUOTES = re.compile(rb"[a-z]*(\"{3}|'{3})")


@dataclass(frozen=True)
class Suspect:
    """A string that may be shell code.

    owner: its file, and the constant or function that has it, as in `model/docker/exec.py:_HANG_UP`.
    pieces: its text, without the fields of an f-string.
    """

    owner: str
    pieces: tuple[str, ...]

    def is_in(self, scripts: Sequence[Script]) -> bool:
        """Whether ShellCheck sees it in one of the scripts. After a quote, it would be mere data."""
        pattern = re.compile("(?<!')" + ".*?".join(map(re.escape, self.pieces)), re.DOTALL)
        texts = (f"\n{script.text}\n" for script in scripts)  # a block may have been stripped
        return any(pattern.search(text) for text in texts if all(piece in text for piece in self.pieces))


def suspects(folder: Path) -> Iterator[Suspect]:
    """The suspect strings of all Python files below the folder."""
    for file in sorted(folder.rglob("*.py")):
        source = file.read_bytes()
        lines = source.splitlines()
        tree = ast.parse(source)
        arguments = set(_shell_arguments(tree)) if b'"-c"' in source else set()
        for name, node in _strings(tree, ""):
            pieces = _pieces(node)
            is_argument = bool(arguments) and not arguments.isdisjoint((name, ast.unparse(node)))
            is_block = node.end_lineno > node.lineno and _TRIPLE_QUOTES.match(lines[node.lineno - 1], node.col_offset)
            if is_argument or is_block or _SIGNS.search("field".join(pieces)):
                yield Suspect(f"{file.relative_to(folder)}:{name}", pieces)


def _shell_arguments(tree: ast.AST) -> Iterator[str]:
    """The source of each expression that follows `"sh", "-c"`."""
    for node in ast.walk(tree):
        words = node.args if isinstance(node, ast.Call) else getattr(node, "elts", [])
        for triple in zip(words, words[1:], words[2:], strict=False):
            match triple:
                case ast.Constant(str(program)), ast.Constant("-c"), script if program.endswith("sh"):
                    yield ast.unparse(script)


def _strings(node: ast.AST, name: str) -> Iterator[tuple[str, ast.expr]]:
    """Each string with the name of its constant or function, except docstrings and regular expressions."""
    match node:
        case (
            ast.Name()
            | ast.ImportFrom()
            | ast.Expr(ast.Constant())
            | ast.Call(ast.Attribute(ast.Name("re"), "compile"))
        ):
            return
        case ast.JoinedStr() | ast.Constant(str() | bytes()):
            yield name, node
            return
        case (
            ast.FunctionDef(own)
            | ast.AsyncFunctionDef(own)
            | ast.Assign([ast.Name(own)])
            | ast.AnnAssign(ast.Name(own))
        ):
            name = name or own
    for child in ast.iter_child_nodes(node):
        yield from _strings(child, name)


def _pieces(node: ast.expr) -> tuple[str, ...]:
    if isinstance(node, ast.Constant):
        return (node.value.decode(errors="replace") if isinstance(node.value, bytes) else node.value,)
    pieces = [""]
    for part in node.values:
        if isinstance(part, ast.Constant):
            pieces[-1] += part.value
        else:
            pieces.append("")
    return tuple(pieces)

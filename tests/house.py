"""The rules of the house (architecture.md) as functions: each takes what it looks at and gives the faults it found."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

FUNCTION_LINES_MAX = 60

DRAWERS = frozenset({"utils", "util", "helpers", "misc", "common"})


def python_files(folder: Path) -> list[Path]:
    """All Python files below, in a fixed order."""
    return sorted(folder.rglob("*.py"))


def function_faults(files: list[Path]) -> list[str]:
    """Functions that do more than one thing."""
    faults = []
    for file in files:
        for node in ast.walk(ast.parse(file.read_text())):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                lines = (node.end_lineno or node.lineno) - node.lineno + 1
                if lines > FUNCTION_LINES_MAX:
                    faults.append(f"{file}:{node.lineno}: {node.name} has {lines} lines")
    return faults


def drawer_faults(files: list[Path]) -> list[str]:
    """Modules and folders named after nothing."""
    return [f"{file}: say what it holds" for file in files if DRAWERS & {file.stem, *file.parts}]


def docstring_faults(files: list[Path]) -> list[str]:
    """Public modules, classes and functions without a docstring, and docstrings that begin with a field."""
    faults = []
    for file in files:
        tree = ast.parse(file.read_text())
        if ast.get_docstring(tree) is None:
            faults.append(f"{file}: the module has no docstring")
        for node in tree.body:
            if not isinstance(node, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
                continue
            if not node.name.startswith("_") and ast.get_docstring(node) is None:
                faults.append(f"{file}:{node.lineno}: {node.name} has no docstring")
            if (ast.get_docstring(node) or "").startswith("`") and isinstance(node, ast.ClassDef):
                faults.append(f"{file}:{node.lineno}: say first what {node.name} is")
    return faults


def _assignments(files: list[Path]) -> Iterator[tuple[Path, ast.Assign]]:
    for file in files:
        yield from ((file, node) for node in ast.walk(ast.parse(file.read_text())) if isinstance(node, ast.Assign))


def packing_faults(files: list[Path]) -> list[str]:
    """Assignments that state several facts: `a, b = x, y` and `a = b = x`. A swap is one fact."""
    faults = []
    for file, node in _assignments(files):
        is_chain = len(node.targets) > 1
        if is_chain or _is_packed(node.targets[0], node.value):
            faults.append(f"{file}:{node.lineno}: give each assignment a statement of its own")
    return faults


def _is_packed(target: ast.expr, value: ast.expr) -> bool:
    if not (isinstance(target, ast.Tuple) and isinstance(value, ast.Tuple)):
        return False
    written = {ast.unparse(part) for part in target.elts}
    read = {ast.unparse(part) for part in value.elts}
    return not written & read


def wiring_faults(files: list[Path]) -> list[str]:
    """Assignments to an attribute of another object. No import contract sees the calls that these make possible."""
    faults = []
    for file, node in _assignments(files):
        for target in node.targets:
            if isinstance(target, ast.Attribute) and ast.unparse(target.value) != "self":
                faults.append(f"{file}:{node.lineno}: set {ast.unparse(target)} in wiring.py")
    return faults


_FORBIDDEN = {
    "unfinished": re.compile(r"\b(TO" + r"DO|FIX" + r"ME|XX" + r"X)\b"),
    "a registry's host name": re.compile(r"\b(pypi\.o" + r"rg|pythonhosted\.o" + r"rg|registry\.npmjs\.o" + r"rg)\b"),
    "a path of one machine": re.compile(
        r"(?<![\w.])/(wo" + r"rk|opt/(py" + r"pi|whe" + r"els)|root/\.py" + r"env|tmp/dev)\b"
    ),
}


def text_faults(files: list[Path]) -> list[str]:
    """Words that have no place in what is published."""
    faults = []
    for file in files:
        for number, line in enumerate(file.read_text(errors="replace").splitlines(), start=1):
            faults += [f"{file}:{number}: {what}" for what, pattern in _FORBIDDEN.items() if pattern.search(line)]
    return faults


def lock_faults(locks: list[Path]) -> list[str]:
    """Lock files name versions and hashes, and neither hosts nor folders."""
    lines = [(lock, number, line) for lock in locks for number, line in enumerate(lock.read_text().splitlines(), 1)]
    return [f"{lock}:{number}: {line}" for lock, number, line in lines if "://" in line or line.startswith(("-", "/"))]


_LINK = re.compile(r"!?\[[^\]]*\]\(<?([^)>\s]+)>?[^)]*\)")
_FENCE = re.compile(r"^(```|~~~).*?^\1", re.MULTILINE | re.DOTALL)


def link_faults(pages: list[Path]) -> list[str]:
    """Relative links that lead nowhere."""
    faults = []
    for page in pages:
        targets = _LINK.findall(_FENCE.sub("", page.read_text()))
        paths = [
            target.partition("#")[0] for target in targets if "://" not in target and not target.startswith("mailto:")
        ]
        faults += [f"{page}: {path} is not there" for path in paths if path and not (page.parent / path).exists()]
    return faults

"""The rules of the house (architecture.md) as functions: each takes what it looks at and gives the faults it found."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

FUNCTION_LINES_MAX = 60

_BASE = frozenset({"model", "ports", "specs", "files", "logs", "user_text"})
_ADAPTERS = frozenset(
    {"store", "docker", "plugins", "api", "settings", "folders", "http_client", "clock", "ssh", "ssh_keys"}
)
_CORE = _BASE | _ADAPTERS | {"planner", "controller"}
_LIGHT = frozenset({"discovery", "durations", "blocking_http", "user_text"})
MAY_IMPORT = {
    "": frozenset(),
    "model": frozenset(),
    "discovery": frozenset({"user_text"}),
    "durations": frozenset(),
    "blocking_http": frozenset(),
    "user_text": frozenset(),
    "clock": frozenset(),
    "logs": frozenset(),
    "quick_imports": frozenset(),
    "files": frozenset({"model"}),
    "http_client": frozenset({"model", "specs"}),
    "ports": frozenset({"model"}),
    "specs": frozenset({"model", "durations", "user_text"}),
    "planner": frozenset({"model"}),
    "folders": frozenset({"model", "discovery"}),
    "settings": frozenset({"model", "specs", "discovery", "folders", "user_text"}),
    "certificates": _BASE,
    "store": _BASE,
    "service_updates": frozenset({"model", "ports"}),
    "node_drain": frozenset({"model", "ports", "logs", "service_updates"}),
    "ssh_errors": _BASE,
    "ssh_keys": _BASE,
    "ssh": _BASE | {"ssh_errors", "ssh_keys"},
    "plugins": _BASE | {"node_drain", "ssh"},
    "api": _BASE,
    "docker": _BASE | {"http_client", "ssh"},
    "controller": _BASE | {"planner", "node_drain", "service_updates", "store.documents"},
    "infrakit": _CORE | {"discovery", "durations", "quick_imports"},
    "assembly": _CORE | {"infrakit"},
    "stores": _CORE | {"assembly"},
    "shared_server": _CORE | {"assembly", "stores"},
    "store_commands": _CORE | {"assembly", "stores"},
    "daemon": _CORE | {"certificates", "assembly", "stores", "shared_server", "store_commands"},
    "state_manager": _CORE | {"daemon", "quick_imports"},
    "cli": _LIGHT | {"quick_imports"},
    "infrakit.cli": _LIGHT,
}
"""The layers and single modules that each layer may import, besides itself and the version in skep/__init__.py."""

IMPURE = frozenset({"asyncio", "time", "random", "logging", "os", "pathlib", "socket", "subprocess", "threading"})
PURE = frozenset({"model", "durations", "planner", "infrakit.codec", "infrakit.rpc_messages", "specs.go_json"})
"""Layers and modules without I/O. Time and randomness are their inputs."""

CLIENTS = _LIGHT | {"cli", "infrakit.cli"}
"""Layers that must start fast. At import time they use only the standard library and Click."""
MAY_IMPORT_LATE = {
    "skep.cli.server": frozenset({"daemon", "stores", "settings", "specs"}),
    "skep.cli.stack_deploy": frozenset({"model.spec", "specs.stack", "docker.registry_auth"}),
    "skep.cli.ssh_client": frozenset({"specs.endpoints"}),
    "skep.cli.certs": frozenset({"certificates"}),
    "skep.cli.plugins": frozenset({"infrakit.cli"}),
    "skep.cli.leftovers": frozenset({"infrakit.cli"}),
    "skep.cli.output": frozenset({"model.errors"}),
    "skep.cli.backup": frozenset({"store", "store_commands"}),
    "skep.cli.store": frozenset({"store_commands"}),
    "skep.cli.stack_files": frozenset({"specs", "model.errors"}),
}
"""Modules of the command line that may import these layers inside their functions."""

DRAWERS = frozenset({"utils", "util", "helpers", "misc", "common"})


def module_name(src: Path, file: Path) -> str:
    """`skep.planner.quorum` for src/skep/planner/quorum.py, `skep.planner` for its __init__.py."""
    parts = file.relative_to(src).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


def layer_of(module: str) -> str:
    """`planner` for skep.planner.quorum; empty for skep itself."""
    parts = module.split(".")
    nested = ".".join(parts[1:3])
    return nested if nested in MAY_IMPORT else [*parts, ""][1]


def _is_among(module: str, names: frozenset[str]) -> bool:
    return layer_of(module) in names or module.removeprefix("skep.") in names


def python_files(folder: Path) -> list[Path]:
    """All Python files below, in a fixed order."""
    return sorted(folder.rglob("*.py"))


def _imports(tree: ast.Module) -> Iterator[tuple[str, int, bool]]:
    """Name, line and whether it happens when the module is imported, for every import however nested."""
    lazy = {
        id(inner)
        for node in ast.walk(tree)
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)
        or (isinstance(node, ast.If) and getattr(node.test, "id", "") == "TYPE_CHECKING" and not node.orelse)
        for inner in ast.walk(node)
    }
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from ((alias.name, node.lineno, id(node) not in lazy) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = "." * node.level + (node.module or "")
            names = [f"{base}.{alias.name}" for alias in node.names] if base == "skep" else [base]
            yield from ((name, node.lineno, id(node) not in lazy) for name in names)


def _import_fault(module: str, name: str, eager: bool, stdlib: frozenset[str]) -> str:
    """What is wrong with this import in this module; empty when nothing is."""
    layer, top = layer_of(module), name.split(".", maxsplit=1)[0]
    if name.startswith("."):
        return "is relative"
    if _is_among(module, PURE) and top in IMPURE:
        return f"is not for {module}, which has no I/O"
    if layer in CLIENTS and eager and top not in stdlib | {"skep", "click"}:
        return "slows every command down: import it where it is used"
    if top != "skep" or name in {"skep", "skep.__version__"} or layer_of(name) == layer:
        return ""
    if not eager and _is_among(name, MAY_IMPORT_LATE.get(module, frozenset())):
        return ""
    return "" if _is_among(name, MAY_IMPORT.get(layer, frozenset())) else f"is not for {layer or 'skep itself'}"


def import_faults(src: Path, stdlib: frozenset[str]) -> list[str]:
    """Every import that breaks the order of the layers."""
    faults = []
    for file in python_files(src / "skep"):
        module = module_name(src, file)
        if layer_of(module) not in MAY_IMPORT:
            faults.append(f"{module}: no such layer in architecture.md")
        for name, line, eager in _imports(ast.parse(file.read_text())):
            fault = _import_fault(module, name, eager, stdlib)
            if fault:
                faults.append(f"{module}:{line}: import of {name} {fault}")
    return faults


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
    """Public modules, classes and functions that don't say what they give."""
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

"""The client and `skep install` use nothing that macOS lacks. No real Mac runs these tests."""

import ast
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import skep

SOURCE = Path(skep.__file__).parent

LINUX_NAMES = (
    r"time\.CLOCK_(BOOTTIME|TAI)|select\.(epoll|EPOLL\w+|POLLRDHUP)|fcntl\.F_\w+(PIPE_SZ|SEALS)|resource\.prlimit"
    r"|os\.(pidfd_\w+|pipe2|fdatasync|memfd_create|eventfd|splice|copy_file_range|getrandom|waitid|unshare|setns"
    r"|sched_\w+affinity|posix_f\w+|[gs]etres[ug]id|\w+xattr|O_(PATH|TMPFILE|DIRECT|NOATIME))"
    r"|socket\.(SO_PEERCRED|SO_BINDTODEVICE|AF_NETLINK|SOCK_(NONBLOCK|CLOEXEC)|TCP_(KEEPIDLE|USER_TIMEOUT|CORK))"
    r"|signal\.(pidfd_\w+|sigtimedwait|sigwaitinfo|SIGRT\w+|SIGPWR)"
)
LINUX_PROGRAMS = ("flock", "setsid", "setpriv", "timeout", "sha256sum", "ip", "systemctl", "xdg-open")

HARMLESS = {
    "system/local_users.py: /proc/self/loginuid": "falls back to the process's user",
    "system/local_users.py: socket.AF_NETLINK": "only where it exists",
    "system/local_users.py: socket.SOCK_NONBLOCK": "only with AF_NETLINK",
    "cli/inputs/stack_reader.py: /proc/": "only compares a path with it",
    "planner/volume_backups/restic_batches.py: /dev/shm/batch": "in a script that runs in a container",
    "infrakit/cli/client.py: socket.SO_PEERCRED": "only for plugins, which run beside a server",
}

LOAD = f"""
import fcntl, importlib, os, pkgutil, re, resource, select, signal, socket, sys, time
for module in (fcntl, os, resource, select, signal, socket, time):
    for name in dir(module):
        if re.fullmatch({LINUX_NAMES!r}, module.__name__ + "." + name):
            delattr(module, name)
import skep.cli, skep.installation
for package in (skep.cli, skep.installation):
    for found in pkgutil.walk_packages(package.__path__, package.__name__ + "."):
        importlib.import_module(found.name)
print(*(module.__file__ for name, module in sys.modules.items() if name.startswith("skep.")), sep="\\n")
"""


def linux_uses(node: ast.AST) -> Iterator[str]:
    """Names, paths and programs, except under `if sys.platform == "linux"`. macOS cannot poll a terminal."""
    children = list(ast.iter_child_nodes(node))
    match node:
        case ast.If(test) if ast.unparse(test).startswith("sys.platform == 'linux'"):
            children = list(node.orelse)
        case ast.Attribute(ast.Name(module), name) if re.fullmatch(rf"{LINUX_NAMES}|select\.poll", f"{module}.{name}"):
            yield f"{module}.{name}"
        case ast.Constant(str(text)) if re.match(r"/(proc|sys|dev/shm)/", text):
            yield text
        case ast.Call(function, [ast.List([ast.Constant(word), *_]) | ast.Constant(word), *_]):
            if word in LINUX_PROGRAMS and "subprocess" in ast.unparse(function):
                yield str(word)
    for child in children:
        yield from linux_uses(child)


def test_the_search_finds_names_paths_and_programs() -> None:
    text = "os.pipe2(0); open(f'/proc/{pid}'); subprocess.run(['flock', x])\nif sys.platform == 'linux': os.O_PATH"
    assert list(linux_uses(ast.parse(text))) == ["os.pipe2", "/proc/", "flock"]


@pytest.mark.slow
def test_the_laptops_modules_need_nothing_of_linux() -> None:
    paths = map(Path, subprocess.check_output([sys.executable, "-c", LOAD], text=True).splitlines())
    found = {f"{path.relative_to(SOURCE)}: {use}" for path in paths for use in linux_uses(ast.parse(path.read_text()))}
    assert found == set(HARMLESS)

"""Runs the command line as its users do, and compares what it prints with what was agreed."""

import io
import os
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass
from pathlib import Path

from skep import __version__
from skep.cli.main import main
from skep.system.logs import log

GOLDEN = Path(__file__).parent / "golden"
PROGRAM = (sys.executable, "-c", "from skep.cli.main import main; main()")


@dataclass(frozen=True)
class Result:
    code: int
    out: str
    err: str


@dataclass(frozen=True)
class Shell:
    """Commands against the server on `socket`."""

    socket: Path

    def skep(self, *arguments: str) -> Result:
        return run_skep(*arguments, "--socket", str(self.socket))

    def process(self, *arguments: str, given: bytes = b"", environ: Mapping[str, str] | None = None) -> Result:
        """In a process of its own, which finds its server by the environment alone."""
        run = subprocess.run(
            [*PROGRAM, *arguments],
            input=given,
            capture_output=True,
            env=self.environ(environ),
            timeout=30,
            check=False,
        )
        return Result(run.returncode, run.stdout.decode(), run.stderr.decode())

    def environ(self, more: Mapping[str, str] | None = None) -> dict[str, str]:
        return {**os.environ, "SKEP_SOCKET": str(self.socket), "TZ": "UTC", **(more or {})}


@contextmanager
def _without_the_servers_log() -> Iterator[None]:
    """A server on another thread shares this process's stderr with the command."""
    write, own = log.write, threading.current_thread()
    log.write = lambda line: write(line) if threading.current_thread() is own else None
    try:
        yield
    finally:
        log.write = write


class Output(io.StringIO):
    """A stream of a command. It ignores older threads, since one of them may be in the middle of a log line."""

    def __init__(self) -> None:
        super().__init__()
        self._others = set(threading.enumerate()) - {threading.current_thread()}

    def write(self, text: str) -> int:
        return len(text) if threading.current_thread() in self._others else super().write(text)


def run_skep(*arguments: str) -> Result:
    """In this process: quick, without a terminal or standard input."""
    with _without_the_servers_log(), redirect_stdout(Output()) as out, redirect_stderr(Output()) as err:
        code = exit_code(list(arguments))
    return Result(code, out.getvalue(), err.getvalue())


def exit_code(arguments: list[str]) -> int:
    try:
        main(arguments)
    except SystemExit as end:
        return int(end.code or 0)
    raise AssertionError("main returned")


def check_golden(name: str, text: str) -> None:
    """What was agreed on is in golden/NAME.txt; with UPDATE_GOLDEN=1 it is what is printed now."""
    file = GOLDEN / f"{name}.txt"
    text = text.replace(__version__, "CURRENT")
    if os.environ.get("UPDATE_GOLDEN"):
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)
    assert text == file.read_text()

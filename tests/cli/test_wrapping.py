"""Messages break between words on a terminal, and commands stay whole."""

import io

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import say, tell
from skep.cli.terminal.wrapping import broken

LONG = "The stack shop has no backup of its volume uploads"


class FakeTerminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.mark.parametrize(
    ("line", "parts"),
    [
        ("  service  web  created", ["  service  web  created"]),
        ("", [""]),
        (LONG, ["The stack shop has no backup of its", "  volume uploads"]),
        ("  Fix the cause, and run `skep deploy shop`.", ["  Fix the cause, and run", "    `skep deploy shop`."]),
        ("To start it again, run: skep stack start shop", ["To start it again, run:", "  skep stack start shop"]),
        ("To see it again, use skep stack ps shop; or wait", ["To see it again, use skep stack ps shop;", "  or wait"]),
        ("To see them again, use skep stack ps shop", ["To see them again, use", "  skep stack ps shop"]),
        (
            "Restored from the backup of 2027-01-15 08:45:26Z.",
            ["Restored from the backup of", "  2027-01-15 08:45:26Z."],
        ),
        ("  sudo iptables -I INPUT -p tcp --dport 2377 -j ACCEPT", None),
        ("      - --entrypoints.websecure.http.encodequerysemicolons=true", None),
        ("shop  \x1b[32mReady\x1b[0m  1/1  shop.example.org  117", None),
        ("数据" * 9 + " 数据数据", ["数据" * 9, "  数据数据"]),
    ],
)
def test_a_line_breaks_between_words_and_never_in_a_command(line: str, parts: list[str] | None) -> None:
    assert [*broken(line, 40)] == (parts or [line])


@given(st.lists(st.sampled_from(["a", "word", " ", "`", "run:", "use", "skep", ";", "x" * 50])).map(" ".join))
def test_breaking_loses_no_word(line: str) -> None:
    assert " ".join(broken(line, 40)).split() == line.split()


@pytest.mark.parametrize(("stream", "lines"), [(FakeTerminal, 2), (io.StringIO, 1)])
@pytest.mark.parametrize("printer", [say, tell, lambda text: CommandError(text).show()])
def test_only_a_terminal_gets_broken_lines(monkeypatch: pytest.MonkeyPatch, stream, lines, printer) -> None:
    output = stream()
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setattr("sys.stdout", output)
    monkeypatch.setattr("sys.stderr", output)
    printer(LONG)
    assert len(output.getvalue().splitlines()) == lines

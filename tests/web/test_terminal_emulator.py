"""The page's terminal emulator, compared with pyte on real programs and generated output.

pyte lacks some of xterm's behaviour. XTERM lists those cases, with the screens that xterm's documentation describes.
"""

import json
import os
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pyte
import pytest
from playwright.sync_api import Browser, Page
from pyte.graphics import BG_AIXTERM, BG_ANSI, FG_AIXTERM, FG_ANSI, FG_BG_256

from tests.cli.terminal import DOWN, ESC, LEFT, PAGE_DOWN, UP, Terminal
from tests.web.browser import checked_page
from tests.web.site import Site

pytestmark = pytest.mark.slow

EMULATE = """async ([rows, columns, outputs]) => {
    const {Emulator} = await import("/web/console/terminal/emulator.js");
    return JSON.stringify(outputs.map((bytes) => {
        let replies = "";
        const emulator = new Emulator(rows, columns, (text) => { replies += text; });
        for (const byte of atob(bytes)) emulator.write(Uint8Array.of(byte.charCodeAt(0)));
        const {x, y, rows: screen, scrolledOut} = emulator.buffer;
        return {cursor: [x, y], replies, rows: screen.map((row) => row.cells), scrolled: scrolledOut.length};
    }));
}"""

ATTRIBUTES = {"bold": "bold", "italic": "italics", "underline": "underscore", "inverse": "reverse"}

XTERM = [
    ("the main screen returns", "ab\x1b[?1049h\x1b[2;2Hvi\x1b[?1049lc", "abc"),
    ("the alternate screen starts empty", "ab\x1b[?1049hc", "  c"),
    ("line drawing", "\x1b(0lqk\x1b(Bq\x1b)0\x0ex\x0fx", "┌─┐q│x"),
    ("a wide character wraps whole", "12345日", "12345\n日"),
    ("half a wide character is erased", "日本語\x1b[2Gxy", " xy 語"),
    ("a deletion splits a wide character", "日本\x1b[2G\x1b[P", " 本"),
    ("an insertion pushes a wide character out", "日本語\r\x1b[@", " 日本"),
    ("marks take no column", "e\u0301😀\u200dx\x1b[5Gy", "e\u0301😀\u200dxy"),
    ("a line feed cancels the wrap", "123456\nx", "123456\n     x"),
    ("a colour does not cancel the wrap", "123456\x1b[1mx", "123456\nx"),
    ("no wrap", "\x1b[?7l12345678", "123458"),
    ("scroll up and down", "a\r\nb\r\nc\x1b[2S\x1b[T", "\nc"),
    ("rows move in a region", "a\r\nb\r\nc\r\nd\x1b[1;3r\x1b[2M\x1b[L", "\nc\n\nd"),
    ("the cursor moves below a region", "\x1b[1;2r\x1b[3Ha\nb\nc", "\n\na\n bc"),
    ("rows count from a region", "\x1b[2;3r\x1b[?6ha\x1b[9;2Hb", "\na\n b"),
    ("repeat", "a\x1b[3b", "aaaa"),
    ("tab stops", "\x1b[3G\x1bH\r\ta\tb\x1b[Zc", "  c  b"),
    ("strings are skipped", "a\x1b]52;c;eA==\x07b\x1bP+q\x1b\\c\x1b[>4;2md\x1b[1\x18e", "abcde"),
    ("huge parameters", f"\x1b[{'9' * 30}Ca\x1b[{'1;' * 500}Hb", "     a\nb"),
    ("reset", "\x1b(0\x1b[2;3r\x1b[?1049ha\x1bcq", "q"),
]


@pytest.fixture(scope="module")
def blank_page(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Page]:
    with Site(tmp_path_factory.mktemp("site")).running() as site, checked_page(browser) as page:
        site.open(page)
        yield page


def emulate(page: Page, rows: int, columns: int, outputs: list[bytes]) -> list[Any]:
    """The final state for each output, which is written byte by byte."""
    return json.loads(page.evaluate(EMULATE, [rows, columns, [b64encode(output).decode() for output in outputs]]))


def text_of(state: Any) -> str:
    return "\n".join("".join(cell["text"] for cell in row).rstrip() for row in state["rows"])


def colour_names(colour: int | list[int] | None) -> set[str]:
    """pyte names a colour of the palette by the sequence that selected it."""
    if not isinstance(colour, int):
        return {bytes(colour).hex() if colour else "default"}
    names = (FG_ANSI, 30), (BG_ANSI, 40), (FG_AIXTERM, 82), (BG_AIXTERM, 92)
    basic = names[:2] if colour < 8 else names[2:] if colour < 16 else ()
    return {FG_BG_256[colour], *(table[first + colour] for table, first in basic)}


def assert_same(page: Page, rows: int, columns: int, outputs: list[bytes]) -> None:
    for output, state in zip(outputs, emulate(page, rows, columns, outputs), strict=True):
        screen = DenseScreen(columns, rows)
        pyte.ByteStream(screen).feed(output)
        cells = [[screen.buffer[y][x] for x in range(columns)] for y in range(rows)]
        assert text_of(state) == "\n".join("".join(cell.data for cell in row).rstrip() for row in cells), output
        assert state["cursor"] == [min(screen.cursor.x, columns - 1), screen.cursor.y], output
        for ours, theirs in (
            pair for both in zip(state["rows"], cells, strict=True) for pair in zip(*both, strict=False)
        ):
            if style := ours["text"].strip() and ours["style"]:
                assert theirs.fg in colour_names(style["foreground"]), output
                assert theirs.bg in colour_names(style["background"]), output
                assert all(style[name] == getattr(theirs, other) for name, other in ATTRIBUTES.items()), output


class DenseScreen(pyte.Screen):
    """pyte does not move rows that were never written, and keeps a cell that an insertion pushed out."""

    def delete_lines(self, count: int | None = None) -> None:
        for y in range(self.lines):
            self.buffer[y].pop(self.columns, None)
        super().delete_lines(count)

    def insert_characters(self, count: int | None = None) -> None:
        super().insert_characters(count)
        self.buffer[self.cursor.y].pop(self.columns, None)


def generated(random: Random, rows: int, columns: int) -> bytes:
    """Output on which xterm and pyte agree: the cursor stays in the scroll region, and a text ends with a move."""
    top = random.randint(1, rows - 1)
    bottom = random.randint(top + 1, rows)

    def count() -> str:
        return random.choice(["", "0", "1", "2", "3", "40"])

    def position() -> str:
        return f"\x1b[{random.randint(top, bottom)};{random.randint(0, columns + 2)}H"

    def text() -> str:
        return "".join(random.choices("abcdefé─Ж ", k=random.randint(1, 2 * columns)))

    def style() -> str:
        red, green, blue = random.choices(range(256), k=3)
        basic = random.choice([30, 40, 90]) + red % 8
        codes = ["0", "1", "3", "4", "7", "22", "23", "24", "27", "39", "49", basic, f"38;5;{red}", f"48;5;{blue}"]
        return f"\x1b[{';'.join(map(str, random.choices([*codes, f'38;2;{red};{green};{blue}'], k=2)))}m"

    steps = [
        lambda: text() + random.choice(["\r\n", "\r", position()]),
        lambda: f"\x1b[{count()}{random.choice('@ABCDEFGLMPX')}",
        lambda: f"\x1b[{random.choice(['', '1', '2'])}{random.choice('KKKJ')}",
        lambda: random.choice(["\b", "\t", "\n", "\x1bM", "\x1bD", "\x1b[4h", "\x1b[4l", "\x1b]0;title\x07"]),
        lambda: f"\x1b7{position()}{style()}{text()}\x1b8",
        position,
        style,
    ]
    body = "".join(step() for step in random.choices(steps, weights=[4, 6, 1, 3, 1, 2, 2], k=25))
    return f"{'0123456789' * 5}\x1b[{top};{bottom}r{position()}{body}".encode()


def test_generated_output_gives_the_same_screen_as_in_pyte(blank_page: Page) -> None:
    assert_same(blank_page, 6, 12, [generated(Random(seed), 6, 12) for seed in range(300)])


def test_real_programs_give_the_same_screen_as_in_pyte(blank_page: Page, tmp_path: Path) -> None:
    file = tmp_path / "text"
    file.write_text("".join(f"line {number}\t{'word ' * (number % 25)}\n" for number in range(100)))
    sessions = [
        (
            ["vi", file],
            [("", "line 22"), (PAGE_DOWN + DOWN * 25 + UP * 30 + "ddOnew text", "new text"), (ESC + "G", "line 99")],
        ),
        (["top", "-d", "1"], [("", "COMMAND")]),
        (["less", file], [("", "line 0"), ("G", "line 99")]),
        (["sh"], [("", "BusyBox"), (f"echo {'ab' * 50}{LEFT * 60}X", "X"), ("\x01\x0becho $((6 * 7))th\r", "42th")]),
    ]
    outputs = []
    for command, steps in sessions:
        with Terminal(["busybox", *command], {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}) as terminal:
            for keys, expected in steps:
                terminal.type(keys)
                terminal.expect(expected)
                outputs.append(terminal.output)
    assert_same(blank_page, 24, 80, outputs)


def test_sequences_that_pyte_lacks_work_as_in_xterm(blank_page: Page) -> None:
    states = emulate(blank_page, 4, 6, [output.encode() for _, output, _ in XTERM])
    screens = {name: text_of(state).rstrip() for (name, _, _), state in zip(XTERM, states, strict=True)}
    assert screens == {name: expected for name, _, expected in XTERM}

    queries, erased, colons, main, alternate = emulate(
        blank_page,
        4,
        6,
        [
            b"\x1b[99;99H\x1b[6n\x1b[c\x1b[18t\x1b]0;rm\x07\x1b[21t",
            b"\x1b[44;4m\x1b[5G\x1b[K",
            b"\x1b[38:2::1:2:3;48:5:200;4:3;58;5;1ma",
            b"\n" * 5,
            b"\x1b[?1049h" + b"\n" * 5,
        ],
    )
    assert queries["replies"] == "\x1b[4;6R\x1b[?1;2c\x1b[8;4;6t"
    assert [cell["style"]["background"] for cell in erased["rows"][0]] == [None] * 4 + [4, 4]
    style = {name: value for name, value in colons["rows"][0][0]["style"].items() if value}
    assert style == {"foreground": [1, 2, 3], "background": 200, "underline": True}
    assert (main["scrolled"], alternate["scrolled"]) == (2, 0)

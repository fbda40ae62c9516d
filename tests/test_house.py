"""The rules of the house hold, and each rule notices when it is broken."""

import re
import subprocess
from pathlib import Path

import pytest

from tests import house

pytestmark = pytest.mark.slow  # scripts/check runs them

ROOT = Path(__file__).parent.parent


def _published() -> list[Path]:
    """Every text file that is, or is about to be, in the repository."""
    listing = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        check=True,
        text=True,
    ).stdout
    files = [ROOT / name for name in listing.split("\0") if name]
    return [file for file in files if file.is_file() and b"\0" not in file.read_bytes()[:8192]]


def _python(*folders: str) -> list[Path]:
    return [file for folder in folders for file in house.python_files(ROOT / folder)]


def _told(faults: list[str]) -> str:
    """One fault a line, with paths from the root: what a failing assertion shows in full."""
    return "\n".join(faults).replace(f"{ROOT}/", "")


def _pages() -> list[Path]:
    return [*ROOT.glob("*.md"), *sorted((ROOT / "docs").rglob("*.md"))]


def test_functions_do_one_thing() -> None:
    assert _told(house.function_faults(_python("src"))) == ""


def test_no_module_is_a_drawer() -> None:
    files = [file.relative_to(ROOT) for file in _python("src", "tests", "bench", "scripts")]
    assert _told(house.drawer_faults(files)) == ""


def test_what_is_public_says_what_it_gives() -> None:
    assert _told(house.docstring_faults(_python("src"))) == ""


def test_an_assignment_states_one_fact() -> None:
    assert _told(house.packing_faults(_python("src"))) == ""


def test_callbacks_between_features_are_declared_in_one_place() -> None:
    files = [file for file in _python("src/skep/controller/features") if file.name != "wiring.py"]
    assert _told(house.wiring_faults([*files, ROOT / "src/skep/controller/control_plane.py"])) == ""


def test_nothing_unfinished_and_no_machine_is_published() -> None:
    assert _told(house.text_faults(_published())) == ""


def test_groups_with_a_possessive_quantifier_are_atomic() -> None:
    """Before 3.11.5, as in Debian 12, `(?:…)*+` keeps the text of a failed repetition. `(?>…)*+` does not."""
    lines = [line for file in _python("src") for line in file.read_text().splitlines()]
    assert [line for line in lines if len(re.findall(r"[^(]\)[*+?]\+", line)) > line.count("(?>")] == []


def test_locks_name_no_hosts() -> None:
    locks = [*ROOT.glob("requirements*.lock"), *ROOT.glob("src/**/*.lock")]
    assert len(locks) == 5
    assert _told(house.lock_faults(locks)) == ""


def test_links_lead_somewhere() -> None:
    assert _told(house.link_faults(_pages())) == ""


# --- each rule can fail -----------------------------------------------------------------------------------------


@pytest.mark.parametrize(("lines", "faults"), [(house.FUNCTION_LINES_MAX - 1, 0), (house.FUNCTION_LINES_MAX, 1)])
def test_a_long_function_is_found(tmp_path: Path, lines: int, faults: int) -> None:
    file = tmp_path / "long.py"
    file.write_text("class Thing:\n    async def act(self):\n" + "        pass\n" * lines)
    assert len(house.function_faults([file])) == faults


@pytest.mark.parametrize("name", ["src/skep/utils.py", "src/skep/utils/text.py", "tests/helpers.py"])
def test_a_drawer_is_found(name: str) -> None:
    assert len(house.drawer_faults([Path(name)])) == 1


@pytest.mark.parametrize(
    ("text", "faults"),
    [
        ("", 1),
        ('"""Says."""\n', 0),
        ('"""Says."""\n\n\nclass Thing:\n    pass\n', 1),
        ('"""Says."""\n\n\nclass Thing:\n    """`size` is in bytes."""\n', 1),
        ('"""Says."""\n\n\nasync def act():\n    pass\n', 1),
        ('"""Says."""\n\n\ndef _act():\n    pass\n', 0),
    ],
)
def test_a_missing_docstring_is_found(tmp_path: Path, text: str, faults: int) -> None:
    file = tmp_path / "thing.py"
    file.write_text(text)
    assert len(house.docstring_faults([file])) == faults


@pytest.mark.parametrize(
    ("text", "packed", "wired"),
    [
        ("a, b = 1, 2", 1, 0),
        ("self.a = a = 1", 1, 0),
        ("a, b = pair", 0, 0),
        ("old, self.new = self.new, []", 0, 0),
        ("core.pins.search = search", 0, 1),
        ("self.core.search = search", 0, 1),
    ],
)
def test_a_packed_or_hidden_assignment_is_found(tmp_path: Path, text: str, packed: int, wired: int) -> None:
    file = tmp_path / "thing.py"
    file.write_text(text)
    assert (len(house.packing_faults([file])), len(house.wiring_faults([file]))) == (packed, wired)


@pytest.mark.parametrize(
    "text",
    ["# TO" + "DO later", "FIX" + "ME", "see /wo" + "rk/main", "from py" + "pi.org", "cd /tmp/d" + "ev"],
)
def test_a_forbidden_word_is_found(tmp_path: Path, text: str) -> None:
    file = tmp_path / "page.md"
    file.write_text(f"fine\n{text}\n")
    assert [fault.split(":")[1] for fault in house.text_faults([file])] == ["2"]


def test_ordinary_words_are_let_through(tmp_path: Path) -> None:
    file = tmp_path / "page.md"
    file.write_text("its network/work and a todo list, /var/lib/skep, apt-get install docker.io\n")
    assert house.text_faults([file]) == []


@pytest.mark.parametrize(
    "line", ["--index-url https://mirror.example/simple", "thing @ https://x.example/thing.whl", "--find-links wheels"]
)
def test_a_host_in_a_lock_is_found(tmp_path: Path, line: str) -> None:
    lock = tmp_path / "requirements.lock"
    lock.write_text(f"click==8.5.0 \\\n    --hash=sha256:00\n{line}\n")
    assert len(house.lock_faults([lock])) == 1


@pytest.mark.parametrize(
    ("text", "faults"),
    [
        ("[there](page.md)", 0),
        ("[a place in it](page.md#part) and [here](#part)", 0),
        ("[the web](https://example.com/x)", 0),
        ("[nowhere](lost.md)", 1),
        ("![a picture](lost.png)", 1),
        ("```\n[not a link](lost.md)\n```", 0),
    ],
)
def test_a_lost_link_is_found(tmp_path: Path, text: str, faults: int) -> None:
    page = tmp_path / "page.md"
    page.write_text(text)
    assert len(house.link_faults([page])) == faults

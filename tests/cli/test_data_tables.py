"""The tables of data and nodes on a terminal of 100 columns, with long names, large sizes and a zone's offset."""

import time
from collections.abc import Iterator
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import replace

import pytest

from skep.cli.terminal.output import Table
from skep.model.stack_backups.stack_transfers import Proof, StackBackupsView
from skep.model.views.volume_views import VolumeListView
from tests.api.front_double import FrontDouble
from tests.cli.shell import Shell, exit_code
from tests.cli.test_sets import BACKED_UP, DRILLED, FAILED, PARTS, SET
from tests.cli.test_volumes import DATA
from tests.cli.test_wrapping import FakeTerminal

LARGE = replace(SET, size_bytes=1023 * 2**20, uploaded_bytes=1023 * 2**20, proof=Proof.FILES, restore_s=754.5)
DAY = tuple(replace(LARGE, id=f"{number:08x}", time_s=SET.time_s - 900 * number) for number in range(96))
SCHEDULED = replace(BACKED_UP, due_s=BACKED_UP.created_s, outage_s=0.0)


@pytest.fixture(autouse=True)
def terminal_in_india() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        for name, value in {"COLUMNS": "100", "NO_COLOR": "1", "TERM": "xterm", "TZ": "IST-5:30"}.items():
            patch.setenv(name, value)
        time.tzset()
        yield
    time.tzset()


def rows(shell: Shell, command: str) -> list[str]:
    """The lines on a terminal, which must all fit."""
    with redirect_stdout(FakeTerminal()) as out, redirect_stderr(FakeTerminal()):
        assert exit_code([*command.split(), "--socket", str(shell.socket)]) == 0
    lines = out.getvalue().splitlines()
    assert max(map(len, lines)) <= 100
    return lines


def test_a_day_of_backups_has_a_line_for_each(shell: Shell, front: FrontDouble) -> None:
    front.sets.known = StackBackupsView("shop", "managers", DAY, (DRILLED,), DRILLED)
    table = rows(shell, "stack backups shop")[2 : 2 + len(DAY)]
    assert [row[:8] for row in table] == [view.id for view in DAY]
    assert all("+05:30  " in row and row.endswith("files restored") for row in table)


def test_backups_of_other_volumes_get_their_own_heading(shell: Shell, front: FrontDouble) -> None:
    front.sets.known = StackBackupsView("shop", "managers", (DAY[0], replace(DAY[1], parts=PARTS[1:])))
    assert [row for row in rows(shell, "stack backups shop") if row.startswith("Backups of")] == [
        "Backups of shop_data (dump), shop_uploads (files) in offsite:",
        "Backups of shop_uploads (files) in offsite:",
    ]


def test_only_a_flawless_scheduled_backup_is_left_out(shell: Shell, front: FrontDouble) -> None:
    flawed = (replace(SCHEDULED, warning="a draft stays"), replace(SCHEDULED, outage_s=3.0))
    transfers = (SCHEDULED, *flawed, replace(FAILED, due_s=1.0, outage_s=0.0), replace(SCHEDULED, due_s=0.0))
    front.sets.known = StackBackupsView("shop", "managers", DAY[:1], transfers)
    lines = rows(shell, "stack backups shop")
    assert sum(line.startswith("backup  ") for line in lines) == 4
    assert "--verbose adds 1 successful run of the schedule." in lines


def test_many_services_of_a_volume_move_below_its_row(shell: Shell, front: FrontDouble) -> None:
    services = tuple(f"nextcloud_{name}" for name in ("app", "cron", "notify_push", "web"))
    front.volumes.listed = VolumeListView((replace(DATA, node="ubuntu-4gb-fsn1-1", services=services),))
    assert rows(shell, "volume ls")[2] == f"  services: {','.join(services)}"


@pytest.mark.parametrize(
    ("width", "lines"),
    [
        (40, ["NODE  MACHINE  GROUP     DETAIL", "a     m1       managers  skep waits here"]),
        (30, ["NODE  MACHINE  GROUP", "a     m1       managers", "  skep waits here"]),
        (20, ["NODE  GROUP", "a     managers", "  machine: m1", "  detail: skep waits", "    here"]),
    ],
)
def test_columns_move_below_their_row_until_the_table_fits(width: int, lines: list[str]) -> None:
    table = Table(("NODE", "MACHINE", "GROUP", "DETAIL"), (("a", "m1", "managers", "skep waits here"),))
    assert table.folded(width, movable=("MACHINE", "GROUP")) == lines


def test_prose_that_begins_like_a_command_is_broken() -> None:
    table = Table(("NODE", "DETAIL"), (("a", "skep has left a copy"),))
    assert table.folded(16) == ["NODE", "a", "  skep has left", "    a copy"]

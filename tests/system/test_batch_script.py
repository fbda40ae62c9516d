"""The script of a batch in busybox's shell, with orders that only note their start and end."""

import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import accumulate
from pathlib import Path

import pytest

from skep.model.logs.logs import LogLine
from skep.model.restic.restic import BatchPlace
from skep.planner.volume_backups import restic_batches
from skep.planner.volume_backups.restic_batches import BATCH_SCRIPT, SLOT_KIB, SLOTS_MAX, SLOTS_MIN, BatchEntry

ORDER_SCRIPT = """
trap 'echo stop >>events; exit 130' TERM
echo start >>events
until [ -e go ]; do sleep 0.05; done
echo end >>events
exit "$1"
"""
WITHIN_S = 30


class Batch:
    """A batch whose orders wait for `finish`. Each of `stages` has the exit codes of its orders."""

    def __init__(self, folder: Path, free_kib: int, *stages: list[int]) -> None:
        self.folder = folder
        (folder / "events").touch()
        (folder / "meminfo").write_text(f"MemFree: 1 kB\nMemAvailable:   {free_kib} kB\n")
        script = BATCH_SCRIPT.replace("/dev/shm/", "./").replace("/proc/", "./")
        orders = [(stage, code) for stage, codes in enumerate(stages) for code in codes]
        self.places = [BatchPlace(number, len(orders), stage) for number, (stage, _) in enumerate(orders)]
        entries = (
            BatchEntry(place, {"SKEP_ROOT": str(folder / "root")}, [str(code)])
            for place, (_, code) in zip(self.places, orders, strict=True)
        )
        words = ["busybox", "sh", "-c", script, "batch", ORDER_SCRIPT, *restic_batches.batch_arguments(entries)]
        with (folder / "log").open("w") as log:
            self.process = subprocess.Popen(words, cwd=folder, stdout=log, start_new_session=True)

    def events(self) -> list[str]:
        return (self.folder / "events").read_text().split()

    def await_starts(self, count: int) -> None:
        until_s = time.monotonic() + WITHIN_S
        while self.events().count("start") < count:
            assert time.monotonic() < until_s, self.events()
            time.sleep(0.05)

    def finish(self) -> tuple[int, list[int | None]]:
        """Let all orders end. Returns the exit code of the batch, and those that its log has of the orders."""
        (self.folder / "go").touch()
        code = self.process.wait(WITHIN_S)
        log = [LogLine(0, False, line) for line in (self.folder / "log").read_text().splitlines()]
        return code, [restic_batches.exit_code(place, log) for place in self.places]


Start = Callable[..., Batch]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Starts batches, and ends what they leave behind, as the end of a container would."""
    batches: list[Batch] = []

    def start(free_kib: int, *stages: list[int]) -> Batch:
        batches.append(Batch(tmp_path, free_kib, *stages))
        return batches[-1]

    yield start
    for batch in batches:
        with suppress(ProcessLookupError):
            os.killpg(batch.process.pid, signal.SIGKILL)
        batch.process.wait()


@pytest.mark.parametrize(("free_kib", "slots"), [(0, SLOTS_MIN), (5 * SLOT_KIB + 1, 5), (2**30, SLOTS_MAX)])
def test_the_memory_limits_the_orders_that_run_at_a_time(start: Start, free_kib: int, slots: int) -> None:
    batch = start(free_kib, [0] * 30, [0] * 3)
    batch.await_starts(slots)
    assert batch.finish() == (0, [0] * 33)
    assert max(accumulate(1 if event == "start" else -1 for event in batch.events())) == slots


def test_a_batch_keeps_to_its_share_of_the_logins(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SKEP_SLOTS", "1")
    batch = start(2**30, [0] * 3)
    assert batch.finish() == (0, [0] * 3)
    assert batch.events() == ["start", "end"] * 3


@pytest.mark.parametrize(
    ("codes", "code", "next_code"), [([3, 0, 0], 3, 0), ([3, 1, 0], 1, None), ([11, 11, 0, 3], 11, None)]
)
def test_a_failure_lets_its_stage_end_and_only_missing_files_let_the_next_begin(
    start: Start, codes: list[int], code: int, next_code: int | None
) -> None:
    assert start(0, codes, [0]).finish() == (code, [*codes, next_code])


def test_a_stop_ends_the_running_orders_and_starts_no_waiting_one(start: Start) -> None:
    batch = start(0, [0] * 5)
    batch.await_starts(SLOTS_MIN)
    batch.process.terminate()
    assert batch.process.wait(WITHIN_S) == 130
    assert sorted(batch.events()) == ["start"] * SLOTS_MIN + ["stop"] * SLOTS_MIN

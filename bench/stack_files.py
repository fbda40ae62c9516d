"""CPU time to read stack files, compared with skep's YAML reader alone, and to refuse oversized ones.

Run with `.venv/bin/python -m bench.stack_files [FOLDER]`. FOLDER has recordings as for scripts/compare_stacks.py.
Exits 1 when a median is above its limit.
"""

import json
import statistics
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from scripts.compare_stacks import read_recorded
from tests.specs.compose.oversized import OVERSIZED
from tests.specs.compose.reading import read

from skep.model.errors import InvalidError
from skep.specs.yaml_reader import read_yaml

ROUNDS = 5
RATIO_MAX = 2.0
OVERSIZED_S_MAX = 1.0
RECORDINGS = Path(__file__).parents[1] / "tests" / "data" / "stacks"


def median_s(action: Callable[[], object]) -> float:
    """The median CPU time of an action."""
    times = []
    for _ in range(ROUNDS):
        start = time.process_time()
        with suppress(InvalidError):
            action()
        times.append(time.process_time() - start)
    return statistics.median(times)


def main(folder: Path) -> int:
    """Print the figures and return the exit code."""
    reader_s = yaml_s = 0.0
    files = sorted(folder.resolve().rglob("expected.json"))
    for file in files:
        recording = json.loads(file.read_text())
        reader_s += median_s(partial(read_recorded, file.parent, recording))
        yaml_s += sum(median_s(partial(read_yaml, (file.parent / name).read_text())) for name in recording["files"])
    ratio = reader_s / yaml_s
    print(f"{len(files)} stacks: {reader_s:.3f} s, YAML alone {yaml_s:.3f} s, ratio {ratio:.2f} (limit {RATIO_MAX})")
    times = {name: median_s(partial(read, text, files=others)) for name, (text, others, _) in OVERSIZED.items()}
    for name, seconds in times.items():
        print(f"{name}: {seconds:.3f} s (limit {OVERSIZED_S_MAX})")
    return int(ratio > RATIO_MAX or max(times.values()) > OVERSIZED_S_MAX)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]) if sys.argv[1:] else RECORDINGS))

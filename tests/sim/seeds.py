"""Which seeds a simulation runs: a first part always, all of them with scripts/test --long."""

from collections.abc import Iterable

import pytest


def batches(seeds: int, size: int, quick: int) -> list[object]:
    """The first seed of each batch; those from `quick` on are marked slow."""
    return each(range(0, seeds, size), quick)


def each(seeds: Iterable[int], quick: int) -> list[object]:
    """The seeds one by one; those from `quick` on are marked slow."""
    return [seed if seed < quick else pytest.param(seed, marks=pytest.mark.slow) for seed in seeds]

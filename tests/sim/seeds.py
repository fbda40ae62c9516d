"""Which seeds a simulation runs: the first ones in .ci/run, and all of them with its part."""

from collections.abc import Iterable

import pytest


def batches(seeds: int, size: int, in_ci: int) -> list[object]:
    """The first seed of each batch, marked as by `each`."""
    return each(range(0, seeds, size), in_ci)


def each(seeds: Iterable[int], in_ci: int) -> list[object]:
    """The seeds one by one. Those below `in_ci` are marked ci, and the others slow."""
    return [pytest.param(seed, marks=pytest.mark.ci if seed < in_ci else pytest.mark.slow) for seed in seeds]

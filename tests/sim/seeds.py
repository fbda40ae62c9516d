"""Which seeds and cases a costly test runs: the first ones in .ci/run, and all of them with its part."""

from collections.abc import Iterable

import pytest


def batches(seeds: int, size: int, in_ci: int) -> list[object]:
    """The first seed of each batch, marked as by `each`."""
    return each(range(0, seeds, size), in_ci)


def each(seeds: Iterable[int], in_ci: int) -> list[object]:
    """The seeds one by one. Those below `in_ci` are marked ci, and the others slow."""
    return [pytest.param(seed, marks=pytest.mark.ci if seed < in_ci else pytest.mark.slow) for seed in seeds]


def first_in_ci(cases: Iterable[object]) -> list[object]:
    """The cases, of which all but the first are marked slow. A tuple holds the values of several parameters."""
    first, *others = (case if isinstance(case, tuple) else (case,) for case in cases)
    return [pytest.param(*first), *(pytest.param(*values, marks=pytest.mark.slow) for values in others)]

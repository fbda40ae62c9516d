"""Fixtures for every simulation."""

from collections.abc import Iterator

import pytest

from tests.sim.forks import close_worlds


@pytest.fixture(autouse=True, scope="module")
def _closed_worlds() -> Iterator[None]:
    """The worlds of `forks.py` last until the end of their file."""
    yield
    close_worlds()

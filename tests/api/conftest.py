from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.api.front_double import GROUP, WORKLOAD, FrontDouble
from tests.api.running import Running, running_shared


@pytest.fixture
def front() -> FrontDouble:
    return FrontDouble([GROUP, WORKLOAD])


@pytest.fixture
def server(front: FrontDouble, tmp_path: Path) -> Iterator[Running]:
    with running_shared(front, tmp_path / "api.sock") as server:
        yield server

"""Each story gets a site of its own."""

from collections.abc import Iterator

import pytest

from tests.e2e.laptop import Laptop
from tests.e2e.site.installation import Site, installed_site


@pytest.fixture
def site(laptop: Laptop) -> Iterator[Site]:
    with installed_site(laptop) as site:
        yield site

"""Amounts of data as users read them."""

import pytest

from skep.model.formats.sizes import size_text


@pytest.mark.parametrize(
    ("size", "text"),
    [(0, "0B"), (1023, "1023B"), (1024, "1KiB"), (3 * 2**29, "1.5GiB"), (126_000_000, "120MiB"), (2**60, "1024PiB")],
)
def test_a_size_has_the_largest_unit_that_fits(size: int, text: str) -> None:
    assert size_text(size) == text

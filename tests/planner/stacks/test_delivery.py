"""The order of a folder's stacks."""

import pytest

from skep.model.spec import StackSpec
from skep.model.stack import ServiceOptions, StackContents, StackService
from skep.planner.stacks.delivery import awaited_first, needs_of, waves


def stack(name: str, networks: str, url: str = "") -> StackSpec:
    """It makes the network of its own name, and uses one for each letter."""
    body = {"Networks": [{"Target": network} for network in networks]}
    return StackSpec(
        name, StackContents((StackService("web", body, options=ServiceOptions(url=url)),), ({"Name": name},))
    )


@pytest.mark.parametrize(
    ("uses", "expected"),
    [
        ({}, []),
        ({"a": "ax", "b": ""}, ["a b"]),
        ({"a": "b", "b": "c", "c": "", "d": "c"}, ["c", "b d", "a"]),
        ({"a": "b", "b": "c", "c": "d", "d": "be", "e": ""}, ["e", "bcd", "a"]),
    ],
)
def test_makers_go_first_and_a_cycle_goes_together(uses: dict[str, str], expected: list[str]) -> None:
    needs = needs_of([stack(*entry) for entry in uses.items()])
    assert [" ".join(map("".join, wave)) for wave in waves(needs)] == expected


def test_a_proxy_does_not_wait_for_a_url_that_it_serves() -> None:
    assert awaited_first([stack("a", "", "https://example.org"), stack("b", ""), stack("p", "ab")]) == {"b"}

"""The layers that a copy leaves out. Each letter is a layer."""

import pytest

from skep.model.builds.builds import BUILD_PREFIX, is_build
from skep.model.builds.layers import (
    ARRIVING,
    Blob,
    CopiedBuild,
    CopiedBuilds,
    CopiedLayer,
    is_temporary,
    leaving_repository,
)
from skep.planner.layers import best_base, pruned


def record_of(builds: dict[str, str]) -> CopiedBuilds:
    """The oldest comes first."""
    return CopiedBuilds(
        {
            name: CopiedBuild(number, tuple(CopiedLayer(layer, Blob(layer, 1)) for layer in layers))
            for number, (name, layers) in enumerate(builds.items())
        }
    )


@pytest.mark.parametrize(
    ("new", "copied", "omitted"),
    [
        pytest.param("abx", {"web:1": "abc"}, "ab", id="a changed line"),
        pytest.param("axc", {"web:1": "abc"}, "a", id="an equal layer on another one"),
        pytest.param("abxb", {"web:1": "abcb"}, "a", id="a layer that comes again"),
        pytest.param("xbc", {"web:1": "abc"}, "", id="another base"),
        pytest.param("abx", {"gone:1": "abc"}, "", id="a pruned build"),
        pytest.param("abx", {"api:1": "abc", "web:1": "ad"}, "ab", id="another service's build"),
        pytest.param("abx", {"web:1": ""}, "", id="a copy by save"),
    ],
)
def test_only_the_common_start_of_a_held_build_is_omitted(new: str, copied: dict[str, str], omitted: str) -> None:
    base = best_base(list(new), record_of(copied), {"web:1", "api:1"})
    assert "".join(sorted(blob.digest for blob in (base.blobs if base else ()))) == omitted


def test_a_record_keeps_the_last_two_held_copies_of_each_service() -> None:
    record = record_of(dict.fromkeys(["api:1", "web:1", "web:2", "web:3", "web:4"], "a"))
    assert pruned(record, record.builds.keys() - {"web:4"}).builds.keys() == {"api:1", "web:2", "web:3"}


def test_only_the_names_of_copies_are_temporary() -> None:
    for name in (f"{ARRIVING}:1.5-0", f"127.0.0.1:61000/{leaving_repository('0a')}:1"):
        assert (is_temporary(name), is_build(name)) == (True, False)
    for name in (f"{BUILD_PREFIX}skep-copy:1", "127.0.0.1:5000/web:1", "127.0.0.1:5000/skep-copy-tool:1"):
        assert not is_temporary(name)

"""Parsed specs stay in memory for as long as they are stored, and other texts only up to a size."""

import gc
import json
import weakref

from skep.controller.state.specs import Author, SpecCatalog
from skep.model.spec import Key, Kind
from skep.model.text_cache import RECENT_BYTES, cache_recent, cache_while_kept, keep
from skep.store.documents import spec_of
from skep.store.memory import MemoryStore


class Result:
    def __init__(self, text: bytes) -> None:
        self.text = text


def test_recent_results_are_limited_by_the_size_of_their_texts() -> None:
    read = cache_recent(Result)
    assert read(b"small") is read(b"small")
    results = [weakref.ref(read(bytes([number]) * (RECENT_BYTES // 4))) for number in range(20)]
    assert 0 < sum(result() is not None for result in results) < 4


def test_a_kept_result_outlives_any_number_of_others_and_ends_with_its_keeper() -> None:
    read, keeper = cache_while_kept(Result), keep(b"kept")
    result = weakref.ref(read(b"kept"))
    read(b"x" * RECENT_BYTES)
    assert read(b"kept") is result()
    del keeper
    assert result() is None


async def test_only_the_kept_revisions_stay_parsed() -> None:
    catalog, key = SpecCatalog(MemoryStore(), 3), Key(Kind.WORKLOAD, "web")

    def text(value: str) -> bytes:
        return json.dumps({"Name": "web", "Image": f"cached:{len(value)}", "Count": 1, "Args": [value]}).encode()

    def parsed() -> list[str]:
        spec_of(text("x" * 1000) + b" " * RECENT_BYTES)  # displaces the recent texts
        images = (one.image for one in gc.get_objects() if type(one).__name__ == "WorkloadSpec")
        return sorted(image for image in images if image.startswith("cached:") and image != "cached:1000")

    for length in range(1, 10):
        document = await catalog.write(key, text("x" * length), Author("ann", 0.0), uid="1")
    assert parsed() == ["cached:7", "cached:8", "cached:9"]
    await catalog.forget(key, document.generation)
    assert parsed() == []

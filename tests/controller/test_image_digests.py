"""What a tag is fixed to on a Swarm."""

import asyncio
from collections.abc import Sequence
from typing import cast

import pytest

from skep.controller.image_digests import pin_on_swarm
from skep.model.engine import Image
from skep.model.state import Record
from skep.ports import Engine
from tests.controller.lab import WEB, document_of
from tests.sim.loop import run

IMAGE = WEB.image


class Manager:
    """Holds an image, or none, and hears from a registry after a while."""

    def __init__(self, held: Image | None, late_s: float) -> None:
        self._held, self._late_s = held, late_s

    async def image(self, image: str) -> Image | None:
        return self._held

    async def resolve_digest(self, image: str) -> str | None:
        await asyncio.sleep(self._late_s)
        return f"{image}@sha256:9"

    async def platforms(self, image: str) -> Sequence[str]:
        return ["linux/amd64"]


@pytest.mark.parametrize(
    ("held", "late_s", "expected", "within_s"),
    [
        (Image("sha256:1"), 1.0, f"{IMAGE}@sha256:9", 2.0),
        (Image("sha256:1"), 20.0, IMAGE, 6.0),
        (Image("sha256:1", ("web@sha256:8",)), 20.0, f"{IMAGE}@sha256:9", 21.0),
        (None, 20.0, f"{IMAGE}@sha256:9", 21.0),
    ],
    ids=["built here, and pushed", "built here, and no registry answers", "pulled", "not held"],
)
def test_a_silent_registry_holds_up_no_image_that_was_brought(
    held: Image | None, late_s: float, expected: str, within_s: float
) -> None:
    async def main() -> None:
        async with asyncio.timeout(within_s):
            record = await pin_on_swarm(document_of(), Record(WEB.key), IMAGE, cast("Engine", Manager(held, late_s)))
        assert record.image == expected

    run(main)

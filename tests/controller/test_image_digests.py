"""Pins of tags: which digests count, and when no registry is asked."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import cast

import pytest

from skep.controller.image_digests import image_held, local_image, pin, pin_on_swarm
from skep.model.engine import Image, PinnedImage
from skep.model.images import alias
from skep.model.state import Record
from skep.ports import Engine
from tests.controller.lab import WEB, document_of

TAG, ID = "web:1", "sha256:1"
PUSHED, ALIAS = f"{TAG}@sha256:9", alias(TAG)
IN_CONTAINERD = Image(ID, unconfirmed=(f"web@{ID}",))


@dataclass
class Manager:
    """Holds one image, and notes the questions to its registry."""

    held: Image
    registry: Sequence[str] = ()
    asked: list[str] = field(default_factory=list)

    async def image(self, image: str) -> Image | None:
        return self.held

    async def resolve_digest(self, image: str) -> str | None:
        self.asked.append(image)
        return next(iter(self.registry), None)

    async def pin_image(self, image: str) -> PinnedImage | None:
        return PinnedImage(image) if image in self.registry else None

    async def platforms(self, image: str) -> Sequence[str]:
        return ["linux/amd64"]


@pytest.mark.parametrize(
    ("why", "before", "copied", "registry", "expected", "is_asked"),
    [
        ("all nodes have a copy", "", True, [PUSHED], ALIAS, False),
        ("some nodes must pull", "", False, [PUSHED], PUSHED, True),
        ("a running tag stays", TAG, True, [], TAG, False),
        ("a running alias stays", ALIAS, True, [], ALIAS, False),
        ("a registry has provided it before", f"{TAG}@sha256:8", True, [PUSHED], PUSHED, True),
        ("it was pushed, and is no longer copied", ALIAS, False, [PUSHED], PUSHED, True),
        ("it is no longer copied", ALIAS, False, [], TAG, True),
    ],
)
async def test_no_registry_is_asked_about_an_image_copied_to_all_nodes(
    why: str, before: str, copied: bool, registry: list[str], expected: str, is_asked: bool
) -> None:
    async def find_alias() -> str:
        return ALIAS if copied else ""

    manager = Manager(Image(ID), registry)
    record = Record(WEB.key, image=before, image_spec=TAG if before else "", image_id=ID)
    record = await pin_on_swarm(replace(document_of(), resolve=1), record, TAG, cast("Engine", manager), find_alias)
    assert (record.image, bool(manager.asked)) == (expected, is_asked)


@pytest.mark.parametrize(("registry", "expected"), [([], TAG), ([PUSHED], TAG), ([f"{TAG}@{ID}"], f"{TAG}@{ID}")])
async def test_a_containerd_digest_counts_only_if_a_registry_knows_it(registry: list[str], expected: str) -> None:
    held = await local_image(cast("Engine", Manager(IN_CONTAINERD, registry)), TAG)
    assert held is not None
    assert image_held(TAG, [held]) == expected


@pytest.mark.parametrize(("digest", "expected"), [(ID, f"{TAG}@{ID}"), ("sha256:0", ID)], ids=["same", "rebuilt"])
def test_a_pinned_containerd_digest_stays_until_the_tag_moves(digest: str, expected: str) -> None:
    record = Record(WEB.key, image=f"{TAG}@{digest}", image_spec=TAG)
    assert pin(document_of(), record, TAG, None, [IN_CONTAINERD]).image == expected

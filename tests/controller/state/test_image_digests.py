"""Pins of tags: which digests count, and when no registry is asked."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import cast

import pytest

from skep.controller.state.image_digests import confirmed, image_held, pin, pin_on_swarm, unresolved
from skep.model.docker.engine import Image, PinnedImage
from skep.model.docker.images import alias
from skep.model.docker.lookups import LookupFailure, RegistryError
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

    async def resolve_digest(self, image: str, *, insist: bool = False) -> str | None:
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
    held = await confirmed(cast("Engine", Manager(IN_CONTAINERD, registry)), TAG, IN_CONTAINERD)
    assert image_held(TAG, [held]) == expected


SILENCE = RegistryError(LookupFailure.SILENT, "no response")


@pytest.mark.parametrize("told", [None, SILENCE], ids=["missing", "silent"])
@pytest.mark.parametrize(
    ("why", "before", "held", "expected"),
    [
        ("a pulled copy may be older than the running build", PUSHED, Image(ID, ("web@sha256:8",)), PUSHED),
        ("so may any copy in the containerd store", PUSHED, IN_CONTAINERD, PUSHED),
        ("a loaded image replaces a pulled one", PUSHED, Image(ID), ID),
        ("a rebuild in the containerd store", TAG, IN_CONTAINERD, ID),
    ],
)
def test_a_failed_lookup_releases_only_local_builds(
    why: str, before: str, held: Image, expected: str, told: RegistryError | None
) -> None:
    record = Record(WEB.key, image=before, image_spec=TAG)
    assert pin(document_of(), record, TAG, told, [held]).image == expected


@pytest.mark.parametrize(
    ("why", "told", "running", "held", "is_reported"),
    [
        ("a local build needs no registry", SILENCE, TAG, [Image(ID)], False),
        ("the registry confirms that it is local", None, TAG, [IN_CONTAINERD], False),
        ("the containerd store may have pulled it", SILENCE, TAG, [IN_CONTAINERD], True),
        ("the registry provided the running build", SILENCE, PUSHED, [Image(ID)], True),
        ("nobody has it", None, "", [], True),
    ],
)
def test_a_failed_lookup_is_reported_unless_the_image_is_local(
    why: str, told: RegistryError | None, running: str, held: list[Image], is_reported: bool
) -> None:
    assert (unresolved(TAG, told, running, held) is not None) == is_reported

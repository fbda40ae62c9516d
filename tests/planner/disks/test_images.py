"""An image leaves a node only if nothing needs it and its registry has it."""

from dataclasses import replace

import pytest

from skep.model.disks.cleaning import HeldImage, Keep, NeededImage
from skep.model.docker.engine import Container, Service
from skep.model.docker.images import alias
from skep.model.docker.lookups import LookupFailure, RegistryError
from skep.model.json import JsonObject
from skep.planner.disks.images import (
    Answers,
    Lookup,
    by_reason,
    container_needs,
    decide,
    image_view,
    node_view,
    oldest_first,
    service_needs,
)

ID, DIGEST, OTHER = (f"sha256:{digit * 64}" for digit in "abc")
BUILD = f"web@{DIGEST}"
PULLED = HeldImage(ID, (), (BUILD,))
TAGGED = replace(PULLED, tags=("web:1",))
HAS_IT = {BUILD: DIGEST}
SILENCE = RegistryError(LookupFailure.SILENT, "docker.io does not respond")


def needs(*images: str) -> list[NeededImage]:
    return [NeededImage(image, Keep.REVISION, "revision 1") for image in images]


@pytest.mark.parametrize(
    "reference",
    [ID, ID[7:], ID[7:19], "web:1", "docker.io/library/web:1", alias("web:1"), f"mirror/web:2@{DIGEST}", f"web@{ID}"],
)
def test_any_spelling_of_a_need_keeps_the_image_without_a_lookup(reference: str) -> None:
    assert decide(TAGGED, needs(reference), {}) == needs(reference)[0]


@pytest.mark.parametrize(
    ("image", "needed", "answers", "expected"),
    [
        (PULLED, [], {}, Lookup(BUILD)),
        (PULLED, [], HAS_IT, None),
        (replace(TAGGED, tags=("web:latest",)), [f"web@{OTHER}", OTHER, "db:1"], HAS_IT | {"web:latest": DIGEST}, None),
        (TAGGED, [], HAS_IT, Lookup("web:1")),
        (TAGGED, [], HAS_IT | {"web:1": ""}, Keep.NO_REGISTRY),
        (TAGGED, [], HAS_IT | {"web:1": OTHER}, Keep.NO_REGISTRY),
        (TAGGED, [], {**HAS_IT, "web:1": SILENCE}, Keep.UNKNOWN),
        (replace(PULLED, tags=("web:1", "web:old")), [], HAS_IT | {"web:1": DIGEST, "web:old": ""}, Keep.NO_REGISTRY),
        (replace(PULLED, tags=("web:1", alias("web:1"), BUILD)), [], HAS_IT | {"web:1": DIGEST}, None),
        (PULLED, [], {BUILD: ""}, Keep.NO_REGISTRY),
        (PULLED, [], {BUILD: SILENCE}, Keep.UNKNOWN),
        (HeldImage(ID, ("web:1",)), [], {}, Keep.NO_REGISTRY),
        (HeldImage(ID), [], {}, Keep.NO_REGISTRY),
        (HeldImage(ID, ("web:1",), (f"web@{ID}",)), [], {f"web@{ID}": ""}, Keep.NO_REGISTRY),
        (replace(PULLED, tags=("mine:1",)), [], HAS_IT, Keep.NO_REGISTRY),
        (replace(PULLED, digests=(BUILD, f"copy@{DIGEST}")), [], HAS_IT, Lookup(f"copy@{DIGEST}")),
        (replace(PULLED, digests=(f"web@{OTHER}", BUILD)), [], HAS_IT | {f"web@{OTHER}": ""}, None),
        (PULLED, ["web:1"], HAS_IT, Lookup("web:1")),
        (PULLED, ["web"], HAS_IT, Lookup("web:latest")),
        (PULLED, ["web:1"], HAS_IT | {"web:1": DIGEST}, Keep.REVISION),
        (PULLED, ["web:1"], HAS_IT | {"web:1": OTHER}, None),
        (PULLED, ["web:1"], HAS_IT | {"web:1": ""}, None),
        (PULLED, ["web:1"], {**HAS_IT, "web:1": SILENCE}, Keep.UNKNOWN),
    ],
)
def test_only_the_registrys_answers_let_an_image_go(
    image: HeldImage, needed: list[str], answers: Answers, expected: Keep | Lookup | None
) -> None:
    decision = decide(image, needs(*needed), answers)
    assert (decision.reason if isinstance(decision, NeededImage) else decision) == expected


def test_a_service_needs_its_image_its_mounted_images_and_its_previous_one() -> None:
    def spec(image: str) -> JsonObject:
        mounts: list[JsonObject] = [{"Type": "image", "Source": "assets:1"}, {"Type": "volume", "Source": "data"}]
        return {"TaskTemplate": {"ContainerSpec": {"Image": image, "Mounts": mounts}}}

    service = Service("id", 1, "web", {}, spec("web:2"), "", "", 0.0, previous_spec=spec("web:1"))
    assert [need.image for need in by_reason(service_needs([service]))] == ["web:2", "assets:1", "web:1"]


def test_a_running_container_is_the_first_reason_given() -> None:
    containers = [Container("", state, "web:1", state, {}, 0.0, image_id=ID) for state in ("exited", "running")]
    found = decide(TAGGED, by_reason([*needs("web:1"), *container_needs(containers)]), {})
    assert found == NeededImage(ID, Keep.IN_USE, "container running")


def test_a_node_sums_up_what_it_frees() -> None:
    held = [
        replace(TAGGED, created_s=3, size_bytes=10, own_bytes=4),
        replace(PULLED, created_s=1, size_bytes=20),
        HeldImage(OTHER, created_s=2, size_bytes=40, own_bytes=40),
    ]
    views = [image_view(one, None if one.digests else needs("")[0]) for one in oldest_first(held)]
    view = node_view("a", "1", views, "")
    assert [one.name for one in (*view.removed, *view.kept)] == ["web@bbbbbbbbbbbb", "web:1", "cccccccccccc"]
    assert (view.freed_min_bytes, view.freed_max_bytes) == (4, 30)

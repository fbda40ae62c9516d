"""The normal form of image references, and their aliases."""

import pytest

from skep.model.docker.images import alias, is_of_tag, normal, repository, same_image
from skep.specs.short_forms import image_fault

DIGEST = "sha256:" + "a" * 64


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ("nginx", "nginx:latest"),
        ("library/nginx:1.27", "nginx:1.27"),
        ("docker.io/library/nginx:1.27", "nginx:1.27"),
        ("index.docker.io/team/web", "team/web:latest"),
        ("docker.io/library/a/b:1", "library/a/b:1"),
        ("host:5000/library/web", "host:5000/library/web:latest"),
        ("localhost/web", "localhost/web:latest"),
        ("team__5000/web:1", "team__5000/web:1"),
    ],
)
def test_an_image_and_its_alias_have_one_normal_form(written: str, expected: str) -> None:
    assert normal(written) == normal(expected) == normal(alias(written)) == expected
    assert alias(written) == alias(expected)
    assert not image_fault(alias(written))


@pytest.mark.parametrize(
    "image", [DIGEST, "a" * 64, f"web@{DIGEST}", "[::1]:5000/web:1", "Host/web:1", "a" * 250 + ":1"]
)
def test_some_references_have_no_alias(image: str) -> None:
    assert (normal(image), alias(image)) == (image, "")


def test_a_digest_belongs_to_its_tag_but_is_another_reference() -> None:
    pinned = f"nginx:latest@{DIGEST}"
    assert is_of_tag(pinned, "docker.io/library/nginx")
    assert not is_of_tag(pinned, "nginx:1")
    assert not same_image(pinned, "nginx")
    assert repository(f"host:5000/web:1@{DIGEST}") == "host:5000/web"

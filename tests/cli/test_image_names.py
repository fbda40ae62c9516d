"""The short forms of images on a terminal."""

import pytest

from skep.cli.views.image_names import image_change

LONG = "registry.example.org/some-team"
OLD = "@sha256:" + "a" * 64
NEW = "@sha256:" + "b" * 64


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (f"example.org/web:1{OLD}", f"example.org/web:2{NEW}", "example.org/web:1 -> example.org/web:2"),
        (f"{LONG}/web:1{OLD}", f"{LONG}/web:2{NEW}", "web:1 -> web:2"),
        (f"{LONG}/a/web:1", f"{LONG}/b/web:1", f"{LONG}/a/web:1 -> {LONG}/b/web:1"),
        (f"web:1{OLD}", f"web:1{NEW}", "web:1, digest aaaaaaaaaaaa -> bbbbbbbbbbbb"),
        (f"web:1{OLD}", "web:1", "web:1, digest aaaaaaaaaaaa -> (none)"),
        (f"web{OLD}", f"web:2{NEW}", "web@aaaaaaaaaaaa -> web:2"),
        (f"old/web:1{OLD}", f"new/web:2{NEW}", "old/web:1 -> new/web:2"),
        ("example.org:5000/web", "example.org:5001/web", "example.org:5000/web -> example.org:5001/web"),
        ("build shop/web:1a", "build shop/web:2b", "build shop/web:1a -> build shop/web:2b"),
        ("build shop/web:1a", "a new build", "build shop/web:1a -> a new build"),
    ],
)
def test_change_of_an_image_shows_the_part_that_differs(old: str, new: str, expected: str) -> None:
    assert image_change(old, new) == expected

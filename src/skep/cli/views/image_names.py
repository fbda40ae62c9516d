"""Shortens images for a terminal. With its digest of 71 characters, one image alone can fill a line."""

DIGEST_CHARACTERS = 12
"""As in the column BUILD, and in Docker's own lists."""

CHANGE_WIDTH_MAX = 68
"""A longer change omits the registry and path that both images share. With its label, this one fits 80 columns."""


def short_image(image: str) -> str:
    """An image by its tag. Without a tag, the start of its digest identifies it."""
    name, _, digest = image.partition("@")
    if digest and not _tag_of(name):
        return f"{name}@{_short_digest(digest)}"
    return name


def image_change(old: str, new: str) -> str:
    """Describe a new image in one line: `web:1 -> web:2`, or `web:1, digest 4636287d6a04 -> 0575e941ff11`."""
    old_name, _, old_digest = old.partition("@")
    new_name, _, new_digest = new.partition("@")
    if old_name == new_name and old_digest != new_digest:
        return f"{old_name}, digest {_short_digest(old_digest)} -> {_short_digest(new_digest)}"
    change = f"{short_image(old)} -> {short_image(new)}"
    old_path, _, old_end = short_image(old).rpartition("/")
    new_path, _, new_end = short_image(new).rpartition("/")
    if len(change) > CHANGE_WIDTH_MAX and old_path == new_path:
        return f"{old_end} -> {new_end}"
    return change


def _tag_of(name: str) -> str:
    """The tag of a name, or "". A colon before the last slash belongs to the registry's port."""
    return name.rpartition("/")[2].partition(":")[2]


def _short_digest(digest: str) -> str:
    return digest.partition(":")[2][:DIGEST_CHARACTERS] or "(none)"

"""Builds: images that an installation makes from its users' own source, and that no registry has."""

BUILD_PREFIX = "127.0.0.2:0/"
"""The start of a build's name: a registry address at which every pull fails at once.

It differs from `ALIAS_PREFIX`, because an alias stands for the image of a registry, and a build never does.
"""

UNBUILT = "unbuilt"
"""The tag of a service without a record. It is planned, and never deployed."""

COMMIT_FIELD = "Commit"
"""The field with which a service's plan names the commits of its builds. No spec has it."""


def is_build(image: str) -> bool:
    """Whether the image is a build of an installation."""
    return image.startswith(BUILD_PREFIX)


def readable(image: str) -> str:
    """An image's name for people: `build shop/web:TAG` for a build, and any other name unchanged.

    A service that has never been built has no tag to show.
    """
    if not is_build(image):
        return image
    return f"build {image.removeprefix(BUILD_PREFIX)}".removesuffix(f":{UNBUILT}")


def commit_label(commit: str, *, dirty: bool) -> str:
    """A build's commit for people, as one word. Empty for a source outside of git."""
    return commit[:12] + ("+uncommitted" if commit and dirty else "")

"""Imports aiodocker, whose import fails for a user without a home directory."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

__all__ = ["aiodocker"]


@contextmanager
def _fallback_home() -> Iterator[None]:
    """Temporarily sets HOME to `/` if the user has no home directory, as container engines do."""
    lacks_home = os.path.expanduser("~") == "~"  # noqa: PTH111 - Path.expanduser would raise
    if lacks_home:
        os.environ["HOME"] = "/"
    try:
        yield
    finally:
        if lacks_home:
            del os.environ["HOME"]


with _fallback_home():
    import aiodocker

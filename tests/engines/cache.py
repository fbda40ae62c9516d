"""Keeps what takes long to build in the user's cache, for all workers and all later runs."""

import fcntl
import hashlib
import os
import shutil
from collections.abc import Callable
from pathlib import Path


def cached(name: str, recipe: object, build: Callable[[Path], None]) -> Path:
    """The folder that `build` has filled, once for each recipe. Other processes wait for the one that builds."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "skep-tests")
    cache.mkdir(parents=True, exist_ok=True)
    folder, fresh = cache / f"{name}-{hashlib.sha256(repr(recipe).encode()).hexdigest()[:16]}", cache / f"{name}.new"
    with (cache / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            shutil.rmtree(fresh, ignore_errors=True)
            fresh.mkdir()
            build(fresh)
            fresh.rename(folder)
    return folder

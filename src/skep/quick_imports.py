"""Shortens the imports at a server's start."""

import dataclasses
import gc
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from typing import Any


@contextmanager
def quick_imports() -> Iterator[None]:
    """Imports aiohttp and FastAPI without their unused parts, and collects no garbage during the block.

    Imported objects live as long as the process, so later collections skip them too.
    """
    gc.disable()
    try:
        with _deferred_methods():
            import_aiohttp()
            _import_fastapi()
        yield
    finally:
        gc.freeze()
        gc.enable()


@contextmanager
def _deferred_methods() -> Iterator[None]:
    """Dataclasses of the block compile each method but `__init__` at its first call. Most are never called.

    From Python 3.13 on, this does nothing: a class's methods are compiled together there.
    """
    module = vars(dataclasses)
    if not (create := module.get("_create_fn")):
        yield
        return

    def defer(name: str, *source: Any, **options: Any) -> Callable[..., Any]:
        compiled = cache(lambda: create(name, *source, **options))

        def method(*arguments: object) -> Any:
            return compiled()(*arguments)

        method.__name__ = name
        return compiled() if name == "__init__" else method

    module["_create_fn"] = defer
    try:
        yield
    finally:
        module["_create_fn"] = create


def import_aiohttp() -> None:
    """aiohttp parses the system's CAs for its default TLS context. skep gives every TLS connection its own context."""
    before = os.environ.get("SSL_CERT_FILE")
    os.environ["SSL_CERT_FILE"] = os.devnull
    try:
        import_module("aiohttp")
    finally:
        if before is None:
            del os.environ["SSL_CERT_FILE"]
        else:
            os.environ["SSL_CERT_FILE"] = before


def _import_fastapi() -> None:
    """FastAPI builds the models of OpenAPI at once, and imports pydantic 1 only to reject that version's models.

    pydantic would also search all installed packages for its plugins.
    """
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "1")
    sys.modules.setdefault("pydantic.v1", None)  # type: ignore[arg-type]
    model = import_module("pydantic").BaseModel
    rebuild = vars(model)["model_rebuild"]
    # FastAPI's own calls have no options. pydantic's, at the first use of a model, do.
    model.model_rebuild = classmethod(lambda cls, **options: rebuild.__func__(cls, **options) if options else None)
    model.model_config["defer_build"] = True
    try:
        import_module("fastapi")
    finally:
        del model.model_config["defer_build"]
        model.model_rebuild = rebuild

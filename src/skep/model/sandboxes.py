"""Sandboxes. A *sandbox* is a closed, quiet copy of a stack, which is its *original*.

A *rescue* is a sandbox with the data of one of the original's backups. The docstring of the view becomes an OpenAPI
description, so it uses the JSON field names.
"""

from dataclasses import dataclass

SANDBOX_LABEL = "skep.sandbox"
"""The name of the sandbox that owns a service or volume. Its removal deletes only the volumes with this label."""


@dataclass(frozen=True, slots=True)
class Sandbox:
    """Marks a stack as a sandbox `of` its original."""

    of: str


@dataclass(frozen=True, slots=True)
class SandboxView:
    """A closed copy `of` another stack. `createdSeconds` is a wall time."""

    of: str
    created_s: float

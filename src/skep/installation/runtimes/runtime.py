"""The plan of an image, and the parts that the Dockerfiles of all languages share."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from skep.model.errors import RefusedError

DOCKERFILE_PATH = ".skep/Dockerfile"
"""At the project's top, a Dockerfile would change the builds of the platform that still runs the project."""
IGNORE_FILE_PATH = f"{DOCKERFILE_PATH}.dockerignore"

GUIDE = "docs/reference/dockerfiles.md"
OWN_DOCKERFILE = f"Write a Dockerfile: see {GUIDE}"
STATIC_SITE = 'For a static site, see "A static site" in docs/platforms.md'

USER = "1000:1000"
COPY = f"COPY --chown={USER}"

_HEADER = "# skep add wrote this file once. Edit it as you like. The build's context is the project's folder."


@dataclass(frozen=True, slots=True)
class Runtime:
    """The image of a project without a Dockerfile. The build's context is the project's folder.

    summary: the language and its tools, for the user: `Node 24 with pnpm 10`.
    dockerfile, dockerignore: the texts of DOCKERFILE_PATH and IGNORE_FILE_PATH.
    command: what the image's CMD runs to start the web process. The image has bash, and declares no port.
    arguments: the variables that the build takes as arguments of the same names. None of them is a secret.
    release_check: a command for `sh` that must pass before each release command. Empty if there is none.
    offered_release: a migration for `sh`, to offer if the project names no release command. Empty if there is none.
    notes: warnings for the user.

    No text is escaped for a Compose file.
    """

    summary: str
    dockerfile: str
    dockerignore: str
    command: tuple[str, ...]
    arguments: tuple[str, ...] = ()
    release_check: str = ""
    offered_release: str = ""
    notes: tuple[str, ...] = ()


def dockerfile_text(steps: Iterable[str], command: Sequence[str]) -> str:
    """A Dockerfile of the steps that are not empty. JSON keeps the command on one line."""
    return "\n".join([_HEADER, *filter(None, steps), f"CMD {json.dumps(list(command))}", ""])


def unsupported(reason: str, way_on: str = OWN_DOCKERFILE) -> RefusedError:
    """The refusal of a project for which skep writes no Dockerfile."""
    return RefusedError(f"the project has no Dockerfile, and {reason}. {way_on}")

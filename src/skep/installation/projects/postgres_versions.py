"""Gives an image `postgres` without a version the one that fits its mount.

Such a tag moves to each new major version, which cannot read the files, and from 18 on keeps them in another folder.
"""

import re
from collections.abc import Iterator
from dataclasses import replace

from skep.installation.projects.containers import target_of
from skep.installation.projects.project import Project, escaped
from skep.installation.projects.questions import KEEP, Answers, Flag, Question
from skep.installation.projects.sketch import Sketch
from skep.model.databases.databases import is_within
from skep.model.databases.servers.postgres import FORMER_DATA
from skep.specs.compose.mounts import RELATIVE
from skep.specs.compose.shapes import Section

_UNVERSIONED = re.compile(
    r"(?P<name>(?:(?:docker\.io/)?library/|docker\.io/)?postgres)(?::(?:latest|(?P<variant>[a-z][\w.]*)))?"
)
_LAST_WITH_FORMER_DATA = "17"
_NEWEST = "18"


def unversioned(project: Project) -> list[str]:
    """The services that pull PostgreSQL's own image, and name no version."""
    pulled = (name for name in project.services if name not in project.builds)
    return [name for name in pulled if _UNVERSIONED.fullmatch(project.services[name].get("image", ""))]


def settle_versions(project: Project, answers: Answers) -> Answers:
    """Add the version of each such service of a new stack. A client without a volume gets that of the server."""
    services = {name: project.services[name] for name in unversioned(project)}
    given = answers.of(Flag.POSTGRES)
    fitting = _LAST_WITH_FORMER_DATA if any(map(_has_former_mount, services.values())) else _NEWEST
    others = {name: next(iter(given.values()), fitting) for name in services if name not in given}
    return answers.with_replies(Flag.POSTGRES, others)


def _has_former_mount(service: Section) -> bool:
    return any(is_within(target_of(mount), FORMER_DATA) for mount in service.get("volumes", ()))


def version_questions(project: Project, answers: Answers) -> Iterator[Question]:
    """A question for each such server of a new stack whose data exists, and so has a version already."""
    for name in (name for name in unversioned(project) if name not in answers.of(Flag.POSTGRES)):
        mounts = [mount for mount in project.services[name].get("volumes", ()) if "postgresql" in target_of(mount)]
        has_files = any(project.files.below(mount["source"]) for mount in mounts if RELATIVE in mount)
        if has_files or (mounts and answers.of(Flag.SAMPLES).get("") == KEEP):
            text = f"The image of {name} names no version. Which major version of PostgreSQL has written your data?"
            yield Question(Flag.POSTGRES, text, ("VERSION",), name)


def with_versions(project: Project, answers: Answers) -> Project:
    """The project with the settled versions. One that the project has come to name itself stays."""
    services = project.services.without()
    pinned = [name for name in unversioned(project) if name in answers.of(Flag.POSTGRES)]
    for name in pinned:
        image = _UNVERSIONED.fullmatch(services[name]["image"])
        assert image
        tag = "-".join(filter(None, [answers.of(Flag.POSTGRES)[name], image["variant"]]))
        services[name] = services[name].without()
        services[name]["image"] = f"{image['name']}:{tag}"
    document = project.document.without()
    document["services"] = services
    return replace(project, document=document, pinned=tuple(pinned))


def take_versions(sketch: Sketch) -> None:
    """Write the images with their versions."""
    for name in sketch.project.pinned:
        sketch.section("services", name)["image"] = escaped(sketch.project.services[name]["image"])

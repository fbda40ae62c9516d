"""Warns of the mounts whose harm only a project's source shows. The reader of stacks sees no source.

- A volume hides a build's code, since Docker fills it only from the first image. A Compose file for development mounts
  its code, as in `./src:/app/src`, and that path becomes a volume. A named volume such as `static:/srv/static`
  over `COPY . /srv` does the same. If the Dockerfile shows that, the builder refuses a new build.
- A list with `!override` hides a `./path` of data that the project has gained since `skep add`.
"""

import os
import posixpath
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from skep.installation.checkout import git_output
from skep.installation.copies import digest_of, read_origins
from skep.installation.image_files import ImageFiles
from skep.model.errors import Fault
from skep.model.folder import STACKS
from skep.model.json import object_at
from skep.specs.compose.builds import ServiceBuild, is_path
from skep.specs.compose.overrides import HiddenPath
from skep.specs.compose.paths import PLACEHOLDERS, ImpliedVolume
from skep.specs.compose.reader import Stack
from skep.specs.compose.shapes import EXTENSION, Section
from skep.system.files import read_limited
from skep.system.folders import local_path

_COMMITS_MAX = 50
"""The versions of a copy that are searched for the one of `skep add`. Each costs a call of git."""


def with_hidden_code_warnings(stack: Stack, root: Path) -> Stack:
    """Add the warnings about mounts, and the `hidden_by` of the builds. `root` is the installation's folder."""
    contexts = {context for build in stack.builds for context in _contexts(build, root)}
    by_place = {
        volume.place: _warning(volume)
        for volume in stack.implied_volumes
        if any(_has_files(path) for context in contexts for path in _places_in(context, volume.written))
    }
    builds = []
    for build in stack.builds:
        mounts = _volumes_over_image(stack, build, root)
        faults = [by_place.setdefault(mount.at("source"), _image_warning(mount)) for mount in mounts]
        builds.append(replace(build, hidden_by=tuple(map(stack.encrypted.removed_from, faults))))
    warnings = [stack.encrypted.removed_from(warning) for warning in by_place.values()]
    warnings += (path.warning for path in stack.hidden_paths if _is_new_data(path, root))
    return replace(stack, warnings=(*stack.warnings, *dict.fromkeys(warnings)), builds=tuple(builds))


# --- Volumes over code


def _contexts(build: ServiceBuild, root: Path) -> list[Path]:
    """The folders on this computer that a build reads."""
    locations = (build.context, *map(str, object_at(build.keys, "additional_contexts").values()))
    return [local_path(root, location) for location in locations if is_path(location)]


def _places_in(context: Path, written: str) -> Iterator[Path]:
    """The places in a context that a path may have meant. Its Compose file may have lain above or below the context."""
    names = [name for name in Path(os.path.normpath(written)).parts if name != ".."]
    places = (folder.joinpath(*names) for folder in (context, *context.parents))
    return (place for place in places if place.is_relative_to(context))


def _has_files(path: Path) -> bool:
    """Whether a path is a file, or a folder with files. Unreadable folders count as empty."""
    names = (name for _, _, files in os.walk(path) for name in files)
    is_file = os.path.isfile(path)  # noqa: PTH113 - pathlib raises below an unreadable folder
    return is_file or any(name not in PLACEHOLDERS for name in names)


def _warning(volume: ImpliedVolume) -> Fault:
    return volume.place.fault(
        f"remove this mount if it is code: {volume.place.quote(volume.written)} has files in a build's source, "
        "but becomes a volume, which no release updates. "
        f"If it is data, add `{volume.key}: {{}}` to the top-level `volumes`"
    )


def _volumes_over_image(stack: Stack, build: ServiceBuild, root: Path) -> list[Section]:
    """The mounts of a built service that lie over files of its build."""
    mounts = stack.project.section("services", build.service).get("volumes", ())
    doubtful = [mount for mount in mounts if _may_hide_code(stack, mount)]
    if not doubtful or not is_path(build.context):
        return []
    image = ImageFiles(local_path(root, build.context), build)
    return [mount for mount in doubtful if image.fills(posixpath.normpath(mount.get("target", "/")))]


def _may_hide_code(stack: Stack, mount: Section) -> bool:
    """Whether the first image fills a mount's volume, and the user has not said that it holds data."""
    key = mount.get("source", "")
    if mount["type"] not in ("", "volume") or not key or mount.section("volume").get("nocopy"):
        return False
    is_declared_path = "path" in mount and all(volume.key != key for volume in stack.implied_volumes)
    settings = stack.project.section("volumes", key, EXTENSION)
    return not (is_declared_path or "backup" in settings or settings.get("disposable") is False)


def _image_warning(mount: Section) -> Fault:
    place = mount.at("source")
    return place.fault(
        f"remove this mount if it is code: the build puts files into {place.quote(mount['target'])}, but the volume "
        "keeps those of the first release. If it is data, or if the service renews the files at each start, "
        f"add `{mount['source']}: {{x-skep: {{disposable: false}}}}` to the top-level `volumes`"
    )


# --- Data under `!override`


def _is_new_data(path: HiddenPath, root: Path) -> bool:
    """Whether a hidden mount is none that `skep add` has dropped as code.

    The copy as `add` wrote it has only such mounts. If that version is lost, code is what the project's git has.
    """
    home = root / STACKS / path.folder
    origins = read_origins(home)
    origin = origins.get(path.file)
    if origin is None or _digest_at(home / path.file) == origin.copied:
        return False
    if first := _committed_version(home / path.file, origin.copied):
        return not all(text in first for text in path.texts)
    # The paths of several merged files all begin at the first one.
    folders = {local_path(home, one.original).parent for one in origins.values() if one.is_included or one is origin}
    present = list(filter(os.path.isdir, folders))
    return bool(present) and not any(_is_code(folder, path.written) for folder in present)


def _digest_at(path: Path) -> str:
    try:
        return digest_of(read_limited(path))
    except OSError:
        return ""


def _committed_version(copy: Path, digest: str) -> str:
    """The text with this digest among a file's last commits in the installation's git, or ""."""
    commits = git_output(copy.parent, "log", f"--max-count={_COMMITS_MAX}", "--format=%H", "--", f"./{copy.name}")
    texts = (git_output(copy.parent, "show", f"{commit}:./{copy.name}") or "" for commit in (commits or "").split())
    return next((text for text in texts if digest_of(os.fsencode(text)) == digest), "")


def _is_code(project: Path, written: str) -> bool:
    """Whether git has files at a path of the project. Without git, any file counts."""
    listed = git_output(project, "ls-files", "-z", "--", f":(literal){written}")
    if listed is None:
        return _has_files(project / written)
    return any(posixpath.basename(file) not in PLACEHOLDERS for file in listed.split("\0") if file)

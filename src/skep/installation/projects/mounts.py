"""Decides what becomes of the paths that a project's services mount."""

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from skep.installation.projects.draft import Draft, Override, as_written
from skep.installation.projects.encryption import is_confidential
from skep.installation.projects.project import Project, escaped
from skep.installation.projects.questions import Answers, Flag, MountKind, Question
from skep.model.databases import is_within
from skep.model.errors import RefusedError, did_you_mean
from skep.model.folder import ENV_FILE
from skep.model.paths import path_key
from skep.specs.compose.mounts import RELATIVE
from skep.specs.compose.paths import SETTINGS_MAX, SQLITE
from skep.specs.compose.shapes import Section

Kinds = Mapping[str, MountKind]
"""The user's answers, by paths from the project's folder."""

_MEANINGS = "Is it code (the mount is dropped), settings (copied, read-only) or data (an empty volume)?"
_SHORT_KEYS = {"type", "source", "target", "read_only"}


def mounted_paths(project: Project) -> dict[str, list[tuple[str, Section]]]:
    """The services that mount each path of the project, with their mounts."""
    uses: dict[str, list[tuple[str, Section]]] = {}
    for name, service in project.services.items():
        for mount in (mount for mount in service.get("volumes", ()) if RELATIVE in mount):
            uses.setdefault(project.files.relative(mount["source"]), []).append((name, mount))
    return uses


def settle_mounts(project: Project, answers: Answers, stored: Answers) -> Answers:
    """Add the decisions that are stored or inferred. Raises RefusedError for a new answer that suits no mount.

    A stored decision outranks the project's folder, because each clone has other untracked files.
    """
    files = project.files
    sources = {path: uses[0][1]["source"] for path, uses in mounted_paths(project).items()}
    for path, kind in answers.mounts.items():
        if path not in sources:
            raise RefusedError(f"{Flag.MOUNT}: no service mounts {path}{did_you_mean(path, sources)}")
        if fault := _kind_fault(kind, files.below(sources[path])):
            raise RefusedError(f"{Flag.MOUNT}: {path} {fault}")
    kinds = {
        path: kind
        for path, kind in {**stored.mounts, **answers.mounts}.items()
        if path in sources and not _kind_fault(kind, files.below(sources[path]))
    }

    def is_empty(path: str) -> bool:
        found = files.below(sources[path])
        return found is not None and (not found or path in stored.empty_folders)

    def keeps_dotenv(path: str) -> bool:
        if stored.mounts.get(path) is MountKind.CODE:
            return path in stored.dotenv_mounts
        dotenv = posixpath.join(sources[path], ENV_FILE)
        return files.below(dotenv) is None and bool(files.content(dotenv))

    return replace(
        answers,
        mounts=kinds,
        empty_folders=tuple(path for path in sources if path not in kinds and is_empty(path)),
        dotenv_mounts=tuple(path for path in sources if kinds.get(path) is MountKind.CODE and keeps_dotenv(path)),
    )


def _kind_fault(kind: MountKind, found: Sequence[str] | None) -> str:
    """Why a path with these files cannot be of a kind, or ""."""
    if kind is MountKind.DATA and found is None:
        return "is a file, and only a folder can become a volume"
    if kind is MountKind.SETTINGS and found == []:
        return "has no files to copy"
    return ""


def mount_questions(project: Project, answers: Answers) -> Iterator[Question]:
    """A question for each mounted folder with files that the settled answers leave open."""
    for path, uses in mounted_paths(project).items():
        is_file = project.files.below(uses[0][1]["source"]) is None
        if not is_file and path not in answers.mounts and path not in answers.empty_folders:
            places = ", ".join(f"{service} at {mount.get('target')}" for service, mount in uses)
            yield Question(Flag.MOUNT, f"`{path}` is mounted in {places}. {_MEANINGS}", tuple(MountKind), path)


def take_mounts(draft: Draft, answers: Answers) -> None:
    """Copy the mounted settings, and correct the `volumes` of the services. Raises RefusedError."""
    for name, service in draft.project.services.items():
        mounts = service.get("volumes", ())
        corrected = [entry for mount in mounts for entry in _corrected(draft, name, mount, answers)]
        if corrected != [_entry(draft, mount) for mount in mounts]:
            draft.section("services", name)["volumes"] = Override(corrected)
    for name, service in draft.project.document.section("disabled").items():
        if any(RELATIVE in mount for mount in service.get("volumes", ())):
            draft.warnings.append(f"before you enable {name}, correct its mounts: their files are not copied")


def _corrected(draft: Draft, service: str, mount: Section, answers: Answers) -> list[object]:
    """The entries that replace a mount."""
    if RELATIVE not in mount:
        return [_entry(draft, mount)]
    project = draft.project
    path = project.files.relative(mount["source"])
    kinds = answers.mounts
    if path in answers.empty_folders:
        return [_entry(draft, mount)]
    if kinds.get(path) is MountKind.CODE:
        return _drop_code(draft, service, mount, keeps_dotenv=path in answers.dotenv_mounts)
    if kinds.get(path) is MountKind.DATA:
        draft.section("volumes", path_key(draft.place(mount["source"])))
        return [_entry(draft, mount)]
    return _take_settings(draft, service, mount, kinds)


def _drop_code(draft: Draft, service: str, mount: Section, *, keeps_dotenv: bool) -> list[object]:
    """Warn of the losses, and return a mount of the folder's `.env`, which many programs read themselves."""
    project = draft.project
    target = mount.get("target", "")
    if service not in project.builds:
        path = project.files.relative(mount["source"])
        draft.warnings.append(f"{service} no longer mounts {path}, and has no `build` that could supply its files")
    if not mount.get("read_only"):
        loss = f"each release deletes the files that a service writes in {target} outside a volume"
        draft.warnings.append(f"{loss}, such as uploads or an SQLite database. If there are any, mount a volume")
    dotenv = posixpath.join(mount["source"], ENV_FILE)
    is_env_file = any(source["path"] == dotenv for source in project.env_files[service])
    if is_env_file or not keeps_dotenv:
        return []
    return _take_settings(draft, service, Section(mount.place, source=dotenv, target=f"{target}/{ENV_FILE}"), {})


def _is_kept_from_git(project: Project, path: str, content: bytes) -> bool:
    """Whether a file has settings that git ignores. A script must stay executable, and a database is to be refused."""
    return bool(content) and not content.startswith((b"#!", SQLITE)) and project.files.is_ignored(path)


def _take_settings(draft: Draft, service: str, mount: Section, kinds: Kinds) -> list[object]:
    """Copy the files of a mount, and return its entries. Each confidential file gets its own, of a secret."""
    project = draft.project
    paths = _settings_files(project, mount["source"], kinds)
    others = [other.get("target", "") for other in project.services[service]["volumes"] if other is not mount]
    entries: list[object] = []
    has_copies = False
    for path in paths:
        content = project.files.content(path)
        target = posixpath.normpath(posixpath.join(mount.get("target", ""), posixpath.relpath(path, mount["source"])))
        if not (is_confidential(project, path, content, target) or _is_kept_from_git(project, path, content)):
            draft.copy(path, content)
            has_copies = True
        elif target not in others:
            secret = f"./{ENV_FILE}" if path == project.dotenv else draft.encrypt(path, content)
            entries.append(f"{secret}:{escaped(target)}:ro")
    return [_entry(draft, mount), *entries] if has_copies or not paths else entries


def _settings_files(project: Project, source: str, kinds: Kinds) -> list[str]:
    """The mounted file, or the files of a mounted folder without the data inside it."""
    files = project.files
    found = files.below(source)
    if found is None:
        return [source]
    name = files.relative(source)
    if len(found) > SETTINGS_MAX:
        raise RefusedError(f"{name} has more than {SETTINGS_MAX} files, too many for settings: put them into the image")
    data = [path for path, kind in kinds.items() if kind is MountKind.DATA and is_within(path, name)]
    return [path for path in found if not any(is_within(files.relative(path), folder) for folder in data)]


def _entry(draft: Draft, mount: Section) -> object:
    """An unchanged mount, as `compose.yaml` must write it."""
    source = escaped(draft.place(mount["source"])) if RELATIVE in mount else ""
    keeps_source = not source or source == mount[RELATIVE].rstrip("/")
    if mount.place.template and keeps_source:
        return mount.place.template
    written = {key: as_written(mount, key) for key, value in mount.items() if value not in ("", {}) and key != RELATIVE}
    if not keeps_source or (source and not mount.at("source").template):
        written["source"] = source
    if mount.places or written.keys() - _SHORT_KEYS:
        return written
    parts = [written.get("source"), written.get("target"), "ro" if mount.get("read_only") else ""]
    return ":".join(str(part) for part in parts if part)

"""Decides what becomes of the paths that a project's services mount."""

import errno
import posixpath
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from skep.installation.projects.containers import SYSTEM_FOLDERS, Container, find_containers, source_of, target_of
from skep.installation.projects.encryption import is_confidential
from skep.installation.projects.images import CODE_FILE, context_of
from skep.installation.projects.project import Project, escaped
from skep.installation.projects.questions import Answers, Flag, MountKind, Question
from skep.installation.projects.settings_secrets import needs_secret, secret_mounts
from skep.installation.projects.sketch import Override, Sketch, as_written
from skep.model.databases.databases import is_within
from skep.model.databases.servers.postgres import POSTGRES_HOME
from skep.model.errors import RefusedError, did_you_mean
from skep.model.folder import ENV_FILE
from skep.model.stacks.paths import path_key
from skep.model.user_text import printable
from skep.specs.compose.host import absolute
from skep.specs.compose.mounts import RELATIVE
from skep.specs.compose.paths import SETTINGS_MAX, large_file_fault
from skep.specs.compose.shapes import Section

Kinds = Mapping[str, MountKind]
"""The user's answers, by paths from the project's folder."""

_MEANINGS = "Is it code (the mount is dropped), settings (copied, read-only) or data (an empty volume)?"
_VARIABLE = re.compile(r"\$\{[^}]*\}")
_BUILT_FOLDERS = ("node_modules", "vendor", ".venv", "venv", ".next", ".nuxt", "deps", "_build")
_BAD_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]")
"""A control character, or a byte of a file name that is not UTF-8."""
_PROJECT_KINDS = (MountKind.CODE, MountKind.SETTINGS, MountKind.DATA)
_HOST_KINDS = (MountKind.DATA, MountKind.HOST)
_HOST_SYSTEM = (*SYSTEM_FOLDERS, "/var/lib/docker", "/lib/modules", "/usr/share/zoneinfo")
_HOST_VOLUMES = "host"
"""The folder of the `./paths` that replace absolute ones."""
_SETTINGS_FILE = re.compile(r".*(?:\.(?:conf|cnf|cfg|ini|toml|ya?ml|xml|sql|sh|template|properties)|/Caddyfile)")
_SHORT_KEYS = {"type", "source", "target", "read_only"}


def mounted_paths(project: Project) -> dict[str, list[tuple[str, Section]]]:
    """The services that mount each path of the project, with their mounts."""
    uses: dict[str, list[tuple[str, Section]]] = {}
    for name, service in project.services.items():
        for mount in (mount for mount in service.get("volumes", ()) if RELATIVE in mount):
            uses.setdefault(project.files.relative(mount["source"]), []).append((name, mount))
    return uses


def host_paths(document: Section) -> dict[str, list[tuple[str, Section]]]:
    """The services that can write each absolute path, with their mounts. A host's system folders do not count."""
    uses: dict[str, list[tuple[str, Section]]] = {}
    for name, service in document.section("services").items():
        for mount in (mount for mount in service.get("volumes", ()) if not mount.get("read_only")):
            path = _host_path(mount)
            if path and not any(is_within(path, folder) for folder in _HOST_SYSTEM) and path != "/":
                uses.setdefault(path, []).append((name, mount))
    return uses


def _host_path(mount: Section) -> str:
    is_absolute = mount["type"] == "bind" and RELATIVE not in mount and mount.get("source", "").startswith("/")
    return posixpath.normpath(mount["source"]) if is_absolute else ""


def settle_mounts(project: Project, answers: Answers, stored: Answers) -> Answers:
    """Add the decisions that are stored or inferred. Raises RefusedError for a new answer that suits no mount.

    A stored decision outranks the project's folder, because each clone has other untracked files.
    """
    files = project.files
    sources = {path: uses[0][1]["source"] for path, uses in mounted_paths(project).items()}
    known = [*sources, *host_paths(project.document)]

    def fault_of(path: str, kind: MountKind) -> str:
        if path in sources:
            return _kind_fault(kind, files.below(sources[path]))
        return "" if kind in _HOST_KINDS else f"is an absolute path, which takes {' or '.join(_HOST_KINDS)}"

    for path, kind in answers.mounts.items():
        if path not in known:
            raise RefusedError(f"{Flag.MOUNT}: no service mounts {path}{did_you_mean(path, known)}")
        if fault := fault_of(path, kind):
            raise RefusedError(f"{Flag.MOUNT}: {path} {fault}")
    given = {**stored.mounts, **answers.mounts}
    kinds = {path: kind for path, kind in given.items() if path in known and not fault_of(path, kind)}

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


def likely_kind(project: Project, path: str) -> MountKind:
    """A guess for a mounted folder. It only serves to list the questions that may follow, and for an example."""
    source = absolute(project.files.root, path)
    holds_context = any(is_within(context_of(project, service), source) for service in project.builds)
    has_code = any(map(CODE_FILE.fullmatch, project.files.below(source) or ()))
    uses = mounted_paths(project)[path]
    is_read_only = all(mount.get("read_only") for _, mount in uses)
    is_built = any(service in project.builds for service, _ in uses)
    if holds_context or (has_code and (is_built or not is_read_only)) or path == ".":
        return MountKind.CODE
    has_settings = all(map(_SETTINGS_FILE.fullmatch, project.files.below(source) or ()))
    return MountKind.SETTINGS if is_read_only or has_settings else MountKind.DATA


def _kind_fault(kind: MountKind, found: Sequence[str] | None) -> str:
    """Why a path with these files cannot be of a kind, or ""."""
    if kind is MountKind.DATA and found is None:
        return "is a file, and only a folder can become a volume"
    if kind is MountKind.SETTINGS and found == []:
        return "has no files to copy"
    if kind is MountKind.HOST:
        return "is a path of the project, which no host has"
    return ""


def mount_questions(project: Project, answers: Answers) -> Iterator[Question]:
    """A question for each mounted folder with files that the settled answers leave open."""
    for path, uses in mounted_paths(project).items():
        is_file = project.files.below(uses[0][1]["source"]) is None
        if not is_file and path not in answers.mounts and path not in answers.empty_folders:
            places = ", ".join(f"{service} at {mount.get('target')}" for service, mount in uses)
            fact = f"`{path}` is mounted in {places}."
            likely = likely_kind(project, path)
            yield Question(Flag.MOUNT, f"{fact} {_MEANINGS}", _PROJECT_KINDS, path, short_text=fact, likely=likely)


def host_path_questions(project: Project, answers: Answers) -> Iterator[Question]:
    """A question for each new absolute path. It has no likely reply: a media library would become an empty volume."""
    for path, uses in host_paths(project.document).items():
        if path not in answers.mounts and path not in answers.present:
            text = (
                f"{', '.join(dict(uses))} can write {path}. Is it data (an empty volume, with backups), "
                "or does it stay a folder of the host (which must exist there, and has no backups)?"
            )
            yield Question(Flag.MOUNT, text, _HOST_KINDS, path)


def take_mounts(sketch: Sketch, answers: Answers) -> None:
    """Copy the mounted settings, and correct the `volumes` of the services. Raises RefusedError."""
    containers = find_containers(sketch.project, answers)
    for name, service in sketch.project.services.items():
        mounts = service.get("volumes", ())
        added = answers.volumes.get(name, {})
        kept = [mount for mount in mounts if not _is_replaced(sketch, name, mount, added)]
        kept = [mount for mount in kept if not _shields_packages(mount, containers[name])]
        corrected = [entry for mount in kept for entry in _corrected(sketch, name, mount, answers)]
        new = [_added_entry(sketch, source, target) for target, source in sorted(added.items())]
        new += _nested_entries(sketch, kept, answers, taken=added)
        if corrected != [_entry(sketch, mount) for mount in mounts]:
            sketch.section("services", name)["volumes"] = Override([*corrected, *new])
        elif new:
            sketch.section("services", name).setdefault("volumes", []).extend(new)
    for name, service in sketch.project.document.section("disabled").items():
        if name not in sketch.project.turned_off and any(RELATIVE in mount for mount in service.get("volumes", ())):
            sketch.warnings.append(f"before you enable {name}, correct its mounts: their files are not copied")


def _nested_entries(sketch: Sketch, mounts: Sequence[Section], answers: Answers, taken: Iterable[str]) -> list[str]:
    """The mounts that show a service the volumes of paths inside its own, as in `./data/images` inside `./data`."""
    project = sketch.project
    data = [*answers.empty_folders, *(path for path, kind in answers.mounts.items() if kind is MountKind.DATA)]
    targets = {*taken, *map(target_of, mounts)}
    entries = {}
    for mount in (mount for mount in mounts if RELATIVE in mount):
        outer = project.files.relative(mount["source"])
        for inner in sorted(path for path in data if outer in data and path.startswith(f"{outer}/")):
            if (target := posixpath.join(target_of(mount), posixpath.relpath(inner, outer))) not in targets:
                entries[target] = _added_entry(sketch, f"./{inner}", target) + (":ro" if mount.get("read_only") else "")
    return list(entries.values())


def _is_replaced(sketch: Sketch, service: str, mount: Section, added: Mapping[str, str]) -> bool:
    """Whether an added volume takes the place of a project's mount, and warn if that is unexpected."""
    target = target_of(mount)
    source = source_of(sketch.project, mount)
    if target in added:
        if source not in ("", added[target]):
            cause = "a new volume would hide its data"
            sketch.warnings.append(f"{service} keeps {added[target]} at {target}, in place of {source}: {cause}")
        return True
    moved = [place for place in added if added[place] == source and is_within(place, POSTGRES_HOME)]
    if moved and is_within(target, POSTGRES_HOME):
        cause = "this version of PostgreSQL needs it there"
        sketch.warnings.append(f"{service} mounts {source} at {moved[0]}, in place of {target}: {cause}")
        return True
    return False


def _shields_packages(mount: Section, container: Container) -> bool:
    """Whether an anonymous volume has only kept a dropped mount from hiding the image's packages.

    Left in place, it would be copied at each start, and each release would have to stop the service first.
    """
    target = target_of(mount)
    is_anonymous = mount["type"] == "volume" and not mount.get("source")
    is_in_code = any(is_within(target, target_of(code)) for code in container.dropped)
    return is_anonymous and is_in_code and posixpath.basename(target) in _BUILT_FOLDERS


def _added_entry(sketch: Sketch, source: str, target: str) -> str:
    """Declare an added volume, and return its mount."""
    if source.startswith("./"):
        source = sketch.place(absolute(sketch.project.files.root, source))
        sketch.section("volumes", path_key(source))
    elif source not in sketch.project.document.section("volumes"):
        sketch.section("volumes", source)
    return escaped(f"{source}:{target}")


def _corrected(sketch: Sketch, service: str, mount: Section, answers: Answers) -> list[object]:
    """The entries that replace a mount."""
    if answers.mounts.get(on_host := _host_path(mount)) is MountKind.DATA:
        entry = _added_entry(sketch, f"./{_HOST_VOLUMES}{on_host}", target_of(mount))
        return [f"{entry}:ro" if mount.get("read_only") else entry]
    if RELATIVE not in mount:
        return [_entry(sketch, mount)]
    project = sketch.project
    path = project.files.relative(mount["source"])
    kinds = answers.mounts
    if path in answers.empty_folders:
        return [_entry(sketch, mount)]
    if kinds.get(path) is MountKind.CODE:
        return _dotenv_entries(sketch, service, mount) if path in answers.dotenv_mounts else []
    if kinds.get(path) is MountKind.DATA:
        sketch.section("volumes", path_key(sketch.place(mount["source"])))
        return [_entry(sketch, mount)]
    return _take_settings(sketch, service, mount, kinds)


def _dotenv_entries(sketch: Sketch, service: str, mount: Section) -> list[object]:
    """A mount of the `.env` in a dropped folder, which many programs read themselves."""
    dotenv = posixpath.join(mount["source"], ENV_FILE)
    if any(source["path"] == dotenv for source in sketch.project.env_files[service]):
        return []
    target = posixpath.join(mount.get("target", ""), ENV_FILE)
    return _take_settings(sketch, service, Section(mount.place, source=dotenv, target=target), {})


def _is_kept_from_git(project: Project, path: str, content: bytes) -> bool:
    """Whether a file has settings that git ignores. A script must stay executable."""
    return bool(content) and not content.startswith(b"#!") and project.files.is_ignored(path)


def _take_settings(sketch: Sketch, service: str, mount: Section, kinds: Kinds) -> list[object]:
    """Copy the files of a mount, and return its entries. Each confidential file gets its own, of a secret."""
    project = sketch.project
    paths = _settings_files(project, mount["source"], kinds)
    others = [other.get("target", "") for other in project.services[service]["volumes"] if other is not mount]
    entries: list[object] = []
    has_copies = False
    for path in paths:
        target = posixpath.normpath(posixpath.join(mount.get("target", ""), posixpath.relpath(path, mount["source"])))
        content = _settings_content(project, service, mount, path, target)
        is_secret = is_confidential(project, path, content, target) or _is_kept_from_git(project, path, content)
        if not (is_secret or needs_secret(sketch, path, content)):
            sketch.copy(path, content)
            has_copies = True
        elif target not in others:
            entries += secret_mounts(sketch, service, path, content, target)
    if paths and not has_copies:
        return entries
    is_folder = paths != [mount["source"]]
    return [_read_only_entry(sketch, mount) if is_folder else _entry(sketch, mount), *entries]


def _settings_content(project: Project, service: str, mount: Section, path: str, target: str) -> bytes:
    """The bytes of the file `path` of a mount. Raises RefusedError."""
    files = project.files
    name = files.relative(path)
    source = files.relative(mount["source"])
    if _BAD_CHARACTER.search(name):
        raise RefusedError(f"the name of {printable(name)} is not UTF-8, or has a control character: rename that file")
    if files.is_sqlite(path):
        drop = shlex.join([Flag.MOUNT, f"{source}={MountKind.CODE if name == source else MountKind.DATA}"])
        folder = f", keep the database in a folder of its own, and name that with {Flag.DATA}" if name == source else ""
        raise RefusedError(f"{name} is an SQLite database, whose copy would keep no change. Pass {drop}{folder}")
    try:
        return files.read(path)
    except OSError as error:
        if error.errno != errno.EFBIG:
            raise RefusedError(f"can't read {name}: {error.strerror}") from error
        fault = large_file_fault(
            f"./{name}", target, project.services[service], "" if name == source else f"./{source}"
        )
        raise RefusedError(f"{name} {fault}. Make that change in the project") from error


def _read_only_entry(sketch: Sketch, mount: Section) -> object:
    """The mount of a folder of settings, which the answer has made read-only."""
    entry = _entry(sketch, mount)
    if mount.get("read_only"):
        return entry
    if isinstance(entry, dict):
        return {**entry, "read_only": True}
    colons = _VARIABLE.sub("", str(entry)).count(":")
    if not colons:  # one variable has the whole mount
        return entry
    return f"{entry}:ro" if colons == 1 else f"{entry},ro"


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


def _entry(sketch: Sketch, mount: Section) -> object:
    """An unchanged mount, as `compose.yaml` must write it."""
    source = escaped(sketch.place(mount["source"])) if RELATIVE in mount else ""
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

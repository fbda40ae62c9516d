"""Turns the `./paths` that an installation's services mount into configs, secrets and volumes.

It rewrites the merged project as if the user had defined those objects, so the later steps know nothing of paths.
Git has no empty folders, so an empty folder counts as missing. `model/stacks/paths.py` has the names.
"""

import errno
import json
import posixpath
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, islice

from skep.model.folder import SUFFIX
from skep.model.stacks.paths import FOLDER_LABEL, PATH_LABEL, path_key
from skep.specs.compose.bodies import Namespace, has_several_tasks, is_external
from skep.specs.compose.builds import written_contexts
from skep.specs.compose.host import Files, StackFolder
from skep.specs.compose.mounts import RELATIVE
from skep.specs.compose.objects import DATA_KIB_LIMIT, DATA_NAME_MAX
from skep.specs.compose.report import VALUES, Place
from skep.specs.compose.shapes import EXTENSION, PATH_DEPTH_MAX, TOO_DEEP, Section

GIT = ".git"
PLACEHOLDERS = (".gitkeep", ".keep", ".gitignore", ".DS_Store", GIT)
"""The entries that do not make a folder full."""

LISTED_MAX = 8
"""The most files of a folder for which an error prints the `configs` lines."""

SETTINGS_MAX = 50
"""The most files of a folder that becomes configs."""

CONFIG_BYTES_LIMIT = DATA_KIB_LIMIT["configs"] * 1024

SCRIPT_MODE = 0o555
FOLDER_MODE = 0o755

_FILE_NAME = re.compile(r".+\.(?!d$)[a-zA-Z][a-zA-Z0-9]{0,9}|[A-Z][a-z]+file|\.(?:env|ht[a-z]+|[a-z]+rc)")
SQLITE = b"SQLite format 3\0"
PRIVATE_KEY = re.compile(rb"-----BEGIN [A-Z0-9 ]*PRIVATE KEY[A-Z ]*-----|AGE-SECRET-KEY-1[A-Z0-9]{58}")
_INIT_SCRIPTS = "/docker-entrypoint-initdb.d/"
"""The folder whose scripts the images of PostgreSQL, MySQL and MariaDB run on a new database."""
_IMPORT = 'To copy files into it, see "Bring existing data" in docs/deploy.md'


@dataclass(frozen=True, slots=True)
class ImpliedVolume:
    """The mount of a path that became a volume which the stack does not declare. `written` is that path."""

    written: str
    key: str
    place: Place


@dataclass(frozen=True, slots=True)
class _Use:
    """A mount of a path by a service. `path` is written from the stack's folder.

    targets: those of all mounts, configs and secrets that the stack file gives the service.
    folder: the mounted path, if `path` only lies inside it.
    """

    service: Section
    mount: Section
    path: str
    targets: frozenset[str]
    folder: str = ""

    @property
    def place(self) -> Place:
        return self.mount.at("source")

    @property
    def source(self) -> str:
        """The absolute path."""
        return str(self.mount["source"])

    @property
    def target(self) -> str:
        return str(self.mount.get("target", ""))

    @property
    def key(self) -> str:
        return path_key(self.path)

    def below(self, name: str) -> "_Use":
        """The mount of a single file or folder inside this folder."""
        mount = self.mount.without()
        mount.update(source=f"{self.source}/{name}", target=posixpath.normpath(posixpath.join(self.target, name)))
        return replace(self, mount=mount, path=f"{self.path}/{name}", folder=self.path)


def stack_path(source: str, directory: str) -> str:
    """An absolute path as it is written from the stack's folder, such as `./uploads`."""
    path = posixpath.relpath(source, directory)
    return path if path.split("/")[0] in (".", "..") else f"./{path}"


def replace_paths(namespace: Namespace, folder: StackFolder, files: Files) -> tuple[ImpliedVolume, ...]:
    """Replace each mount of a path in the project, in place. A mount with an error becomes a volume."""
    replacer = _Replacer(namespace, folder, files)
    replacer.run()
    return replacer.implied_volumes()


class _Replacer:
    def __init__(self, namespace: Namespace, folder: StackFolder, files: Files) -> None:
        self._project = namespace.project
        self._stack = namespace.stack
        self._report = namespace.report
        self._folder = folder
        self._files = files
        self._declared = set(self._project.section("volumes").places)
        """The keys of the user's own volumes. With such a key, any path but a file is that volume."""
        self._volume_uses: list[_Use] = []
        self._listings: dict[str, list[str]] = {}
        self._contents: dict[str, tuple[bytes | None, str]] = {}
        self._source_folders = {folder.directory, *written_contexts(self._project)}
        """A path that holds one of these has source code or the stack's own files, and never becomes configs."""

    def run(self) -> None:
        services = self._project.section("services")
        for name, written in services.items():
            if any(RELATIVE in mount for mount in written.get("volumes", ())):
                services[name] = self._replaced(written)
        for use in self._volume_uses:
            self._fail(use, self._volume_fault(use))

    def implied_volumes(self) -> tuple[ImpliedVolume, ...]:
        undeclared = (use for use in self._volume_uses if use.key not in self._declared)
        return tuple(ImpliedVolume(use.mount[RELATIVE], use.key, use.place) for use in undeclared)

    def _replaced(self, written: Section) -> Section:
        """A copy of a service without paths. The original may share its parts with a service that extends it."""
        service = written.without()
        service["volumes"] = []
        entries = (entry for kind in ("volumes", "configs", "secrets") for entry in written.get(kind, ()))
        targets = frozenset(posixpath.normpath(entry.get("target", "")) for entry in entries)
        for mount in written["volumes"]:
            if RELATIVE not in mount:
                service["volumes"].append(mount)
                continue
            self._add(_Use(service, mount, stack_path(mount["source"], self._folder.directory), targets))
        return service

    def _add(self, use: _Use) -> None:
        """Give the service the object that its path stands for."""
        if not use.target.startswith("/"):
            self._fail(use, "needs an absolute path in the container as its target")
        elif use.source.endswith(SUFFIX) or self._files.is_encrypted_env(use.source):
            self._add_file("secrets", use)
            return
        else:
            try:
                found = self._files_in(use)
            except NotADirectoryError:
                self._add_config(use)
                return
            except OSError as error:
                advice = "Move it into the stack's folder, or mount a named volume or an absolute path on the hosts"
                self._fail(use, f"cannot be used: {error.strerror}. {advice}")
            else:
                self._add_folder(use, found)
                return
        self._add_volume(use)

    def _fail(self, use: _Use, fault: str) -> None:
        if fault:
            self._report.error(use.place, f"{use.place.quote(use.path)} {fault}")

    # --- The folder

    def _files_in(self, use: _Use) -> list[str]:
        """The first files of a folder, or none if it is a declared volume. Raises NotADirectoryError for a file."""
        try:
            names = sorted(self._folder.entries(use.source))
        except FileNotFoundError:
            self._require_absent(use.source)
            names = []
        if use.key in self._declared:
            return []
        if use.source not in self._listings:
            self._listings[use.source] = self._listing(use, names)
        return self._listings[use.source]

    def _listing(self, use: _Use, names: Sequence[str]) -> list[str]:
        """The first files of a folder.

        Releases up to 0.7.0 mounted the files of a small `.git`. They stay, since their loss would restart services.
        """
        with_git = list(islice(self._walk(use, "", names, set(PLACEHOLDERS) - {GIT}), SETTINGS_MAX + 1))
        git_folders = [name.partition(f"{GIT}/")[0] + GIT for name in with_git if GIT in name.split("/")[:-1]]
        if git_folders and len(with_git) > SETTINGS_MAX:
            return list(islice(self._walk(use, "", names, PLACEHOLDERS), SETTINGS_MAX + 1))
        if git_folders:
            folder = use.place.quote(f"{use.path}/{git_folders[0]}")
            self._report.warn(use.place, f"delete {folder}: git does not commit it, so each other clone lacks it")
        return with_git

    def _add_folder(self, use: _Use, found: Sequence[str]) -> None:
        if not found:
            self._volume_uses.append(use)
            self._add_volume(use)
        elif fault := self._settings_fault(use, found):
            self._fail(use, fault)
            self._add_volume(use)
        else:
            self._add_settings(use, found)

    def _require_absent(self, source: str) -> None:
        """Raise OSError if a path that cannot be opened leads through a broken link or a file."""
        parent, name = posixpath.split(source)
        try:
            is_listed = name in self._folder.entries(parent)
        except FileNotFoundError:
            self._require_absent(parent)
            return
        except NotADirectoryError:
            raise OSError(errno.EINVAL, f"{posixpath.basename(parent)} is not a folder") from None
        if is_listed:
            raise OSError(errno.EINVAL, f"{name} is a link to nothing")

    def _walk(self, use: _Use, below: str, names: Sequence[str], skipped: Collection[str]) -> Iterator[str]:
        """The files among the `names` of a folder `below` the path, and in its folders."""
        if below.count("/") >= PATH_DEPTH_MAX:
            self._report.abort(use.place, TOO_DEEP)
        for name in (posixpath.join(below, name) for name in names if name not in skipped):
            self._files.count(f"{use.source}/{name}", use.place)
            try:
                inner = sorted(self._folder.entries(f"{use.source}/{name}"))
            except OSError:
                yield name
            else:
                yield from self._walk(use, name, inner, skipped)

    # --- Folders of settings

    def _settings_fault(self, use: _Use, found: Sequence[str]) -> str:
        """Why a folder with these files cannot become configs, or ""."""
        if not self._report.compose_defaults.mounts_settings_folders:
            return _full_folder_fault(use, found, "is a folder with files")
        if any(f"{folder}/".startswith(f"{use.source}/") for folder in self._source_folders):
            return _full_folder_fault(use, found, "holds the stack's own files or the context of a build")
        if len(found) > SETTINGS_MAX:
            return _full_folder_fault(use, found, f"is a folder with more than {SETTINGS_MAX} files")
        return ""

    def _add_settings(self, use: _Use, found: Sequence[str]) -> None:
        """Mount a folder's files as configs. The tmpfs below them hides the image's files, and refuses writes."""
        for_data = f"If the service keeps data there, {_declare(use)}. That volume does not get these files"
        for name in (name for name in found if not self._is_covered(use, name)):
            file = use.below(name)
            content, fault = self._content(file)
            if content and fault:
                self._fail(use, f"cannot become configs: {name} {fault}. {for_data}")
                return
            if content is not None:
                self._add_file("configs", file, content)
        options = Section(use.place, mode=FOLDER_MODE)
        use.service["volumes"].append(
            Section(use.place, type="tmpfs", target=use.target, read_only=True, tmpfs=options)
        )
        if not use.mount.get("read_only"):
            remedy = f"add `:ro` if the service only reads {use.place.quote(use.path)}"
            self._report.warn(use.place, f"{remedy}. It is no volume, so writes to it fail. {for_data}")

    def _is_covered(self, use: _Use, name: str) -> bool:
        """Whether a file of the folder lies under another mount of the service, or in a path that is a volume."""
        steps = map(use.below, accumulate(name.split("/"), posixpath.join))
        return any(step.target in use.targets or step.key in self._declared for step in steps)

    # --- Files

    def _content(self, use: _Use) -> tuple[bytes | None, str]:
        """A file's content, and why it cannot be a config. Each file is read once, even if many services mount it."""
        self._report.count(VALUES, 1, use.place)
        if use.source not in self._contents:
            content = self._files.content(use.source, use.place, may_be_cut=True)
            self._contents[use.source] = content, "" if content is None else _content_fault(use, content)
        return self._contents[use.source]

    def _add_config(self, use: _Use) -> None:
        content, fault = self._content(use)
        if content is None:
            return
        if fault:
            self._fail(use, fault)
            return
        self._add_file("configs", use, content)

    def _add_file(self, kind: str, use: _Use, content: bytes | None = None) -> None:
        """Define a config or secret, and give it to the service. The `content` of a secret is not read here."""
        key = path_key(use.path, min(len(use.key), DATA_NAME_MAX - len(self._stack) - 1))
        definition = Section(use.place, labels=Section(use.place, **{PATH_LABEL: use.path}))
        if content == b"":  # Docker refuses an empty config
            definition.put("content", "\n", use.place)
        else:
            definition.put("file", use.source, use.place)
        if use.folder:
            definition["labels"][FOLDER_LABEL] = use.folder
        if self._define(kind, key, definition).section("labels").get(PATH_LABEL) != use.path:
            self._fail(use, f"needs the key {key}, which the top-level {kind} already have; rename that one")
        reference = Section(use.place, source=key, target=use.target)
        if content and content.startswith(b"#!"):
            reference["mode"] = SCRIPT_MODE
        use.service[kind] = [*use.service.get(kind, ()), reference]

    def _define(self, kind: str, key: str, definition: Section) -> Section:
        """Add a top-level object unless its key exists. Returns the object that has the key."""
        defined = self._project.setdefault(kind, Section(self._project.place))
        if key not in defined:
            defined.put(key, definition, definition.place)
        return self._project.section(kind, key)

    # --- Volumes

    def _add_volume(self, use: _Use) -> None:
        self._define("volumes", use.key, Section(use.place))
        mount = use.mount.without("bind", RELATIVE)
        mount.update(type="volume", source=use.key, path=use.path)
        use.service["volumes"].append(mount)
        own = use.service.section(EXTENSION)
        if "dump_of" in own and posixpath.normpath(own["dump_of"]) == posixpath.normpath(use.mount[RELATIVE]):
            use.service[EXTENSION] = own.without()
            use.service[EXTENSION]["dump_of"] = use.key

    def _volume_fault(self, use: _Use) -> str:
        """Why a missing or empty path cannot be a volume, or ""."""
        for other in self._volume_uses:
            if use.source.startswith(f"{other.source}/") and not self._is_mounted_inside(use, other):
                outer = other.place.quote(other.path)
                return f"lies inside {outer}, but each would become a volume of its own. Move it out of {outer}"
            if other.key == use.key and other.path != use.path:
                return f"would share a volume with {other.place.quote(other.path)}; rename one"
        if use.key not in self._declared and (sign := self._sign_of_file(use)):
            return f"is missing or empty, and {sign}. Add the file, and commit it. For an empty volume, {_declare(use)}"
        if _spreads(use.service) and _keeps_local_data(self._project.section("volumes", use.key)):
            return (
                "would be another volume on each node, without a backup, because the service is global, or spreads its "
                "replicas by host ports or `placement`. Let them share a host. "
                f"For a cache, {_declare(use, '{x-skep: {disposable: true}}')}"
            )
        return ""

    def _is_mounted_inside(self, inner: _Use, outer: _Use) -> bool:
        """Whether the service of `outer` also mounts `inner` at its place in there, and so sees one tree of files."""
        place = posixpath.join(outer.mount.get("target", ""), posixpath.relpath(inner.source, outer.source))
        own = (use for use in self._volume_uses if use.service is outer.service and use.source == inner.source)
        return any(posixpath.normpath(use.mount.get("target", "")) == posixpath.normpath(place) for use in own)

    def _sign_of_file(self, use: _Use) -> str:
        """The reason to think that a missing path should have content, or ""."""
        if _FILE_NAME.fullmatch(posixpath.basename(use.source)):
            return "is named like a file"
        if all(other.mount.get("read_only") for other in self._volume_uses if other.path == use.path):
            return "is only mounted read-only"
        if use.mount.section("bind").get("create_host_path") is False:
            return "has `create_host_path: false`"
        return ""


def _spreads(service: Section) -> bool:
    """Whether the service's containers must run on several nodes, so that no pin can keep them with a volume."""
    deploy = service.section("deploy")
    placement = deploy.section("placement")
    is_placed_apart = bool(placement.get("max_replicas_per_node") or placement.get("preferences"))
    has_host_port = any(port.get("mode") == "host" for port in service.get("ports", ()))
    uses_host = has_host_port or service.get("network_mode") == "host"
    is_global = deploy.get("mode", "").startswith("global")
    return is_global or (has_several_tasks(service) and (is_placed_apart or uses_host))


def _keeps_local_data(volume: Section) -> bool:
    is_local = volume.get("driver", "local") == "local" and not (volume.get("driver_opts") or is_external(volume))
    return is_local and not volume.section(EXTENSION).get("disposable")


def _declare(use: _Use, settings: str = "{}") -> str:
    return f"add `{use.key}: {settings}` to the top-level `volumes`"


def _content_fault(use: _Use, content: bytes) -> str:
    """Why a file cannot be a config, or ""."""
    folder = "mount a folder that holds no code, such as `./data:/data`, and have the service keep the file there"
    if not content:
        return f"is empty, which a config cannot be. Give it content. If the service writes it, {folder}"
    if content.startswith(SQLITE):
        return f"is an SQLite database, which would keep no change as a config. Instead, {folder}. {_IMPORT}"
    if len(content) >= CONFIG_BYTES_LIMIT:
        return large_file_fault(use.path, use.target, use.service, use.folder)
    if PRIVATE_KEY.search(content):
        return (
            "has a private key, which a config does not hide. Store it with `skep secret set NAME`, delete the file, "
            f"and mount `../../secrets/NAME{SUFFIX}:{use.target}`"
        )
    return ""


def large_file_fault(path: str, target: str, service: Section, folder: str = "") -> str:
    """Why a mounted file is too large, and what helps. `folder` is the mounted path, if the file lies inside it."""
    into_image = _into_image(folder or path, target.removesuffix(path.removeprefix(folder) if folder else ""), service)
    start = f"is too large for a config, which must be smaller than {DATA_KIB_LIMIT['configs']} KiB"
    if not (target.startswith(_INIT_SCRIPTS) and target.endswith(".sql")):
        return f"{start}. To put it into the image, {into_image}"
    mount = "" if folder else ", and add `.gz` to both paths of the mount"
    compressed = f"The database also runs a compressed script: run `gzip` on it{mount}"
    return f"{start}. {compressed}. If that is too large, {into_image}"


def _into_image(path: str, target: str, service: Section) -> str:
    """The edit with which a build supplies a mounted path."""
    image = service.get("image", "")
    if not image or "build" in service.places:
        return f"replace the mount by a COPY to {target} in the Dockerfile"
    dockerfile = f"FROM {service.at('image').template or image}\nCOPY {json.dumps([path, target], ensure_ascii=False)}"
    inline = json.dumps(dockerfile, ensure_ascii=False)
    return f"replace the mount and `image` by `build: {{dockerfile_inline: {inline}}}`"


def _full_folder_fault(use: _Use, found: Sequence[str], cause: str) -> str:
    """The error for a folder with files. `found` are its first files, by their paths inside it."""
    listed = {re.sub(r"[^a-zA-Z0-9._-]", "-", name).strip("._-") or "file": name for name in found[:LISTED_MAX]}
    written = use.mount[RELATIVE]
    references = (_reference(key, use.target, name) for key, name in listed.items())
    definitions = (f"{key}: {{file: {_scalar(written, name)}}}" for key, name in listed.items())
    more = ", and likewise for its other files" if len(found) > len(listed) else ""
    return (
        f"{cause}, which the hosts do not have. "
        f"(1) For settings, replace the mount by `configs: [{', '.join(references)}]`, and add "
        f"`configs: {{{', '.join(definitions)}}}` at the top level{more}. "
        f"(2) For data, {_declare(use)}. That is the volume which the path has had so far, if any. It does not get "
        f"these files. {_IMPORT}. "
        "(3) For source code, delete the mount, and put the code into the image"
    )


def _reference(key: str, folder: str, name: str) -> str:
    """An entry of a service's `configs`. A script must stay executable."""
    mode = f", mode: 0{SCRIPT_MODE:o}" if name.endswith(".sh") else ""
    return f"{{source: {key}, target: {_scalar(folder, name)}{mode}}}"


def _scalar(folder: str, name: str) -> str:
    """The path of a file in a folder, as a value of a stack file."""
    path = posixpath.join(folder, name)
    return path if re.fullmatch(r"[\w./-]+", path) else json.dumps(path.replace("$", "$$"), ensure_ascii=False)

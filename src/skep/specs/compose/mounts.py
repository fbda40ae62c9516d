"""Reads the entries of a service's `volumes` and builds its mounts."""

import re

from skep.model.json import Json, JsonObject, object_at
from skep.model.stacks.paths import PATH_LABEL
from skep.specs.compose import scalars
from skep.specs.compose.bodies import Namespace, is_external, omit_empty, renamed
from skep.specs.compose.report import VALUES, Place
from skep.specs.compose.shapes import Context, Section, choice, either, ignored, record, scalar, text
from skep.specs.compose.short_syntax import file_mode
from skep.specs.compose.yaml_tree import Node

PROPAGATIONS = ("private", "rprivate", "shared", "rshared", "slave", "rslave")

RELATIVE = "relative"
"""The key of a mount that `paths.py` must replace. Its value is the source as written."""

_PART = r"((?:[a-zA-Z]:[^:]*|[^:]+))"
_SHORT = re.compile(rf"(?>{_PART})(?::(?>{_PART})(?::{_PART})?)?")
_ONE_LETTER_VOLUME = re.compile(r"([a-zA-Z]):(/[^:]*)(?::([a-zA-Z,]+))?")
_WINDOWS_PATH = re.compile(r"[a-zA-Z]:[\\/]|\\\\[^\\.][^\\]*\\[^\\.][^\\]*\\")
_HOST_PATH = re.compile(r"[./~]|[a-zA-Z]:|\\\\")
_NO_RELABELING = "mounts are not relabeled for SELinux"
_NOT_SENT = ignored("docker stack deploy does not send it either")


def _tmpfs_mode(node: Node, place: Place, context: Context) -> object:
    return (file_mode if context.report.has_compose_key else _NOT_SENT)(node, place, context)


_FIELDS = {
    "type": "Type",
    "source": "Source",
    "target": "Target",
    "read_only": "ReadOnly",
    "consistency": "Consistency",
}
_OPTIONS = {
    "bind": ("BindOptions", {"propagation": "Propagation"}),
    "tmpfs": ("TmpfsOptions", {"size": "SizeBytes", "mode": "Mode"}),
    "image": ("ImageOptions", {"subpath": "Subpath"}),
}
_LONG = record(
    {
        "type": choice("volume", "bind", "tmpfs", "image", "npipe", "cluster"),
        "source": text,
        "target": text,
        "read_only": scalar(scalars.boolean),
        "consistency": text,
        "bind": record(
            {
                "propagation": choice(*PROPAGATIONS, checked_by_engine=True),
                "create_host_path": scalar(scalars.boolean),
                "selinux": ignored(_NO_RELABELING),
                "recursive": _NOT_SENT,
            },
            lenient=True,
        ),
        "volume": record({"nocopy": scalar(scalars.boolean), "subpath": text, "labels": _NOT_SENT}, lenient=True),
        "tmpfs": record({"size": scalar(scalars.size), "mode": _tmpfs_mode}, lenient=True),
        "image": record({"subpath": text}),
    },
    required=("type",),
)


def read_mount(node: Node, place: Place, context: Context) -> Section | None:
    """A mount in its long form. The source of a bind mount is absolute."""
    mount: Section | None = either(_short, _LONG)(node, place, context)
    if mount is None:
        return None
    kind = mount["type"] or "volume"
    source = mount.get("source", "")
    for options in ("volume", *_OPTIONS):
        if options in mount and options != kind and (options, kind) != ("bind", "npipe"):
            raise ValueError(f"{options} options can't be used with a {kind} mount")
    if kind == "tmpfs" and source:
        raise ValueError("a tmpfs mount takes no source")
    if kind not in ("tmpfs", "volume") and not source:
        raise ValueError(f"a {kind} mount needs a source")
    if kind == "bind" and not _WINDOWS_PATH.match(source):
        _resolve_source(mount, place, is_short=isinstance(node.value, str), context=context)
    return mount


def _resolve_source(mount: Section, place: Place, *, is_short: bool, context: Context) -> None:
    """Make the source of a bind mount absolute."""
    source = mount["source"]
    if context.report.is_folder and source.startswith("~"):
        raise ValueError("~ differs between machines; write a ./path, a named volume or an absolute path on the hosts")
    mount["source"] = context.path(source, place)
    if context.replaces_paths and not source.startswith(("/", "~")):
        mount[RELATIVE] = source
    else:
        _note_creation(mount, is_short=is_short, is_local=not source.startswith("/"), context=context)


def _note_creation(mount: Section, *, is_short: bool, is_local: bool, context: Context) -> None:
    """Mark a bind mount whose source Compose would create, or warn that it is not created.

    Only a relative path is looked up here, since the engine may be elsewhere.
    """
    bind = mount.section("bind")
    report = context.report
    if not bind.get("create_host_path", is_short or "bind" in mount):
        return
    is_missing = is_local and not context.exists(mount["source"])
    if report.is_folder or report.has_compose_key:  # no rules make a Swarm create it
        if "create_host_path" in bind:
            report.warn(mount.place, "the source must exist on the node, because it is not created")
    elif report.as_compose:
        mount["create"] = True
        if is_missing:
            report.warn_on_swarm(mount.place, "the source is missing, and a Swarm does not create it on its nodes")
    elif is_missing or "create_host_path" in bind:
        missing = "is missing here, and " if is_missing else ""
        report.unlike_compose(mount.place, f"the source {missing}must exist on the node, because it is not created")


def _short(node: Node, place: Place, context: Context) -> Section:
    """Read the short form of a mount: `[SOURCE:]TARGET[:OPTIONS]`."""
    written = text(node, place, context)
    if match := _ONE_LETTER_VOLUME.fullmatch(written):
        context.report.differs(place, "the single letter is the name of a volume", "takes it for a Windows drive")
    else:
        match = _SHORT.fullmatch(written)
    if not match:
        raise ValueError("must look like TARGET, SOURCE:TARGET or SOURCE:TARGET:OPTIONS, with no part empty")
    source, target, options = match.groups(default="")
    if not target:
        return Section(place, type="volume", target=source)
    mount = Section(place, type="bind" if _HOST_PATH.match(source) else "volume", source=source, target=target)
    context.report.count(VALUES, options.count(","), place)
    for option in filter(None, options.split(",")):
        if option in ("ro", "rw"):
            mount["read_only"] = option == "ro"
        elif option == "nocopy":
            mount["volume"] = Section(place, nocopy=True)
        elif option in PROPAGATIONS:
            mount["bind"] = Section(place, propagation=option)
        elif option in ("z", "Z"):
            context.report.warn_of_harmless(place, f"the option {option} is ignored: {_NO_RELABELING}")
        else:
            context.report.warn(place, "options other than ro, rw, nocopy and a propagation mode are ignored")
    return mount


def mount_body(mount: Section, namespace: Namespace) -> JsonObject:
    """An entry of `Mounts`."""
    body = renamed(mount, _FIELDS)
    body |= {name: renamed(mount[key], fields) for key, (name, fields) in _OPTIONS.items() if key in mount}
    kind = mount["type"] or "volume"
    source = mount.get("source", "")
    if kind == "cluster":
        body["ClusterOptions"] = {}
    if (kind == "volume" and source) or (kind == "cluster" and not source.startswith("group:")):
        volume = namespace.use("volumes", source, mount.at("source"))
        body["Source"] = namespace.name(source, volume)
        if kind == "volume":
            body["VolumeOptions"] = _volume_options(mount, volume, namespace)
    elif mount.get("volume"):
        namespace.report.warn(mount.at("volume"), "ignored: an anonymous volume takes no options")
    return body


def _volume_options(mount: Section, volume: Section, namespace: Namespace) -> Json:
    options = renamed(mount.section("volume"), {"nocopy": "NoCopy", "subpath": "Subpath"})
    if not is_external(volume):
        options["Labels"] = namespace.labels(volume)
        if volume.get("driver") or "driver_opts" in volume:
            options["DriverConfig"] = omit_empty(Name=volume.get("driver"), Options=volume.get("driver_opts"))
    if "path" in mount:
        options["Labels"] = {**object_at(options, "Labels"), PATH_LABEL: mount["path"]}
    return options

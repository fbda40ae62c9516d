"""Builds the create requests for a stack's networks, configs and secrets."""

from collections.abc import Iterator

from skep.model.json import Json, JsonObject
from skep.model.stack import StackData
from skep.model.user_text import decode
from skep.specs.compose import plain_passwords, sops
from skep.specs.compose.bodies import Namespace, is_external, omit_none, renamed
from skep.specs.compose.host import Files
from skep.specs.compose.merge import OBJECT_KINDS
from skep.specs.compose.report import COMPOSE_KEY, Report
from skep.specs.compose.shapes import EXTENSION, Section

DATA_NAME_MAX = 64
DATA_KIB_LIMIT = {"configs": 1000, "secrets": 500}

_SOURCES = {"configs": ("file", "content", "environment"), "secrets": ("file", "environment", "driver")}
_SUBNET = {"subnet": "Subnet", "ip_range": "IPRange", "gateway": "Gateway", "aux_addresses": "AuxiliaryAddresses"}


def check_definitions(namespace: Namespace) -> None:
    """Report definitions and keys that have no effect. Call this after building the services."""
    report = namespace.report
    for kind in OBJECT_KINDS:
        for key, definition in namespace.project.section(kind).items():
            if (kind, key) not in namespace.used and (kind not in _SOURCES or is_external(definition)):
                report.warn_of_harmless(definition.place, "ignored: no service uses it")
            elif is_external(definition):
                for setting in sorted(definition.places.keys() - {"name", "external", EXTENSION}):
                    report.warn(definition.at(setting), "ignored: an external object is used as it is")
                if definition.get("name") and definition["external"] is not True and definition["external"].get("name"):
                    report.error(definition.at("external"), "conflicts with name; write external: true")


def networks(namespace: Namespace) -> tuple[JsonObject, ...]:
    """The networks to create: those that a service uses and that are not external."""
    bodies: dict[str, JsonObject] = {}
    for key in sorted(key for kind, key in namespace.used if kind == "networks"):
        network = namespace.project.section("networks", key)
        if is_external(network):
            continue
        if network.get("driver") == "bridge":
            advice = f"remove this line, or add {COMPOSE_KEY}" if namespace.report.is_installed else "remove this line"
            namespace.report.warn_on_swarm(network.at("driver"), f"on a Swarm, services can't use a bridge; {advice}")
        name = namespace.name(key, network)
        bodies[name] = {
            "Name": name,
            "Driver": network.get("driver") or "overlay",
            "Scope": "",
            **omit_none(EnableIPv4=network.get("enable_ipv4"), EnableIPv6=network.get("enable_ipv6")),
            "IPAM": _ipam(network.section("ipam")),
            "Internal": network.get("internal", False),
            "Attachable": network.get("attachable", False),
            "Ingress": False,
            "ConfigOnly": False,
            "ConfigFrom": None,
            "Options": dict(network["driver_opts"]) if "driver_opts" in network else None,
            "Labels": namespace.labels(network),
        }
    return tuple(bodies[name] for name in sorted(bodies))


def _ipam(ipam: Section) -> Json:
    if not any(ipam.values()):
        return None
    return {
        "Driver": ipam.get("driver", ""),
        "Options": dict(ipam.section("options")) or None,
        "Config": [renamed(subnet, _SUBNET) for subnet in ipam.get("config", ())] or None,
    }


def data_objects(kind: str, namespace: Namespace, files: Files) -> tuple[StackData, ...]:
    """The configs or secrets to create. Like Docker, this includes those that no service uses."""
    found: dict[str, StackData] = {}
    for key, definition in namespace.project.section(kind).items():
        if is_external(definition):
            continue
        name = namespace.name(key, definition)
        body = {"Name": name, "Labels": namespace.labels(definition), **dict(_drivers(definition, namespace.report))}
        content = _content(kind, definition, files, namespace.report)
        if len(name) > DATA_NAME_MAX:
            namespace.report.error(definition.at("name"), f"the full name may have at most {DATA_NAME_MAX} characters")
        if name in found and found[name].content != content:
            namespace.report.error(definition.at("name"), f"two {kind} have this name but different content")
        found[name] = StackData(name, body, content)
    return tuple(found[name] for name in sorted(found))


def _drivers(definition: Section, report: Report) -> Iterator[tuple[str, Json]]:
    if definition.get("driver"):
        yield "Driver", renamed(definition, {"driver": "Name", "driver_opts": "Options"})
    elif "driver_opts" in definition:
        report.warn(definition.at("driver_opts"), "ignored: there is no driver")
    if definition.get("template_driver"):
        yield "Templating", {"Name": definition["template_driver"]}


def _content(kind: str, definition: Section, files: Files, report: Report) -> bytes | None:
    """The content of a config or secret. None if a driver supplies it, or if it cannot be read."""
    sources = [key for key in _SOURCES[kind] if key in definition.places and (key != "driver" or definition.get(key))]
    if len(sources) != 1:
        report.error(definition.place, f"needs exactly one of {', '.join(_SOURCES[kind])} and external")
        return None
    source = sources[0]
    place = definition.at(source)
    if source == "driver" or source not in definition:
        return None
    if source == "file":
        content = _file_content(kind, definition, files, report)
    else:
        text = definition["content" if source == "content" else "variable_value"]
        if text is None:
            report.error(place, f"variable {place.quote(definition['environment'])} is not set")
            return None
        content = text.encode(errors="surrogateescape")
    if content == b"":
        report.warn_on_swarm(place, f"is empty; a Swarm refuses empty {kind}")
    if content and len(content) >= DATA_KIB_LIMIT[kind] * 1024:
        report.error(place, f"must be smaller than {DATA_KIB_LIMIT[kind]} KiB")
    return content


def _file_content(kind: str, definition: Section, files: Files, report: Report) -> bytes | None:
    """The content of a config's or secret's `file`. Reports unintended ciphertext, and passwords in the clear."""
    place = definition.at("file")
    encrypted = bool(definition.section(EXTENSION).get("encrypted"))
    content = files.content(definition["file"], place, decrypt=kind == "secrets" and not encrypted, encrypted=encrypted)
    if encrypted or not content:
        return content
    file = files.name(definition["file"])
    text = decode(content, "replace")
    if kind_of_file := sops.encrypted_type(text):
        advice = sops.file_advice(place.quote(file), kind_of_file, "file")
        report.error(place, f"is encrypted by SOPS; {advice}. To pass ciphertext on, add `x-skep: {{encrypted: true}}`")
    elif kind == "secrets":
        plain_passwords.warn_of_secret(file, place, report)
    else:
        plain_passwords.warn_of_config(text, file, place, report)
    return content

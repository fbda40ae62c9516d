"""Adds the lines that a proxy's file lacks, for `skep add proxy --update`. The user's lines and comments stay."""

import io
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML
from ruamel.yaml.scalarstring import DoubleQuotedScalarString, LiteralScalarString
from ruamel.yaml.util import load_yaml_guess_indent

from skep.installation.folder import display_path, writing
from skep.installation.projects.own_file import StackText
from skep.installation.secrets import Secrets
from skep.installation.stack_files import sandbox_names, stack_reader
from skep.model.domains.proxy_settings import NO_SEARCH_DOMAIN, TRANSPORTS, TRANSPORTS_CONFIG
from skep.model.errors import RefusedError
from skep.model.folder import GENERATED_FILE
from skep.model.json import JsonObject
from skep.model.sandboxes import SANDBOXES_NETWORK
from skep.planner.doctor.proxy_lines import ProxyLines, missing_lines
from skep.planner.domains.proxies import is_proxy_spec
from skep.planner.domains.proxy_abilities import reads_swarm
from skep.planner.stacks.objects import references
from skep.specs.compose.folder import FolderStack
from skep.system.files import write_atomically

_WIDTH = 10_000
"""No line is folded."""


@dataclass(frozen=True, slots=True)
class ProxyUpdate:
    """The text of a proxy's file `before` and `after`, each with the line ends of Unix."""

    stack: FolderStack
    path: Path
    before: str
    after: str
    restarts: bool


def plan_proxy_update(secrets: Secrets, name: str) -> ProxyUpdate | None:
    """The update of this stack, or None unless the user has written it, and it has a Traefik. Raises a SkepError."""
    home = secrets.folder.stacks_path / name
    path = home / "compose.yaml"
    if name in sandbox_names(secrets.folder):
        raise RefusedError(f"{name} is a sandbox, which follows the files of its original. Update that stack")
    if not path.is_file() or (home / GENERATED_FILE).exists() or StackText(path.read_bytes()).included_copies():
        return None
    stack = next(one for one in stack_reader(secrets.folder, secrets, named=[name])() if one.spec.name == name)
    services = stack.spec.contents.services
    found = {one.name: missing_lines(one.body) for one in services if is_proxy_spec(one.body) and reads_swarm(one.body)}
    if not found:
        return None
    before = path.read_text("utf-8-sig")
    needed = {service: lines for service, lines in found.items() if lines.restarts or lines.labels}
    after = with_lines(before, needed, display_path(path)) if needed else before
    apart = [one.name for one in services if one.name in found and not reaches_sandboxes(one.body)]
    after = with_sandboxes_network(after, apart, display_path(path)) if apart else after
    return ProxyUpdate(stack, path, before, after, bool(apart) or any(lines.restarts for lines in needed.values()))


def reaches_sandboxes(service: JsonObject) -> bool:
    """Whether the service with this spec joins the network of the sandboxes' domains."""
    return ("network", SANDBOXES_NETWORK) in references(service)


def with_sandboxes_network(text: str, services: Iterable[str], file: str) -> str:
    """The text of a stack file in which these services join the sandboxes' network. Raises RefusedError."""
    yaml = _like(text)
    document = yaml.load(text)
    for name in services:
        networks = document.get("services", {}).get(name, {}).get("networks")
        if not networks:
            raise RefusedError(f"skep cannot update {name} in {file}: it has no `networks` in that file")
        if isinstance(networks, list):
            networks.append(SANDBOXES_NETWORK)
        else:
            networks[SANDBOXES_NETWORK] = {}
    document.setdefault("networks", {}).setdefault(SANDBOXES_NETWORK, {"name": SANDBOXES_NETWORK, "internal": True})
    return _dumped(yaml, document)


def with_lines(text: str, needed: Mapping[str, ProxyLines], file: str) -> str:
    """The text of a stack file with the lines of each service. Raises RefusedError if some need the user's hands."""
    yaml = _like(text)
    document = yaml.load(text)
    for name, lines in needed.items():
        service = document.get("services", {}).get(name)
        if obstacle := _obstacle(document, service, lines):
            raise RefusedError(f"skep cannot update {name} in {file}: {obstacle}. `skep doctor` prints the lines")
        _edit_service(service, lines)
        if lines.needs_transports:
            config = document.setdefault("configs", {}).setdefault(TRANSPORTS_CONFIG, {})
            config["content"] = LiteralScalarString(_with_transports(config.get("content", TRANSPORTS)))
    return _dumped(yaml, document)


def _obstacle(document: Any, service: Any, lines: ProxyLines) -> str:
    """The reason why an edit of this file alone would not do, or ""."""
    if service is None or (lines.all_flags and not isinstance(service.get("command"), list)):
        return "its `command` is not a list in that file"
    if lines.hold.flags and not lines.is_like_stock:
        return "it does not get the entry point websecure and the provider swarm from flags"
    if lines.hold.needs_hands:
        return "it reads files from a mount"
    has_content = "content" in document.get("configs", {}).get(TRANSPORTS_CONFIG, {})
    if lines.needs_transports and not (lines.hold.configs or has_content):
        return f"the config {TRANSPORTS_CONFIG} has no `content` in that file"
    return ""


def _edit_service(service: Any, lines: ProxyLines) -> None:
    hold = lines.hold
    for name in hold.dropped_settings:
        _drop_flag(service["command"], f"--{name}".lower())
    for index in reversed(range(len(service.get("configs", ())))):
        config = service["configs"][index]
        if (config if isinstance(config, str) else config.get("source")) in hold.dropped_configs:
            del service["configs"][index]
    for comment, flags in lines.all_flags.items():
        service["command"].extend(flags)
        service["command"].yaml_add_eol_comment(comment, len(service["command"]) - len(flags), column=0)
    _extend(service, "dns_opt", [hold.dns_option] if hold.dns_option else [])
    _extend(service, "dns_search", [NO_SEARCH_DOMAIN] if lines.lacks_search else [])
    _extend(service, "configs", [{"source": source, "target": target} for source, target in hold.configs])
    if lines.labels:
        labels = service.setdefault("deploy", {}).setdefault("labels", {})
        if isinstance(labels, list):
            labels.extend(f"{label}={value}" for label, value in lines.labels.items())
        else:
            labels.update({label: DoubleQuotedScalarString(value) for label, value in lines.labels.items()})


def _drop_flag(command: list[str], flag: str) -> None:
    """Delete a lower-case flag with its value, which follows an equals sign or is the next word."""
    for index in reversed(range(len(command))):
        name, equals, _ = str(command[index]).partition("=")
        for _ in range((1 if equals else 2) if name.lower() == flag else 0):
            del command[index]


def _extend(service: Any, key: str, items: Sequence[object]) -> None:
    if items:
        service.setdefault(key, []).extend(items)


def _with_transports(content: str) -> str:
    """The content with the entries of `TRANSPORTS` that it lacks."""
    yaml = _like(content)
    present = yaml.load(content) or {}
    _add_missing(present, yaml.load(TRANSPORTS).items())
    return _dumped(yaml, present)


def _add_missing(present: Any, wanted: Iterable[tuple[str, Any]]) -> None:
    for key, value in wanted:
        if isinstance(present.setdefault(key, value), dict) and isinstance(value, dict):
            _add_missing(present[key], value.items())


def _like(text: str) -> YAML:
    """A reader and writer that keep the text's comments, quotes and indentation."""
    yaml = YAML()
    yaml.preserve_quotes = True
    yaml.width = _WIDTH
    _, sequence, offset = load_yaml_guess_indent(text)
    nested = re.search(r"^( +)[^\s#-]", text, re.MULTILINE)
    yaml.indent(mapping=len(nested[1]) if nested else 2, sequence=sequence, offset=offset)
    return yaml


def _dumped(yaml: YAML, document: Any) -> str:
    written = io.StringIO()
    yaml.dump(document, written)
    return written.getvalue()


def write_proxy_update(update: ProxyUpdate) -> None:
    """Replace the file in one step. It keeps its mode and the line ends of Windows, and a link keeps its target."""
    path = update.path.resolve()
    line_end = "\r\n" if b"\r\n" in path.read_bytes() else "\n"
    with writing(path):
        write_atomically(path, update.after.replace("\n", line_end).encode(), sync=True, mode=path.stat().st_mode)

"""Writes a stack as JSON. A request carries the content of its configs and secrets; the stored text does not.

`stack_schema.py` reads the text.
"""

import base64
import json
from collections.abc import Callable, Mapping
from dataclasses import fields
from typing import Any

from skep.model.json import Json, JsonObject
from skep.model.spec import StackSpec
from skep.model.stack import ServiceOptions, StackData, StackService
from skep.specs.backup_policy import policy_document, policy_from
from skep.specs.schema import documented

_OPTIONS = {documented(field.name.removesuffix("_s")): field for field in fields(ServiceOptions)}


def request_text(spec: StackSpec) -> str:
    """The text to send as a file of an apply or plan request."""
    return compact(document(spec, with_content=True))


def compact(value: Json) -> str:
    """JSON without white space."""
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def document(spec: StackSpec, *, with_content: bool = False) -> JsonObject:
    """The stack without its defaults. Equal stacks give the same keys in the same order."""
    contents = spec.contents
    return _nonempty(
        Kind="stack",
        Name=spec.name,
        Cluster=spec.cluster,
        Prune=spec.prune,
        RollbackOnFailure=spec.rollback_on_failure,
        ResolveImage="" if spec.resolve_image == "always" else spec.resolve_image,
        Services=_sorted({service.name: _service(service) for service in contents.services}),
        Networks=_sorted({str(body["Name"]): body for body in contents.networks}),
        Configs=_sorted({data.name: _data(data, with_content) for data in contents.configs}),
        Secrets=_sorted({data.name: _data(data, with_content) for data in contents.secrets}),
        Backup=policy_document(contents.backup) if contents.backup else None,
        Defaults=contents.defaults.name,
        BackupOff=contents.backup_off,
        Sandbox=_nonempty(Of=contents.sandbox.of, Folder=contents.sandbox.folder) if contents.sandbox else None,
    )


def _service(service: StackService) -> JsonObject:
    dependencies = {
        need.service: {"Condition": need.condition, "Required": need.required} for need in service.depends_on
    }
    options = options_document(service.options)
    return _nonempty(Spec=service.body, DependsOn=dependencies, EngineOnly=service.engine_only, Options=options)


def options_document(options: ServiceOptions) -> JsonObject:
    """A service's options without their defaults."""
    values = ((name, getattr(options, field.name), field.default) for name, field in _OPTIONS.items())
    written = {name: value for name, value, default in values if value != default}
    backups = {volume: policy_document(policy) for volume, policy in options.backups}
    return {**written, **_nonempty(Backups=backups, Whiles=dict(options.whiles))}


def set_settings(options: ServiceOptions, hide: Callable[[str], str] | None = None) -> dict[str, str]:
    """A service's settings for backups, ports and its password, for plans and histories. `hide` replaces secrets."""
    shown = {f"While.{volume}": str(while_) for volume, while_ in options.whiles}
    if options.database:
        shown["Database"] = options.database
    if options.unsaved:
        shown["Unsaved"] = options.unsaved
    if options.unsaved_paths:
        shown["UnsavedPaths"] = ", ".join(options.unsaved_paths)
    if options.public_ports:
        shown["PublicPorts"] = ", ".join(map(str, options.public_ports))
    if options.dump_of:
        shown["DumpOf"] = options.dump_of
    hidden = options.commands | ({"Password": options.password} if options.password else {})
    return shown | {name: hide(value) if hide else value for name, value in hidden.items()}


def options_of(document: Mapping[str, Any]) -> ServiceOptions:
    """The reverse of `options_document`. It validates nothing."""
    values: dict[str, Any] = {name: tuple(part) if isinstance(part, list) else part for name, part in document.items()}
    values["Backups"] = tuple(
        (volume, policy_from(part)) for volume, part in sorted(document.get("Backups", {}).items())
    )
    values["Whiles"] = tuple(sorted(document.get("Whiles", {}).items()))
    return ServiceOptions(**{_OPTIONS[name].name: value for name, value in values.items()})


def _data(data: StackData, with_content: bool) -> JsonObject:
    written = _nonempty(Spec=data.body, Digest=data.digest, DeployedAs=data.deployed_as)
    if with_content and data.content is not None:
        return {**written, "Content": base64.b64encode(data.content).decode()}
    return written


def _nonempty(**values: Json) -> JsonObject:
    return {name: value for name, value in values.items() if value}


def _sorted(value: Json) -> Json:
    """The value with the keys of all objects sorted. A round trip through JSON is five times as fast as a walk."""
    in_order: Json = json.loads(json.dumps(value, ensure_ascii=False, sort_keys=True, default=dict))
    return in_order

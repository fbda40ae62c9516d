"""The schema of a stack in a request or in the store. `stack.py` writes this form."""

import base64
import json
from collections.abc import Iterator, Mapping
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from typing import Annotated, Literal

import msgspec

from skep.model.backup_policy import While
from skep.model.databases.databases import Database
from skep.model.defaults import DEFAULTS, DefaultsName
from skep.model.errors import Fault, InvalidError, did_you_mean
from skep.model.json import JsonObject, value_at
from skep.model.runs.runs import TIMEOUT_S
from skep.model.sandboxes import Sandbox
from skep.model.spec import StackSpec
from skep.model.stack import (
    NAMESPACE_LABEL,
    Dependency,
    LeftField,
    OnRollback,
    Overlap,
    ResolveImage,
    Scheme,
    ServiceOptions,
    StackContents,
    StackData,
    StackService,
    Unsaved,
)
from skep.specs.backup_policy import BackupPart, StackBackupPart
from skep.specs.domains import digest_fault, domain_fault, middleware_fault, redirect_fault
from skep.specs.json_reader import Lines, Node, string_fault
from skep.specs.schema import Opaque, Properties
from skep.specs.short_forms import name_fault
from skep.specs.stack import compact
from skep.specs.stack import document as stored_document
from skep.specs.stack_service import workload_of
from skep.specs.urls import STATUS_MAX, STATUS_MIN, address_fault, ca_fault, url_fault
from skep.specs.validation import COUNT_MAX, Name, Zone, bind, prefixed, schedule_faults, validated_by
from skep.specs.workload import ReplicasPerRun, RunTimeout


def _base64_fault(text: str) -> str:
    try:
        base64.b64decode(text, validate=True)
    except ValueError:
        return "must be base64"
    return ""


Body = Annotated[str, Opaque(), validated_by(lambda text: "" if text.startswith("{") else "must be an object")]


class DependencyPart(Properties):
    """An entry of `DependsOn`."""

    condition: Literal["started", "healthy", "completed"] = "started"
    required: bool = True


class OptionsPart(Properties):
    """A service's `x-skep` settings, in `Options`. The fields are in the order of `ServiceOptions`."""

    leave: tuple[LeftField, ...] = ()
    rollback: OnRollback = ""
    disposable: tuple[str, ...] = ()
    schedule: str = ""
    timezone: Zone = ""
    overlap: Overlap = "skip"
    timeout: RunTimeout = TIMEOUT_S
    replicas_per_run: ReplicasPerRun = 1
    backups: dict[str, BackupPart] = msgspec.field(default_factory=dict)
    url: Annotated[str, validated_by(url_fault)] = ""
    connect_to: Annotated[str, validated_by(address_fault)] = ""
    ca: Annotated[str, validated_by(ca_fault)] = ""
    expect_status: Annotated[int, msgspec.Meta(ge=STATUS_MIN, le=STATUS_MAX)] = 0
    whiles: dict[str, While] = msgspec.field(default_factory=dict)
    dump_of: str = ""
    dump: str = ""
    load: str = ""
    verify: str = ""
    database: Database = ""
    domains: tuple[Annotated[str, validated_by(domain_fault)], ...] = ()
    port: Annotated[int, msgspec.Meta(ge=1, le=65535)] = 0
    middlewares: tuple[Annotated[str, validated_by(middleware_fault)], ...] = ()
    redirects: tuple[Annotated[str, validated_by(redirect_fault)], ...] = ()
    hidden: tuple[str, ...] = ()
    compose: bool = False
    image_check: bool = False
    own_start_period: bool = False
    request_alerts: bool = True
    unsaved: Unsaved = ""
    hold: bool = True
    sticky: bool = False
    scheme: Scheme = "http"
    unsaved_paths: tuple[str, ...] = ()
    password: Annotated[str, validated_by(digest_fault)] = ""
    public_ports: tuple[int, ...] = ()
    samples: tuple[str, ...] = ()
    kept_samples: tuple[str, ...] = ()
    open_path: bool = False
    callers: tuple[Annotated[str, validated_by(redirect_fault)], ...] = ()

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        yield from schedule_faults(given)

    def spec(self) -> ServiceOptions:
        backups = tuple((volume, part.spec()) for volume, part in sorted(self.backups.items()))
        whiles = tuple(sorted(self.whiles.items()))
        return replace(ServiceOptions(*msgspec.structs.astuple(self)), backups=backups, whiles=whiles)


class ServicePart(Properties):
    """An entry of `Services`."""

    spec: Body
    depends_on: dict[str, DependencyPart] = msgspec.field(default_factory=dict)
    engine_only: Body = "{}"
    options: OptionsPart = OptionsPart()

    def service(self, name: str) -> StackService:
        dependencies = (Dependency(on, part.condition, part.required) for on, part in sorted(self.depends_on.items()))
        body = json.loads(self.spec)
        engine_only = json.loads(self.engine_only)
        return StackService(name, body, tuple(dependencies), engine_only, self.options.spec())


class DataPart(Properties):
    """An entry of `Configs` or `Secrets`."""

    spec: Body
    content: Annotated[str, validated_by(_base64_fault)] | None = None
    digest: str = ""
    deployed_as: str = ""

    def data(self, name: str) -> StackData:
        content = None if self.content is None else base64.b64decode(self.content)
        return StackData(name, json.loads(self.spec), content, self.digest, self.deployed_as)


class SandboxPart(Properties):
    """The mark of a stack that is a closed copy of another."""

    of: Name
    folder: Name | None = None


class StackDocument(Properties):
    """A stack in a request or in the store."""

    kind: Literal["stack"]
    name: Name
    cluster: Name | None = None
    prune: bool = False
    rollback_on_failure: bool = False
    resolve_image: ResolveImage = "always"
    services: dict[str, ServicePart] = msgspec.field(default_factory=dict)
    networks: dict[str, Body] = msgspec.field(default_factory=dict)
    configs: dict[str, DataPart] = msgspec.field(default_factory=dict)
    secrets: dict[str, DataPart] = msgspec.field(default_factory=dict)
    backup: StackBackupPart | None = None
    defaults: DefaultsName = ""
    backup_off: bool = False
    sandbox: SandboxPart | None = None

    def spec(self) -> StackSpec:
        contents = StackContents(
            services=tuple(part.service(name) for name, part in sorted(self.services.items())),
            networks=tuple(json.loads(body) for _, body in sorted(self.networks.items())),
            configs=tuple(part.data(name) for name, part in sorted(self.configs.items())),
            secrets=tuple(part.data(name) for name, part in sorted(self.secrets.items())),
            backup=self.backup.spec() if self.backup else None,
            defaults=DEFAULTS[self.defaults],
            backup_off=self.backup_off,
            sandbox=Sandbox(self.sandbox.of, self.sandbox.folder or "") if self.sandbox else None,
        )
        return StackSpec(
            self.name, contents, self.cluster or "", self.prune, self.rollback_on_failure, self.resolve_image
        )


def read_stack_document(node: Node) -> tuple[StackSpec | None, list[Fault]]:
    """Return the stack, or None and all faults."""
    document, faults = bind(node, StackDocument)
    if document is None:
        return None, faults
    spec = document.spec()
    if message := string_fault(compact(stored_document(spec))):  # later checks could not encode it
        return None, [Fault(message, line=node.line)]
    faults = [*_body_faults(spec, sorted(document.networks)), *_dependency_faults(spec.contents)]
    if faults:
        return None, prefixed(faults, "", line=Lines(node).of)
    return spec, []


def _body_faults(spec: StackSpec, networks: list[str]) -> Iterator[Fault]:
    for service in spec.contents.services:
        path = f"Services.{service.name}"
        name = f"{spec.name}_{service.name}"
        if message := name_fault(name):
            yield Fault(f"the name {name!r} {message}", path)
        else:
            yield from _identity_faults(service.body, name, spec.name, f"{path}.Spec")
            yield from _workload_faults(service, spec, path)
    for name, body in zip(networks, spec.contents.networks, strict=True):
        yield from _identity_faults(body, name, spec.name, f"Networks.{name}")
    for section, entries in (("Configs", spec.contents.configs), ("Secrets", spec.contents.secrets)):
        for data in entries:
            path = f"{section}.{data.name}.Spec"
            yield from _identity_faults(data.body, data.name, spec.name, path)
            if "data" in map(str.casefold, data.body):
                yield Fault("would be stored with the stack; send it as Content instead", f"{path}.Data")


def _workload_faults(service: StackService, stack: StackSpec, path: str) -> list[Fault]:
    try:
        workload = workload_of(service, stack.name, stack.cluster)
    except InvalidError as error:
        return prefixed(error.faults, f"{path}.EngineOnly")
    if workload.restart.policy == "always" and service.name in stack.contents.awaited:
        message = "another service waits for it to complete, but it always restarts. Set `restart` to no or on-failure"
        return [Fault(message, path)]
    if workload.schedule and workload.never_exits:
        return [Fault("has a schedule, but would also run all the time; it must have 0 replicas", path)]
    return [] if 0 <= workload.count <= COUNT_MAX else [Fault(f"must have between 0 and {COUNT_MAX} replicas", path)]


def _identity_faults(body: JsonObject, name: str, stack: str, path: str) -> Iterator[Fault]:
    """Check the name and the stack's label in a body, because skep finds a stack's objects by them."""
    if body.get("Name") != name:
        yield Fault(f"must be {name}", f"{path}.Name")
    if value_at(body, "Labels", NAMESPACE_LABEL) != stack:
        yield Fault(f"must include {NAMESPACE_LABEL}={stack}", f"{path}.Labels")


def _dependency_faults(contents: StackContents) -> Iterator[Fault]:
    graph: Mapping[str, list[str]] = {s.name: [one.service for one in s.depends_on] for s in contents.services}
    for service in contents.services:
        for one in service.depends_on:
            if one.required and one.service not in graph:
                message = f"is not a service of the stack{did_you_mean(one.service, graph)}"
                yield Fault(message, f"Services.{service.name}.DependsOn.{one.service}")
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        cycle = error.args[1][::-1]
        yield Fault(f"forms a cycle: {' -> '.join(cycle)}", f"Services.{cycle[0]}.DependsOn")

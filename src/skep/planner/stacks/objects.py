"""Decides about a stack's networks, configs and secrets: their names, their changes and their removal.

Configs and secrets are immutable, so each content is a separate *version* with its own name on the cluster. The *plain*
name is the one without a version's suffix.
"""

import hashlib
import json
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace
from graphlib import CycleError, TopologicalSorter

from skep.model.domains.domains import PROXY_NETWORK
from skep.model.formats.addresses import normal_address
from skep.model.json import Json, JsonObject, list_at, object_at, value_at
from skep.model.spec import Spec, StackSpec
from skep.model.stack import NAMESPACE_LABEL, StackContents, StackData, StackService
from skep.model.stacks.stack_objects import VERSION_LABEL, ClusterObject, DataKind, ObjectRef
from skep.model.views.views import FieldView, ObjectPlanView
from skep.planner.stacks.compose_projects import PROJECT_LABEL, stop_advice

NAME_MAX = 64
"""SwarmKit's limit for the name of a config or secret."""

HASH_LENGTH = 8

REPLACE_ADVICE = "stop all services on the network, deploy this stack again, and start them"


@dataclass(frozen=True, slots=True)
class Inventory:
    """The objects of a cluster as `stack` sees them, and the services or containers that need each one."""

    stack: str
    objects: Mapping[ObjectRef, ClusterObject] = field(default_factory=dict)
    users: Mapping[ObjectRef, Collection[str]] = field(default_factory=dict)

    def owns(self, found: ClusterObject) -> bool:
        return found.labels.get(NAMESPACE_LABEL) == self.stack

    def versions(self, ref: ObjectRef) -> list[ClusterObject]:
        """The existing versions of a config or secret, whoever owns them."""
        return [found for found in self.objects.values() if ref in (found.ref, _plain(found))]


def _plain(found: ClusterObject) -> ObjectRef:
    """The object's kind and plain name."""
    return found.kind, found.labels.get(VERSION_LABEL, found.name)


# --- References


def data_of(contents: StackContents) -> Iterator[tuple[DataKind, StackData]]:
    """A stack's configs and secrets."""
    yield from (("config", data) for data in contents.configs)
    yield from (("secret", data) for data in contents.secrets)


def references(service: JsonObject) -> Iterator[ObjectRef]:
    """The objects that a service spec refers to. A live spec has the IDs of networks instead of their names."""
    for network in list_at(service, "TaskTemplate", "Networks") or list_at(service, "Networks"):
        yield "network", str(value_at(network, "Target"))
    container = object_at(service, "TaskTemplate", "ContainerSpec")
    yield from (("config", str(value_at(one, "ConfigName"))) for one in list_at(container, "Configs"))
    yield from (("secret", str(value_at(one, "SecretName"))) for one in list_at(container, "Secrets"))


def declared(contents: StackContents) -> set[ObjectRef]:
    """The objects that a stack defines, by their plain names."""
    networks: set[ObjectRef] = {("network", str(body["Name"])) for body in contents.networks}
    return networks | {(kind, data.name) for kind, data in data_of(contents)}


def created(contents: StackContents) -> set[ObjectRef]:
    """The objects that a stack defines, by their names on the cluster as far as those are known."""
    networks: set[ObjectRef] = {("network", str(body["Name"])) for body in contents.networks}
    return networks | {(kind, data.deployed_as or data.name) for kind, data in data_of(contents)}


def makers_first(specs: Sequence[Spec]) -> list[Spec]:
    """Order specs so that an object is created before its use: stacks by their needs, and then the others."""
    stacks = {spec.name: spec for spec in specs if isinstance(spec, StackSpec)}
    makers = {ref: name for name, spec in stacks.items() for ref in declared(spec.contents)}
    needs = {name: sorted({makers[r] for r in external(spec.contents) if r in makers}) for name, spec in stacks.items()}
    try:
        order = list(TopologicalSorter(needs).static_order())
    except CycleError:  # each stack creates its objects first, and then waits for those of the others
        order = list(stacks)
    return [*(stacks[name] for name in order), *(spec for spec in specs if not isinstance(spec, StackSpec))]


def external(contents: StackContents) -> set[ObjectRef]:
    """The objects that a stack uses but does not define."""
    return {ref for service in contents.services for ref in references(service.body)} - declared(contents)


def with_deployed_names(service: StackService, contents: StackContents) -> StackService:
    """Make a service refer to the deployed versions of its configs and secrets."""
    body = deepcopy(service.body)
    container = value_at(body, "TaskTemplate", "ContainerSpec")
    for used, key, versions in (
        (list_at(container, "Secrets"), "SecretName", contents.secrets),
        (list_at(container, "Configs"), "ConfigName", contents.configs),
        ([value_at(container, "Privileges", "CredentialSpec")], "Config", contents.configs),
    ):
        names = {data.name: data.deployed_as for data in versions}
        for reference in used:
            if isinstance(reference, dict) and (name := names.get(str(reference.get(key)))):
                reference[key] = name
    return replace(service, body=body)


# --- Versions


def digest_of(kind: DataKind, data: StackData, keyed_hash: Callable[[str], str]) -> str:
    """Hash the name and all immutable parts. A secret's hash is keyed, so that it cannot confirm a guess."""
    text = json.dumps([kind, data.name, drivers_of(data.body), (data.content or b"").hex()], sort_keys=True)
    return keyed_hash(text) if kind == "secret" else hashlib.sha256(text.encode()).hexdigest()


def drivers_of(body: JsonObject) -> Json:
    """The secret driver and template driver, in a comparable form. They are as immutable as the content."""
    return [[value_at(body, one, "Name") or "", object_at(body, one, "Options")] for one in ("Driver", "Templating")]


def stored_versions(ref: ObjectRef, history: Iterable[StackContents]) -> list[StackData]:
    """A config or secret in each revision that has it."""
    return [data for contents in history for kind, data in data_of(contents) if (kind, data.name) == ref]


def candidates(ref: ObjectRef, inventory: Inventory, stored: Sequence[StackData]) -> list[ClusterObject]:
    """The existing versions, in the order of preference if several have the wanted content.

    `docker stack deploy` removes the label that marks a version, so the stack's own versions are also found by name.
    """
    kind, name = ref
    pattern = re.compile(re.escape(_version_name(name, "")) + "[0-9a-f]" * HASH_LENGTH)
    own = (found for found in inventory.objects.values() if found.kind == kind and inventory.owns(found))
    unmarked = [found for found in own if VERSION_LABEL not in found.labels and pattern.fullmatch(found.name)]
    current = stored[0].deployed_as if stored else ""
    return sorted(
        inventory.versions(ref) + unmarked,
        key=lambda found: (not inventory.users.get(found.ref), found.name != current, found.name),
    )


def new_name(kind: DataKind, data: StackData, inventory: Inventory, stored: Sequence[StackData]) -> str:
    """Name content that is not on the cluster. A name that a kept revision has for other content is never reused."""
    taken = {name for its_kind, name in inventory.objects if its_kind == kind}
    earlier = [
        version.deployed_as for version in stored if version.digest == data.digest and version.deployed_as not in taken
    ]
    if earlier:
        return earlier[0]
    if not stored and not inventory.versions((kind, data.name)):
        return data.name
    taken |= {version.deployed_as for version in stored}
    digest = data.digest
    while (name := _version_name(data.name, digest)) in taken:
        digest = hashlib.sha256(digest.encode()).hexdigest()
    return name


def _version_name(name: str, digest: str) -> str:
    return f"{name[: NAME_MAX - HASH_LENGTH - 1]}-{digest[:HASH_LENGTH]}"


def labels_of(data: StackData) -> dict[str, str]:
    """The labels of a config or secret on the cluster."""
    labels = {name: str(value) for name, value in object_at(data.body, "Labels").items()}
    return labels if data.deployed_as == data.name else {**labels, VERSION_LABEL: data.name}


# --- Removal


def owned(inventory: Inventory, history: Sequence[StackContents]) -> list[ClusterObject]:
    """The objects that go with the stack. An object that was last declared external stays, despite its label."""
    spared: set[ObjectRef] = set()
    for contents in reversed(history):
        spared = (spared - declared(contents)) | external(contents)
    return [found for ref, found in sorted(inventory.objects.items()) if inventory.owns(found) and ref not in spared]


def leftovers(
    inventory: Inventory, history: Sequence[StackContents], others: Iterable[StackContents], *, prune: bool
) -> Iterator[ObjectPlanView]:
    """Decide on the stack's objects that its newest revision, `history[0]`, does not use.

    `others` are the kept revisions of other stacks. Old versions that stay are omitted. A revision does not keep a
    network, because a rollback can create it again.
    """
    in_files = declared(history[0]) | {(kind, data.deployed_as) for kind, data in data_of(history[0])}
    kept = {(kind, data.deployed_as) for contents in (*history, *others) for kind, data in data_of(contents)}
    for found in owned(inventory, history):
        users = sorted(inventory.users.get(found.ref, ()))
        view = ObjectPlanView(found.kind, found.name, "removed", found.name)
        if {found.ref, _plain(found)} & in_files:
            if found.kind != "network" and not users and found.ref not in kept:
                yield replace(view, note="an old version that is no longer needed")
        elif not prune:
            yield replace(view, change="orphaned")
        elif found.ref in kept:
            yield replace(view, change="orphaned", note="kept for a rollback")
        elif users:
            yield replace(view, change="orphaned", note=f"still needed by {', '.join(users)}")
        else:
            yield view


# --- Plans


def data_change(kind: DataKind, data: StackData, inventory: Inventory, in_use: Collection[ObjectRef]) -> ObjectPlanView:
    """The change to a config or secret. `in_use` has the versions that the stack runs with now."""
    found = inventory.objects.get((kind, data.deployed_as))
    view = ObjectPlanView(kind, data.name, "unchanged", data.deployed_as)
    others = [version for version in inventory.versions((kind, data.name)) if version is not found]
    if any(version.ref in in_use for version in others):
        return replace(view, change="rotated")
    if found is None:
        return replace(view, change="created")
    if not inventory.owns(found):
        return replace(view, note="exists outside this stack with the same content")
    fields = tuple(_differences(_prefixed("Labels", found.labels), _prefixed("Labels", labels_of(data))))
    if fields and found.fixed_labels:
        return replace(view, change="differs", fields=fields, note="the labels change when the content next changes")
    return replace(view, change="configured", fields=fields) if fields else view


def foreign_network(found: ClusterObject, wanted_by: str) -> str:
    """Explain that the name of a stack's network is taken."""
    if found.labels.get(PROJECT_LABEL) == wanted_by:
        return f"network {found.name} belongs to Compose project {wanted_by}. {stop_advice(wanted_by)}"
    stack = found.labels.get(NAMESPACE_LABEL)
    owner = f"belongs to stack {stack}" if stack else "already exists outside this stack"
    return f"network {found.name} {owner}. Set `external: true` to use it, or choose another name"


def network_change(body: JsonObject, inventory: Inventory) -> ObjectPlanView:
    """The change to a network. Docker cannot update networks, so a difference is only reported."""
    name = str(body["Name"])
    found = inventory.objects.get(("network", name))
    if found is None:
        return ObjectPlanView("network", name, "created", name)
    unlisted = _unlisted_settings(found)
    wanted = {path: value for path, value in _network_settings(body).items() if not path.startswith(unlisted)}
    live = {
        path: value
        for path, value in _network_settings({**found.spec, "Labels": found.labels}).items()
        if path in wanted or not path.startswith(_SET_BY_ENGINE)
    }
    if not (fields := tuple(_differences(live, wanted))):
        return ObjectPlanView("network", name, "unchanged", name, note=_UNALLOCATED if "Driver" in unlisted else "")
    keeps_name = name == PROXY_NETWORK and found.spec.get("Scope") == "swarm"
    advice = REPLACE_ADVICE if keeps_name else "give the network another name, in each file that uses it"
    note = f"Docker cannot change a network. To apply this, {advice}"
    return ObjectPlanView("network", name, "differs", name, fields, note)


_SET_BY_ENGINE = ("Driver", "IPAM.", "EnableIPv6", "Options.com.docker.network.")
"""Settings that an engine fills in if a request omits them."""

_UNALLOCATED = "Swarm has not set it up yet. If its subnet is taken, give the network another subnet and name"


def _unlisted_settings(network: ClusterObject) -> tuple[str, ...]:
    """The settings that cannot be compared, because the Swarm does not list them for this network.

    A Swarm lists what its allocator has assigned: nothing at first, and only the name of a node-local driver.
    """
    if network.spec.get("Scope") != "swarm" or value_at(network.spec, "IPAM", "Driver"):
        return ()
    return ("IPAM.", "Options.") if network.spec.get("Driver") else ("Driver", "IPAM.", "Options.")


def _network_settings(body: JsonObject) -> dict[str, str]:
    settings = {flag: "true" for flag in ("Internal", "Attachable", "EnableIPv6") if body.get(flag)}
    settings["Driver"] = str(body.get("Driver") or "")
    settings["IPAM.Driver"] = str(value_at(body, "IPAM", "Driver") or "")
    for part in ("Subnet", "IPRange", "Gateway"):
        values = (normal_address(value_at(pool, part)) for pool in list_at(body, "IPAM", "Config"))
        settings[f"IPAM.{part}"] = ", ".join(sorted(str(value) for value in values if value))
    maps = _prefixed("Options", object_at(body, "Options")) | _prefixed("Labels", object_at(body, "Labels"))
    return {path: value for path, value in settings.items() if value} | maps


def _prefixed(prefix: str, values: JsonObject) -> dict[str, str]:
    return {f"{prefix}.{name}": str(value) for name, value in values.items()}


def _differences(old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[FieldView]:
    for path in sorted({*old, *new}):
        if old.get(path) != new.get(path):
            change = "changed"
            if path not in old:
                change = "added"
            elif path not in new:
                change = "removed"
            if path.startswith(("Options.", "Labels.")):  # drivers take credentials under any name
                yield FieldView(path, change, secret=True)
            else:
                yield FieldView(path, change, old.get(path, ""), new.get(path, ""))

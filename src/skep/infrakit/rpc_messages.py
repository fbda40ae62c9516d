"""Encodes and decodes the parameters and results of InfraKit's methods (infrakit-compat.md 2.3, 2.4).

A `*_params` or `*_result` function encodes a message, and the `read_*` function below it decodes that message.

Parameters added by later InfraKit versions (`Type`, `Name`, `Context`, `Index`) are ignored, and missing fields get
their zero value (2.6). All `read_*` functions raise GoDecodeError for a wrong type.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from skep.infrakit.codec import (
    MESSAGE_MAX,
    allocation_from_wire,
    allocation_to_wire,
    description_from_wire,
    description_to_wire,
    descriptions_from_wire,
    descriptions_to_wire,
    group_description_from_wire,
    group_description_to_wire,
    group_from_wire,
    group_to_wire,
    health_from_wire,
    health_to_wire,
    instance_spec_from_wire,
    instance_spec_to_wire,
)
from skep.model.errors import shortened
from skep.model.json import NULL, RawJson
from skep.model.machine import CommittedGroup, GroupDescription, InstanceDescription, InstanceSpec, MemberHealth
from skep.model.spec import Allocation
from skep.model.state import Health
from skep.specs.go_json import (
    boolean,
    fields,
    items,
    list_of,
    members,
    object_of,
    optional_text,
    string,
    string_map,
    text,
    text_map,
    texts,
    truth,
    unsigned,
    written,
)

OK = RawJson(b'{"OK":true}')
"""The result of most methods that change something."""

NOTHING = RawJson(b"{}")
"""Parameters of handshakes and of `Group.InspectGroups`."""


# --- Handshakes


@dataclass(frozen=True, slots=True, order=True)
class Interface:
    """An interface that a plugin implements, such as `Instance` `0.1.0`."""

    name: str
    version: str

    def __str__(self) -> str:
        return f"{self.name}/{self.version}"


# Traits are optional abilities that an instance plugin claims in its handshake. The names are those in skep/ports.py.
STAYS_ON_HOST = "StaysOnHost"
REPORTS_ADDRESSES = "ReportsAddresses"


def implements_result(interfaces: Sequence[Interface], traits: Sequence[str] = ()) -> RawJson:
    """The result of both `Implements` methods: `{"APIs":[{"Name":…,"Version":…}]}`. InfraKit ignores the traits."""
    apis = list_of(
        [object_of(Name=string(interface.name), Version=string(interface.version)) for interface in interfaces]
    )
    return object_of(APIs=apis, **dict.fromkeys(traits, b"true"))


def read_traits(result: RawJson) -> frozenset[str]:
    """The traits that the result of `Implements` claims."""
    found = fields(result, (STAYS_ON_HOST, REPORTS_ADDRESSES))
    return frozenset(name for name, value in found.items() if value == b"true")


def read_implements(result: RawJson) -> tuple[Interface, ...]:
    """The interfaces that the plugin implements."""
    apis = items(fields(result, ("APIs",)).get("APIs"), "ImplementsResponse.APIs", "[]spi.InterfaceSpec")
    return tuple(_interface(fields(entry, ("Name", "Version"))) for entry in apis)


def _interface(found: Mapping[str, RawJson]) -> Interface:
    return Interface(text(found.get("Name")), text(found.get("Version")))


def hello_result(interfaces: Sequence[Interface]) -> RawJson:
    """The result of `Handshake.Hello` (InfraKit master): one unnamed object per interface."""
    unnamed = RawJson(b'[{"Name":".","ProxyFor":""}]')
    objects = b",".join(string(str(interface)) + b":" + unnamed for interface in interfaces)
    return object_of(Objects=b"{" + objects + b"}")


def read_hello(result: RawJson) -> Mapping[Interface, tuple[str, ...]]:
    """The names of the objects of each interface; `.` is the one without a name."""
    objects = fields(result, ("Objects",)).get("Objects", NOTHING)
    found = {} if objects == NULL else members(objects, "HelloResponse.Objects", "map[string][]rpc.Object")
    return {_named(name): _object_names(value) for name, value in found.items()}


def _named(name: str) -> Interface:
    kind, _, version = name.partition("/")
    return Interface(kind, version)


def _object_names(raw: RawJson) -> tuple[str, ...]:
    objects = items(raw, "HelloResponse.Objects", "[]rpc.Object")
    return tuple(text(fields(entry, ("Name",)).get("Name")) for entry in objects)


def types_result(interfaces: Sequence[Interface]) -> RawJson:
    """The result of `Handshake.Types` (v0.5): interfaces without sub-types."""
    return object_of(Types=b"{" + b",".join(string(str(interface)) + b":[]" for interface in interfaces) + b"}")


# --- IDs


def id_object(id: str) -> RawJson:
    """Parameters of `Group.FreeGroup`, `DescribeGroup` and `DestroyGroup`; the result of `Instance.Provision`."""
    return object_of(ID=string(id))


def read_id(raw: RawJson) -> str:
    """The ID; empty if null or missing."""
    return text(fields(raw, ("ID",)).get("ID"), "FreeGroupRequest.ID")


def read_provisioned(result: RawJson) -> str | None:
    """The machine's ID, if the plugin returned one."""
    return optional_text(fields(result, ("ID",)).get("ID"), "ProvisionResponse.ID")


# --- Instance


def instance_validate_params(properties: RawJson) -> RawJson:
    """Parameters of `Instance.Validate`."""
    return object_of(Properties=written(properties))


def read_properties(params: RawJson) -> RawJson:
    """The properties; null if missing."""
    return fields(params, ("Properties",)).get("Properties", NULL)


def provision_params(spec: InstanceSpec) -> RawJson:
    """Parameters of `Instance.Provision`. It may hold a join token."""
    return object_of(Spec=instance_spec_to_wire(spec))


def read_provision(params: RawJson) -> InstanceSpec:
    """The spec; empty if missing."""
    return instance_spec_from_wire(fields(params, ("Spec",)).get("Spec", NULL), "ProvisionRequest.Spec")


def instance_destroy_params(instance: str) -> RawJson:
    """Parameters of `Instance.Destroy`."""
    return object_of(Instance=string(instance))


def read_instance_destroy(params: RawJson) -> str:
    """The machine's ID."""
    return text(fields(params, ("Instance",)).get("Instance"), "DestroyRequest.Instance")


def describe_instances_params(tags: Mapping[str, str]) -> RawJson:
    """Parameters of `Instance.DescribeInstances`. Empty tags are sent as null."""
    return object_of(Tags=string_map(tags))


def read_describe_instances(params: RawJson) -> dict[str, str]:
    """The tags to match; empty matches all machines."""
    return text_map(fields(params, ("Tags",)).get("Tags"), "DescribeInstancesRequest.Tags")


def descriptions_result(descriptions: Sequence[InstanceDescription]) -> RawJson:
    """The result of `Instance.DescribeInstances`."""
    return object_of(Descriptions=descriptions_to_wire(descriptions))


def read_listing(params: RawJson) -> tuple[dict[str, str], bool]:
    """The tags to match, and whether InfraKit master asks for properties."""
    return read_describe_instances(params), fields(params, ("Properties",)).get("Properties") == b"true"


def detailed_result(descriptions: Sequence[InstanceDescription], specs: Sequence[RawJson | None]) -> RawJson:
    """The result of `Instance.DescribeInstances` with properties: each machine's spec, or else its state."""

    def detailed(machine: InstanceDescription, spec: RawJson | None) -> bytes:
        properties = spec or object_of(State=string(machine.life.value), Detail=string(machine.detail))
        unclosed = description_to_wire(machine)[:-1]
        return b'%s,"Properties":%s}' % (unclosed, properties)

    return object_of(Descriptions=list_of([detailed(*pair) for pair in zip(descriptions, specs, strict=True)]))


def read_descriptions(result: RawJson) -> tuple[InstanceDescription, ...]:
    """The machines; empty for null."""
    return descriptions_from_wire(fields(result, ("Descriptions",)).get("Descriptions"))


# --- Flavor


def flavor_validate_params(properties: RawJson, allocation: Allocation) -> RawJson:
    """Parameters of `Flavor.Validate`."""
    return object_of(Properties=written(properties), Allocation=allocation_to_wire(allocation))


def read_flavor_validate(params: RawJson) -> tuple[RawJson, Allocation]:
    """The properties (null if missing) and the allocation."""
    found = fields(params, ("Properties", "Allocation"))
    allocation = allocation_from_wire(found.get("Allocation", NULL), "ValidateRequest.Allocation")
    return found.get("Properties", NULL), allocation


def prepare_params(properties: RawJson, spec: InstanceSpec, allocation: Allocation) -> RawJson:
    """Parameters of `Flavor.Prepare`."""
    return object_of(
        Properties=written(properties), Spec=instance_spec_to_wire(spec), Allocation=allocation_to_wire(allocation)
    )


def read_prepare(params: RawJson) -> tuple[RawJson, InstanceSpec, Allocation]:
    """The inverse of `prepare_params`."""
    found = fields(params, ("Properties", "Spec", "Allocation"))
    spec = instance_spec_from_wire(found.get("Spec", NULL), "PrepareRequest.Spec")
    allocation = allocation_from_wire(found.get("Allocation", NULL), "PrepareRequest.Allocation")
    return found.get("Properties", NULL), spec, allocation


def spec_result(spec: InstanceSpec) -> RawJson:
    """The result of `Flavor.Prepare`: the whole spec, which replaces the one that was sent."""
    return object_of(Spec=instance_spec_to_wire(spec))


def read_spec(result: RawJson) -> InstanceSpec:
    """The prepared spec; empty if missing."""
    return instance_spec_from_wire(fields(result, ("Spec",)).get("Spec", NULL), "PrepareResponse.Spec")


def member_params(properties: RawJson, instance: InstanceDescription) -> RawJson:
    """Parameters of `Flavor.Healthy` and `Flavor.Drain`."""
    return object_of(Properties=written(properties), Instance=description_to_wire(instance))


def read_member(params: RawJson) -> tuple[RawJson, InstanceDescription]:
    """The inverse of `member_params`."""
    found = fields(params, ("Properties", "Instance"))
    instance = description_from_wire(found.get("Instance", NULL), "HealthyRequest.Instance")
    return found.get("Properties", NULL), instance


def health_result(health: Health) -> RawJson:
    """The result of `Flavor.Healthy`."""
    return object_of(Health=health_to_wire(health))


def read_health(result: RawJson) -> Health:
    """The health; unknown if missing."""
    return health_from_wire(fields(result, ("Health",)).get("Health"))


def healthy_params(properties: RawJson, instances: Sequence[InstanceDescription]) -> RawJson:
    """Parameters of `Flavor.Healthy` with skep's field `Others`, which InfraKit's plugins ignore."""
    first = description_to_wire(instances[0])
    others = descriptions_to_wire(instances[1:])
    return object_of(Properties=written(properties), Instance=first, Others=others)


def read_healthy(params: RawJson) -> tuple[RawJson, tuple[InstanceDescription, ...]]:
    """The inverse of `healthy_params`."""
    properties, first = read_member(params)
    others = descriptions_from_wire(fields(params, ("Others",)).get("Others"), "HealthyRequest.Others")
    return properties, (first, *others)


def healths_result(healths: Sequence[Health], error: str = "") -> RawJson:
    """The result of `Flavor.Healthy`. For several machines it has `Others`, and `Error` if their health is unknown."""
    numbers = {health: health_to_wire(health) for health in Health}
    first, *others = map(numbers.__getitem__, healths)
    if not others:
        return health_result(healths[0])
    error_field = {"Error": string(error)} if error else {}
    return object_of(Health=first, Others=list_of(others), **error_field)


def read_healths(result: RawJson) -> list[MemberHealth]:
    """The inverse of `healths_result`."""
    found = fields(result, ("Health", "Others", "Error"))
    raw_healths = (found.get("Health"), *items(found.get("Others"), "HealthyResponse.Others", "[]flavor.Health"))
    detail = shortened(text(found.get("Error"), "HealthyResponse.Error"), MESSAGE_MAX)
    answers = {raw: MemberHealth(health_from_wire(raw), detail=detail) for raw in set(raw_healths)}
    return [answers[raw] for raw in raw_healths]


# --- Group


def commit_params(group: CommittedGroup, *, pretend: bool) -> RawJson:
    """Parameters of `Group.CommitGroup`."""
    return object_of(Spec=group_to_wire(group), Pretend=boolean(pretend))


def read_commit(params: RawJson) -> tuple[CommittedGroup, bool]:
    """The group, and whether this is a dry run."""
    found = fields(params, ("Spec", "Pretend"))
    group = group_from_wire(found.get("Spec", NULL), "CommitGroupRequest.Spec")
    return group, truth(found.get("Pretend"), "CommitGroupRequest.Pretend")


def details_result(details: str) -> RawJson:
    """The result of `Group.CommitGroup`."""
    return object_of(Details=string(details))


def read_details(result: RawJson) -> str:
    """The commit's summary; empty if missing."""
    return text(fields(result, ("Details",)).get("Details"), "CommitGroupResponse.Details")


def group_description_result(description: GroupDescription) -> RawJson:
    """The result of `Group.DescribeGroup`."""
    return object_of(Description=group_description_to_wire(description))


def read_group_description(result: RawJson) -> GroupDescription:
    """The group's description; empty if missing."""
    return group_description_from_wire(fields(result, ("Description",)).get("Description", NULL))


def groups_result(groups: Sequence[CommittedGroup]) -> RawJson:
    """The result of `Group.InspectGroups`. An empty list is sent as null."""
    return object_of(Groups=list_of([group_to_wire(group) for group in groups]) if groups else NULL)


def read_groups(result: RawJson) -> tuple[CommittedGroup, ...]:
    """The groups; empty for null."""
    groups = items(fields(result, ("Groups",)).get("Groups"), "InspectGroupsResponse.Groups", "[]group.Spec")
    return tuple(group_from_wire(group) for group in groups)


def size_result(size: int) -> RawJson:
    """The result of `Group.Size`."""
    return object_of(Size=b"%d" % size)


def read_size(result: RawJson) -> int:
    """The size; 0 if missing."""
    return unsigned(fields(result, ("Size",)).get("Size"), "SizeResponse.Size")


def set_size_params(group: str, size: int) -> RawJson:
    """Parameters of `Group.SetSize`."""
    return object_of(ID=string(group), Size=b"%d" % size)


def read_set_size(params: RawJson) -> tuple[str, int]:
    """The inverse of `set_size_params`. The size may be negative."""
    size = fields(params, ("Size",)).get("Size", NULL)
    sign = -1 if size.startswith(b"-") else 1
    return read_id(params), sign * unsigned(RawJson(size.removeprefix(b"-")), "SetSizeRequest.Size")


def destroy_instances_params(group: str, instances: Sequence[str]) -> RawJson:
    """Parameters of `Group.DestroyInstances`."""
    return object_of(ID=string(group), Instances=list_of([string(instance) for instance in instances]))


def read_destroy_instances(params: RawJson) -> tuple[str, tuple[str, ...]]:
    """The inverse of `destroy_instances_params`."""
    instances = fields(params, ("Instances",)).get("Instances")
    return read_id(params), texts(instances, "DestroyInstancesRequest.Instances")


def read_nothing(params: RawJson) -> None:
    """Checks that the parameters are an object, and ignores its fields."""
    fields(params, ())

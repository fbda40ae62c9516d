"""Describes a plugin's methods for `info api` of InfraKit master, with an example each (infrakit-compat.md 2.6)."""

from collections.abc import Iterable, Mapping

from skep.infrakit import rpc_messages as messages
from skep.infrakit.rpc_messages import NOTHING, OK, Interface
from skep.model.json import RawJson
from skep.model.machine import CommittedGroup, GroupDescription, InstanceDescription, InstanceSpec
from skep.model.spec import Allocation
from skep.model.state import Health
from skep.specs.go_json import list_of, object_of, string


def api_info(interfaces: Mapping[Interface, Iterable[str]]) -> RawJson:
    """The document `/info/api.json` for these interfaces and the names of their methods."""
    examples = _examples()
    named = {
        interface: {"Name": string(interface.name), "Version": string(interface.version)} for interface in interfaces
    }
    described = [
        object_of(
            **named[interface],
            Methods=list_of([_method(f"{interface.name}.{name}", examples) for name in sorted(methods)]),
        )
        for interface, methods in interfaces.items()
    ]
    implements = list_of([object_of(**parts) for parts in named.values()])
    return object_of(Vendor=b"null", Implements=implements, Interfaces=list_of(described))


def _method(name: str, examples: Mapping[str, tuple[RawJson, RawJson]]) -> RawJson:
    params, result = examples[name]
    request = object_of(jsonrpc=b'"2.0"', method=string(name), params=params, id=b'"1"')
    return object_of(Request=request, Response=object_of(result=result, id=b'"1"'))


def _examples() -> dict[str, tuple[RawJson, RawJson]]:
    """The parameters and the result of each method."""
    tags = {"infrakit.group": "cattle"}
    allocation = Allocation(size=1)
    id = messages.id_object("cattle")
    spec = InstanceSpec(NOTHING, tags)
    machine = InstanceDescription("instance-1", tags=tags)
    group = CommittedGroup("cattle", NOTHING)
    return {
        "Instance.Validate": (messages.instance_validate_params(NOTHING), OK),
        "Instance.Provision": (messages.provision_params(spec), messages.id_object(machine.id)),
        "Instance.Destroy": (messages.instance_destroy_params(machine.id), OK),
        "Instance.DescribeInstances": (
            messages.describe_instances_params(tags),
            messages.descriptions_result([machine]),
        ),
        "Flavor.Validate": (messages.flavor_validate_params(NOTHING, allocation), OK),
        "Flavor.Prepare": (messages.prepare_params(NOTHING, spec, allocation), messages.spec_result(spec)),
        "Flavor.Healthy": (messages.member_params(NOTHING, machine), messages.health_result(Health.HEALTHY)),
        "Flavor.Drain": (messages.member_params(NOTHING, machine), OK),
        "Group.CommitGroup": (messages.commit_params(group, pretend=False), messages.details_result("Noop")),
        "Group.FreeGroup": (id, OK),
        "Group.DescribeGroup": (id, messages.group_description_result(GroupDescription((machine,), converged=True))),
        "Group.DestroyGroup": (id, OK),
        "Group.InspectGroups": (NOTHING, messages.groups_result([group])),
        "Group.Size": (id, messages.size_result(1)),
        "Group.SetSize": (messages.set_size_params(group.id, 1), OK),
        "Group.DestroyInstances": (messages.destroy_instances_params(group.id, [machine.id]), OK),
    }

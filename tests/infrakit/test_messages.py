"""Values to the shapes of infrakit-compat.md 2.4 and back, for any value; and what other generations send (2.6)."""

import json
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.infrakit import codec, rpc_messages
from skep.infrakit.rpc_messages import Interface
from skep.model.json import NULL, RawJson
from skep.model.machine import Attachment, CommittedGroup, GroupDescription, InstanceDescription, InstanceSpec
from skep.model.spec import Allocation
from skep.model.state import Health
from skep.specs.go_json import GoTypeError, go_string, written
from tests.infrakit.test_envelope import RAW

TEXT = st.text(max_size=12)
TAGS = st.dictionaries(TEXT, TEXT, max_size=4)
DENSE = RAW.map(written)

SPECS = st.builds(
    InstanceSpec,
    properties=DENSE,
    tags=TAGS,
    init=TEXT,
    logical_id=st.none() | TEXT,
    attachments=st.lists(st.builds(Attachment, TEXT, TEXT), max_size=3).map(tuple),
)
DESCRIPTIONS = st.builds(InstanceDescription, TEXT, st.none() | TEXT, TAGS)
ALLOCATIONS = st.builds(Allocation, size=st.integers(0, 2**64 - 1)) | st.builds(
    Allocation, logical_ids=st.lists(TEXT, min_size=1, max_size=4).map(tuple)
)
GROUPS = st.builds(CommittedGroup, TEXT, DENSE)
GROUP_DESCRIPTIONS = st.builds(GroupDescription, st.lists(DESCRIPTIONS, max_size=3).map(tuple), st.booleans(), TEXT)


@given(SPECS)
def test_instance_specs(spec: InstanceSpec) -> None:
    raw = codec.instance_spec_to_wire(spec)
    assert codec.instance_spec_from_wire(raw) == spec
    assert list(json.loads(raw)) == ["Properties", "Tags", "Init", "LogicalID", "Attachments"]
    assert rpc_messages.read_provision(rpc_messages.provision_params(spec)) == spec
    assert rpc_messages.read_spec(rpc_messages.spec_result(spec)) == spec


@given(DESCRIPTIONS, DENSE)
def test_descriptions(description: InstanceDescription, properties: RawJson) -> None:
    raw = codec.description_to_wire(description)
    assert codec.description_from_wire(raw) == description
    assert list(json.loads(raw)) == ["ID", "LogicalID", "Tags"]
    assert rpc_messages.read_member(rpc_messages.member_params(properties, description)) == (properties, description)
    assert rpc_messages.read_descriptions(rpc_messages.descriptions_result([description])) == (description,)


@given(DENSE, SPECS, ALLOCATIONS)
def test_allocations(properties: RawJson, spec: InstanceSpec, allocation: Allocation) -> None:
    raw = codec.allocation_to_wire(allocation)
    assert codec.allocation_from_wire(raw) == allocation
    assert list(json.loads(raw)) == ["Size", "LogicalIDs"]
    asked = rpc_messages.prepare_params(properties, spec, allocation)
    assert rpc_messages.read_prepare(asked) == (properties, spec, allocation)
    assert rpc_messages.read_flavor_validate(rpc_messages.flavor_validate_params(properties, allocation)) == (
        properties,
        allocation,
    )


@given(GROUPS, st.booleans(), GROUP_DESCRIPTIONS)
def test_groups(group: CommittedGroup, pretend: bool, description: GroupDescription) -> None:
    assert rpc_messages.read_commit(rpc_messages.commit_params(group, pretend=pretend)) == (group, pretend)
    assert rpc_messages.read_groups(rpc_messages.groups_result([group, group])) == (group, group)
    assert rpc_messages.read_group_description(rpc_messages.group_description_result(description)) == description


@pytest.mark.parametrize(("health", "number"), [(Health.UNKNOWN, 0), (Health.HEALTHY, 1), (Health.UNHEALTHY, 2)])
def test_healths_are_numbers(health: Health, number: int) -> None:
    assert rpc_messages.health_result(health) == b'{"Health":%d}' % number
    assert rpc_messages.read_health(RawJson(b'{"Health":%d}' % number)) is health


def test_a_health_of_no_meaning_is_unknown() -> None:
    assert rpc_messages.read_health(RawJson(b'{"Health":7}')) is Health.UNKNOWN


def test_nothing_is_written_as_go_writes_it() -> None:
    """Maps and lists that were never made are null, but for the machines of a listing (captured in 2.4)."""
    assert codec.instance_spec_to_wire(InstanceSpec()) == (
        b'{"Properties":null,"Tags":null,"Init":"","LogicalID":null,"Attachments":null}'
    )
    assert codec.description_to_wire(InstanceDescription("a")) == b'{"ID":"a","LogicalID":null,"Tags":null}'
    assert codec.allocation_to_wire(Allocation()) == b'{"Size":0,"LogicalIDs":null}'
    assert codec.group_to_wire(CommittedGroup("g")) == b'{"ID":"g","Properties":null}'
    assert rpc_messages.descriptions_result([]) == b'{"Descriptions":[]}'
    assert rpc_messages.groups_result([]) == b'{"Groups":null}'
    assert (
        rpc_messages.group_description_result(GroupDescription())
        == b'{"Description":{"Instances":[],"Converged":false}}'
    )
    assert rpc_messages.group_description_result(GroupDescription(error="no")) == (
        b'{"Description":{"Instances":[],"Converged":false,"Error":"no"}}'
    )
    assert rpc_messages.describe_instances_params({}) == b'{"Tags":null}'


ABSENT: dict[str, tuple[Callable[[RawJson], Any], object]] = {
    "Provision": (rpc_messages.read_provision, InstanceSpec(tags={})),
    "Destroy": (rpc_messages.read_instance_destroy, ""),
    "DescribeInstances": (rpc_messages.read_describe_instances, {}),
    "Validate": (rpc_messages.read_properties, NULL),
    "Flavor.Validate": (rpc_messages.read_flavor_validate, (NULL, Allocation())),
    "Prepare": (rpc_messages.read_prepare, (NULL, InstanceSpec(tags={}), Allocation())),
    "Healthy": (rpc_messages.read_member, (NULL, InstanceDescription("", tags={}))),
    "CommitGroup": (rpc_messages.read_commit, (CommittedGroup(""), False)),
    "FreeGroup": (rpc_messages.read_id, ""),
    "provisioned": (rpc_messages.read_provisioned, None),
    "descriptions": (rpc_messages.read_descriptions, ()),
    "health": (rpc_messages.read_health, Health.UNKNOWN),
    "spec": (rpc_messages.read_spec, InstanceSpec(tags={})),
    "details": (rpc_messages.read_details, ""),
    "description": (rpc_messages.read_group_description, GroupDescription()),
    "groups": (rpc_messages.read_groups, ()),
    "implements": (rpc_messages.read_implements, ()),
    "hello": (rpc_messages.read_hello, {}),
}


@pytest.mark.parametrize("name", ABSENT)
@pytest.mark.parametrize("sent", [b"null", b"{}", b'{"Later":{"Unknown":[1]}}'])
def test_what_is_left_out_is_the_zero_value(name: str, sent: bytes) -> None:
    read, value = ABSENT[name]
    assert read(RawJson(sent)) == value


@pytest.mark.parametrize("name", ABSENT)
@pytest.mark.parametrize("sent", [b"5", b'"text"', b"[]", b"true"])
def test_what_is_no_object_is_a_fault(name: str, sent: bytes) -> None:
    with pytest.raises(GoTypeError):
        ABSENT[name][0](RawJson(sent))


def test_names_match_without_regard_to_case_at_every_depth() -> None:
    """infrakit-compat.md 1.3: `{"id":…,"properties":{"allocation":{"size":2}}}` is to be accepted."""
    sent = b"""{"spec":{"PROPERTIES":{"a":1},"tags":{"Kept":"Kept"},"init":"x","logicalid":"l",
        "attachments":[{"id":"d","TYPE":"ebs"}]},"type":"compute"}"""
    read = rpc_messages.read_provision(RawJson(sent))
    attachments = (Attachment("d", "ebs"),)
    assert read == InstanceSpec(RawJson(b'{"a":1}'), {"Kept": "Kept"}, "x", "l", attachments)
    assert rpc_messages.read_flavor_validate(RawJson(b'{"allocation":{"size":2,"logicalIds":["a"]}}'))[1] == Allocation(
        2, ("a",)
    )


def test_requests_of_later_generations_are_read() -> None:
    """infrakit-compat.md 2.6: more fields, none of them asked for here."""
    destroy = b'{"Type":"compute","Instance":"i-1","Context":{"Reason":"terminate"}}'
    assert rpc_messages.read_instance_destroy(RawJson(destroy)) == "i-1"
    describe = b'{"Type":"","Tags":{"a":"b"},"Properties":true}'
    assert rpc_messages.read_describe_instances(RawJson(describe)) == {"a": "b"}
    prepare = b'{"Type":"","Properties":null,"Spec":{},"Allocation":{},"Index":{"Group":"g","Sequence":1}}'
    assert rpc_messages.read_prepare(RawJson(prepare))[2] == Allocation()
    described = b'{"Type":"","Descriptions":[{"ID":"a","LogicalID":null,"Tags":null,"Properties":{"x":1}}]}'
    assert rpc_messages.read_descriptions(RawJson(described)) == (InstanceDescription("a", tags={}),)


@pytest.mark.parametrize(
    ("read", "sent"),
    [
        (rpc_messages.read_provision, b'{"Spec":{"Tags":{"a":1}}}'),
        (rpc_messages.read_provision, b'{"Spec":{"Attachments":{}}}'),
        (rpc_messages.read_provision, b'{"Spec":[]}'),
        (rpc_messages.read_instance_destroy, b'{"Instance":7}'),
        (rpc_messages.read_flavor_validate, b'{"Allocation":{"Size":-1}}'),
        (rpc_messages.read_flavor_validate, b'{"Allocation":{"LogicalIDs":"a"}}'),
        (rpc_messages.read_commit, b'{"Spec":{"ID":"a"},"Pretend":"yes"}'),
        (rpc_messages.read_health, b'{"Health":"1"}'),
    ],
)
def test_a_field_of_another_type_is_a_fault(read: Callable[[RawJson], object], sent: bytes) -> None:
    with pytest.raises(GoTypeError):
        read(RawJson(sent))


# --- handshakes --------------------------------------------------------------------------------------------------

INSTANCE = Interface("Instance", "0.6.1")


def test_masters_hello_is_read_and_written() -> None:
    captured = b'{"Objects":{"Group/0.1.1":[{"Name":".","ProxyFor":""}],"Metadata/0.1.1":[{"Name":"compute"}]}}'
    assert rpc_messages.read_hello(RawJson(captured)) == {
        Interface("Group", "0.1.1"): (".",),
        Interface("Metadata", "0.1.1"): ("compute",),
    }
    assert rpc_messages.hello_result([INSTANCE]) == b'{"Objects":{"Instance/0.6.1":[{"Name":".","ProxyFor":""}]}}'
    assert rpc_messages.read_hello(rpc_messages.hello_result([INSTANCE])) == {INSTANCE: (".",)}


def test_the_interfaces_are_read_and_written() -> None:
    both = (Interface("Instance", "0.1.0"), Interface("Instance", "0.3.0"))
    assert rpc_messages.read_implements(rpc_messages.implements_result(both)) == both
    assert rpc_messages.types_result(both) == b'{"Types":{"Instance/0.1.0":[],"Instance/0.3.0":[]}}'


_ASCII = st.text(st.characters(max_codepoint=127), max_size=3)


@given(st.lists(st.builds(InstanceDescription, _ASCII, st.none() | _ASCII, st.dictionaries(_ASCII, _ASCII) | TAGS)))
def test_a_list_is_written_and_read_like_its_machines(machines: list[InstanceDescription]) -> None:
    def tags(one: InstanceDescription) -> str:
        pairs = ",".join(f"{go_string(name)}:{go_string(value)}" for name, value in sorted(one.tags.items()))
        return f"{{{pairs}}}" if pairs else "null"

    raw = codec.descriptions_to_wire(machines)
    assert raw == b"[%s]" % b",".join(map(codec.description_to_wire, machines))
    assert all(b'"Tags":%s}' % tags(one).encode() in raw for one in machines)
    assert codec.descriptions_from_wire(raw) == tuple(machines)

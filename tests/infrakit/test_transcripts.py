"""What InfraKit's own programs said is read whole and written again byte for byte, by either side."""

from collections.abc import Callable
from typing import Any

import pytest

from skep.infrakit import rpc_messages
from skep.infrakit.codec import Request, decode_answer, decode_request, encode_request, result
from skep.model.json import RawJson
from tests.infrakit.transcripts import EXCHANGES, Exchange

Read = Callable[[RawJson], Any]
Write = Callable[..., RawJson]


def _nothing(_: object) -> RawJson:
    return rpc_messages.NOTHING


def _ok(_: object) -> RawJson:
    return rpc_messages.OK


def _spread(write: Write) -> Write:
    return lambda values: write(*values)


def _commit(asked: tuple[Any, bool]) -> RawJson:
    return rpc_messages.commit_params(asked[0], pretend=asked[1])


PARAMS: dict[str, tuple[Read, Write]] = {
    "Plugin.Implements": (rpc_messages.read_nothing, _nothing),
    "Group.CommitGroup": (rpc_messages.read_commit, _commit),
    "Group.DescribeGroup": (rpc_messages.read_id, rpc_messages.id_object),
    "Group.InspectGroups": (rpc_messages.read_nothing, _nothing),
    "Instance.DescribeInstances": (rpc_messages.read_describe_instances, rpc_messages.describe_instances_params),
    "Instance.Provision": (rpc_messages.read_provision, rpc_messages.provision_params),
    "Instance.Destroy": (rpc_messages.read_instance_destroy, rpc_messages.instance_destroy_params),
    "Flavor.Validate": (rpc_messages.read_flavor_validate, _spread(rpc_messages.flavor_validate_params)),
    "Flavor.Prepare": (rpc_messages.read_prepare, _spread(rpc_messages.prepare_params)),
    "Flavor.Healthy": (rpc_messages.read_member, _spread(rpc_messages.member_params)),
    "Flavor.Drain": (rpc_messages.read_member, _spread(rpc_messages.member_params)),
}

RESULTS: dict[str, tuple[Read, Write]] = {
    "Plugin.Implements": (rpc_messages.read_implements, rpc_messages.implements_result),
    "Group.CommitGroup": (rpc_messages.read_details, rpc_messages.details_result),
    "Group.DescribeGroup": (rpc_messages.read_group_description, rpc_messages.group_description_result),
    "Group.InspectGroups": (rpc_messages.read_groups, rpc_messages.groups_result),
    "Instance.DescribeInstances": (rpc_messages.read_descriptions, rpc_messages.descriptions_result),
    "Instance.Provision": (rpc_messages.read_provisioned, rpc_messages.id_object),
    "Instance.Destroy": (rpc_messages.read_nothing, _ok),
    "Flavor.Validate": (rpc_messages.read_nothing, _ok),
    "Flavor.Healthy": (rpc_messages.read_health, rpc_messages.health_result),
    "Flavor.Drain": (rpc_messages.read_nothing, _ok),
}

ANSWERED = [one for one in EXCHANGES if one.answer]


@pytest.mark.parametrize("exchange", EXCHANGES, ids=str)
def test_a_call_is_read_and_written_again(exchange: Exchange) -> None:
    read, write = PARAMS[exchange.method]
    request = decode_request(exchange.request)
    assert isinstance(request, Request)
    assert (request.service_method, request.id) == (exchange.method, str(exchange.id).encode())
    assert encode_request(exchange.method, write(read(request.params)), exchange.id) == exchange.request


@pytest.mark.parametrize("exchange", ANSWERED, ids=str)
def test_an_answer_is_read_and_written_again(exchange: Exchange) -> None:
    read, write = RESULTS[exchange.method]
    value = read(decode_answer(exchange.answer + b"\n"))
    assert result(str(exchange.id).encode(), write(value)) == exchange.answer + b"\n"


def test_the_lengths_are_those_that_were_captured() -> None:
    """infrakit-compat.md 2.1 has the headers of this one: 83 bytes there, and 98 with the line break back."""
    handshake = EXCHANGES[0]
    assert len(handshake.request) == 83
    assert len(handshake.answer + b"\n") == 98

"""The finding about traffic between public addresses."""

from dataclasses import replace

import pytest

from skep.model.stacks.stack_objects import ClusterObject
from skep.planner.doctor.public_traffic import encryption_suggestions, traffic_findings
from skep.planner.doctor.subnets import Usage, User
from tests.planner.doctor.test_checks import NODE, network

PUBLIC = ("192.88.99.1", "2a00:1::5")
UNUSED_MESH = replace(network("ingress"), spec={"Ingress": True})


@pytest.mark.parametrize(
    ("addresses", "networks", "results"),
    [
        (("10.0.0.1", "100.64.0.2", ""), [network("shop")], []),
        ((PUBLIC[0], "10.0.0.1"), [network("shop")], []),
        (PUBLIC, [UNUSED_MESH], ["ok"]),
        (PUBLIC, [network("shop"), network("proxy", encrypted="")], ["warning"]),
        (PUBLIC, [UNUSED_MESH, network("proxy", encrypted="")], ["ok"]),
    ],
)
def test_several_public_addresses_warn_until_all_is_encrypted(
    addresses: tuple[str, ...], networks: list[ClusterObject], results: list[str]
) -> None:
    nodes = [replace(NODE, addr=address, manager_addr="") for address in addresses]
    usage = Usage(networks, {"web": User(frozenset({"shop", "proxy"}), True, 1)}, [], [])
    assert [finding.result for finding in traffic_findings(nodes, usage)] == results


@pytest.mark.parametrize(
    ("versions", "networks", "is_advised"),
    [
        (("26.1.5+dfsg1", "29.9.0"), [network("shop", encrypted="")], True),
        (("29.8.2", "29.9.0"), [network("shop", encrypted="")], True),
        (("29.10.1", "30.0.0"), [network("shop", encrypted="")], False),
        (("26.1.5",), [network("shop", encrypted="")], False),
        (("26.1.5", "26.1.5"), [network("shop"), network("unused", encrypted="")], False),
    ],
)
def test_encryption_between_nodes_calls_for_a_new_engine(
    versions: tuple[str, ...], networks: list[ClusterObject], is_advised: bool
) -> None:
    nodes = [replace(NODE, engine_version=version) for version in versions]
    usage = Usage(networks, {"web": User(frozenset({"shop"}), True, 1)}, [], [])
    assert ["29.9" in text for text in encryption_suggestions(nodes, usage)] == [True] * is_advised

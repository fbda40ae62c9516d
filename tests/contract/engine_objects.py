"""The contract of an Engine for the networks, configs and secrets of a Swarm."""

from contextlib import suppress
from functools import partial
from typing import get_args

import pytest

from skep.controller.stacks.object_drivers import SwarmObjects
from skep.model.errors import ConflictError, NotFoundError, RejectedError, UnavailableError
from skep.model.json import JsonObject
from skep.model.stacks.stack_objects import ClusterObject, DataKind, ObjectKind
from skep.model.views.views import ObjectPlanView
from skep.planner.stacks.objects import Inventory, network_change
from tests.conditions import until
from tests.contract.engine_bed import WITHIN_S, Bed, Check, name
from tests.contract.engine_swarm import found, service_spec

BINARY = b"\x00\xff\n"


async def listed(bed: Bed, kind: ObjectKind, wanted: str) -> list[ClusterObject]:
    return [one for one in await bed.manager.cluster_objects(kind) if one.name == wanted]


async def change_to(bed: Bed, body: JsonObject) -> ObjectPlanView:
    [network] = await listed(bed, "network", str(body["Name"]))
    return network_change(body, Inventory("", {network.ref: network}))


async def content_is_compared_without_a_change(bed: Bed) -> None:
    for kind in get_args(DataKind):
        id = await bed.manager.create_data(kind, {"Name": (its := name()), "Labels": {"a": "1"}}, BINARY)
        [data] = await listed(bed, kind, its)
        assert (data.id, data.labels, "Data" in data.spec) == (id, {"a": "1"}, kind == "config")
        assert [await bed.manager.has_content(data, one) for one in (BINARY, b"other", b"")] == [True, False, False]
        assert await listed(bed, kind, its) == [data]
        await bed.manager.remove_data(data)


async def new_labels_keep_the_content(bed: Bed) -> None:
    for kind in get_args(DataKind):
        await bed.manager.create_data(kind, {"Name": (its := name()), "Labels": {"a": "1"}}, BINARY)
        [old] = await listed(bed, kind, its)
        await bed.manager.set_data_labels(old, {"b": "2"})
        [new] = await listed(bed, kind, its)
        assert new.labels == {"b": "2"}
        if kind == "config":
            assert await bed.manager.config(its) == await bed.manager.config(new.id) == new
        assert await bed.manager.has_content(new, BINARY)
        with pytest.raises(ConflictError):
            await bed.manager.set_data_labels(old, {})
        await bed.manager.remove_data(new)
        with pytest.raises(NotFoundError):
            await bed.manager.config(new.id)


async def taken_names_long_names_and_empty_content_are_refused(bed: Bed) -> None:
    for kind in get_args(DataKind):
        await bed.manager.create_data(kind, {"Name": (longest := name().ljust(64, "x"))}, BINARY)
        with pytest.raises(ConflictError):
            await bed.manager.create_data(kind, {"Name": longest}, BINARY)
        for its, content in ((f"{longest}x", BINARY), (name(), b"")):
            with pytest.raises(RejectedError):
                await bed.manager.create_data(kind, {"Name": its}, content)
        with pytest.raises(UnavailableError):
            await bed.worker.cluster_objects(kind)
        await bed.manager.remove_data(*await listed(bed, kind, longest))


async def a_network_matches_the_request_that_created_it(bed: Bed) -> None:
    subnet: JsonObject = {"Config": [{"Subnet": "10.77.0.0/24"}]}
    for options in ({}, {"Attachable": True, "Internal": True, "Options": {"encrypted": ""}, "IPAM": subnet}):
        body: JsonObject = {"Name": (its := name()), "Driver": "overlay", "Labels": {"a": "1"}, **options}
        await bed.manager.create_network(body)
        with pytest.raises(ConflictError):
            await bed.manager.create_network(body)
        [network] = await listed(bed, "network", its)
        assert network.spec["Scope"] == "swarm"
        assert (await change_to(bed, body)).fields == ()
        await until(partial(change_to, bed, body), ObjectPlanView("network", its, "unchanged", its), within_s=WITHIN_S)
        assert (await change_to(bed, {**body, "Options": {"other": ""}})).change == "differs"
        await bed.manager.remove_network(network.id)


async def a_network_that_is_not_allocated_does_not_differ(bed: Bed) -> None:
    """The second network's subnet is taken, so it stays as each network is right after its creation."""
    settings: JsonObject = {"Driver": "overlay", "IPAM": {"Config": [{"Subnet": "10.78.0.0/24"}]}}
    first: JsonObject = {"Name": (its := name()), **settings}
    second: JsonObject = {"Name": name(), "Options": {"encrypted": ""}, **settings}
    ids = [await bed.manager.create_network(first)]
    await until(partial(change_to, bed, first), ObjectPlanView("network", its, "unchanged", its), within_s=WITHIN_S)
    ids.append(await bed.manager.create_network(second))
    change = await change_to(bed, second)
    assert (change.change, "has not set it up" in change.note) == ("unchanged", True)
    assert [one.field for one in (await change_to(bed, {**second, "Internal": True})).fields] == ["Internal"]
    for id in reversed(ids):
        await bed.manager.remove_network(id)


async def objects_cannot_be_removed_while_a_service_uses_them(bed: Bed) -> None:
    async def no_engine(node: object) -> None:
        """Only volumes need a node's own engine."""

    its, driver = name(), SwarmObjects(bed.manager, no_engine)
    spec = service_spec(bed, its, replicas=0)
    spec["TaskTemplate"]["Networks"] = [
        {"Target": await bed.manager.create_network({"Name": its, "Driver": "overlay"})}
    ]
    for kind in get_args(DataKind):
        id, title = await bed.manager.create_data(kind, {"Name": its}, BINARY), kind.title()
        file = {"Name": kind, "UID": "0", "GID": "0", "Mode": 0o444}
        spec["TaskTemplate"]["ContainerSpec"][f"{title}s"] = [{f"{title}ID": id, f"{title}Name": its, "File": file}]
    await bed.manager.create_service(spec)
    objects = [one for one in await driver.objects() if one.name == its]
    assert [(await driver.users())[one.ref] for one in objects] == [{its}] * 3
    for one in objects:
        with pytest.raises(ConflictError):
            await driver.remove(one)

    async def detach() -> bool:
        with suppress(ConflictError):
            await bed.manager.update_service(its, (await found(bed, its)).version, service_spec(bed, its, replicas=0))
            return True
        return False

    await until(detach, True, within_s=WITHIN_S)
    assert {kind for kind, used in await driver.users() if used == its} == {"config", "secret"}
    await bed.manager.remove_service(its)
    for one in objects * 2:
        await driver.remove(one)
    assert not [one for one in await driver.objects() if one.name == its]


CHECKS: list[Check] = [
    content_is_compared_without_a_change,
    new_labels_keep_the_content,
    taken_names_long_names_and_empty_content_are_refused,
    a_network_matches_the_request_that_created_it,
    a_network_that_is_not_allocated_does_not_differ,
    objects_cannot_be_removed_while_a_service_uses_them,
]

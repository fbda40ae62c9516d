"""What an Engine promises of itself: volumes, networks, images, events (semantics.md 5.3)."""

import asyncio
import io
import secrets
import tarfile
from collections.abc import AsyncIterator
from typing import Any

import pytest

from skep.controller.builds.streams import load_checked
from skep.docker.node_image import EXAMPLE_IMAGE
from skep.model.builds.builds import BUILD_PREFIX
from skep.model.disks.cleaning import HeldImage
from skep.model.docker.engine import DataVolume
from skep.model.docker.lookups import LookupFailure, RegistryError
from skep.model.errors import ConflictError, InvalidError, NotFoundError, RejectedError, UnavailableError
from skep.planner.disks.images import decide
from skep.planner.volume_backups.saved_builds import layers_digest
from tests.contract.engine_bed import WITHIN_S, Bed, Check, body, name

# --- volumes, networks, images ----------------------------------------------------------------------------


async def a_volume_is_made_once_and_found_by_label(bed: Bed) -> None:
    volume = name()
    for _ in range(2):
        await bed.worker.create_volume(volume, {"made-by": volume})
    assert [item.name for item in await bed.worker.volumes({"made-by": volume})] == [volume]
    for _ in range(2):
        await bed.worker.remove_volume(volume)
    assert await bed.worker.volumes({"made-by": ""}) == []


async def a_network_stays_while_containers_are_on_it(bed: Bed) -> None:
    network, subnet = name(), "10.203.7.0/24"
    spec: dict[str, Any] = {"Name": network, "Driver": "bridge", "Labels": {"made-by": network}}
    id = await bed.worker.create_network(spec | {"IPAM": {"Config": [{"Subnet": subnet}]}})
    with pytest.raises(ConflictError):
        await bed.worker.create_network(spec)
    [shown] = [item for item in await bed.worker.networks() if item.id == id]
    assert (shown.name, shown.subnets, shown.addresses, shown.labels) == (network, (subnet,), (), {"made-by": network})
    container = await bed.worker.create_container(name(), body("n", HostConfig={"NetworkMode": network}))
    await bed.worker.start_container(container)
    [shown] = [item for item in await bed.worker.networks() if item.id == id]
    assert len(shown.addresses) == 1
    with pytest.raises(ConflictError):
        await bed.worker.remove_network(network)
    await bed.worker.remove_container(container)
    for _ in range(2):
        await bed.worker.remove_network(network)
    assert id not in [item.id for item in await bed.worker.networks()]


async def a_data_volume_is_immutable_and_stays_while_in_use(bed: Bed) -> None:
    volumes, volume, container, content = bed.worker.data_volumes, name(), name(), bytes(range(256))
    await volumes.create(volume, {"team": "blue"}, content)
    with pytest.raises(ConflictError):
        await volumes.create(volume, {}, b"other")
    paths = [await volumes.file(volume, uid, 0, 0o400) for uid in (1, 1, 2)]
    assert paths[0] == paths[1] != paths[2]
    assert await volumes.read(volume) == content
    mounts = [{"Type": "volume", "Source": volume, "Target": "/data"}]
    await bed.worker.create_container(container, body("n", HostConfig={"Mounts": mounts}))
    assert await volumes.list() == [DataVolume(volume, {"team": "blue"}, (container,))]
    with pytest.raises(ConflictError):
        await volumes.remove(volume)
    await bed.worker.remove_container(container)
    for _ in range(2):
        await volumes.remove(volume)
    with pytest.raises(NotFoundError):
        await volumes.file(volume, 1, 0, 0o400)
    assert await volumes.list() == []


async def a_writable_volume_is_an_ordinary_one_and_is_made_once(bed: Bed) -> None:
    volume = name()
    for team in ("blue", "red"):
        await bed.worker.data_volumes.create_writable(volume, {volume: team})
    assert [item.labels for item in await bed.worker.volumes({volume: ""})] == [{volume: "blue"}]
    assert await bed.worker.data_volumes.list() == []
    await bed.worker.remove_volume(volume)


async def a_new_container_joins_a_further_network(bed: Bed) -> None:
    network = name()
    await bed.worker.create_network({"Name": network})
    id = await bed.worker.create_container(name(), body("n", HostConfig={"NetworkMode": "bridge"}))
    for _ in range(2):
        await bed.worker.connect_network(network, id, {"Aliases": ["db"]})
    await bed.worker.start_container(id)
    found = await bed.worker.container(id)
    assert found is not None
    assert set(found.networks) == {"bridge", network}
    assert 0 < int(await bed.worker.started_s()) <= found.created_s
    await bed.worker.remove_container(id)
    await bed.worker.remove_network(network)


async def images_travel_from_engine_to_engine(bed: Bed) -> None:
    image = f"skep/{name()}:1"
    id = await bed.manager.import_image(image, parts(empty_tar()), ["LABEL a=1"])
    assert (await bed.manager.image_ids())[image] == id
    assert image not in await bed.worker.image_ids()
    await bed.worker.load_images(bed.manager.save_images([image]))
    assert (await bed.worker.image_ids())[image] == id


async def a_build_is_copied_with_its_layers_and_never_looked_up(bed: Bed) -> None:
    build = f"{BUILD_PREFIX}shop/{name()}:1"
    await bed.manager.import_image(build, parts(empty_tar()), ["LABEL build=1", "ENV OPTIONS=a=1", "HEALTHCHECK CMD a"])
    original = await bed.manager.image(build)
    assert original is not None
    assert await bed.worker.has_all_layers(build) is False
    await load_checked(bed.manager.save_images([build]), bed.worker, [build], layers_digest(original.layers))
    assert await bed.worker.has_all_layers(build)
    await bed.worker.tag_image(build, f"{build}-too")
    for _ in range(2):
        await bed.worker.untag_image(f"{build}-too")
    assert f"{build}-too" not in await bed.worker.image_ids()
    copy = await bed.worker.image(build)
    assert copy is not None
    assert copy.layers == original.layers != ()
    assert copy.variables["OPTIONS"] == original.variables["OPTIONS"] == "a=1"
    assert copy.has_health_check
    assert build in await bed.worker.image_ids()
    assert await bed.worker.pin_image(build) is None
    [held] = [image for image in await bed.worker.images() if build in image.tags]
    assert decide(held, [], {}) is None
    await bed.worker.remove_image(held)
    assert build not in await bed.worker.image_ids()


async def an_image_passes_through_the_volume_of_a_container_that_never_ran(bed: Bed) -> None:
    build, scratch = f"{BUILD_PREFIX}shop/{name()}:1", name()
    id = await bed.manager.import_image(build, parts(empty_tar()), ["LABEL build=3"])
    mounts = [{"Type": "volume", "Source": scratch, "Target": "/scratch"}]
    await bed.worker.create_container(scratch, body("n", HostConfig={"Mounts": mounts}))
    await bed.worker.put_files(scratch, "/scratch", bed.manager.save_images([build]))
    await bed.worker.load_images(bed.worker.get_files(scratch, "/scratch/."))
    assert (await bed.worker.image_ids())[build] == id
    await bed.worker.remove_container(scratch)
    await bed.worker.remove_volume(scratch)
    with pytest.raises(NotFoundError):
        await anext(bed.worker.get_files(scratch, "/scratch/."))


async def a_load_whose_source_breaks_off_leaves_no_image(bed: Bed) -> None:
    build = f"{BUILD_PREFIX}shop/{name()}:1"
    await bed.manager.import_image(build, parts(empty_tar()), ["LABEL build=2"])
    whole = b"".join([part async for part in bed.manager.save_images([build])])

    async def broken() -> AsyncIterator[bytes]:
        yield whole[: len(whole) // 4]
        raise UnavailableError("the source has died")

    with pytest.raises(UnavailableError):
        await bed.worker.load_images(broken())
    assert build not in await bed.worker.image_ids()


async def an_image_is_removed_whole_or_not_at_all(bed: Bed) -> None:
    engine, first = bed.worker, f"skep/{name()}:1"
    id = await engine.import_image(first, parts(empty_tar()), [])

    async def listed() -> list[HeldImage]:
        return [one for one in await engine.images() if one.id == id]

    [outdated] = await listed()
    tags = (f"localhost:9/{first}", first, f"{first}-b")
    for tag in tags:
        await engine.tag_image(id, tag)
    with pytest.raises(ConflictError):
        await engine.remove_image(outdated)
    [image] = await listed()
    assert image.tags == tags
    container = await engine.create_container(name(), body("n", Image=first))
    with pytest.raises(ConflictError):
        await engine.remove_image(image)
    assert [one.tags for one in await listed()] == [tags]
    await engine.remove_container(container)
    for _ in range(2):
        await engine.remove_image(image)
    assert await listed() == []
    assert EXAMPLE_IMAGE in await engine.image_ids()


async def a_new_volume_is_measured_as_empty(bed: Bed) -> None:
    volume = name()
    await bed.worker.create_volume(volume, {})
    assert (await bed.worker.volume_bytes())[volume] == 0
    await bed.worker.remove_volume(volume)


async def a_prune_empties_the_build_cache_and_removes_no_image(bed: Bed) -> None:
    images = await bed.worker.image_ids()
    assert await bed.worker.build_cache_bytes() == await bed.worker.prune_build_cache()
    assert await bed.worker.build_cache_bytes() == 0
    assert await bed.worker.image_ids() == images


async def what_no_registry_gives_is_not_pulled(bed: Bed) -> None:
    assert not await bed.worker.pull_image("localhost:9/skep/is-not-there:1", timeout_s=5)
    for look_up in (bed.worker.resolve_digest, bed.worker.pin_image):
        with pytest.raises(RegistryError) as caught:
            await look_up("localhost:9/skep/is-not-there:1")
        assert caught.value.failure is LookupFailure.SILENT


async def an_image_is_asked_for_by_name_or_id(bed: Bed) -> None:
    id = (await bed.worker.image_ids())[EXAMPLE_IMAGE]
    for asked in (EXAMPLE_IMAGE, id):
        found = await bed.worker.image(asked)
        assert found is not None
        assert (found.id, found.digests) == (id, ())
    for asked in ("skep/is-not-there:1", f"{EXAMPLE_IMAGE}@sha256:{'0' * 64}"):
        assert await bed.worker.image(asked) is None


async def what_no_registry_gives_is_not_fetched(bed: Bed) -> None:
    with pytest.raises((RejectedError, UnavailableError), match="could not pull image localhost:9/skep/is-not-there:1"):
        await bed.worker.fetch_image("localhost:9/skep/is-not-there:1")


async def parts(data: bytes) -> AsyncIterator[bytes]:
    yield data


def empty_tar() -> bytes:
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as tar:
        entry = tarfile.TarInfo("file")
        entry.size = 8
        tar.addfile(entry, io.BytesIO(secrets.token_bytes(8)))
    return data.getvalue()


# --- the connection ---------------------------------------------------------------------------------------------------


async def events_begin_with_a_sign_and_tell_what_happens_after_it(bed: Bed) -> None:
    container = name()
    events = bed.worker.events({"type": ["container"], "label": [f"made-by={container}"]})
    async with asyncio.timeout(WITHIN_S):
        first = await anext(events)
        assert (first.type, first.action) == ("skep", "subscribed")
        other = await bed.worker.create_container(name(), body("other"))
        id = await bed.worker.create_container(container, body(container))
        seen = await anext(events)
    assert (seen.type, seen.action, seen.id, seen.attributes["name"]) == ("container", "create", id, container)
    await events.aclose()  # type: ignore[attr-defined]
    await bed.worker.remove_container(id)
    await bed.worker.remove_container(other)


async def an_engine_that_is_not_there_does_not_answer(bed: Bed) -> None:
    with pytest.raises(UnavailableError):
        await bed.engines.engine(bed.nowhere).info()
    with pytest.raises(InvalidError):
        bed.engines.engine("carrier-pigeon://loft")


CHECKS: list[Check] = [
    a_volume_is_made_once_and_found_by_label,
    a_network_stays_while_containers_are_on_it,
    a_data_volume_is_immutable_and_stays_while_in_use,
    a_writable_volume_is_an_ordinary_one_and_is_made_once,
    a_new_container_joins_a_further_network,
    images_travel_from_engine_to_engine,
    a_build_is_copied_with_its_layers_and_never_looked_up,
    an_image_passes_through_the_volume_of_a_container_that_never_ran,
    a_load_whose_source_breaks_off_leaves_no_image,
    an_image_is_removed_whole_or_not_at_all,
    a_new_volume_is_measured_as_empty,
    a_prune_empties_the_build_cache_and_removes_no_image,
    what_no_registry_gives_is_not_pulled,
    what_no_registry_gives_is_not_fetched,
    an_image_is_asked_for_by_name_or_id,
    events_begin_with_a_sign_and_tell_what_happens_after_it,
    an_engine_that_is_not_there_does_not_answer,
]

"""A deploy is held before any container stops if its new user cannot write the service's volume."""

from dataclasses import replace

from skep.model.spec import Key
from skep.model.views.views import Caller
from skep.model.volumes.owners import ImageFile, OwnedFile, VolumeOwners
from tests.sim.database import VOLUME, Database, with_database

SHOP = Key.parse("stack/shop")
ROOTS = OwnedFile(".", 0, 0, 0o755, is_folder=True)


def publish(shop: Database, number: int, user: str, app_uid: int = 1000) -> None:
    """Let the file name a new image, which only the registry has."""
    files, digest = shop.sim.world.probes.files, f"sha256:{number:064}"
    shop.db["image"] = image = f"app:{number}"
    shop.sim.world.registry[image] = digest
    files.image_users[digest] = user
    files.image_files[digest] = {"/etc/passwd": ImageFile(ROOTS, f"app:x:{app_uid}:{app_uid}::/:")}


def give_volume_to(shop: Database, uid: int) -> None:
    shop.sim.world.probes.files.owners[VOLUME] = VolumeOwners((replace(ROOTS, uid=uid),))


async def held(shop: Database) -> str:
    """Send the file, and return the failure of a deploy that replaces no container."""
    tasks = shop.tasks()
    await shop.send()
    problem = (await shop.problems())["DeployFailed"]
    assert (shop.tasks(), problem.command) == (tasks, "skep stack retry shop")
    return problem.error


@with_database
async def test_a_pulled_images_user_waits_until_it_has_the_files(shop):
    await shop.deploy()
    give_volume_to(shop, 0)
    publish(shop, 2, "app")
    tasks = shop.tasks()
    assert f"-v {VOLUME}:/volume busybox chown -hR 1000:1000 /volume` on {shop.runs_on()[0]}" in await held(shop)
    give_volume_to(shop, 1000)
    await shop.core.commands.retry(SHOP, Caller("ann"))
    await shop.settle()
    assert (shop.tasks() & tasks, await shop.problems()) == (set(), {})


@with_database
async def test_a_user_in_the_file_waits_too(shop):
    await shop.deploy()
    give_volume_to(shop, 0)
    shop.db["user"] = "7:8"
    assert "chown -hR 7:8" in await held(shop)


@with_database
async def test_only_other_ids_are_another_user(shop):
    publish(shop, 1, "app")
    await shop.deploy()
    give_volume_to(shop, 0)
    publish(shop, 2, "1000")
    await shop.deploy()
    publish(shop, 3, "app", app_uid=1001)
    assert "the new user 1001" in await held(shop)


@with_database
async def test_a_volume_that_cannot_be_read_is_not_taken_for_writable(shop):
    await shop.deploy()
    shop.sim.world.probes.files.broken.update(shop.runs_on())
    publish(shop, 2, "1000")
    assert "could not check that it can write its volumes: the storage driver has failed" in await held(shop)

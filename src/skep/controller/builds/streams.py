"""Streams the archive of an image from one call of an engine into another, without holding it in memory."""

from collections.abc import AsyncIterator, Collection
from contextlib import suppress

from skep.model.errors import RejectedError, SkepError, StaleTermError
from skep.piping import pipe
from skep.planner.volume_backups.saved_builds import layers_digest
from skep.ports import Engine


async def load_checked(archive: AsyncIterator[bytes], engine: Engine, builds: Collection[str], layers: str) -> None:
    """Load the archive of an image with the names `builds`, and check the digest of its layers.

    The two image stores give one image different IDs, so the layers are compared. A bad copy is removed.
    """
    before = await engine.image_ids()
    try:
        await pipe(archive, engine.load_images)
        for build in builds:
            if not await _is_whole(engine, build, layers):
                raise RejectedError(f"the image has arrived incomplete on {engine.endpoint}")
    except StaleTermError:
        raise
    except SkepError:
        with suppress(SkepError):
            await _discard(set(builds).difference(before), engine)
        raise


async def _is_whole(engine: Engine, name: str, layers: str) -> bool:
    """The containerd store accepts an image without the blobs of layers that it has unpacked, but cannot export it."""
    arrived = await engine.image(name)
    if arrived is None or layers_digest(arrived.layers) != layers:
        return False
    return await engine.has_all_layers(name) is not False


async def _discard(builds: set[str], engine: Engine) -> None:
    """Remove the remains of a failed load. An image that has other names was there before."""
    for image in await engine.images():
        if image.tags and builds.issuperset(image.tags):
            await engine.remove_image(image)

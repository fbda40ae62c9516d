"""Finds the reference under which a Swarm's nodes get the image of skep's own jobs."""

from contextlib import suppress

from skep.model.images import alias
from skep.model.lookups import RegistryError
from skep.ports import Engine


async def helper_reference(manager: Engine, image: str) -> str:
    """Before each task, a node asks the registry for a tag, but not for an alias or a digest that it has."""
    if alias(image) and await manager.image(alias(image)):
        return alias(image)
    if "@" not in image and not ((held := await manager.image(image)) and held.is_built):
        with suppress(RegistryError):
            return await manager.resolve_digest(image) or image
    return image

"""Gives builds their tags back.

Services with one Dockerfile share an image under several tags, and `docker system prune -a` may keep only one of them.
The containers go on running, but their successors cannot start. A tag returns only to the ID that it had on the same
node, so it never gets other code.
"""

from collections.abc import AsyncIterator, Callable, Collection

from skep.model.builds.builds import is_build
from skep.model.errors import NotFoundError
from skep.ports import Engine


class NodeTags:
    """The ID that each build was last seen with on one node. A new leader learns lost ones from the containers."""

    def __init__(self) -> None:
        self.ids: dict[str, str] = {}
        self._has_read_containers = False

    async def restore(
        self, engine: Engine, listed: Collection[str], wanted: Collection[str], on_tagged: Callable[[str], None]
    ) -> None:
        """Tag the builds that are not `listed`, if they are `wanted` or have a container.

        Other tags, such as a builder's temporary ones, were removed on purpose. An image that is gone is forgotten.
        """

        async def tag(build: str) -> None:
            try:
                await engine.tag_image(self.ids[build], build)
            except NotFoundError:
                del self.ids[build]
            else:
                on_tagged(build)

        for build in sorted((self.ids.keys() - listed) & set(wanted)):
            await tag(build)
        if self._has_read_containers:
            return
        async for build, id in _builds_of_containers(engine):
            if build not in self.ids and build not in listed:
                self.ids[build] = id
                await tag(build)
        self._has_read_containers = True


async def _builds_of_containers(engine: Engine) -> AsyncIterator[tuple[str, str]]:
    """The build and the image ID of each container of a build, the newest first.

    If the tag is lost, the list of containers shows the ID in its place, and only an inspect call has the name.
    """
    for listed in sorted(await engine.containers({}), key=lambda container: -container.created_s):
        inspected = await engine.container(listed.id) if listed.image == listed.image_id else listed
        if inspected and is_build(inspected.image):
            yield inspected.image, inspected.image_id

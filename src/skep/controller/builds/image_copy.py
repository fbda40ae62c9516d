"""Copies one build from one engine into another, in the cheapest way that leaves a complete image.

Each way follows if the one before it has failed:

1. Only the layers that the target lacks, if it can then confirm that it has all.
2. All layers. That repairs a blob that the target has lost, and tells the next copy which blobs it has.
3. `docker save`, which needs neither SSH nor Python on the source.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from skep.controller.builds.exports import SharedExports
from skep.controller.builds.streams import load_checked
from skep.model.builds.builds import is_build
from skep.model.builds.layers import Blob, CopiedBuilds, CopiedLayer
from skep.model.docker.engine import Image
from skep.model.docker.swarm_errors import is_out_of_space
from skep.model.errors import NoRoomError, SkepError, StaleTermError, UnavailableError
from skep.planner.layers import best_base
from skep.planner.volume_backups.saved_builds import layers_digest
from skep.ports import Engine


@dataclass(slots=True)
class ImageCopy:
    """One attempt. `record` has the earlier copies to the target.

    held: the builds that the target had before.
    sent_bytes: grows while it runs.
    layers: those of the arrived image, if they came from an export.
    setback: why it has had to send the whole image, or "".
    """

    build: str
    source: Engine
    target: Engine
    record: CopiedBuilds
    exports: SharedExports
    held: frozenset[str] = frozenset()
    sent_bytes: int = 0
    layers: tuple[CopiedLayer, ...] = ()
    setback: str = ""

    async def run(self) -> None:
        """A target that has the same ID as another build only gets the tag."""
        original = await self.source.image(self.build)
        if original is None:
            raise UnavailableError(f"{self.source.endpoint} does not have the build any more")
        ids = {name: id for name, id in (await self.target.image_ids()).items() if is_build(name)}
        self.held = frozenset(ids)
        if original.id in ids.values():
            await self.target.tag_image(original.id, self.build)
            return
        omitted = await self._omittable(original)
        if omitted and await self._try_export(original, omitted):
            return
        if await self._try_export(original, frozenset()):
            return
        await self._load(self.source.save_images([self.build]), self.build, original)

    async def _omittable(self, original: Image) -> frozenset[Blob]:
        base = best_base(original.layers, self.record, self.held)
        if base is None:
            return frozenset()
        if not await self.target.has_all_layers(base.build):
            self.setback = "the node's Engine does not confirm that it has the layers of the earlier build"
            return frozenset()
        return base.blobs

    async def _try_export(self, original: Image, omitted: frozenset[Blob]) -> bool:
        """Whether the build has arrived. A full disk raises, since each further way would fill it again."""
        try:
            blobs = await self._export(original, omitted)
        except SkepError as error:
            if isinstance(error, StaleTermError | NoRoomError) or is_out_of_space(str(error)):
                raise
            self.setback = str(error)
            return False
        self.layers = tuple(map(CopiedLayer, original.layers, blobs))
        return True

    async def _export(self, original: Image, omitted: frozenset[Blob]) -> Sequence[Blob]:
        """Load the image under a temporary name, so that no crash leaves an unchecked build."""
        with self.exports.share(self.source, original.id, omitted) as share:
            await self._load(share.chunks(), share.name, original)
        await self.target.tag_image(share.name, self.build)
        with suppress(UnavailableError):  # a later reading removes it
            await self.target.untag_image(share.name)
        return share.blobs

    async def _load(self, archive: AsyncIterator[bytes], name: str, original: Image) -> None:
        async def counted() -> AsyncIterator[bytes]:
            async for chunk in archive:
                self.sent_bytes += len(chunk)
                yield chunk

        await load_checked(counted(), self.target, [name], layers_digest(original.layers))

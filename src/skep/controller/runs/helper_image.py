"""Finds the reference under which a Swarm's nodes get the image of skep's own jobs.

Before each task, a node asks the registry for a tag, but not for an alias or a digest that it has. A pull by digest
leaves no tag on the node, so without the registry only the stored digest finds the image there.
"""

from contextlib import suppress

from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.model.docker.images import alias, is_of_tag
from skep.model.docker.lookups import RegistryError
from skep.model.errors import SkepError, StaleTermError
from skep.ports import Engine
from skep.store.documents import HELPER_IMAGES_PATH, HelperDigest
from skep.system.logs import log


class HelperImage:
    """The image of skep's own jobs, with its digest for each cluster.

    `name` is the setting `backup_image`. Each term asks the registry once whether its tag has moved.
    """

    def __init__(self, store: LeaderStore, name: str) -> None:
        self.name = name
        self._stored = Documents(store, HELPER_IMAGES_PATH, HelperDigest, is_disposable=True)
        self._looked_up: dict[str, str] = {}

    async def reference(self, cluster: str, manager: Engine, *, is_urgent: bool = False) -> str:
        """Return the reference for a job on this cluster: an alias or a digest if possible, otherwise the tag.

        A look-up is repeated until a digest is known. `is_urgent`: a service is down, so any earlier result does.
        """
        known = self._looked_up.get(cluster, "")
        if "@" not in known:
            if local := await self._without_registry(manager):
                return local
            known = await self._stored_digest(cluster) or known
            if known and is_urgent:
                return known
            with suppress(RegistryError):
                known = await manager.resolve_digest(self.name) or known
            known = known or self.name
            self._looked_up[cluster] = known
        if "@" in known:
            await self._store(cluster, known)
        return known

    async def last_known(self, cluster: str, manager: Engine) -> str:
        """The reference under which a node may have the image already. No registry is asked."""
        return await self._without_registry(manager) or await self._stored_digest(cluster) or self.name

    async def _stored_digest(self, cluster: str) -> str:
        stored = await self._stored.get(cluster)
        return stored.reference if stored and is_of_tag(stored.reference, self.name) else ""

    async def _without_registry(self, manager: Engine) -> str:
        """The reference if the image was copied, built or loaded, or if the setting has a digest. Otherwise ""."""
        if alias(self.name) and await manager.image(alias(self.name)):
            return alias(self.name)
        if "@" in self.name:
            return self.name
        held = await manager.image(self.name)
        return self.name if held and held.is_built else ""

    async def _store(self, cluster: str, reference: str) -> None:
        """Store the digest. A failure holds up no job, and the next one tries again."""
        try:
            await self._stored.put(cluster, HelperDigest(reference))
        except StaleTermError:
            raise
        except SkepError as error:
            log.warning("cannot store the digest of backup_image", cluster=cluster, error=str(error))

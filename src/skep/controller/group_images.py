"""Tells a service whether the groups of its cluster copy its image from this host to their machines."""

from contextlib import suppress

from skep.controller.clusters import Topology
from skep.controller.repository import SpecCatalog
from skep.model.errors import SkepError
from skep.model.images import alias, is_of_tag, same_image
from skep.model.spec import GroupSpec, Kind, WorkloadSpec
from skep.ports import Engine, HoldsImages, Plugins, can
from skep.store.documents import spec_of

GROUP_LABEL = "skep.group"
"""The engine label in which the Swarm flavor names a node's group."""


def lists(group: GroupSpec, image: str) -> bool:
    """Whether `Images` has the image, in any spelling."""
    return any(same_image(listed, image) for listed in group.images)


class GroupImages:
    """Reads `Images` of the stored groups."""

    def __init__(self, catalog: SpecCatalog, topology: Topology, plugins: Plugins) -> None:
        self._catalog, self._topology, self._plugins = catalog, topology, plugins

    async def alias_on(self, cluster: str, spec: WorkloadSpec, manager: Engine) -> str:
        """The image's alias, if every node gets the image from this host and it is not known to be in a registry.

        If replicas still run the tag itself, as after a failed release, it stays, so that they are not replaced. If
        they run a digest of it, the registry decides.
        """
        image = spec.image
        if not alias(image) or not await self.reaches_all(cluster, image, manager):
            return ""
        held = await manager.image(image)
        if held is None or held.digests or await manager.image(alias(image)) is None:
            return ""
        services = [one.id for one in await manager.services({"name": [spec.name]}) if one.name == spec.name]
        tasks = await manager.tasks({"service": services}) if services else ()
        running = next((task.image for task in tasks if task.runs and is_of_tag(task.image, image)), alias(image))
        return "" if "@" in running else running

    async def reaches_all(self, cluster: str, image: str, manager: Engine) -> bool:
        """Whether this host has the image, and each node that has reported belongs to a group that copies it."""
        groups = await self._groups(cluster)
        copiers = [copier for group in groups if lists(group, image) and (copier := self._copier(group))]
        if not groups or len(copiers) < len(groups) or await copiers[0].absent_images([image]):
            return False
        ids = {group.id for group in groups}
        return all(node.engine_labels.get(GROUP_LABEL) in ids for node in await manager.nodes() if node.hostname)

    async def pull_advice(self, cluster: str, image: str) -> str:
        """Advice for a failed pull, if this host has the image and some groups could copy it."""
        others = [(group, self._copier(group)) for group in await self._groups(cluster) if not lists(group, image)]
        able = [(group, copier) for group, copier in others if copier]
        with suppress(SkepError):
            if able and not await able[0][1].absent_images([image]):
                names = ", ".join(str(group.key) for group, _ in able)
                return f"this host has the image: to copy it to the machines, add it to Images of {names}"
        return ""

    async def _groups(self, cluster: str) -> list[GroupSpec]:
        documents = await self._catalog.list(Kind.GROUP)
        here = {place.key for place in self._topology.places(documents) if place.cluster == cluster}
        specs = (spec_of(d.spec) for d in documents if d.key in here and not (d.removed or d.fault))
        return [spec for spec in specs if isinstance(spec, GroupSpec)]

    def _copier(self, group: GroupSpec) -> HoldsImages | None:
        try:
            plugin = self._plugins.instance(group.instance.plugin)
        except SkepError:
            return None
        return plugin if can(plugin, HoldsImages) else None

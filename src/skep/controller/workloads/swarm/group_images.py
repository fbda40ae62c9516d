"""Tells a service whether the groups of its cluster copy its image from this host to their machines."""

import asyncio
from collections.abc import Collection
from contextlib import suppress

from skep.controller.clusters.machine_identity import GROUP_TAG
from skep.controller.clusters.topology import Topology
from skep.controller.loop.observations import Observations
from skep.controller.state.image_digests import settled_image
from skep.controller.state.specs import SpecCatalog
from skep.model.docker.images import alias, is_id, is_of_tag, same_image
from skep.model.errors import SkepError
from skep.model.plan import Cause
from skep.model.spec import GroupSpec, Kind, WorkloadSpec
from skep.model.state import Life
from skep.model.swarm.nodes import GROUP_LABEL
from skep.ports import Engine, HoldsImages, Plugins, can
from skep.store.documents import is_readable, spec_of

LIST_IMAGES_TIMEOUT_S = 5.0
"""How long a machine may take to list its images."""

_UNBUILT = "Images lists the image, but this host lacks it: build or pull it on this host"
_UNLISTED = "this host has the image: to copy it to the machines, add it to Images of {groups}"


def lists(group: GroupSpec, image: str) -> bool:
    """Whether `Images` has the image, in any spelling."""
    return any(same_image(listed, image) for listed in group.images)


class GroupImages:
    """Answers questions about the images that groups list in `Images`, and so copy to their machines."""

    def __init__(self, catalog: SpecCatalog, topology: Topology, plugins: Plugins, observations: Observations) -> None:
        self._catalog = catalog
        self._topology = topology
        self._plugins = plugins
        self._observations = observations

    async def is_outdated(
        self, group: GroupSpec, image: str, leaving: Collection[str], healthy: Collection[str]
    ) -> bool:
        """Whether a machine may lack this host's current build.

        `leaving` machines do not count. A machine that does not respond counts if it was `healthy` when last seen.
        """
        if (copier := self._copier(group)) is None:
            return False

        async def lacks(machine: str) -> bool:
            try:
                async with asyncio.timeout(LIST_IMAGES_TIMEOUT_S):
                    return bool(await copier.outdated_images(machine, [image]))
            except (SkepError, TimeoutError):
                return machine in healthy

        try:
            listed = await self._plugins.instance(group.instance.plugin).describe({GROUP_TAG: group.id})
        except SkepError:
            return bool(healthy)
        staying = [one.id for one in listed if one.life is Life.RUNNING and one.id not in leaving]
        return any(await asyncio.gather(*map(lacks, staying)))

    async def still_needed(self, group: GroupSpec) -> list[str]:
        """Return the images that a new machine needs besides `Images`, to take over the replicas of workloads.

        Their current and settled revisions count. The result has the IDs of pinned builds, and images that have left
        both `Images` and their workload's spec: that workload's release waits for the group's drains, which wait for
        its old replicas to run elsewhere.
        """
        stored = await self._catalog.get(group.key)
        past = [spec_of(one.spec) for one in stored.history if is_readable(one.spec)] if stored else []
        needed = set()
        for document in await self._catalog.list(Kind.WORKLOAD):
            record = await self._observations.record(document.key)
            wanted = None if document.removed or document.fault else spec_of(document.spec)
            for tag, pin in (record.image_spec, record.image), (record.settled_image_spec, settled_image(record)):
                is_replaced = isinstance(wanted, WorkloadSpec) and not same_image(wanted.image, tag)
                was_listed = is_replaced and any(isinstance(one, GroupSpec) and lists(one, tag) for one in past)
                if is_id(pin) and (was_listed or lists(group, tag)):
                    needed.add(pin)
                elif was_listed and not lists(group, tag):
                    needed.add(tag)
        return sorted(needed)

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

    async def is_listed(self, cluster: str, image: str) -> bool:
        """Whether a group of the cluster has the image in `Images`."""
        return any(lists(group, image) for group in await self._groups(cluster))

    async def pull_advice(self, cluster: str, image: str) -> tuple[Cause | None, str]:
        """The cause of a failed pull and advice, if groups could copy the image from this host, or are meant to."""
        able = [(group, copier) for group in await self._groups(cluster) if (copier := self._copier(group))]
        others = [str(group.key) for group, _ in able if not lists(group, image)]
        with suppress(SkepError):
            if able and await able[0][1].absent_images([image]):
                if len(others) < len(able):
                    return Cause.UNBUILT_IMAGE, _UNBUILT
            elif others:
                return Cause.UNLISTED_IMAGE, _UNLISTED.format(groups=", ".join(others))
        return None, ""

    async def _groups(self, cluster: str) -> list[GroupSpec]:
        documents = await self._catalog.list(Kind.GROUP)
        here = {place.key for place in self._topology.places(documents) if place.cluster == cluster}
        specs = (spec_of(d.spec) for d in documents if d.key in here and not (d.removed or d.fault))
        return [spec for spec in specs if isinstance(spec, GroupSpec)]

    def _copier(self, group: GroupSpec) -> HoldsImages | None:
        """Return the group's instance plugin, if it can copy images to machines."""
        try:
            plugin = self._plugins.instance(group.instance.plugin)
        except SkepError:
            return None
        return plugin if can(plugin, HoldsImages) else None

"""Creates, rotates and removes the networks, configs and secrets of stacks, which are called their *objects*.

A config or secret cannot change, so new content becomes a new *version* under another name. An old version stays while
a service uses it, or a kept revision needs it for a rollback.

The content of configs and secrets is never stored. A deploy sends it to the cluster before it stores the spec. If the
cluster is unreachable, the content waits in memory for the reconciler.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from weakref import WeakValueDictionary

from skep.controller.stacks.changed_volumes import ChangedVolumes, changed_volumes
from skep.controller.stacks.object_drivers import ObjectDrivers
from skep.controller.state.events import EventLog
from skep.controller.state.specs import SpecCatalog
from skep.model.errors import (
    ConflictError,
    NotFoundError,
    NotReadyError,
    RefusedError,
    RejectedError,
    SkepError,
    UnavailableError,
)
from skep.model.json import JsonObject
from skep.model.spec import Key, Kind, Pairs, StackSpec
from skep.model.stack import StackContents, StackData
from skep.model.stacks.stack_objects import ClusterObject, DataKind, ObjectKind, ObjectProblem, ObjectRef
from skep.model.state import Revision
from skep.model.views.views import ObjectPlanView
from skep.planner.render.container_spec import BUILTIN_NETWORKS
from skep.planner.stacks.objects import (
    Inventory,
    candidates,
    created,
    data_of,
    digest_of,
    drivers_of,
    external,
    foreign_network,
    labels_of,
    leftovers,
    network_change,
    new_name,
    owned,
    stored_versions,
)
from skep.planner.volumes.settings import VolumeSettings
from skep.ports import ObjectDriver, Secrets
from skep.specs.hidden_values import HiddenValues, values_of_object
from skep.store.documents import readable, spec_of
from skep.system.logs import log


def contents_of(history: Sequence[Revision]) -> list[StackContents]:
    """The contents of a stack's readable revisions, newest first."""
    specs = (spec_of(revision.spec) for revision in readable(tuple(history)))
    return [spec.contents for spec in specs if isinstance(spec, StackSpec)]


async def take_inventory(driver: ObjectDriver, stack: str, *, users: bool = True) -> Inventory:
    """List a cluster's objects, and optionally their users."""
    return Inventory(stack, {one.ref: one for one in await driver.objects()}, await driver.users() if users else {})


@dataclass(frozen=True, slots=True)
class Ensured:
    """The result of `StackObjects.ensure`.

    `problems` are the unusable objects. `differing` are the networks that keep other settings than the stack gives
    them.
    """

    problems: tuple[ObjectProblem, ...] = ()
    differing: tuple[ObjectPlanView, ...] = ()


class StackObjects:
    """Manages the objects of all stacks.

    Methods raise NotReadyError or UnavailableError if the cluster is unreachable.
    """

    def __init__(self, catalog: SpecCatalog, drivers: ObjectDrivers, secrets: Secrets, event_log: EventLog) -> None:
        self._catalog = catalog
        self._drivers = drivers
        self._secrets = secrets
        self._event_log = event_log
        self._held: dict[Key, dict[ObjectRef, bytes]] = {}
        """For each stack, the content of the configs and secrets that waits for an unreachable cluster."""
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def lock(self, cluster: str) -> asyncio.Lock:
        """Return the lock that keeps objects on the cluster from being removed.

        A deploy holds it from choosing versions until a stored revision protects them.
        """
        return self._locks.setdefault(cluster, asyncio.Lock())

    @asynccontextmanager
    async def driver(self, cluster: str, stack: str) -> AsyncIterator[ObjectDriver]:
        """Provide the cluster's driver. After a failed call in the block, a manager is chosen anew."""
        try:
            yield await self._drivers.of(cluster, stack)
        except UnavailableError:
            self._drivers.doubt(cluster)
            raise

    # --- Requests

    async def with_versions(
        self, spec: StackSpec, history: Sequence[StackContents], driver: ObjectDriver | None, inventory: Inventory
    ) -> StackSpec:
        """Set `digest` and `deployed_as` of each config and secret. Changes nothing on the cluster.

        Without a `driver`, only the history decides. `deployed_as` is empty if the content is neither sent nor known.
        """

        async def version(kind: DataKind, data: StackData) -> StackData:
            stored = stored_versions((kind, data.name), history)
            if data.content is None and not data.body.get("Driver"):
                return replace(data, deployed_as=next((s.deployed_as for s in stored if s.digest == data.digest), ""))
            data = replace(data, digest=digest_of(kind, data, self._secrets.keyed_hash))
            for found in candidates((kind, data.name), inventory, stored):
                if driver is not None and await _matches(driver, found, data.body, data.content):
                    return replace(data, deployed_as=found.name)
            return replace(data, deployed_as=new_name(kind, data, inventory, stored))

        configs = tuple([await version("config", data) for data in spec.contents.configs])
        secrets = tuple([await version("secret", data) for data in spec.contents.secrets])
        return replace(spec, contents=replace(spec.contents, configs=configs, secrets=secrets))

    @asynccontextmanager
    async def staged(self, spec: StackSpec, cluster: str, inventory: Inventory | None) -> AsyncIterator[None]:
        """Create the missing objects for a block that stores the spec. The caller holds the lock.

        `inventory` is None if the cluster is unreachable. If the cluster rejects an object (RefusedError) or the block
        fails, the new objects are removed again.
        """
        existing = inventory.objects if inventory else {}
        pending: dict[ObjectRef, bytes] = {
            (kind, data.deployed_as): data.content
            for kind, data in data_of(spec.contents)
            if data.content is not None and (kind, data.deployed_as) not in existing
        }
        held = self._held.get(spec.key, {})
        try:
            if inventory is not None:
                with suppress(NotReadyError, UnavailableError):
                    async with self.driver(cluster, spec.name) as driver:
                        if problems := await self._create_missing(spec, driver, inventory, pending):
                            raise RefusedError("\n".join(problem.message for problem in problems))
                    pending = {}
            self._held[spec.key] = held | pending
            yield
        except SkepError:
            self._held[spec.key] = held
            if inventory is not None:
                await self._discard(spec, cluster, inventory)
            raise
        # Content of earlier deploys had to stay until now, in case the spec was not stored.
        needed = {(kind, data.deployed_as) for kind, data in data_of(spec.contents)} if inventory is None else pending
        self._held[spec.key] = {ref: value for ref, value in self._held.get(spec.key, {}).items() if ref in needed}

    async def _discard(self, spec: StackSpec, cluster: str, before: Inventory) -> None:
        """Remove the objects that a refused deploy has created since the inventory `before`. Only logs errors."""
        try:
            async with self.driver(cluster, spec.name) as driver:
                now = await take_inventory(driver, spec.name, users=False)
                new = [one for one in owned(now, [spec.contents]) if one.ref not in before.objects]
                await self._remove(spec.key, driver, now, new)
        except SkepError as error:
            log.warning("could not remove the objects of a refused deploy", key=str(spec.key), error=str(error))

    # --- Reconciles

    async def ensure(self, spec: StackSpec, cluster: str, *, is_deploying: bool) -> Ensured:
        """Create the missing objects of a stored spec, and update labels. A deploy also needs the external ones."""
        held = dict(self._held.get(spec.key, {}))
        async with self.driver(cluster, spec.name) as driver:
            inventory = await take_inventory(driver, spec.name, users=False)
            problems = await self._create_missing(spec, driver, inventory, held)
            for kind, data in data_of(spec.contents):
                found = inventory.objects.get((kind, data.deployed_as))
                if found is None:
                    continue
                if found.ref in held and not await _matches(driver, found, data.body, held[found.ref]):
                    problems.append(_needs_deploy(kind, data, "already exists with other content"))
                elif inventory.owns(found) and found.labels != labels_of(data):
                    with HiddenValues.of(spec).removed_from_errors():
                        await driver.set_labels(found, labels_of(data))
        done = {(kind, data.deployed_as) for kind, data in data_of(spec.contents)}
        for ref in (held.keys() & done) - {(problem.kind, problem.name) for problem in problems}:
            self._held.get(spec.key, {}).pop(ref, None)
        if is_deploying:
            problems += await self._missing_external(spec, cluster, inventory)
        networks = (network_change(driver.network_body(body), inventory) for body in spec.contents.networks)
        return Ensured(tuple(problems), tuple(one for one in networks if one.change == "differs"))

    async def _missing_external(self, spec: StackSpec, cluster: str, inventory: Inventory) -> list[ObjectProblem]:
        """Return a problem for each external object that does not exist.

        Raises NotReadyError if another stack is about to create one, as happens within a single apply.
        """
        ids = {(one.kind, one.id) for one in inventory.objects.values()}
        built_in = {("network", name) for name in BUILTIN_NETWORKS}
        missing = sorted(external(spec.contents) - inventory.objects.keys() - ids - built_in)
        if not missing:
            return []
        for other in await self._catalog.list(Kind.STACK):
            maker = None if other.removed or other.fault else spec_of(other.spec)
            if isinstance(maker, StackSpec) and maker.cluster in ("", cluster):
                for kind, name in (ref for ref in missing if ref in created(maker.contents)):
                    raise NotReadyError(f"waiting for stack {maker.name} to create {kind} {name}")
        return [ObjectProblem(kind, name, f"external {kind} {name} does not exist") for kind, name in missing]

    async def changed_volumes(
        self, spec: StackSpec, driver: ObjectDriver, earlier: dict[str, VolumeSettings], originals: Pairs
    ) -> ChangedVolumes:
        """The volumes that keep other settings than the stack gives them."""
        return await changed_volumes(driver, self._secrets, spec.contents, earlier, originals)

    async def _create_missing(
        self, spec: StackSpec, driver: ObjectDriver, inventory: Inventory, contents: Mapping[ObjectRef, bytes]
    ) -> list[ObjectProblem]:
        """Create the objects that the inventory lacks, and return the problems of those that are unusable."""
        problems = []
        for body in spec.contents.networks:
            found = inventory.objects.get(("network", str(body["Name"])))
            if found is None:
                problems += await self._create(spec.key, driver, "network", driver.network_body(body), None)
            elif not inventory.owns(found):
                problems.append(ObjectProblem("network", found.name, foreign_network(found, spec.name)))
        for kind, data in data_of(spec.contents):
            if (kind, data.deployed_as) in inventory.objects:
                continue
            content = contents.get((kind, data.deployed_as))
            if content is None and not data.body.get("Driver"):
                problems.append(_needs_deploy(kind, data, "is missing, and skep does not store its content"))
            else:
                body = {**data.body, "Name": data.deployed_as, "Labels": labels_of(data)}
                problems += await self._create(spec.key, driver, kind, body, content)
        return problems

    async def _create(
        self, key: Key, driver: ObjectDriver, kind: ObjectKind, body: JsonObject, content: bytes | None
    ) -> list[ObjectProblem]:
        name = str(body["Name"])
        try:
            with HiddenValues(lambda: [values_of_object(body, content)]).removed_from_errors():
                await driver.create(kind, body, content)
        except (ConflictError, RejectedError, NotFoundError) as error:
            if isinstance(error, ConflictError) and any(one.ref == (kind, name) for one in await driver.objects()):
                raise NotReadyError(f"{kind} {name} was just created by another request") from None
            return [ObjectProblem(kind, name, str(error))]
        self._event_log.report(key, f"{kind.capitalize()}Created", f"created {kind} {name}")
        return []

    async def collect(self, key: Key, cluster: str, *, prune: bool) -> tuple[str, ...]:
        """Remove unneeded versions, and with `prune` the objects that are in no file. Returns the reasons to retry."""
        async with self.lock(cluster), self.driver(cluster, key.name) as driver:
            document = await self._catalog.get(key)
            if document is None or document.fault:
                return ()
            history = contents_of(document.history)
            inventory = await take_inventory(driver, key.name, users=False)
            newest = spec_of(document.spec)  # a deploy may have replaced the spec that asked to prune
            prune = prune and isinstance(newest, StackSpec) and newest.prune
            # Users and other stacks can only keep more, so they are read only if anything may be removed.
            if all(plan.change != "removed" for plan in leftovers(inventory, history, (), prune=prune)):
                return ()
            inventory = replace(inventory, users=await driver.users())
            decided = leftovers(inventory, history, await self.other_revisions(key), prune=prune)
            unneeded = {(one.kind, one.name) for one in decided if one.change == "removed"}
            objects = [found for ref, found in inventory.objects.items() if ref in unneeded]
            return await self._remove(key, driver, inventory, objects)

    async def other_revisions(self, key: Key) -> list[StackContents]:
        """The kept revisions of all other stacks. Stacks can share a config or secret by giving it the same name."""
        others = [document for document in await self._catalog.list(Kind.STACK) if document.key != key]
        return [contents for document in others for contents in contents_of(document.history)]

    async def remove(self, key: Key, cluster: str) -> tuple[str, ...]:
        """Remove the objects of a deleted stack, unless another stack shares them. Returns the reasons to retry."""
        async with self.lock(cluster):
            document = await self._catalog.get(key)
            if document is None or not document.removed:
                return ()
            self.forget(key)
            async with self.driver(cluster, key.name) as driver:
                inventory = await take_inventory(driver, key.name)
                shared = await self._versions_of_live_stacks(cluster)
                objects = [one for one in owned(inventory, contents_of(document.history)) if one.ref not in shared]
                return await self._remove(key, driver, inventory, objects)

    async def _versions_of_live_stacks(self, cluster: str) -> set[ObjectRef]:
        """The configs and secrets in the kept revisions of the stacks that may be on this cluster."""
        live = (one for one in await self._catalog.list(Kind.STACK) if not one.removed)
        specs = (spec_of(revision.spec) for one in live for revision in readable(one.history))
        stacks = (spec for spec in specs if isinstance(spec, StackSpec) and spec.cluster in ("", cluster))
        return {(kind, data.deployed_as) for spec in stacks for kind, data in data_of(spec.contents)}

    async def _remove(
        self, key: Key, driver: ObjectDriver, inventory: Inventory, objects: Iterable[ClusterObject]
    ) -> tuple[str, ...]:
        """Remove the objects, and return a message for each that had to stay."""
        remaining = []
        for found in objects:
            try:
                await driver.remove(found)
            except ConflictError:
                users = ", ".join(sorted(inventory.users.get(found.ref, ()))) or "a container"
                remaining.append(f"{found.kind} {found.name} is still in use by {users}")
            except RejectedError as error:
                remaining.append(str(error))
            else:
                self._event_log.report(key, f"{found.kind.capitalize()}Removed", f"removed {found.kind} {found.name}")
        return tuple(remaining)

    def forget(self, key: Key) -> None:
        """Drop the content that waits for the stack's cluster."""
        self._held.pop(key, None)


async def _matches(driver: ObjectDriver, found: ClusterObject, body: JsonObject, content: bytes | None) -> bool:
    """Whether an existing config or secret has the drivers of `body`, and this content unless that is None."""
    if drivers_of(found.spec) != drivers_of(body):
        return False
    try:
        return content is None or await driver.has_content(found, content)
    except NotFoundError:
        return False


def _needs_deploy(kind: DataKind, data: StackData, reason: str) -> ObjectProblem:
    message = f"{kind} {data.deployed_as} {reason}. Deploy the stack again"
    return ObjectProblem(kind, data.deployed_as, message, needs_deploy=True)

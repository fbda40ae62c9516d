"""Flavor `combo`: applies several flavors in order, each to the result of the previous one."""

import json
from collections.abc import Sequence
from dataclasses import replace

from skep.model.errors import (
    Fault,
    InvalidError,
    NotFoundError,
    NotReadyError,
    RejectedError,
    SkepError,
    StaleTermError,
    UnavailableError,
)
from skep.model.json import RawJson
from skep.model.machine import Attachment, InstanceDescription, InstanceSpec, MemberHealth, Membership
from skep.model.spec import Allocation
from skep.model.state import Health
from skep.model.text_cache import cache_recent
from skep.plugins.init_scripts import after
from skep.ports import Advance, DrainRequest, FlavorPlugin, Joins, Plugins, UpdatesInPlace, can
from skep.specs.schema import Properties
from skep.specs.validation import RawProperties, prefixed, read

DEPTH_MAX = 8
"""Maximum nesting of combos. Deeper nesting indicates a mistake or a plugin cycle."""


class PartProperties(Properties):
    """A flavor in the combo. `properties` are passed to it unchanged."""

    plugin: str
    properties: RawProperties = "null"


class ComboProperties(Properties):
    """The flavors, in order. A bare list is also accepted, as in later InfraKit versions."""

    flavors: tuple[PartProperties, ...] = ()


Part = tuple[FlavorPlugin, RawJson]
"""A flavor of the combo, with its own properties."""


class ComboFlavor:
    """A FlavorPlugin that delegates to other flavors. It joins a Swarm if one of them does.

    `plugins` looks up the other flavors. `name` is this plugin's name, used to detect nested combos.
    `lenient` ignores unknown fields, as InfraKit does.
    """

    def __init__(self, plugins: Plugins, name: str = "flavor-combo", *, lenient: bool = False, depth: int = 0) -> None:
        self._plugins = plugins
        self._name = name
        self._lenient = lenient
        self._depth = depth

    async def validate(self, properties: RawJson, allocation: Allocation) -> None:
        """Report the faults of all flavors, each with its path."""
        faults: list[Fault] = []
        for index, part in enumerate(_parse(properties, self._lenient).flavors):
            faults += prefixed(await self._faults(part, allocation), f"Flavors[{index}]")
        if faults:
            raise InvalidError(faults)

    async def _faults(self, part: PartProperties, allocation: Allocation) -> Sequence[Fault]:
        try:
            await self._flavor(part.plugin).validate(_raw(part), allocation)
        except NotFoundError as error:
            return [Fault(str(error), "Plugin")]
        except InvalidError as error:
            return prefixed(error.faults, "Properties")
        except RejectedError as error:
            return [Fault(str(error), "Properties")]
        return []

    async def prepare(self, properties: RawJson, spec: InstanceSpec, allocation: Allocation) -> InstanceSpec:
        """Merge Init, tags and attachments. Later tags win. Properties and logical ID do not change."""
        for flavor, own in self._parts(properties):
            made = await flavor.prepare(own, spec, allocation)
            spec = replace(
                spec,
                init=_init(spec, made),
                tags={**spec.tags, **made.tags},
                attachments=_merge_attachments(spec, made),
            )
        return spec

    async def healthy(self, properties: RawJson, instances: Sequence[InstanceDescription]) -> Sequence[MemberHealth]:
        """Return the first result that is not healthy. If there is none, the machine is healthy."""
        answers = [MemberHealth(Health.HEALTHY) for _ in instances]
        for flavor, own in self._parts(properties):
            more = await flavor.healthy(own, instances)
            answers = [_merge_health(first, second) for first, second in zip(answers, more, strict=True)]
        return answers

    async def drain(
        self, properties: RawJson, instance: InstanceDescription, request: DrainRequest, advance: Advance
    ) -> None:
        """Run every flavor's drain, even after a failure, and report the failures together."""
        failures: list[SkepError] = []
        for flavor, own in self._parts(properties):
            try:
                await flavor.drain(own, instance, request, advance)
            except StaleTermError:
                raise
            except SkepError as error:
                failures.append(error)
        if failures:
            raise _merge_errors(failures)

    def membership(self, properties: RawJson) -> Membership | None:
        """Return the membership of the first flavor that joins a Swarm."""
        found = self._joining_part(properties)
        if found is None:
            return None
        flavor, own = found
        membership = flavor.membership(own)
        return membership and replace(membership, init_fields=("Flavors",))

    def lasting(self, properties: RawJson) -> RawJson:
        """Leave out the properties that the Swarm flavor changes in place."""
        found = self._joining_part(properties)
        if found is None:
            return properties
        flavor, own = found
        if not can(flavor, UpdatesInPlace):
            return properties
        whole = _decoded(own)
        lasting = _decoded(flavor.lasting(own))
        # The hook sees every JSON object, so it finds the flavor's properties at any depth.
        swapped = json.loads(
            properties.decode(errors="replace"), object_hook=lambda value: lasting if value == whole else value
        )
        return RawJson(json.dumps(swapped).encode())

    async def strays(
        self, properties: RawJson, group: str, instances: Sequence[InstanceDescription], *, removed: bool = False
    ) -> Sequence[InstanceDescription]:
        found = self._joining_part(properties)
        if found is None:
            return ()
        flavor, own = found
        return await flavor.strays(own, group, instances, removed=removed)

    def _joining_part(self, properties: RawJson) -> tuple[Joins, RawJson] | None:
        """Return the first flavor that joins a Swarm, with its properties. None also if a flavor is missing."""
        try:
            parts = self._parts(properties)
        except NotFoundError:
            return None
        joins = ((flavor, own) for flavor, own in parts if isinstance(flavor, Joins))
        return next(((flavor, own) for flavor, own in joins if flavor.membership(own) is not None), None)

    def _parts(self, properties: RawJson) -> list[Part]:
        wanted = _parse(properties, self._lenient)
        return [(self._flavor(part.plugin), _raw(part)) for part in wanted.flavors]

    def _flavor(self, name: str) -> FlavorPlugin:
        """Look up a flavor, or raise NotFoundError. Nested combos are handled in this process."""
        if name.removeprefix("flavor-") != self._name.removeprefix("flavor-"):
            return self._plugins.flavor(name)
        if self._depth >= DEPTH_MAX:
            raise InvalidError([Fault(f"combos are nested more than {DEPTH_MAX} deep", "Plugin")])
        return ComboFlavor(self._plugins, self._name, lenient=self._lenient, depth=self._depth + 1)


def _decoded(properties: RawJson) -> object:
    return json.loads(properties.decode(errors="replace"))


def _raw(part: PartProperties) -> RawJson:
    return RawJson(part.properties.encode())


@cache_recent
def _parse(properties: RawJson, lenient: bool) -> ComboProperties:
    if properties.startswith(b"["):
        properties = RawJson(b'{"Flavors":' + properties + b"}")
    return read(properties, ComboProperties, lenient=lenient)


def _init(before: InstanceSpec, made: InstanceSpec) -> str:
    """Return the flavor's Init. If it dropped the previous Init, as InfraKit's swarm flavor does, put that in front."""
    kept = not before.init or f"\n{before.init}\n" in f"\n{made.init}\n"
    return made.init if kept else after(before.init, made.init)


def _merge_attachments(before: InstanceSpec, made: InstanceSpec) -> tuple[Attachment, ...]:
    """Merge the attachments without duplicates."""
    return tuple(dict.fromkeys((*before.attachments, *made.attachments)))


def _merge_health(first: MemberHealth, second: MemberHealth) -> MemberHealth:
    worse = second if first.health is Health.HEALTHY else first
    detail = "; ".join(filter(None, (first.detail, second.detail))) if worse.health is Health.HEALTHY else worse.detail
    leader = first.leader or second.leader
    dropped = first.dropped or second.dropped
    return MemberHealth(worse.health, leader, detail, dropped, first.node or second.node, first.drift + second.drift)


def _merge_errors(failures: Sequence[SkepError]) -> SkepError:
    """Combine errors. The result is retryable only if all of them are."""
    text = ", ".join(map(str, failures))
    if all(isinstance(error, NotReadyError) for error in failures):
        return NotReadyError(text)
    if all(isinstance(error, NotReadyError | UnavailableError) for error in failures):
        return UnavailableError(text)
    return RejectedError(text)

"""Implements InfraKit's Group interface on the control plane: each committed group becomes a spec.

No call holds a lock or waits for another group's plugins (infrakit-compat.md 3.10: G1, G7).
"""

from collections.abc import Awaitable, Sequence
from dataclasses import dataclass

from skep.controller.clusters.machine_identity import GROUP_TAG, fingerprint, made_of
from skep.controller.control_plane import ControlPlane
from skep.controller.loop.observations import KeyState
from skep.infrakit.codec import allocation_to_wire
from skep.infrakit.group_size import check_size
from skep.model.errors import (
    BugError,
    ConflictError,
    Fault,
    InvalidError,
    NotFoundError,
    RefusedError,
    RejectedError,
    SkepError,
    UnavailableError,
)
from skep.model.json import NULL, RawJson
from skep.model.machine import CommittedGroup, GroupDescription, InstanceDescription
from skep.model.phrases import NOT_WATCHED, PLUGIN_NOT_FOUND
from skep.model.plan import REMOVALS
from skep.model.spec import Allocation, GroupSpec, Key, Kind, PluginRef, Updating
from skep.model.stacks.risks import Road
from skep.model.state import EVERYTHING, Life, Phase
from skep.model.views.views import Caller
from skep.planner.data_blocks import explain_block
from skep.ports import Clock, DrainRequest, Plugins
from skep.specs.go_json import GoDecodeError, fields, object_of, string, text, texts, unsigned
from skep.specs.parse import SourceFile, parse
from skep.store.documents import SpecDocument, first_spec, spec_of

# --- Converting between InfraKit groups and specs
#
# Decoding follows Go: field names ignore case, unknown fields are skipped, and missing ones are empty. InfraKit's
# checks come first, with its texts and in its order. skep's own checks follow (infrakit-compat.md 1.3, 2.4).

_UPDATING = ("MaxSurge", "MaxUnavailable")


@dataclass(frozen=True, slots=True)
class GroupRequest:
    """A group as InfraKit's client sent it.

    `sized`: a size was given, even 0. `updating`: skep's extension, as raw values.
    """

    id: str
    allocation: Allocation
    sized: bool
    instance: PluginRef
    flavor: PluginRef
    updating: dict[str, RawJson]


def read_group_request(group: CommittedGroup) -> GroupRequest:
    """Decodes a group and runs InfraKit's checks that need no plugin. Raises InvalidError with InfraKit's text."""
    if not group.id:
        raise _invalid("Group ID must not be blank")
    if group.properties == NULL:
        raise _invalid("Invalid properties: unexpected end of JSON input")
    try:
        asked = _read(group.id, group.properties)
    except GoDecodeError as error:
        raise _invalid(f"Invalid properties: {error}") from error
    allocation = asked.allocation
    if not allocation.logical_ids and not asked.sized:
        raise _invalid("Allocation must not be blank")
    if allocation.logical_ids and allocation.size:
        raise _invalid("Only one Allocation method may be used")
    return asked


def not_found(kind: str, name: str) -> NotFoundError:
    """The error for a missing plugin, with InfraKit's text. That has no space after the colon."""
    return NotFoundError(f"Failed to find {kind} plugin '{name}':{PLUGIN_NOT_FOUND(name=name)}")


def _invalid(message: str) -> InvalidError:
    return InvalidError([Fault(message)])


def _read(id: str, properties: RawJson) -> GroupRequest:
    found = fields(properties, ("Allocation", "Instance", "Flavor", "Updating"))
    allocation = fields(found.get("Allocation", NULL), ("Size", "LogicalIDs"), "Spec.Allocation")
    size = allocation.get("Size", NULL)
    return GroupRequest(
        id,
        Allocation(
            unsigned(size, "Spec.Allocation.Size"),
            texts(allocation.get("LogicalIDs"), "Spec.Allocation.LogicalIDs"),
        ),
        sized=size != NULL,
        instance=_plugin(found.get("Instance", NULL), "Spec.Instance"),
        flavor=_plugin(found.get("Flavor", NULL), "Spec.Flavor"),
        updating=fields(found.get("Updating", NULL), _UPDATING, "Spec.Updating"),
    )


def _plugin(raw: RawJson, place: str) -> PluginRef:
    found = fields(raw, ("Plugin", "Properties"), place)
    return PluginRef(text(found.get("Plugin"), f"{place}.Plugin"), found.get("Properties", NULL))


def group_spec(asked: GroupRequest) -> GroupSpec:
    """The spec that `skep apply` would create for this group. Raises InvalidError if apply would reject it."""
    document = object_of(ID=string(asked.id), Properties=_properties(asked))
    try:
        [parsed] = parse([SourceFile("", document.decode())])
    except InvalidError as error:
        raise InvalidError([Fault(fault.message, fault.path) for fault in error.faults]) from error
    spec = parsed.spec
    assert isinstance(spec, GroupSpec)  # it has an ID and Properties
    return spec


def _properties(asked: GroupRequest) -> RawJson:
    updating = {name: value for name, value in asked.updating.items() if value != NULL}
    parts = {
        "Allocation": allocation_to_wire(asked.allocation),
        "Instance": _plugin_to_wire(asked.instance),
        "Flavor": _plugin_to_wire(asked.flavor),
        **({"Updating": object_of(**updating)} if updating else {}),
    }
    return object_of(**parts)


def committed(spec: GroupSpec) -> CommittedGroup:
    """The group for InspectGroups: Instance, Flavor and Allocation in InfraKit's order, then Updating if set."""
    updating = _updating_to_wire(spec.updating)
    parts = {
        "Instance": _plugin_to_wire(spec.instance),
        "Flavor": _plugin_to_wire(spec.flavor),
        "Allocation": allocation_to_wire(spec.allocation),
        **({"Updating": updating} if updating else {}),
    }
    return CommittedGroup(spec.id, object_of(**parts))


def _plugin_to_wire(ref: PluginRef) -> RawJson:
    return object_of(Plugin=string(ref.plugin), Properties=ref.properties)


def _updating_to_wire(updating: Updating) -> RawJson | None:
    amounts = zip(_UPDATING, (updating.max_surge, updating.max_unavailable), strict=True)
    given = {name: str(amount).encode() for name, amount in amounts if amount is not None}
    return object_of(**given) if given else None


# --- Commit summaries
#
# Scripts parse these texts, so they match InfraKit's, including "1 instances". If InfraKit crashes or says nothing
# (adopting outdated machines, changing logical IDs), skep uses a similar wording (infrakit-compat.md 3.2).


@dataclass(frozen=True, slots=True)
class Committed:
    """The parts of a group's spec that the summary compares: allocation and template hash."""

    allocation: Allocation
    fingerprint: str


@dataclass(frozen=True, slots=True)
class LiveMachine:
    """An existing machine. `slot` is its logical ID. `current`: it matches the new spec ("desired" in InfraKit)."""

    slot: str | None
    current: bool


def commit_text(before: Committed | None, after: Committed, live: Sequence[LiveMachine]) -> str:
    """Summarises a commit. `before` is None for a new group. `live` are the machines with its tag."""
    if before is None:
        return _summarise_new_group(after.allocation, live)
    wanted = after.allocation.logical_ids
    if not wanted:
        return _summarise_sized(before, after, live)
    if frozenset(wanted) == frozenset(before.allocation.logical_ids):
        return _rolling(len(wanted))
    return _summarise_new_ids(frozenset(wanted), live)


def _summarise_new_group(allocation: Allocation, live: Sequence[LiveMachine]) -> str:
    """Summarises the first commit of a group, which may adopt existing machines."""
    text = f"Managing {allocation.count} instances"
    rolled = _count_replaced(allocation, live)
    return f"{text}, then {_lower(_rolling(rolled))}" if rolled else text


def _count_replaced(allocation: Allocation, live: Sequence[LiveMachine]) -> int:
    """The number of machines to replace. Scaling down removes outdated machines first."""
    wanted = frozenset(allocation.logical_ids)
    staying = [machine for machine in live if not wanted or machine.slot in wanted]
    outdated = sum(not machine.current for machine in staying)
    current = sum(machine.current for machine in staying)
    return min(outdated, max(0, allocation.count - current))


def _summarise_sized(before: Committed, after: Committed, live: Sequence[LiveMachine]) -> str:
    """Summarises a commit of a group without logical IDs.

    Like InfraKit's scaler, it compares the sizes in the specs and not the number of machines.
    """
    size = after.allocation.count
    undesired = sum(not machine.current for machine in live)
    more = size - before.allocation.count
    if more < 0:
        return _summarise_shrinking(-more, size, max(0, size - (len(live) - undesired)))
    growing = f"Adding {more} instances to increase the group size to {size}"
    if more > 0:
        return f"{_rolling(undesired)}, then {_lower(growing)}" if undesired else growing
    if undesired:
        return _rolling(undesired)
    return "Noop" if before == after else "Adjusting the instance configuration, no restarts necessary"


def _summarise_shrinking(fewer: int, size: int, rolled: int) -> str:
    """Summarises a commit that lowers the size. InfraKit writes two spaces after the comma."""
    text = f"Terminating {fewer} instances to reduce the group size to {size}"
    return f"{text},  then {_lower(_rolling(rolled))}" if rolled else text


def _summarise_new_ids(wanted: frozenset[str], live: Sequence[LiveMachine]) -> str:
    """Summarises a commit that changes the logical IDs.

    InfraKit crashes while trying to reject this (infrakit-compat.md 3.10: G4, G5).
    """
    there = [machine for machine in live if machine.slot in wanted]
    missing = len(wanted - {machine.slot for machine in there})
    leaving = len(live) - len(there)
    outdated = sum(not machine.current for machine in there)
    parts = [
        f"Adding {missing} instances for new logical IDs" if missing else "",
        f"Terminating {leaving} instances without a logical ID of the group" if leaving else "",
        _rolling(outdated) if outdated else "",
    ]
    first, *others = [part for part in parts if part] or ["Noop"]
    return ", then ".join([first, *map(_lower, others)])


def _rolling(count: int) -> str:
    return f"Performing a rolling update on {count} instances"


def _lower(text: str) -> str:
    return text[0].lower() + text[1:]


# --- The Group interface

DESTROY_POLL_S = 0.05
"""How often `destroy` checks whether the group is gone."""

UNREACHABLE_TIMEOUT_S = 10.0
"""How long `destroy` tolerates an unreachable plugin: InfraKit's poll interval, and longer than a restart."""

UNLISTED_S = 300.0
"""How long destroyed machines may stay listed."""
UNLISTED_POLL_S = 1.0
"""How often to check whether they still are."""

NAMED_MAX = 10
"""An error names at most this many machines, and counts the rest."""

ASKER = "InfraKit's group interface"
"""The default author in the history, because the protocol names none."""


class CommittedGroups:
    """A group plugin that turns each call into commands and queries of the control plane.

    Implements ports.GroupPlugin.
    """

    def __init__(self, plane: ControlPlane, plugins: Plugins, clock: Clock) -> None:
        self._commands = plane.commands
        self._status = plane.status
        self._catalog = plane.catalog
        self._observations = plane.observations
        self._plugins = plugins
        self._clock = clock

    async def commit(self, group: CommittedGroup, *, pretend: bool, who: str = "") -> str:
        """Validates a group in InfraKit's order, applies it, and returns a summary.

        Does not wait for an earlier rollout (infrakit-compat.md 1.3, 3.2).
        """
        asked = read_group_request(group)
        await self._validate(asked)
        spec = group_spec(asked)
        text = commit_text(*await self._compared(spec))
        await self._commands.commit(spec, Caller(who or ASKER), pretend=pretend)
        return text

    async def _validate(self, asked: GroupRequest) -> None:
        await _translate_not_found("Flavor", asked.flavor, self._ask_flavor(asked))
        await _translate_not_found("Instance", asked.instance, self._ask_instance(asked))

    async def _ask_flavor(self, asked: GroupRequest) -> None:
        try:
            flavor = self._plugins.flavor(asked.flavor.plugin)
        except NotFoundError as error:
            raise not_found("Flavor", asked.flavor.plugin) from error
        await flavor.validate(asked.flavor.properties, asked.allocation)

    async def _ask_instance(self, asked: GroupRequest) -> None:
        try:
            instance = self._plugins.instance(asked.instance.plugin)
        except NotFoundError as error:
            raise not_found("Instance", asked.instance.plugin) from error
        await instance.validate(asked.instance.properties)

    async def _compared(self, spec: GroupSpec) -> tuple[Committed | None, Committed, Sequence[LiveMachine]]:
        """The group before and after the commit, and a fresh list of its machines."""
        document = await self._catalog.get(spec.key)
        before = None if document is None or document.removed else _group_of(document)
        wanted = fingerprint(spec)
        first = spec if document is None or before is None else first_spec(document)
        machines = await self._machines(spec)
        live = [LiveMachine(d.logical_id, made_of(d.tags, spec, first) == wanted) for d in machines]
        return _compared_parts(before), Committed(spec.allocation, wanted), live

    async def _machines(self, spec: GroupSpec) -> Sequence[InstanceDescription]:
        return await self._plugins.instance(spec.instance.plugin).describe({GROUP_TAG: spec.id})

    async def free(self, group: str, who: str = "") -> None:
        key = (await self._required(group)).key
        await self._commands.free(key, Caller(who or ASKER))

    async def describe(self, group: str) -> GroupDescription:
        """Lists the group's machines afresh, and says whether the group has converged.

        Converged comes from a status at most one second old, and is false if that status has different machines
        (infrakit-compat.md 3.10: G10).
        """
        document = await self._required(group)
        view = await self._status.summary(document.key)
        listed = await self._machines(_group_of(document))
        known = {member.id for member in view.members}
        converged = view.converged and known == {d.id for d in listed}
        error = "" if converged else _last_error(await self._observations.key_state(document.key))
        return GroupDescription(tuple(listed), converged, error)

    async def inspect(self) -> Sequence[CommittedGroup]:
        return [committed(_group_of(document)) for document in await self._catalog.list(Kind.GROUP)]

    async def size(self, group: str) -> int:
        document = await self._required(group)
        return 0 if document.removed else _group_of(document).allocation.count

    async def set_size(self, group: str, size: int, who: str = "") -> None:
        document = await self._required(group)
        check_size(_group_of(document).allocation, size)
        await self._commands.scale(document.key, size, Caller(who or ASKER))

    async def destroy_instances(self, group: str, instances: Sequence[str], who: str = "") -> None:
        """Drains and destroys these machines, and lowers the group's size.

        The group is not reconciled meanwhile, so it replaces none of the machines and removes no others.
        The size is lowered last. After a crash, the group therefore replaces the machines that are gone.
        """
        key = (await self._required(group)).key
        await self._status.summary(key)  # refreshes the observation
        async with self._observations.reconciler(Kind.GROUP).hold(key):
            spec = _group_of(await self._required(group))
            check_size(spec.allocation, 0)
            listed = {machine.id: machine for machine in await self._machines(spec)}
            if unknown := [id for id in instances if id not in listed]:
                raise RefusedError(
                    f"Group '{group}' has no instance {_join_some(unknown, ', ')}; nothing was destroyed"
                )
            await self._refuse_if_holding_data(key, instances)
            destroyed: set[str] = set()
            try:
                for id in dict.fromkeys(instances):
                    await self._destroy_machine(spec, listed[id])
                    destroyed.add(id)
            finally:
                await self._shrink(spec, destroyed, who)

    async def _refuse_if_holding_data(self, key: Key, instances: Sequence[str]) -> None:
        """Raises RefusedError if a volume lives on one of the machines, and UnavailableError while that is unknown."""
        seen = (await self._observations.key_state(key)).seen
        if seen is None:
            raise UnavailableError(f"Group '{key.name}' has not been observed yet; nothing was destroyed")
        if holders := [member for member in seen.observed.members if member.id in instances and member.volumes]:
            raise RefusedError(f"nothing was destroyed: {explain_block(holders)}")

    async def _destroy_machine(self, spec: GroupSpec, machine: InstanceDescription) -> None:
        flavor = self._plugins.flavor(spec.flavor.plugin)
        request = DrainRequest(dead=machine.life is not Life.RUNNING)
        try:
            await flavor.drain(spec.flavor.properties, machine, request, _unrecorded)
            await self._plugins.instance(spec.instance.plugin).destroy(machine.id)
        except SkepError as error:
            raise RejectedError(f"instance {machine.id} of group '{spec.id}' was not destroyed: {error}") from error

    async def _shrink(self, spec: GroupSpec, destroyed: set[str], who: str) -> None:
        """Waits for the destroyed machines to leave the listing, and lowers the size by those that have left.

        The group would remove other machines in place of those that are still listed.
        """
        end_s = self._clock.monotonic_s() + UNLISTED_S
        left = destroyed
        while left:
            left = destroyed & {machine.id for machine in await self._machines(spec)}
            if not left or self._clock.monotonic_s() >= end_s:
                break
            await self._clock.sleep(UNLISTED_POLL_S)
        gone = len(destroyed - left)
        if gone:
            size = await self.size(spec.id)
            if size:
                await self.set_size(spec.id, max(0, size - gone), who)
        if left:
            raise UnavailableError(
                f"destroyed instances of group '{spec.id}' are still listed, so they will be replaced: "
                + _join_some(sorted(left), ", ")
            )

    async def destroy(self, group: str, who: str = "") -> None:
        document = await self._required(group)
        [change, *_] = await self._commands.delete(document.key, Caller(who or ASKER), again=True, road=Road.SUBMIT)
        waiting = _DestroyWatch(group, change.generation, self._clock.monotonic_s())
        while await self._is_being_destroyed(document):
            waiting.look(await self._observations.key_state(document.key), self._clock.monotonic_s())
            await self._clock.sleep(DESTROY_POLL_S)

    async def _is_being_destroyed(self, before: SpecDocument) -> bool:
        """Whether a deleted group is still being destroyed.

        Raises ConflictError if the group was committed again before its last old machine was destroyed.
        """
        now = await self._catalog.get(before.key)
        if now is None or (now.uid != before.uid and before.uid not in now.lives):
            return False
        if not now.removed:
            raise ConflictError(f"Group '{before.key.name}' was committed again while it was being destroyed")
        return True

    async def _required(self, group: str) -> SpecDocument:
        document = await self._catalog.get(Key(Kind.GROUP, group))
        if document is None:
            raise NotFoundError(NOT_WATCHED(group=group))
        return document


async def _unrecorded(phase: Phase) -> None:
    """Discards a drain's progress. No ledger (the stored actions in flight) has it, so a repeated drain starts over."""


def _join_some(names: Sequence[str], separator: str) -> str:
    """Joins at most NAMED_MAX names, and counts the rest."""
    more = [f"and {len(names) - NAMED_MAX} more"] if len(names) > NAMED_MAX else []
    return separator.join([*names[:NAMED_MAX], *more])


async def _translate_not_found(kind: str, ref: PluginRef, answer: Awaitable[None]) -> None:
    """Rewrites a missing-plugin error to InfraKit's text. Other errors pass through."""
    try:
        await answer
    except NotFoundError as error:
        if str(error) != PLUGIN_NOT_FOUND(name=ref.plugin):
            raise
        raise not_found(kind, ref.plugin) from error


@dataclass(slots=True)
class _DestroyWatch:
    """Watches a destroy in progress. `responded_s` is when the plugins last responded."""

    group: str
    generation: int
    responded_s: float

    def look(self, state: KeyState, now_s: float) -> None:
        """Checks the group's latest state, and raises if the caller should stop waiting.

        Raises UnavailableError if the plugins stay unreachable, and RejectedError if every remaining machine failed
        to be destroyed. The controller keeps retrying in both cases.
        """
        seen = state.seen
        silent = seen is not None and EVERYTHING in seen.observed.silent
        if not silent and not state.trouble:
            self.responded_s = now_s
        elif now_s - self.responded_s >= UNREACHABLE_TIMEOUT_S:
            why = state.trouble or "its instance plugin is unreachable"
            raise UnavailableError(f"Group '{self.group}' cannot be destroyed yet and will be retried: {why}")
        if seen is not None and seen.desired.generation >= self.generation:
            _refuse_if_stuck(self.group, state, [m.id for m in seen.observed.members])


def _last_error(state: KeyState) -> str:
    """The unresolved error with the latest retry time (infrakit-compat.md 7 #4)."""
    failures = [f for f in state.record.ledger.failures if f.message]
    if state.trouble or not failures:
        return state.trouble
    last = max(failures, key=lambda failure: failure.retry_s)
    return f"{last.subject}: {last.message}" if last.subject else last.message


def _refuse_if_stuck(group: str, state: KeyState, left: Sequence[str]) -> None:
    """Raises RejectedError if the removal of every remaining machine has failed."""
    failures = state.record.ledger.failures
    failed = {f.subject: f.message for f in failures if f.kind in REMOVALS and f.count}
    if not left or not all(member in failed for member in left):
        return
    raise RejectedError(
        f"{len(left)} instances of group '{group}' could not be destroyed yet and will be retried: "
        + _join_some([f"{member}: {failed[member]}" for member in left], "; ")
    )


def _compared_parts(spec: GroupSpec | None) -> Committed | None:
    return None if spec is None else Committed(spec.allocation, fingerprint(spec))


def _group_of(document: SpecDocument) -> GroupSpec:
    spec = spec_of(document.spec)
    if not isinstance(spec, GroupSpec):
        raise BugError(f"{document.key} holds no group")
    return spec

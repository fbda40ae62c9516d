"""Commands that change specs: apply, delete, free, retry, scale, rollback, pause and resume.

A command validates the change, stores it, records an event and wakes the object's worker. It returns without waiting
for the reconciler to carry the change out.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from skep.controller.admission.conflicts import ConflictCheck
from skep.controller.admission.preview import EffectPredictor, change_of
from skep.controller.admission.safety import SafetyCheck
from skep.controller.admission.validation import Validator
from skep.controller.admission.volume_checks import DataRequest, VolumeChecks, with_notes
from skep.controller.aside import aside
from skep.controller.clusters.topology import Place, Topology
from skep.controller.groups.hosts.backend import HostGroups
from skep.controller.groups.hosts.checks import HostChecks
from skep.controller.repository.events import EventLog
from skep.controller.repository.revisions import attribution, begin, changes, fields, revision_to, sized_like
from skep.controller.repository.specs import Author, OtherGenerationError, SpecCatalog, require_generation
from skep.controller.repository.stack_history import retried, rotated_objects
from skep.controller.stacks.image_checks import ImageChecks
from skep.model.errors import ConflictError, Fault, InvalidError, RefusedError
from skep.model.phrases import SPEC_ACCEPTED
from skep.model.spec import Allocation, GroupSpec, Key, Kind, Spec, StackSpec, WorkloadSpec
from skep.model.state import Deploy, Record, Revision, Role
from skep.model.views import PLAIN, ApplyOptions, ChangeView, FieldView, StackPlanView
from skep.planner.explain.messages import explain_field
from skep.planner.stacks.objects import makers_first
from skep.ports import Clock
from skep.specs.canonical import hidden_faults, to_json
from skep.specs.parse import ParsedSpec, SourceFile, parse, read, require_one
from skep.specs.validation import COUNT_MAX
from skep.store.documents import SpecDocument, spec_of
from skep.system.logs import log

if TYPE_CHECKING:
    from skep.controller.stacks.requests import StackRequests
    from skep.controller.stacks.survey import Survey


WRITE_ATTEMPTS = 10
"""Attempts to write a spec that is being changed concurrently."""

RESOLVED_AGAIN = "image resolved again"
"""Added to the reason of a revision created with `--resolve`."""

_INSTEAD = {
    "apply": "Change the stack file, and run `skep stack deploy -c FILE {stack}`",
    "delete": "Deploy a file without it, with `skep stack deploy -c FILE {stack} --prune`, or run "
    "`skep stack rm {stack}`",
    "roll back": "Run `skep stack rollback {stack}`",
    "free": "Run `skep stack free {stack}`",
}
"""The advice for each command that a stack's workload refuses."""


def _no_stacks() -> "StackRequests":
    raise RefusedError("this controller does not run stacks")


@dataclass(frozen=True, slots=True)
class _Update:
    """The next revision of an existing object."""

    spec: Spec
    author: Author
    deploy: Deploy | None = None
    plan: StackPlanView | None = None
    outside: Revision | None = None


def _data_requests(specs: Sequence[Spec], surveys: Mapping[Key, "Survey"]) -> list[DataRequest]:
    workloads = [DataRequest(spec.key, [spec]) for spec in specs if isinstance(spec, WorkloadSpec)]
    return workloads + [DataRequest(key, survey.workloads, survey.pruned()) for key, survey in surveys.items()]


class Commands:
    """Carries out users' commands, and calls `wake` for each changed key.

    `awaits_apply` tells whether a key's release has failed, or its members differ from a restored backup. Applying the
    same spec then creates a new generation.

    A command with `if_generation` raises ConflictError if the object is at another generation.
    """

    def __init__(
        self,
        catalog: SpecCatalog,
        topology: Topology,
        validator: Validator,
        event_log: EventLog,
        clock: Clock,
        uid: Callable[[], str],
        wake: Callable[[Key], None],
        awaits_apply: Callable[[Key], bool],
        safety: SafetyCheck,
        conflicts: ConflictCheck,
        predictor: EffectPredictor,
        hosts: HostGroups,
        stacks: Callable[[], "StackRequests"] = _no_stacks,
        volumes: VolumeChecks | None = None,
        images: ImageChecks | None = None,
    ) -> None:
        self._catalog, self._topology, self._validator, self._safety = catalog, topology, validator, safety
        self._event_log, self._clock, self._uid, self._wake = event_log, clock, uid, wake
        self._awaits_apply, self._conflicts, self._predictor = awaits_apply, conflicts, predictor
        self._stacks, self._hosts, self._volumes = stacks, hosts, volumes
        self._images = images

    async def read(self, files: Sequence[SourceFile], options: ApplyOptions = PLAIN) -> tuple[ParsedSpec, ...]:
        """Parse and validate the files, and check them against existing objects.

        Raises InvalidError or RefusedError with all faults found.
        """
        parsed, _ = await self.admit(files, options)
        return parsed

    async def admit(
        self, files: Sequence[SourceFile], options: ApplyOptions, *, looks_up: bool = False
    ) -> tuple[tuple[ParsedSpec, ...], dict[Key, "Survey"]]:
        """Like `read`, but also returns the survey of each stack, which its plan needs. `looks_up`: ask registries."""
        parsed, faults = read(files, options.kind)
        hidden = [(one, hidden_faults(one)) for one in parsed]
        readable = [one for one, its_faults in hidden if not its_faults]
        found = [*faults, *(fault for _, its_faults in hidden for fault in its_faults)]
        specs, surveys = [one.spec for one in readable], {}
        for one in readable:
            if isinstance(one.spec, StackSpec):
                try:
                    surveys[one.spec.key] = await self._stacks().admit(one.spec, specs, adopt=options.adopt)
                except InvalidError as error:
                    found += [replace(fault, file=one.file) for fault in error.faults]
        of_data = await self._volumes.faults(_data_requests(specs, surveys)) if self._volumes else {}
        for one in readable:
            for fault in of_data.get(one.spec.key, ()):
                line = 0 if one.spec.key in surveys else one.line_of(fault.path)
                found.append(replace(fault, file=one.file, line=line))
        await self._validator.check(readable, found)
        if not parsed:
            raise InvalidError([Fault("contains no group or workload", file=f.name) for f in files])
        await self._refuse_owned("apply", [spec.key for spec in specs])
        await self._conflicts.refuse(specs)
        await self._safety.refuse(specs)
        if looks_up and self._images:
            await self._images.refuse(parsed, surveys, options)
        return parsed, surveys

    async def data_notes(self, specs: Sequence[Spec], surveys: Mapping[Key, "Survey"]) -> Mapping[Key, tuple[str, ...]]:
        """Say what admitted specs mean for data. Call this before they are stored."""
        return await self._volumes.notes(_data_requests(specs, surveys)) if self._volumes else {}

    async def data_faults(self, survey: "Survey") -> Sequence[Fault]:
        """The reasons why a stack's deploy would harm data."""
        key = survey.spec.key
        return (await self._volumes.faults(_data_requests((), {key: survey}))).get(key, ()) if self._volumes else ()

    async def check_hosts(self, parsed: Sequence[ParsedSpec], options: ApplyOptions) -> Mapping[Key, tuple[str, ...]]:
        """Log in to the hosts of admitted specs, and return each group's notes. Raises InvalidError."""
        return await HostChecks(self._hosts).check(parsed, adopt=options.adopt)

    async def _refuse_owned(self, command: str, keys: Collection[Key]) -> None:
        """Raise RefusedError if one of the keys is the workload of a stack."""
        for key in keys:
            if (document := await self._catalog.get(key)) and (owner := document.owner):
                advice = _INSTEAD[command].format(stack=owner.stack)
                raise RefusedError(f"cannot {command} {key}: it is a service of stack {owner.stack}. {advice}")

    async def apply(
        self, files: Sequence[SourceFile], who: str, options: ApplyOptions = PLAIN
    ) -> tuple[ChangeView, ...]:
        """Store the specs if all are valid. Groups go first, so that workloads can wait for their changes."""
        parsed, surveys = await self.admit(files, options, looks_up=True)
        specs, warnings = [one.spec for one in parsed], await self.check_hosts(parsed, options)
        of_data = await self.data_notes(specs, surveys)
        require_one([spec.key for spec in specs], options.if_generation)
        if unknown := options.if_generations.keys() - {str(spec.key) for spec in specs}:
            raise InvalidError([Fault(f"{key} is not in the files", "ifGenerations") for key in sorted(unknown)])
        for spec in specs:
            await self.require_generation(spec.key, options.if_generations.get(str(spec.key)))
        groups = [spec for spec in specs if spec.key.kind is Kind.GROUP]
        async with self._hosts.applying if warnings else nullcontext():
            changes = {spec.key: await self._apply_one(spec, specs, who, options) for spec in groups}
        changes |= {
            spec.key: await self._apply_one(spec, specs, who, options)
            for spec in makers_first(specs)
            if spec.key not in changes
        }
        return tuple(with_notes(with_notes(changes[spec.key], warnings), of_data) for spec in specs)

    async def _apply_one(self, spec: Spec, request: Sequence[Spec], who: str, options: ApplyOptions) -> ChangeView:
        if options.if_generation is None:
            options = replace(options, if_generation=options.if_generations.get(str(spec.key)))
        why, resolve = options.why, options.resolve and spec.key.kind is not Kind.GROUP
        if resolve:
            why = f"{why}; {RESOLVED_AGAIN}" if why else RESOLVED_AGAIN
        author = self._author(who, why)
        store = partial(self._store, author=author, adopt=options.adopt, resolve=resolve, only=options.if_generation)
        try:
            if isinstance(spec, StackSpec):
                return await self._stacks().deploy(
                    spec,
                    request,
                    options,
                    lambda stack, deploy, outside: store(stack, again=True, deploy=deploy, outside=outside),
                )
            return await store(spec, request=request)
        except OtherGenerationError as error:
            raise ConflictError(str(error)) from None

    def _author(self, who: str, why: str) -> Author:
        return Author(who, self._clock.wall_s(), why)

    async def take(self, spec: Spec, who: str, *, again: bool) -> ChangeView:
        """Store a spec that its plugins have already validated. `again` forces a new generation."""
        await self.admit_commit(spec)
        return await self._store(spec, self._author(who, ""), again=again)

    async def admit_commit(self, spec: Spec) -> None:
        """Raise RefusedError unless `take` may store the spec. InfraKit's commit cannot check or move hosts."""
        if self._topology.lender(spec):
            raise RefusedError(f"{spec.key} holds hosts: use `skep apply`, which checks them first")
        await self._safety.refuse([spec])

    async def _store(
        self,
        spec: Spec,
        author: Author,
        adopt: bool = False,
        *,
        again: bool = False,
        resolve: bool = False,
        only: int | None = None,
        deploy: Deploy | None = None,
        outside: Revision | None = None,
        request: Sequence[Spec] = (),
    ) -> ChangeView:
        """Store a checked spec of `request`, and describe the change. `only` is the generation that it must be at."""
        text, again = to_json(spec), again or self._awaits_apply(spec.key)
        for _ in range(WRITE_ATTEMPTS):
            before = await self._catalog.get(spec.key)
            earlier = before or await self._catalog.before(spec.key)
            try:
                after = await self._catalog.write(
                    spec.key,
                    text,
                    author,
                    uid=self._uid(),
                    adopt=adopt,
                    again=again,
                    resolve=resolve,
                    only=only,
                    deploy=deploy,
                    outside=outside,
                )
            except OtherGenerationError:
                raise
            except ConflictError:
                continue
            change = change_of(before, after)
            if change == "unchanged":
                return ChangeView(str(spec.key), change, after.generation)
            effects = await self._predictor.of(earlier, spec, adopt=adopt, resolve=resolve, request=request)
            other, logged = (
                await _differences(before.spec, after.spec) if before and change == "configured" else ((), ())
            )
            self._announce(spec.key, change, after, changed=logged)
            descriptions = tuple(map(explain_field, other))
            held = await self._predictor.held_data(earlier, spec, request)
            return ChangeView(str(spec.key), change, after.generation, descriptions, other, effects, notes=held)
        raise _changed_too_often(spec.key)

    async def delete(
        self,
        files: Sequence[SourceFile],
        who: str,
        cascade: bool,
        why: str = "",
        if_generation: int | None = None,
        *,
        dissolve: bool = False,
    ) -> tuple[ChangeView, ...]:
        """Delete the objects named in the files. Objects that do not exist are skipped."""
        wanted = {p.spec.key for p in parse(files)}
        require_one([*wanted], if_generation)
        for key in wanted:
            await self.require_generation(key, if_generation)
        existing = {key for key in sorted(wanted) if await self._catalog.get(key)}
        return await self._remove(existing, self._author(who, why), cascade, dissolve=dissolve)

    async def remove(
        self,
        key: Key,
        who: str,
        cascade: bool,
        *,
        again: bool = False,
        why: str = "",
        if_generation: int | None = None,
        dissolve: bool = False,
    ) -> tuple[ChangeView, ...]:
        """Delete one object, and with `cascade` its dependants. `again` retries a failing deletion at once (F5)."""
        await self._catalog.require(key)
        await self.require_generation(key, if_generation)
        return await self._remove({key}, self._author(who, why), cascade, again=again, dissolve=dissolve)

    async def _remove(
        self, keys: set[Key], author: Author, cascade: bool, *, again: bool = False, dissolve: bool = False
    ) -> tuple[ChangeView, ...]:
        doomed = await self.to_delete(keys, cascade, dissolve=dissolve)
        return tuple([await self._mark_deleted(key, author, again, leave) for key, leave in doomed.items()])

    async def to_delete(self, keys: set[Key], cascade: bool, *, dissolve: bool = False) -> dict[Key, bool]:
        """Return the objects to delete, workloads first, each with whether it has hosts that leave their Swarm.

        Refuses if objects would lose their cluster, unless `cascade` is set. A stack deletes its own workloads. Without
        `dissolve`, a Swarm of hosts outlives its managers' group, and so do the workers that are deleted with it.
        """
        await self._refuse_owned("delete", sorted(keys))
        others = await self._catalog.list() if any(key.kind is Kind.GROUP for key in keys) else ()
        places = self._topology.places([document for document in others if document.owner is None])
        hosts = {
            document.key
            for document in others
            if document.key.kind is Kind.GROUP and self._topology.lender(spec_of(document.spec))
        }
        kept = [p for p in places if p.key in keys & hosts and p.role is Role.MANAGER and not dissolve]
        dependants = _dependants(keys if cascade else keys - {p.key for p in kept}, places)
        if dependants and not cascade:
            names = ", ".join(str(p.key) for p in dependants)
            raise RefusedError(f"the cluster is still used by {names}. Delete these first, or use --cascade")
        if dissolve:  # these may be waiting to be freed
            lost = {p.cluster for p in places if p.key in keys & hosts and p.role is Role.MANAGER}
            dependants += [p for p in places if p.removed and p.key in hosts and p.cluster in lost]
        leaving = hosts - {p.key for p in places if p.cluster in {one.cluster for one in kept}}
        doomed = sorted(keys | {p.key for p in dependants}, key=lambda k: (k.kind is Kind.GROUP, k.name))
        return {key: key in leaving for key in doomed}

    async def require_generation(self, key: Key, generation: int | None) -> None:
        """Raise ConflictError unless the object is at `generation`. None matches any generation."""
        if generation is None:
            return
        try:
            require_generation(key, await self._catalog.get(key), generation)
        except OtherGenerationError as error:
            raise ConflictError(str(error)) from None

    async def _mark_deleted(self, key: Key, author: Author, again: bool, leave: bool) -> ChangeView:
        before = await self._catalog.require(key)
        after = await self._catalog.mark_removed(key, author, again=again, leave=leave)
        lost = self._predictor.lost_data(key, leave=after.leave)
        effects = await self._predictor.of_removal(before, leave=after.leave)
        if before.generation != after.generation:
            self._announce(key, "removed", after)
        ends = after.leave and self._topology.role(spec_of(after.spec)) is Role.MANAGER
        notes = ("the Swarm ends, with all its services, secrets and configs",) if ends else ()
        return ChangeView(str(key), "removed", after.generation, effects=effects, notes=(*lost, *notes))

    async def free(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        """Stop managing the object and leave its members running. Actions in flight finish (W23).

        This also cancels a deletion. Otherwise a missing cluster, or a machine that cannot be drained or destroyed,
        would block the deletion forever.
        """
        await self._refuse_owned("free", [key])
        document = await self._catalog.require(key)
        await self.require_generation(key, if_generation)
        if not await self._catalog.free(document):
            raise ConflictError(f"{key} was changed while it was being freed; try again")
        self._announce(key, "freed", document, self._author(who, why))
        rotated = rotated_objects(document) if key.kind is Kind.STACK else ()
        return ChangeView(str(key), "freed", document.generation, rotated=rotated)

    async def _update(
        self,
        key: Key,
        step: Callable[[SpecDocument], Awaitable[_Update]],
        if_generation: int | None = None,
        *,
        again: bool = False,
    ) -> ChangeView:
        """Read the spec, transform it with `step` and store it. Starts over after a concurrent change."""
        for _ in range(WRITE_ATTEMPTS):
            document = await self.updatable(key, if_generation)
            update = await step(document)
            try:
                change = await self._store(
                    update.spec,
                    update.author,
                    document.adopt,
                    again=again,
                    only=document.generation,
                    deploy=update.deploy,
                    outside=update.outside,
                )
            except OtherGenerationError:
                continue
            return replace(change, changed=(), fields=(), stack=update.plan) if update.plan else change
        raise _changed_too_often(key)

    async def updatable(self, key: Key, if_generation: int | None) -> SpecDocument:
        """Return the document, unless it is unreadable, being deleted or at another generation."""
        document = await self._catalog.sound(key)
        if document.removed:
            raise RefusedError(f"{key} is being deleted")
        await self.require_generation(key, if_generation)
        return document

    async def retry(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        """Store the same spec as a new generation, which resets the back-off (W38)."""

        async def same(document: SpecDocument) -> _Update:
            if key.kind is not Kind.STACK:
                return _Update(spec_of(document.spec), self._author(who, why))
            spec, deploy = retried(document)
            return _Update(spec, self._author(who, why), deploy, outside=await self._stacks().outside_deploy(document))

        return await self._update(key, same, if_generation, again=True)

    async def scale(
        self, key: Key, count: int, who: str, why: str = "", if_generation: int | None = None
    ) -> ChangeView:
        """Change only the count. Raises RefusedError for global workloads and groups with logical IDs."""

        of_data: dict[Key, tuple[str, ...]] = {}

        async def scaled(document: SpecDocument) -> _Update:
            spec = await self.scaled(document, count)
            of_data.update(await self.data_notes([spec], {}))
            return _Update(spec, self._author(who, why))

        return with_notes(await self._update(key, scaled, if_generation), of_data)

    async def scaled(self, document: SpecDocument, count: int) -> Spec:
        """Return the checked spec that `scale` stores."""
        spec = with_count(spec_of(document.spec), count)
        if document.owner is None:
            await self._validator.check(parse([SourceFile("scale", to_json(spec).decode())]))
        elif not 0 <= count <= COUNT_MAX:
            raise InvalidError([Fault(f"must be between 0 and {COUNT_MAX}", "Count")])
        elif self._volumes and isinstance(spec, WorkloadSpec) and (faults := await self._volumes.scaling_faults(spec)):
            raise RefusedError("\n".join(faults))
        return spec

    async def rollback(
        self,
        key: Key,
        to: int | None,
        who: str,
        why: str = "",
        if_generation: int | None = None,
        complete: Collection[int] = (),
    ) -> ChangeView:
        """Store the template of revision `to` as a new generation, keeping the current count (W48).

        The default is the latest different template that was `complete` and was not rolled back automatically. The
        result passes the same checks as an apply. A stack also restores its counts and images.
        """

        async def rolled_back(document: SpecDocument) -> _Update:
            spec, generation = await self.rolled_back(document, to, complete)
            return _Update(spec, self._author(who, why or f"rollback to generation {generation}"))

        async def stack_rolled_back(document: SpecDocument) -> _Update:
            rollback = await self._stacks().admit_rollback(document, to, self.data_faults)
            author = self._author(who, why or f"rollback to generation {rollback.deploy.restores}")
            return _Update(rollback.spec, author, rollback.deploy, rollback.plan.stack, rollback.outside)

        if key.kind is Kind.STACK:
            return await self._update(key, stack_rolled_back, if_generation, again=True)
        return await self._update(key, rolled_back, if_generation)

    async def rolled_back(self, document: SpecDocument, to: int | None, complete: Collection[int]) -> tuple[Spec, int]:
        """Return the checked spec that `rollback` stores for a group or workload, and the generation it comes from."""
        await self._refuse_owned("roll back", [document.key])
        revision = revision_to(document, to, complete)
        present = spec_of(document.spec)
        spec = sized_like(spec_of(revision.spec), present)
        if isinstance(spec, GroupSpec) and isinstance(present, GroupSpec) and spec != spec_of(revision.spec):
            # The present hosts need the present way to log in to them.
            spec = replace(spec, instance=present.instance) if self._topology.lender(present) else spec
        await self._validator.check(parse([SourceFile(f"generation {revision.generation}", to_json(spec).decode())]))
        await self._conflicts.refuse([spec])
        await self._safety.refuse([spec])
        return spec, revision.generation

    async def pause(
        self, key: Key, record: Record, who: str, why: str = "", if_generation: int | None = None
    ) -> ChangeView:
        """Pause rollouts. Healing and scaling continue (W49).

        An automatic pause becomes a manual one, which a new spec does not end.
        """
        for _ in range(WRITE_ATTEMPTS):
            document = await self.updatable(key, if_generation)
            if is_paused_by_user(document):
                return ChangeView(str(key), "unchanged", document.generation)
            author = self._author(who, why)
            try:
                await self._catalog.set_paused(document, begin(document, record, who, author.when_s, why))
            except ConflictError:
                continue
            self._announce(key, "paused", document, author)
            return ChangeView(str(key), "paused", document.generation)
        raise _changed_too_often(key)

    async def resume(self, key: Key, who: str, why: str = "", if_generation: int | None = None) -> ChangeView:
        """Resume rollouts. After an automatic pause, retry the failed rollout as a new generation (W47)."""
        for _ in range(WRITE_ATTEMPTS):
            document = await self._catalog.require(key)
            await self.require_generation(key, if_generation)
            if document.paused is None:
                return ChangeView(str(key), "unchanged", document.generation)
            if document.paused.automatic and not document.removed:
                again = await self.retry(key, who, why or "resumed", if_generation)
                return replace(again, change="resumed")
            try:
                await self._catalog.set_paused(document, None)
            except ConflictError:
                continue
            self._announce(key, "resumed", document, self._author(who, why))
            return ChangeView(str(key), "resumed", document.generation)
        raise _changed_too_often(key)

    def _announce(
        self, key: Key, change: str, document: SpecDocument, author: Author | None = None, changed: Sequence[str] = ()
    ) -> None:
        """Record an event and wake the worker. The author defaults to that of the newest revision.

        `changed` describes the changed fields for the log, so it must omit secret values.
        """
        by = author or document.history[0]
        self._event_log.say(key, change.capitalize(), f"generation {document.generation} {attribution(by.who, by.why)}")
        told = {name: text for name, text in (("why", by.why), ("changed", "; ".join(changed))) if text}
        log.info(SPEC_ACCEPTED, key=str(key), change=change, generation=document.generation, who=by.who, **told)
        self._wake(key)


async def _differences(old: bytes, new: bytes) -> tuple[tuple[FieldView, ...], tuple[str, ...]]:
    """The changed fields for the author, and their descriptions for the log."""
    return await aside([old, new], lambda: (fields(old, new), changes(old, new, hidden=True)))


def _changed_too_often(key: Key) -> ConflictError:
    return ConflictError(f"{key} was changed {WRITE_ATTEMPTS} times while it was being written; try again")


def is_paused_by_user(document: SpecDocument) -> bool:
    """Whether the pause lasts until a resume. An automatic pause also ends with the next spec."""
    return document.paused is not None and not document.paused.automatic


def with_count(spec: Spec, count: int) -> Spec:
    """Return the spec with another count. Raises RefusedError if it has no count."""
    if isinstance(spec, StackSpec):
        raise RefusedError(f"a stack has no count. Scale a service with `skep workload scale {spec.name}_SERVICE`")
    if isinstance(spec, WorkloadSpec):
        if spec.mode == "global":
            raise RefusedError(f"workload {spec.name} is global: it has one container on each node, and no count")
        return replace(spec, count=count)
    if spec.allocation.logical_ids:
        raise RefusedError(f"group {spec.id} uses LogicalIDs. To scale it, edit that list and apply the spec")
    return replace(spec, allocation=Allocation(size=count))


def _dependants(keys: set[Key], places: Sequence[Place]) -> list[Place]:
    """Return the other objects that would lose their cluster if `keys` were deleted.

    Raises RefusedError if a worker group's cluster is unknown. A wrong guess would strand or destroy its machines.
    """
    lost = {p.cluster for p in places if p.key in keys and p.role is Role.MANAGER}
    others = [p for p in places if p.key not in keys and not p.removed]
    if unclear := [str(p.key) for p in others if lost and p.unclear and p.role is Role.WORKER]:
        raise RefusedError(
            f"cannot tell whether the cluster is still used by {', '.join(unclear)}. Set Cluster in each of these "
            "groups, or delete or free them first"
        )
    return [p for p in others if p.cluster in lost]

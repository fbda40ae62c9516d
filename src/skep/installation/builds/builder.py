"""Decides which services to build, has bake build them, and records the results."""

import asyncio
import json
import secrets
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import Enum, auto
from itertools import groupby

from skep.installation.builds.bake import Bake
from skep.installation.builds.guard import BuildGuard, MakeRoom
from skep.installation.builds.leaks import leak_refusals, leak_warnings
from skep.installation.builds.origins import Origin, Origins, Source, described
from skep.installation.builds.records import CommandRecords
from skep.installation.builds.secret_steps import secrets_digest
from skep.installation.builds.source_addresses import address_refusals
from skep.installation.builds.source_warnings import missing_input_warnings, origin_warnings
from skep.installation.folder import Folder, display_path
from skep.installation.hosts.host import Host, on_each_host
from skep.installation.secrets import Secrets
from skep.installation.surroundings import BuildPlan, Console
from skep.model.builds.build_record import TAG_TIME, BuildRecord, image_of
from skep.model.errors import RefusedError, RejectedError, SkepError
from skep.model.formats.durations import age_text, time_text
from skep.model.installation.installation import HostState
from skep.planner.explain.object_problems import listing
from skep.specs.compose.builds import ServiceBuild, is_path
from skep.system.folders import local_path

CHECKS_AT_ONCE = 4

_ASKED_LATER = "keep its running build. If the servers find none, skep asks again before it builds"
_NOTHING_DEPLOYED = "No build was recorded, and no stack was deployed."


class Freshness(Enum):
    """How a recorded build compares with its source as it is now."""

    CURRENT = auto()
    OTHER_KEYS = auto()
    OTHER_SOURCE = auto()
    UNKNOWN = auto()
    """No commit has all of the build's source, or git does not have the present one."""

    @property
    def is_outdated(self) -> bool:
        return self in (Freshness.OTHER_KEYS, Freshness.OTHER_SOURCE)


@dataclass(frozen=True, slots=True)
class _Due:
    """A service to build. With `kept`, no host has that recorded build, and the same source takes its tag again."""

    build: ServiceBuild
    origin: Origin
    kept: BuildRecord | None = None


class FolderBuilder:
    """Implements `Builder` for these `builds` of a folder.

    digest: a hash with the installation's key.
    records: gives the builds their records at each plan, and takes the new ones. The default is the folder's file.
    builder: the setting of that name, or empty.
    logins: those of `[registries]`, as in `Bake`.
    again: also build the services that have a build.
    keeps_current: with `again`, a build stays if a host has it, and its source is certainly unchanged.
    restores: the install is a rebuild, whose data must not meet newer code unasked.
    can_load: whether the leader is to load an image from a repository.
    on_recorded: called once the record has changed.
    make_room: called if the builder's disk is short of room.
    names_sources, names_results: false if the caller does that. Warnings and lost builds always get lines.

    After `plan`, `staying` has the freshness of each build that stays as it is, by name.
    After `build`, `new_images` are the images that no host had before.
    """

    def __init__(
        self,
        folder: Folder,
        builds: Sequence[ServiceBuild],
        console: Console,
        digest: Callable[[bytes], str],
        *,
        records: CommandRecords,
        builder: str = "",
        logins: bytes = b"",
        again: bool = False,
        keeps_current: bool = False,
        restores: bool = False,
        can_load: Callable[[str], bool] = lambda _: False,
        on_recorded: Callable[[], None] = lambda: None,
        make_room: MakeRoom = lambda *_: "",
        names_sources: bool = True,
        names_results: bool = True,
    ) -> None:
        self._folder = folder
        self._builds = builds
        self._console = console
        self._digest = digest
        self._setting = builder
        self._logins = logins
        self._again = again
        self._keeps_current = keeps_current
        self._restores = restores
        self._can_load = can_load
        self._on_recorded = on_recorded
        self._records = records
        self._make_room = make_room
        self._names_sources = names_sources
        self._names_results = names_results
        self._states: Sequence[HostState] = ()
        self._hosts: Mapping[str, Host] = {}
        self._due: list[_Due] = []
        self._checks: dict[str, Future[None]] = {}
        self._address = ""
        self.staying: dict[str, Freshness] = {}
        self.new_images: set[str] = set()

    # --- The plan

    def begin_checks(self) -> None:
        """Let bake check the keys of the builds that are due whatever the hosts have. `plan` reports the results."""
        threads = ThreadPoolExecutor(CHECKS_AT_ONCE)
        stacks = dict.fromkeys(build.stack for build in self._builds if self._again or build.record is None)
        self._checks = {stack: threads.submit(self._bake(stack).check) for stack in stacks}
        threads.shutdown(wait=False)

    async def plan(self, states: Sequence[HostState], hosts: Mapping[str, Host], *, needs_all: bool) -> BuildPlan:
        if not self._builds:
            return BuildPlan()
        self._states = states
        self._hosts = hosts
        if not (self._records.are_known or self._again):
            return BuildPlan([f"{build.name}: {_ASKED_LATER}" for build in self._builds])
        records = self._records.current()
        self._builds = [replace(build, record=records.get(build.name)) for build in self._builds]
        self._guard = BuildGuard(
            self._console, [build.image for build in self._builds if build.record], self._make_room
        )
        return await self._plan(states, hosts, needs_all=needs_all)

    async def _plan(self, states: Sequence[HostState], hosts: Mapping[str, Host], *, needs_all: bool) -> BuildPlan:
        origins = Origins(self._folder.path)
        current = self._current(origins) if self._keeps_current else ()
        measured = states if self._again and len(current) < len(self._builds) else ()
        present, _ = await asyncio.gather(self._present(states, hosts), self._measure_builder(measured, hosts))
        lines: list[str] = []
        refusals = [*_mixed_architectures(states)]
        self._due = []
        for build in self._builds:
            source = Source(self._folder.path, build)
            record = build.record
            is_lost = record is not None and build.image not in present
            if build.image not in present and not self._again and self._can_load(build.image):
                otherwise = ", or else build it" if self._restores else ", since no host has it"
                lines.append(f"{build.name}: load it from the stack's repository{otherwise}")
            elif record and is_lost and self._is_recorded_source(build, record, source):
                self._due.append(_Due(build, Origin(record.commit), record))
                lines.append(f"{build.name}: build {record.tag} again from {described(record)}, since no host has it")
                lines += _repeat_warnings(build, record, source.ignored())
            elif record is None and self._restores and not self._again:
                refusals.append(self._unrecorded(build))
            elif build.name in current and not is_lost:
                self.staying[build.name] = Freshness.CURRENT
                lines.append(f"Note: {build.name}: not built again, because the source is unchanged")
            elif record is None or self._again:
                self._due.append(_Due(build, origins.of(build)))
                lines += self._new_lines(self._due[-1], is_lost=is_lost)
            elif is_lost and needs_all:
                refusals.append(self._lost(build, record))
            elif is_lost:
                lines.append(f"Warning: {self._lost(build, record)}")
            else:
                self.staying[build.name] = freshness_of(self._folder, build, self._digest)
                lines.append(_age_line(build, record, self.staying[build.name]))
        if self._due:
            refusals += (*self._obstacles(states), *self._source_refusals())
        if refusals:
            raise RefusedError("\n".join(refusals if self._restores else [*refusals, "Nothing was changed."]))
        lines += (f"Warning: {due.build.name}: {text}" for due in self._due for text in self._source_warnings(due))
        if self._due and self._names_sources:
            lines.append(f"The builder is {self._address}.")
        return BuildPlan(lines, self._address)

    def _current(self, origins: Origins) -> list[str]:
        """The names of the recorded builds that another build would only repeat. Equal builds share one look."""
        known: dict[tuple[str, BuildRecord], bool] = {}
        names = []
        for build in self._builds:
            if build.record is None or build.hidden_by or build.sandbox:  # only a due build meets their refusals
                continue
            inputs = (self._keys(build), replace(build.record, tag=""))
            if inputs not in known:
                known[inputs] = self._is_current(build, build.record, origins.of(build))
            if known[inputs]:
                names.append(build.name)
        return names

    def _is_current(self, build: ServiceBuild, record: BuildRecord, origin: Origin) -> bool:
        """Another commit needs a build even for the same files, since that records the commit."""
        if origin != Origin(record.commit) or freshness_of(self._folder, build, self._digest) is not Freshness.CURRENT:
            return False
        return Source(self._folder.path, build).is_self_contained()

    async def _present(self, states: Sequence[HostState], hosts: Mapping[str, Host]) -> set[str]:
        """The recorded images that some host has. The other hosts are asked only if the builders lack one."""
        recorded = [build.image for build in self._builds if build.record]
        present: set[str] = set()

        async def look(address: str) -> None:
            present.update(await hosts[address].image_ids(recorded))

        builders = {build.record.builder for build in self._builds if build.record}
        engines = [state.address for state in states if state.has_engine]
        await on_each_host([address for address in engines if address in builders], look)
        if not present.issuperset(recorded):
            await on_each_host([address for address in engines if address not in builders], look)
        return present

    async def _measure_builder(self, states: Sequence[HostState], hosts: Mapping[str, Host]) -> None:
        """Measure the builder's disk now, if it is among these hosts. That pays only if a build is certain."""
        address = self._choose_builder(states)
        if any(state.address == address and state.has_engine for state in states):
            await self._guard.measure_early(hosts[address])

    def _keys(self, build: ServiceBuild) -> str:
        return keys_digest(self._folder, build, self._digest)

    def _is_recorded_source(self, build: ServiceBuild, record: BuildRecord, source: Source) -> bool:
        return not record.dirty and record.has_keys(self._keys(build)) and source.equals(record.commit)

    def _new_lines(self, due: _Due, *, is_lost: bool) -> Iterator[str]:
        build = due.build
        effect = ". It is deployed if its image changes" if build.record and not is_lost else ""
        if self._names_sources:
            yield f"{build.name}: build from {self._place(build)} ({described(due.origin)}){effect}"
        if build.record and is_lost:
            yield (
                f"Warning: {build.name}: this source may differ from that of the lost build "
                f"({described(build.record)}). Newer code may migrate the data"
            )

    def _source_refusals(self) -> Iterator[str]:
        """The refusals of new builds. The repetition of a lost one must not wait for an edit."""
        for due in (due for due in self._due if not (due.kept or self._restores)):
            yield from (f"{due.build.name}: {text}" for text in leak_refusals(self._folder.path, due.build))
            yield from (f"{due.build.name}: {text}" for text in address_refusals(self._folder.path, due.build))
            yield from (f"{due.build.name}: {fault}" for fault in due.build.hidden_by)

    def _source_warnings(self, due: _Due) -> Iterator[str]:
        """The warnings about a source that is to be built, the worst first."""
        folder = self._folder.path
        yield from leak_warnings(folder, due.build)
        yield from missing_input_warnings(folder, due.build)
        if not due.kept:
            yield from origin_warnings(folder, due.build, due.origin)

    def _unrecorded(self, build: ServiceBuild) -> str:
        """Say why a rebuild does not build a service without a record."""
        risk = "other code may migrate its data"
        way = f"--build to take what is in {self._place(build)}"
        return f"{build.name}: no backup records its build, and {risk}. Remove it if it never ran, or add {way}"

    def _lost(self, build: ServiceBuild, record: BuildRecord) -> str:
        """Say why a build that no host has is not built again, and what helps."""
        place = self._place(build)
        source = Source(self._folder.path, build)
        if record.dirty or not record.commit:
            cause = f"Its source was {described(record)}. Put that source into {place}, and add --build"
        elif is_path(build.context) and not local_path(self._folder.path, build.context).is_dir():
            cause = f"Its source is missing: clone it to {place}, and check out commit {record.commit}"
        elif not record.has_keys(self._keys(build)):
            cause = f"{_other_keys(build)}. Put them back, or add --build to take the new ones"
        elif error := source.git_error():
            cause = error
        elif changes := source.differences("HEAD"):
            is_other_commit = changes != source.differences(record.commit)
            then = f" and check out commit {record.commit}" if is_other_commit else ""
            cause = (
                f"The source in {place} has uncommitted changes: {listing(changes)}. "
                f"Put them aside{then}, or add --build to take what is there"
            )
        else:
            cause = (
                f"Check out commit {record.commit} in {place}, without changes, or add --build to take what is there"
            )
        return f"{build.name}: no host has the build {record.tag}, and other code may migrate its data. {cause}"

    def _choose_builder(self, states: Sequence[HostState]) -> str:
        """The builder's address, or "" if it does not answer.

        The recorded builder is preferred, since only its cache gives an unchanged source the same image.
        """
        usable = [state.address for state in states]
        recorded = sorted((build.record for build in self._builds if build.record), key=lambda record: record.time)
        choices = [self._setting] if self._setting else [*(record.builder for record in reversed(recorded)), *usable]
        return next((address for address in choices if address in usable), "")

    def _obstacles(self, states: Sequence[HostState]) -> Iterator[str]:
        """Choose the builder, and name all that would stop the due builds."""
        self._address = self._choose_builder(states)
        if not self._address:
            subject = f"the builder {self._setting} does not answer" if self._setting else "no host answers"
            yield f"{subject}. Fix that, or name another host as `builder` in skep.toml"
        for build in (due.build for due in self._due):
            if is_path(build.context) and not local_path(self._folder.path, build.context).is_dir():
                yield str(build.place.fault(f"the context {self._place(build)} is no folder on this computer"))
        errors = []
        for stack in dict.fromkeys(due.build.stack for due in self._due):
            try:
                self._check(stack)
            except RefusedError as error:
                errors.append(str(error))
        yield from dict.fromkeys(errors)

    def _check(self, stack: str) -> None:
        """Raise as `Bake.check` does."""
        if begun := self._checks.get(stack):
            begun.result()
        else:
            self._bake(stack).check()

    def _place(self, build: ServiceBuild) -> str:
        """The context, for messages. A URL may have a token."""
        return display_path(local_path(self._folder.path, build.context)) if is_path(build.context) else "its URL"

    def _bake(self, stack: str, log: int | None = None) -> Bake:
        builds = [build for build in self._builds if build.stack == stack]
        digests = {build.service: secrets_digest(build, self._digest) for build in builds}
        return Bake(self._folder.path, builds, log, digests=digests, logins=self._logins)

    # --- The builds

    async def build(self, host: Host) -> bool:
        now = datetime.now(UTC)
        new_tag = f"{now:{TAG_TIME}}-{secrets.token_hex(3)}"
        # Each service has a tag of its own, since two names may give the same repository.
        tags = {due.build.name: f"{new_tag}{number:x}" for number, due in enumerate(self._due)}
        images = {name: image_of(name, tag) for name, tag in tags.items()}
        origins = Origins(self._folder.path)
        due_now = [self._with_current_origin(due, origins) for due in self._due]
        try:
            await self._run_bakes(host, images)
            ids = await host.image_ids([*images.values(), *(due.build.image for due in due_now)])
            if absent := [name for name, image in images.items() if image not in ids]:
                raise RejectedError(f"{host.address} does not have the image of {', '.join(absent)} after its build")
            distinct = {ids[image]: image for image in images.values()}
            checked = {id for id, image in distinct.items() if await host.has_health_check(image)}
        except SkepError as error:
            if self._restores:
                raise  # the other stacks go on
            raise RejectedError(f"{error}\n{_NOTHING_DEPLOYED}") from error
        except asyncio.CancelledError:
            if not self._restores:
                self._console.note("", f"The build was interrupted. {_NOTHING_DEPLOYED}")
            raise
        records = {}
        for due in due_now:
            build = due.build
            new = BuildRecord(
                tags[build.name],
                due.origin.commit,
                due.origin.dirty,
                self._keys(build),
                host.address,
                time_text(now.timestamp()),
                due.origin.ignored,
            )
            is_same = ids.get(build.image) == ids[images[build.name]]
            record = await self._settle(host, due, new, is_same=is_same)
            if not is_same:
                self.new_images.add(image_of(build.name, record.tag))
            records[build.name] = due.kept or replace(record, healthcheck=ids[images[build.name]] in checked)
        if has_recorded := self._records.add(records):
            self._on_recorded()
        return has_recorded or any(due.kept for due in due_now)

    async def build_lacking(self, images: Collection[str]) -> None:
        """Plan again, now that the servers have said that these images were never built. Then ask, and build."""
        plan = await self.plan(self._states, self._hosts, needs_all=False)
        self._console.show({"Builds": plan.lines}, ())
        self._console.confirm("the servers run, but nothing was built or deployed")
        await self.build(self._hosts[plan.builder])

    def _with_current_origin(self, due: _Due, origins: Origins) -> _Due:
        """Look at the source again, since the question and the hosts' steps may have taken minutes."""
        source = Source(self._folder.path, due.build)
        if due.kept and not source.equals(due.kept.commit):
            raise RefusedError(f"{due.build.name}: the source has changed since the plan. Nothing was built")
        return due if due.kept else replace(due, origin=origins.of(due.build))

    async def _run_bakes(self, host: Host, images: Mapping[str, str]) -> None:
        yields = all(due.build.sandbox for due in self._due)
        async with self._guard.building(host, yields=yields), host.engine_socket() as engine:
            for stack, group in groupby((due.build for due in self._due), lambda build: build.stack):
                with self._console.build_log(host.address, f"building stack {stack}") as log:
                    await self._bake(stack, log).run(engine, {build.service: images[build.name] for build in group})

    def _tell_result(self, text: str) -> None:
        if self._names_results:
            self._console.note("", text)

    async def _settle(self, host: Host, due: _Due, new: BuildRecord, *, is_same: bool) -> BuildRecord:
        """Give a fresh image its final tag, and return its record. An image that `is_same` keeps the recorded tag."""
        build = due.build
        old = build.record
        if old is None or not (is_same or due.kept):
            self._tell_result(f"{build.name}: built as {new.tag}")
            return new
        await host.rename_image(image_of(build.name, new.tag), build.image)
        self._tell_result(f"{build.name}: built as {old.tag} again" if due.kept else f"{build.name}: unchanged")
        was_repeatable = old.commit and not old.dirty and old.has_keys(new.keys)
        if due.kept:
            return old
        if new.commit and not new.dirty:
            return replace(new, tag=old.tag, time=old.time)  # this commit keeps the jobs of older ones out
        if self._is_recorded_source(build, old, Source(self._folder.path, build)):
            return replace(old, keys=new.keys, ignored=new.ignored)
        return old if was_repeatable else replace(new, tag=old.tag, time=old.time)


def freshness_of(folder: Folder, build: ServiceBuild, digest: Callable[[bytes], str] | None) -> Freshness:
    """Compare a service's recorded build with its source. Without `digest`, no build is known to be current."""
    record = build.record
    if record is None or record.is_stand_in:
        return Freshness.UNKNOWN
    keys = keys_digest(folder, build, digest) if digest else None
    if keys and record.keys and not record.has_keys(keys):
        return Freshness.OTHER_KEYS
    source = Source(folder.path, build)
    if source.equals(record.commit):
        if record.dirty:
            return Freshness.OTHER_SOURCE
        return Freshness.UNKNOWN if record.ignored or record.keys != keys else Freshness.CURRENT
    is_comparable = record.commit and not record.dirty and source.origin().commit
    return Freshness.OTHER_SOURCE if is_comparable else Freshness.UNKNOWN


def is_outdated(unlocked: Secrets, build: ServiceBuild) -> bool:
    """Whether the source of a service's recorded build is known to have changed."""
    return freshness_of(unlocked.folder, build, unlocked.key.digest).is_outdated


def _repeat_warnings(build: ServiceBuild, record: BuildRecord, ignored: Sequence[str]) -> Iterator[str]:
    """Warn if the commit alone does not decide the content of a repeated build. `ignored` is of the present source."""
    risk = f"Otherwise the tag {record.tag} may get other code"
    if missing := [path for path in record.ignored if path not in ignored]:
        yield (
            f"Warning: {build.name}: first create {listing(missing)}. {risk}: the lost build took these files, which "
            "git ignores"
        )
    if ignored:
        yield (
            f"Warning: {build.name}: check {listing([*ignored])} against the commit. {risk}: the build takes these "
            "files, which git ignores"
        )


def _age_line(build: ServiceBuild, record: BuildRecord, freshness: Freshness) -> str:
    age_s = time.time() - datetime.fromisoformat(record.time).timestamp()
    line = f"{build.name}: built {age_text(age_s)} ago from {described(record)}"
    if freshness is Freshness.OTHER_KEYS:
        return f"{line}. {_other_keys(build)}: --build builds it again"
    if freshness is Freshness.OTHER_SOURCE:
        return f"{line}. The source has changed since: --build builds it again"
    return f"{line}. --build builds it again"


def _other_keys(build: ServiceBuild) -> str:
    return f"Its `build` keys{', secrets' if build.secrets else ''} or Dockerfile have changed"


def keys_digest(folder: Folder, build: ServiceBuild, digest: Callable[[bytes], str]) -> str:
    """A digest of the build's inputs that its commit does not cover. Records store it, so it must never change."""
    dockerfile = Source(folder.path, build).outer_dockerfile()
    of_keys = digest(json.dumps(build.keys, sort_keys=True).encode() + dockerfile)[:16]
    return f"{of_keys}_{secrets_digest(build, digest)}" if build.secrets else of_keys


def _mixed_architectures(states: Collection[HostState]) -> Iterator[str]:
    kinds = dict.fromkeys(state.architecture for state in states)
    if len(kinds) > 1:
        groups = (f"{kind} ({', '.join(s.address for s in states if s.architecture == kind)})" for kind in kinds)
        yield (
            f"a build runs on one architecture, but the hosts have {' and '.join(groups)}. "
            "Push an image for both to a registry, and replace `build` by `image`"
        )

"""Exchanges build records with the servers, and hands over those in the `builds.json` of an old folder."""

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import TypeVar

from skep.cli.connection.build_records import fetch_records, records_path, save_records, send_records, supply_records
from skep.cli.connection.client import Client
from skep.cli.connection.polling import poll
from skep.cli.grammar.command_table import WAIT_S
from skep.cli.install.builds import builds_of
from skep.cli.install.sandboxes import previews_max
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain, say
from skep.installation.builds.builder import keys_digest
from skep.installation.builds.origins import Source
from skep.installation.builds.records import CommandRecords
from skep.installation.certificates import tls_listen
from skep.installation.folder import display_path
from skep.installation.secrets import Secrets
from skep.installation.stack_files import StackReader, read_records
from skep.installation.surroundings import Preview
from skep.model.builds.build_record import BuildRecord, Records
from skep.model.builds.project import STAND_IN, DeliveredProject, PreviewPattern, Project
from skep.model.builds.stack_records import StackRecordsView, by_name
from skep.model.errors import InvalidError, RefusedError
from skep.model.folder import BUILDS_FILE
from skep.planner.deployers.previews import with_objects_of
from skep.planner.installation.build_records import Purpose, as_released, chosen_builds, newer_in_file, with_file
from skep.specs.canonical import to_json
from skep.specs.compose.build_project import project_of
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.folder import FolderStack
from skep.system.files import read_limited

T = TypeVar("T")


@dataclass
class RecordExchange:
    """Gives a folder's stacks their builds, for one command. Requests may raise CommandError.

    skipped: the stacks that the command leaves alone.
    checks_commits: nobody reads the plan, so a source that may be older than the running build is refused.
    keeps_rollbacks: with `Purpose.RUNNING`, a stack whose files are unchanged is compared as it was delivered.
    read_preview: set if the only stack is a staging. It reads that as the preview `STAND_IN`.
    """

    secrets: Secrets
    read: StackReader
    purpose: Purpose
    skipped: Collection[str] = ()
    checks_commits: bool = False
    keeps_rollbacks: bool = False
    read_preview: StackReader | None = None
    records: CommandRecords = field(default_factory=CommandRecords)
    _views: dict[str, StackRecordsView] = field(default_factory=dict)
    _readings: list[tuple[Records, Sequence[FolderStack]]] = field(default_factory=list)
    _delivered: dict[str, FolderStack] = field(default_factory=dict)
    """By name, the stacks whose files, with the builds of their last delivery, have its mark."""

    def stacks(self) -> Sequence[FolderStack]:
        """All stacks, with their current records."""
        return [*map(self._with_earlier_mark, self._read_with(self.records.current()))]

    def _with_earlier_mark(self, stack: FolderStack) -> FolderStack:
        """Let a stack count as delivered if only a deployer's builds set it apart from its last delivery."""
        view = self._views.get(stack.spec.name)
        if not (view and view.is_released and view.stack in self._delivered):
            return stack
        has_running_builds = {build.image for build in stack.stack.builds} <= {build.image for build in view.running}
        return replace(stack, earlier_mark=view.mark) if has_running_builds else stack

    def _read_with(self, records: Records) -> Sequence[FolderStack]:
        """Read the stacks once for each set of records."""
        for earlier, stacks in self._readings:
            if earlier == records:
                return stacks
        stacks = self.read(records)
        self._readings.append((records, stacks))
        return stacks

    def _chosen(self) -> list[FolderStack]:
        return [stack for stack in self.stacks() if stack.spec.name not in self.skipped]

    def _with_builds(self) -> list[FolderStack]:
        return [stack for stack in self._chosen() if stack.stack.builds]

    def _asked(self) -> list[str]:
        """The stacks whose records or marks matter."""
        return [stack.spec.name for stack in self._chosen()]

    # --- From the servers

    def paths(self) -> list[str]:
        """The paths that `fetch` reads."""
        return [records_path(self.secrets.folder.marker.name, self._asked())] if self._asked() else []

    def fetch(self, client: Client) -> None:
        """Choose each stack's builds, also through a change of leader. Raises RefusedError if it `checks_commits`."""
        _with_retries(client, lambda: self._fetch(client))

    def fetch_if_possible(self, client: Client | None) -> None:
        """Like `fetch`, for the plan of an install, which may first have to start or repair the servers.

        After an error, the plan says that the builds are not known yet.
        """
        self.records.are_known = False
        if client:
            with suppress(CommandError):
                self._fetch(client)

    def _fetch(self, client: Client) -> None:
        folder = self.secrets.folder
        of_file = read_records(folder)
        views = [with_file(view, of_file) for view in fetch_records(client, folder.marker.name, self._asked())]
        self._delivered = self._with_same_mark(views)
        self._views = {view.stack: as_released(view) for view in views}
        self.records.drop_taken()
        for view in self._views.values():
            self.records.take(chosen_builds(view, self.purpose, is_delivered=view.stack in self._delivered))
            if self.keeps_rollbacks and view.stack in self._delivered:
                self.records.take(by_name(view.delivered))
        self.records.are_known = True
        if self.checks_commits and (reasons := [*self._older_sources()]):
            raise RefusedError("\n".join([*reasons, "Nothing was deployed. To go on anyway, add --any-commit"]))

    def _with_same_mark(self, views: Sequence[StackRecordsView]) -> dict[str, FolderStack]:
        delivered = by_name(build for view in views for build in view.delivered)
        stacks = {stack.spec.name: stack for stack in self._read_with(delivered)}
        return {view.stack: stacks[view.stack] for view in views if view.mark == stacks[view.stack].mark}

    def _older_sources(self) -> Iterator[str]:
        """Name each source that may be behind its running build. Another branch is none."""
        running = by_name(build for view in self._views.values() for build in view.running)
        for build in builds_of(self._chosen()):
            commit = running[build.name].commit if build.name in running else ""
            if risk := Source(self.secrets.folder.path, build).undoing(commit):
                yield plain(f"{build.name}: {risk}")

    def excluding_deployers(
        self, client: Client, require_lock: Callable[[], None], due: Sequence[FolderStack]
    ) -> Callable[[], None]:
        """Extend the check before each deploy. Deployers take no lock, so it looks for their releases since `fetch`."""
        folder = self.secrets.folder
        stacks = [stack.spec.name for stack in due if stack.stack.builds and stack.spec.name in self._views]

        def require_turn() -> None:
            require_lock()
            for view in _with_retries(client, lambda: fetch_records(client, folder.marker.name, stacks)):
                if view.is_released and view.running != self._views[view.stack].running:
                    raise RefusedError(f"a deployer has released {view.stack} meanwhile. Pull, and repeat this command")

        return require_turn if stacks and tls_listen(folder) else require_lock

    def has_running_builds(self) -> bool:
        """Whether the chosen stacks have only builds that run."""
        running = {build.image for view in self._views.values() for build in view.running}
        return all(build.image in running for build in builds_of(self._chosen()))

    def check_running(self) -> list[str]:
        """The warnings of a deploy that builds nothing. Raises RefusedError if a service runs no build."""
        running = by_name(build for view in self._views.values() for build in view.running)
        left = self._delivered if self.keeps_rollbacks else ()
        builds = [build for build in builds_of(self._chosen()) if build.stack not in left or build.name in running]
        if lacking := ", ".join(build.name for build in builds if build.name not in running):
            raise RefusedError(f"nothing was changed, because no build of {lacking} runs. Deploy without --no-build")
        return [
            f"Warning: {build.name}: the running build may lack changes of its `build` keys, such as `args` or secrets"
            for build in builds
            if running[build.name].keys and not self._has_keys(running[build.name], build)
        ]

    def _has_keys(self, record: BuildRecord, build: ServiceBuild) -> bool:
        return record.has_keys(keys_digest(self.secrets.folder, build, self.secrets.key.digest))

    # --- The comparison

    def _changed_files(self) -> frozenset[str]:
        """The stacks whose files differ from their last delivery. A mark does not cover the `build` keys."""
        with_other_files = (build.stack for build in builds_of(self._chosen()) if not self._is_only_code(build))
        return frozenset(self._views.keys() - self._delivered.keys()).union(with_other_files)

    def _is_only_code(self, build: ServiceBuild) -> bool:
        """Whether the build has its delivered keys. In the folder, only the serial guards an uncommitted source."""
        folder = self.secrets.folder
        record = self._delivered_records().get(build.name)
        if record is None or not self._has_keys(record, build):
            return False
        source = Source(folder.path, build)
        if not source.is_in_folder:
            return True
        origin = source.origin()
        return bool(record.commit and origin.commit) and not (record.dirty or origin.dirty)

    def _delivered_records(self) -> Records:
        return by_name(build for view in self._views.values() for build in view.delivered)

    def _plan(self) -> list[str]:
        """The changes of records that other copies of the folder must not undo, even if no stack is deployed."""
        lines = []
        delivered = self._delivered_records()
        for name, record in self.records.current().items():
            if (last := delivered.get(name)) and last.tag == record.tag and not last.has_keys(record.keys):
                lines.append(f"{name}: record its new `build` keys, which give the same image")
        return lines

    def completed(self, preview: Preview) -> Preview:
        """The preview of the stacks, with the part of the records."""
        lines = self._plan()
        return replace(
            preview,
            sections={"Build records": lines, **preview.sections},
            content_differs=preview.content_differs or bool(lines),
            stacks=self._changed_files() if self._views else preview.stacks,
            is_code_only=bool(self._views) and not self._changed_files(),
        )

    # --- To the servers

    def send(self, client: Client) -> None:
        """Store the records of the stacks that are about to be delivered.

        A stack that a deployer has released may keep its last delivery, so that gets the new project too.
        """
        are_fresh = self.purpose is Purpose.BUILD
        if stacks := self._with_builds():
            stacks = [*(self._delivered[stack.spec.name] for stack in stacks if stack.earlier_mark), *stacks]
            sent = [(stack, DeliveredProject(self._project_of(stack), self._pattern_of(stack))) for stack in stacks]
            _with_retries(client, lambda: send_records(client, sent, are_fresh=are_fresh))

    def send_projects(self, client: Client, marks: Mapping[str, str]) -> None:
        """Let deployers release the stacks that were delivered under these marks, with other builds than their own."""
        sent = []
        for stack in self._with_builds():
            if mark := marks.get(stack.spec.name):
                without_records = replace(stack, stack=replace(stack.stack, builds=()), mark=mark)
                sent.append((without_records, DeliveredProject(self._project_of(stack))))
        if sent:
            _with_retries(client, lambda: send_records(client, sent, are_fresh=False))

    def _pattern_of(self, staging: FolderStack) -> PreviewPattern | None:
        """The pattern of a staging's previews. None if its file cannot be one, which an admin's `--as` explains."""
        if self.read_preview is None:
            return None
        try:
            [preview] = self.read_preview(
                {f"{STAND_IN}/{build.service}": build.record for build in staging.stack.builds if build.record}
            )
        except InvalidError:
            return None
        spec = with_objects_of(staging.spec, preview.spec)
        if spec is None:
            return None
        return PreviewPattern(to_json(spec).decode(), self._project_of(preview), previews_max([staging]))

    def _project_of(self, stack: FolderStack) -> Project:
        folder = self.secrets.folder

        def digest_of(build: ServiceBuild) -> str:
            """Without the secrets, since a deployer brings its own."""
            return keys_digest(folder, replace(build, secrets={}), self.secrets.key.digest)

        return project_of(stack, lambda path: read_limited(folder.path / path), digest_of)

    def supply(self, client: Client) -> None:
        """Store the records for the next deploy of each stack's files."""
        self.fetch(client)  # `skep build` holds no lock, so newer code may have been released during it
        _with_retries(client, lambda: supply_records(client, self._with_builds()))

    def take_for_rebuild(self, of_backups: Records) -> None:
        """Give the stacks the builds of the lost site's last releases."""
        of_file = read_records(self.secrets.folder)
        newer = newer_in_file(of_file, of_backups)
        self.records.take(newer)
        self.records.add({name: record for name, record in of_backups.items() if name not in newer})
        if overruled := sorted(newer.keys() & of_backups):
            say(f"{BUILDS_FILE} has newer builds of {plain(', '.join(overruled))}, which count instead.")

    def finish(self, client: Client) -> None:
        """After an install, say that a `builds.json` is needless, once a rebuild can do without it."""
        path = self.secrets.folder.path / BUILDS_FILE
        if not path.exists():
            return
        file = display_path(path)
        try:
            unsaved = _with_retries(client, lambda: save_records(client, self.secrets.folder.marker.name))
        except CommandError as error:
            say(f"Warning: keep {file} for a rebuild, until an install succeeds in this: {error}")
            return
        for stack in unsaved:
            say(f"Warning: a rebuild of stack {plain(stack)} needs --build, because it has no backup policy.")
        say(f"The servers keep the build records. Delete {file}, and commit that.")


def _with_retries(client: Client, call: Callable[[], T]) -> T:
    return next(poll(client, call, say, deadline_s=time.monotonic() + WAIT_S))

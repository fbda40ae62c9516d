"""Exchanges build records with the servers, and moves them between the servers and `builds.json`."""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import TypeVar

from skep.cli.connection.build_records import fetch_records, records_path, save_records, send_records, supply_records
from skep.cli.connection.client import Client
from skep.cli.connection.polling import poll
from skep.cli.grammar.command_table import WAIT_S
from skep.cli.install.builds import builds_of
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain, say
from skep.installation.builds.builder import keys_digest
from skep.installation.builds.origins import Source
from skep.installation.builds.records import FolderRecords
from skep.installation.folder import display_path
from skep.installation.secrets import Secrets
from skep.installation.stack_files import StackReader, read_records
from skep.installation.surroundings import Preview
from skep.model.builds.build_record import BuildRecord, Records
from skep.model.builds.stack_records import StackRecordsView, by_name
from skep.model.errors import RefusedError
from skep.model.folder import BUILDS_FILE
from skep.planner.installation.build_records import Purpose, chosen_builds, with_file
from skep.specs.compose.builds import ServiceBuild
from skep.specs.compose.folder import FolderStack

T = TypeVar("T")


@dataclass
class RecordExchange:
    """Gives a folder's stacks their builds, for one command. Requests may raise CommandError.

    skipped: the stacks that the command leaves alone.
    checks_commits: nobody reads the plan, so a source that may be older than the running build is refused.
    keeps_rollbacks: with `Purpose.RUNNING`, a stack whose files are unchanged is compared as it was delivered.
    """

    secrets: Secrets
    read: StackReader
    records: FolderRecords
    purpose: Purpose
    skipped: Collection[str] = ()
    checks_commits: bool = False
    keeps_rollbacks: bool = False
    _views: dict[str, StackRecordsView] = field(default_factory=dict)
    _readings: list[tuple[Records | None, Sequence[FolderStack]]] = field(default_factory=list)
    _delivered: set[str] = field(default_factory=set)
    """The stacks whose files, with the builds of their last delivery, have its mark."""

    def stacks(self) -> Sequence[FolderStack]:
        """All stacks, with their current records."""
        return self._read_with(self.records.overrides())

    def _read_with(self, records: Records | None) -> Sequence[FolderStack]:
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
        return [stack.spec.name for stack in (self._chosen() if self.records.on_servers else self._with_builds())]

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
        self.records.are_known = not self.records.on_servers
        if client:
            with suppress(CommandError):
                self._fetch(client)

    def _fetch(self, client: Client) -> None:
        folder = self.secrets.folder
        self._views = {view.stack: view for view in fetch_records(client, folder.marker.name, self._asked())}
        for name in (stack.spec.name for stack in self._with_builds()):
            if not self._views[name].on_servers:
                self._views[name] = with_file(self._views[name], read_records(folder))
        is_for_all = self.records.on_servers or self.purpose is Purpose.RUNNING
        deciding = [view for view in self._views.values() if is_for_all or view.on_servers]
        self._delivered = self._with_same_mark(deciding) if deciding else set()
        self.records.drop_taken()
        for view in deciding:
            self.records.take(chosen_builds(view, self.purpose, is_delivered=view.stack in self._delivered))
            if self.keeps_rollbacks and view.stack in self._delivered:
                self.records.take(by_name(view.delivered))
        self.records.are_known = True
        if self.checks_commits and self.records.on_servers and (reasons := [*self._older_sources()]):
            raise RefusedError("\n".join([*reasons, "Nothing was deployed. To go on anyway, add --any-commit"]))

    def _with_same_mark(self, views: Sequence[StackRecordsView]) -> set[str]:
        delivered = by_name(build for view in views for build in view.delivered)
        marks = {stack.spec.name: stack.mark for stack in self._read_with(delivered)}
        return {view.stack for view in views if view.mark == marks[view.stack]}

    def _older_sources(self) -> Iterator[str]:
        """Name each source that may be behind its running build. Another branch is none."""
        running = by_name(build for view in self._views.values() for build in view.running)
        for build in builds_of(self._chosen()):
            source = Source(self.secrets.folder.path, build)
            commit = running[build.name].commit if build.name in running else ""
            if not commit or not source.exists or source.contains(commit):
                continue
            running_commit = f"the running commit {plain(commit[:12])}"
            if not source.knows(commit):
                doubt = f"this may undo newer code, because git cannot compare HEAD with {running_commit}"
                yield plain(f"{build.name}: {doubt}. {source.why_unknown(commit)}")
            elif source.precedes(commit):
                yield f"{build.name}: this would undo newer code, because HEAD is older than {running_commit}"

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
        return frozenset(self._views.keys() - self._delivered).union(with_other_files)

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

    def _switching(self) -> list[FolderStack]:
        """The stacks whose records are not yet where the folder's setting wants them."""
        elsewhere = {name for name, view in self._views.items() if view.on_servers != self.records.on_servers}
        return [stack for stack in self._with_builds() if stack.spec.name in elsewhere]

    def _taken_back(self) -> list[FolderStack]:
        """The stacks whose records go into the file. After `--no-build`, an install must not bring others back."""
        if self.purpose is not Purpose.RUNNING:
            return self._switching()
        tags = {name: record.tag for name, record in read_records(self.secrets.folder).items()}
        builds = builds_of(self._chosen())
        names = {build.stack for build in builds if build.record and build.record.tag != tags.get(build.name)}
        names.update(stack.spec.name for stack in self._switching())
        return [stack for stack in self._chosen() if stack.spec.name in names]

    def _plan(self) -> list[str]:
        """The changes of records that other copies of the folder must not undo, even if no stack is deployed."""
        if not self.records.on_servers:
            return [f"{stack.spec.key}: write its builds to {BUILDS_FILE}" for stack in self._taken_back()]
        handed_over = (stack for stack in self._switching() if self._views[stack.spec.name].delivered)
        lines = [f"{stack.spec.key}: hand its build records over to the servers" for stack in handed_over]
        delivered = self._delivered_records()
        for name, record in self.records.current().items():
            if (last := delivered.get(name)) and last.tag == record.tag and not last.has_keys(record.keys):
                lines.append(f"{name}: record its new `build` keys, which give the same image")
        return lines

    def completed(self, preview: Preview) -> Preview:
        """The preview of the stacks, with the part of the records."""
        lines = self._plan()
        knows_files = self.records.on_servers and self._views
        return replace(
            preview,
            sections={"Build records": lines, **preview.sections},
            content_differs=preview.content_differs or bool(lines),
            stacks=self._changed_files() if knows_files else preview.stacks,
            is_code_only=bool(knows_files) and not self._switching() and not self._changed_files(),
            recorded_stacks=lambda: self.records.written_stacks,
            write_records=self._write_back,
        )

    # --- To the servers

    def _write_back(self) -> None:
        """Write the records that the folder takes back from the servers."""
        if not self.records.on_servers and (builds := builds_of(self._taken_back())):
            self.records.write({build.name: build.record for build in builds if build.record})

    def send(self, client: Client) -> None:
        """Store the records of the stacks that are about to be delivered."""
        self._write_back()
        on_servers = self.records.on_servers
        are_fresh = self.purpose is Purpose.BUILD
        if stacks := self._with_builds():
            _with_retries(client, lambda: send_records(client, stacks, on_servers=on_servers, are_fresh=are_fresh))

    def supply(self, client: Client) -> None:
        """Store the records for the next install, if the servers have answered about theirs."""
        if self.records.on_servers:
            self.fetch(client)  # `skep build` holds no lock, so newer code may have been released during it
        if self._views:
            _with_retries(client, lambda: supply_records(client, self._with_builds()))

    def finish(self, client: Client) -> None:
        """After an install, say that a `builds.json` is needless, once a rebuild can do without it."""
        if not (self.records.on_servers and self.records.path.exists()):
            return
        file = display_path(self.records.path)
        try:
            unsaved = _with_retries(client, lambda: save_records(client, self.secrets.folder.marker.name))
        except CommandError as error:
            raise CommandError(f"{error}\nKeep {file}, fix the cause, and repeat this command") from error
        for stack in unsaved:
            say(f"Warning: a rebuild of stack {plain(stack)} needs --build, because it has no backup policy.")
        say(f"The servers keep the build records. Delete {file}, and commit that.")


def _with_retries(client: Client, call: Callable[[], T]) -> T:
    return next(poll(client, call, say, deadline_s=time.monotonic() + WAIT_S))

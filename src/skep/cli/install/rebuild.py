"""Rebuilds a site for `skep install --restore`: opens the repositories, plans the restores, and deploys the stacks."""

import json
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from hashlib import sha256

from skep.cli.connection.build_records import named_record
from skep.cli.connection.client import Client
from skep.cli.connection.polling import poll
from skep.cli.install.deliveries import deliver_stacks
from skep.cli.install.repositories import DELIVERY_S, deliver_repositories
from skep.cli.install.servers import pause_site
from skep.cli.install.stacks.options import NO_OPTIONS, StackOptions
from skep.cli.install.stacks.server import files_of
from skep.cli.responses import RebuildBuildsView, RebuildView
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import INDENT, plain, say
from skep.installation.server_settings import FolderSettings
from skep.installation.surroundings import Console, LackingBuildsError
from skep.model.builds.build_record import Records
from skep.model.builds.stack_records import by_name
from skep.model.docker.engine import Node
from skep.model.errors import did_you_mean
from skep.model.installation.installation import HostState
from skep.model.installation.rebuild import RebuildImages
from skep.model.restic.restic import Repository
from skep.model.spec import StackSpec, WorkloadSpec
from skep.model.stack_backups.gaps import GapKind
from skep.planner.domains.certificates import may_use_lets_encrypt, orders_at_start
from skep.planner.domains.proxies import is_proxy_spec
from skep.planner.installation.rebuild import covers_of, old_hosts, without_data
from skep.planner.installation.rebuild_stacks import as_it_ran, differs_only_in_builds
from skep.planner.sandboxes.rehearsals import keeps_ports, remote_volumes
from skep.planner.stack_backups.gaps import ClusterContents, gaps
from skep.planner.stack_backups.serving import serving
from skep.planner.stack_backups.usual_policy import Surroundings, possible_repositories, uncovered_volumes
from skep.specs.compose.folder import FolderStack
from skep.specs.stack_service import workload_of

PATH = "/v1/installation/rebuild"

GAPS = "Will not come back"

_RESUME = (
    "Schedules, heartbeats, probes of URLs and writes to repositories are paused. If the old site is gone for good, "
    "point DNS at this one, and run `skep resume`."
)
_WEEKLY_LIMIT = (
    "Each proxy orders its own, and Let's Encrypt issues only five certificates a week for the same name. "
    "If a proxy hits that limit, `skep status` says when it can order again."
)
_REHEARSED = "This is a rehearsal. Commit nothing. To end it, erase its hosts and this copy of the folder."
_AS_IT_RAN = (
    "The stacks start as they ran at the backup. The next deploy releases the folder's versions, even one that you had "
    "rolled back, so revert that in the folder. To start them on the restored data now, add --images folder."
)
_RUNS_AS_IT_RAN = "Some stacks run as they did at their backups. The next deploy releases the folder's versions."
_REPEAT = "Fix the cause, and repeat this command. If a backup is the cause, add --at with a time before it."


class Rebuilder:
    """Deploys the folder's stacks on a new Swarm, with their volumes restored from backups.

    The volumes `empty` start without their data. Backups after `at_s` do not count. `pause` sets `is_paused`. A *cover*
    pairs a volume with a repository that backs it up.

    `take_builds` must put the builds that it is given into `stacks`. `with_other_builds` has the delivered mark of each
    stack that differs from the folder only in its builds.
    """

    def __init__(
        self,
        settings: FolderSettings,
        stacks: Sequence[FolderStack],
        console: Console,
        empty: Collection[str] = (),
        at_s: float | None = None,
        *,
        any_version: bool = False,
        images: RebuildImages | None = None,
    ) -> None:
        self._images = images
        self._blocked: dict[str, str] = {}
        self._requested_builds: set[str] = set()
        self._without_builds: dict[str, str] = {}
        self._any_version = any_version
        self._at_s = at_s
        self._settings = settings
        self.stacks = stacks
        self._console = console
        self._empty = sorted(empty)
        self._specs = [stack.as_admitted for stack in stacks]
        self._workloads = [
            workload_of(service, spec.name, spec.cluster, spec.resolve_image)
            for spec in self._specs
            for service in spec.contents.services
        ]
        covers = covers_of(self._specs, self._workloads)
        self._covers = [cover for cover in covers if cover.volume not in empty]
        searched = _searched_repositories(self._specs, self._workloads, settings.repositories)
        self._searched = {volume: names for volume, names in searched.items() if volume not in empty}
        self._covered = sorted({*searched, *(cover.volume for cover in covers)})
        self.is_paused = False
        self.take_builds: Callable[[Records], None] | None = None
        self.with_other_builds: dict[str, str] = {}
        self._shown_gaps: Collection[str] = ()
        self._gaps: list[str] = []
        self._backups: list[str] = []
        self._starts_as_it_ran = False
        self._has_finished = False
        if unknown := [f"{name}{did_you_mean(name, self._covered)}" for name in empty if name not in self._covered]:
            raise CommandError(
                "\n".join(f"--start-empty: no volume with a backup policy is named {text}" for text in unknown)
            )

    def preview(self, hosts: Sequence[HostState]) -> Mapping[str, Sequence[str]]:
        """The parts of the plan that need no Swarm."""
        nodes = [*map(_node, hosts)]
        repositories = [*self._settings.repositories.values()]
        addresses = [name for node in nodes for name in (node.addr, node.hostname)]
        found = gaps(ClusterContents(self._specs, self._workloads, repositories, addresses, self._covered))
        lost = [str(gap) for gap in found if not (gap.kind is GapKind.VOLUME and gap.name in self._searched)]
        self._shown_gaps = lost
        self._gaps = [*(f"volume {name}: --start-empty names it" for name in self._empty), *lost]
        data = [
            f"{cover.volume}: restore from repository {cover.repository}, unless a node has it"
            for cover in self._covers
        ]
        data += [
            f"{volume}: restore from repository {' or '.join(names)}, if it has a backup there and no node has it"
            for volume, names in self._searched.items()
        ]
        data += [
            "Once the Swarm runs, skep shows the backups that it finds, and asks again."
            if data
            else "Nothing to restore."
        ]
        heading = "Rehearsal" if self._settings.is_rehearsal else "A real rebuild"
        return {
            "Data": [*dict.fromkeys(data), *old_hosts(self._workloads, nodes)],
            GAPS: [*self._gaps],
            heading: [*self._outside_effects()],
        }

    def _outside_effects(self) -> Iterator[str]:
        """The plan's lines on what the site can do beyond its hosts."""
        services = [service for stack in self.stacks for service in stack.stack.contents.services]
        remote = sorted({name for service in services for name in remote_volumes(service)})
        if self._settings.is_rehearsal:
            yield "Services and jobs cannot reach the outside, and publish no port."
            for proxy in filter(keeps_ports, services):
                yield f"Only the proxy {proxy.body['Name']} keeps its ports and a way out. It resolves no outside name."
            yield from (f"Volume {name} is on no node's disk, so an empty one takes its place." for name in remote)
            yield "The site sends no alert or heartbeat, runs no schedule, and writes nothing to a repository."
            return
        yield "Services and one-time jobs run with their real secrets, so they can send mail or charge customers."
        yield from (f"Volume {name} is on no node's disk, so it may be the old site's." for name in remote)
        if receivers := self._settings.alert_receivers:
            yield f"Alerts go to the real receivers: {', '.join(receivers)}."
        yield "The site stays paused: it runs no schedule or heartbeat, and writes nothing to a repository."
        yield "To only try the rebuild, run `skep install --rehearse` instead."

    def losses(self) -> list[str]:
        """Sum up the plans of a rebuild that has finished, since they have scrolled away."""
        if not self._has_finished:
            return []
        sections = {"Restored, without anything that was written later": self._backups, "Not brought back": self._gaps}
        lines = []
        for heading, entries in sections.items():
            if entries:
                lines += [f"{heading}:", *(INDENT + plain(entry) for entry in dict.fromkeys(entries))]
        return [*lines, *([_RUNS_AS_IT_RAN] if self._starts_as_it_ran else [])]

    def resume_advice(self) -> list[str]:
        """The last lines of a rebuild. Traefik repeats a failed order of certificates only when it restarts."""
        if self._settings.is_rehearsal:
            return [_REHEARSED]
        proxies = [
            workload.stack
            for workload in self._workloads
            if workload.stack and is_proxy_spec(workload.stack.body) and orders_at_start(workload.stack.body)
        ]
        restarts = (
            f"Once DNS leads here, `skep restart {stack}` has the proxies order the certificates that they lack."
            for stack in sorted({proxy.stack for proxy in proxies})
        )
        limit = [_WEEKLY_LIMIT] if any(may_use_lets_encrypt(proxy.body) for proxy in proxies) else []
        return [_RESUME, *restarts, *limit]

    def pause(self, client: Client) -> None:
        self.is_paused = pause_site(client, is_rebuild=True)

    def block(self, stack: str, reason: str) -> None:
        """Leave a stack out, with those that need it. The rebuild then fails after it has brought the others back."""
        self._blocked[stack] = "\n".join(filter(None, (reason, self._without_builds.get(stack))))

    def deliver(
        self,
        client: Client,
        require_lock: Callable[[], None],
        told: Collection[str] = (),
        options: StackOptions = NO_OPTIONS,
    ) -> None:
        """Restore and deploy all stacks. Those that serve a repository come back first.

        Raises CommandError unless all stacks were seen ready, and LackingBuildsError once for each build to make.
        """
        left = {spec.name for spec in self._specs}
        failures = []
        try:
            self.pause(client)
            while left:
                require_lock()
                due = self._open_repositories(client, left)
                has_releases = self._find_builds(client, due, are_built=options.builds_again)
                stacks = self._prepare(client, due, must_ask=has_releases)
                left = left - due
                skipped = {spec.name for spec in self._specs} - due.difference(self._blocked)
                wave = replace(options, skipped=skipped, is_rebuild=True)
                try:
                    deliver_stacks(client, stacks, wave, told=told, require_lock=require_lock)
                except CommandError as error:
                    failures.append(str(error))
            if not (failures or self._blocked):
                next(poll(client, lambda: client.post(f"{PATH}/finish"), say))
                self._has_finished = True
        except CommandError as error:
            failures.append(str(error))
        if failures or self._blocked:
            raise CommandError("\n".join([*self._blocked_lines(self._blocked), *failures, _REPEAT]))

    def _open_repositories(self, client: Client, left: set[str]) -> set[str]:
        """Deliver the repositories, and return the next stacks of those `left`: any that serve an unopened one, or all.

        A stack is blocked if its data is in a repository that has not opened, and that no other stack will serve.
        """
        unopened = deliver_repositories(client, self._settings, may_create=False)
        with_data = {cover.repository for cover in self._covers}
        policies = (stack.as_admitted.contents.backup for stack in self.stacks if stack.stack.builds)
        used = with_data.union((policy.to for policy in policies if policy), *self._searched.values())
        first: set[str] = set()
        for name in sorted(used & unopened.keys()):
            if servers := serving(self._settings.repositories[name], self._specs) & left:
                first |= servers
                continue
            covers = [cover for cover in self._covers if cover.repository == name and cover.stack in left]
            for cover in covers:
                self.block(cover.stack, f"{unopened[name]}\n{without_data({cover.volume for cover in covers})}")
        due = first or left
        say(*(f"warning: {error}" for name, error in unopened.items() if name not in with_data and due == left))
        return due

    def _find_builds(self, client: Client, due: Collection[str], *, are_built: bool) -> bool:
        """Give the due stacks the builds that they ran last. Returns whether this has shown any."""
        names = {stack.spec.name for stack in self.stacks if stack.stack.builds}.intersection(due)
        if self.take_builds is None or not names:
            return False
        body = self._request(names.difference(self._blocked))
        path = f"{PATH}/builds?large=true&built={json.dumps(are_built)}"
        self._console.progress("", "looking for the last releases")
        found = next(poll(client, lambda: client.post(path, body, DELIVERY_S, returns=RebuildBuildsView), say))
        self._blocked |= found["blocked"]
        self.take_builds(by_name(map(named_record, found["builds"])))
        self._console.show({"Last releases, which count as the folder's builds": found["lines"]}, ())
        return bool(found["lines"])

    def _request(self, due: Collection[str]) -> dict[str, object]:
        return {
            "files": files_of(self.stacks),
            "stacks": sorted(due),
            "startEmpty": self._empty,
            "atSeconds": self._at_s,
            "anyVersion": self._any_version,
            "images": self._images,
            "blocked": sorted(self._blocked),
        }

    def _prepare(self, client: Client, due: Collection[str], *, must_ask: bool) -> list[FolderStack]:
        """Have the leader choose the backups for the due stacks, show them, and ask. Returns the stacks to send."""
        body = self._request(due)
        self._console.progress("", "looking for the volumes and their backups")
        plan = next(poll(client, lambda: client.post(f"{PATH}?large=true", body, DELIVERY_S, returns=RebuildView), say))
        if lacking := set(plan["lackingBuilds"]) - self._requested_builds:
            self._requested_builds |= lacking
            self._without_builds = plan["withoutBuilds"]
            raise LackingBuildsError(lacking)
        self._blocked |= plan["blocked"]
        blocked = self._blocked.keys() & due
        if blocked == set(due):
            return [*self.stacks]  # the error follows at once
        stacks = [_as_it_ran(stack, plan["ran"].get(stack.spec.name)) for stack in self.stacks]
        for written, as_ran in zip(self.stacks, stacks, strict=True):
            if as_ran is not written and differs_only_in_builds(written.spec, as_ran.spec):
                self.with_other_builds[written.spec.name] = as_ran.mark
        sections = {
            "Restore": plan["restores"],
            "The folder differs from the backup": plan["differences"],
            "Blocked": self._blocked_lines(blocked),
            GAPS: [gap for gap in plan["gaps"] if gap not in self._shown_gaps],
        }
        self._console.show(sections, [*plan["notes"], *([_AS_IT_RAN] if stacks != [*self.stacks] else ())])
        self._gaps += plan["gaps"]
        self._backups += (line for line in plan["restores"] if not line.startswith(INDENT))  # the others are volumes
        self._starts_as_it_ran |= stacks != [*self.stacks]
        if must_ask or plan["restores"] or plan["differences"]:
            self._console.confirm("the Swarm runs, but these stacks were not deployed")
        return stacks

    def _blocked_lines(self, stacks: Collection[str]) -> list[str]:
        """Each reason once, below the stacks that it blocks."""
        lines = []
        for reason in dict.fromkeys(self._blocked[name] for name in sorted(stacks)):
            names = ", ".join(f"stack/{name}" for name in sorted(stacks) if self._blocked[name] == reason)
            lines += [f"{names} cannot come back:", *(INDENT + plain(line) for line in reason.splitlines())]
        return lines


def _searched_repositories(
    stacks: Sequence[StackSpec], workloads: Sequence[WorkloadSpec], repositories: Mapping[str, Repository]
) -> dict[str, list[str]]:
    """By volume without a policy, the repositories in which the server looks for it. With only one, it has a policy."""
    around = Surroundings(repositories, stacks, workloads)
    open_stacks = (stack for stack in stacks if len(repositories) > 1 and stack.contents.backup is None)
    return {
        volume: names
        for stack in open_stacks
        if (names := possible_repositories(stack, around))
        for volume in uncovered_volumes(stack, around)
    }


def _as_it_ran(stack: FolderStack, ran: Mapping[str, str] | None) -> FolderStack:
    """The stack with the images that `ran`, if any. Its mark then differs, so the next deploy sends the folder's."""
    if ran is None or (spec := as_it_ran(stack.spec, ran)) == stack.spec:
        return stack
    return replace(stack, spec=spec, mark=sha256(json.dumps([stack.mark, ran], sort_keys=True).encode()).hexdigest())


def _node(host: HostState) -> Node:
    """The host as a node, as far as constraints can name it."""
    return Node(host.swarm.node_id, 0, host.hostname, host.address, "", "", "", "", "", False, "", {}, {})

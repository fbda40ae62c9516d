"""Rebuilds a site for `skep install --restore`: opens the repositories, plans the restores, and deploys the stacks."""

from collections.abc import Callable, Collection, Mapping, Sequence

from skep.cli.client import Client
from skep.cli.command_table import WAIT_S
from skep.cli.errors import CommandError
from skep.cli.install.repositories import DELIVERY_S, deliver_repositories
from skep.cli.install.servers import pause_site
from skep.cli.install.stacks import deliver_stacks, files_of
from skep.cli.output import say
from skep.cli.polling import poll
from skep.installation.server_settings import FolderSettings
from skep.installation.surroundings import Console
from skep.model.engine import Node
from skep.model.errors import did_you_mean
from skep.model.installation import HostState
from skep.model.volumes import is_on_disk
from skep.planner.installation.rebuild import covers_of, old_hosts, serving, without_data
from skep.planner.sets.gaps import ClusterContents, gaps
from skep.planner.urls.proxies import HTTPS_PORT
from skep.specs.compose.folder import FolderStack
from skep.specs.stack_service import workload_of

PATH = "/v1/installation/rebuild"

GAPS = "Will not come back"

_RESUME = (
    "Schedules, heartbeats, probes of URLs and writes to repositories are paused. If the old site is gone for good, "
    "point DNS at this one, and run `skep resume`."
)
_REHEARSED = "If this is a rehearsal, do none of that. To end it, erase its hosts and this copy of the folder."
_REPEAT = "Mend the cause, and repeat this command. If a backup is at fault, add --at with a time before it."


class Rebuilder:
    """Deploys the folder's stacks on a new Swarm, with their volumes restored from backups.

    The volumes `empty` start without their data. Backups after `at_s` do not count. `pause` sets `is_paused`. A *cover*
    pairs a volume with a repository that backs it up.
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
    ) -> None:
        self._any_version = any_version
        self._at_s = at_s
        self._settings = settings
        self.stacks = stacks
        self._console = console
        self._empty = sorted(empty)
        self._specs = [stack.spec for stack in stacks]
        self._workloads = [
            workload_of(service, spec.name, spec.cluster, spec.resolve_image)
            for spec in self._specs
            for service in spec.contents.services
        ]
        covers = covers_of(self._specs, self._workloads)
        self._covers = [cover for cover in covers if cover.volume not in empty]
        self._covered = sorted({cover.volume for cover in covers})
        self.is_paused = False
        self._shown_gaps: Collection[str] = ()
        if unknown := [f"{name}{did_you_mean(name, self._covered)}" for name in empty if name not in self._covered]:
            raise CommandError(
                "\n".join(f"--start-empty: no volume with a backup policy is named {text}" for text in unknown)
            )

    def preview(self, hosts: Sequence[HostState]) -> Mapping[str, Sequence[str]]:
        """The parts of the plan that need no Swarm."""
        nodes = [*map(_node, hosts)]
        repositories = [*self._settings.repositories.values()]
        addresses = [name for node in nodes for name in (node.addr, node.hostname)]
        lost = [*map(str, gaps(ClusterContents(self._specs, self._workloads, repositories, addresses, self._covered)))]
        self._shown_gaps = lost
        data = [
            f"{cover.volume}: restore from repository {cover.repository}, unless a node has it"
            for cover in self._covers
        ]
        data += [
            "Once the Swarm runs, skep shows the backups that it finds, and asks again."
            if data
            else "Nothing to restore."
        ]
        receivers = self._settings.alert_receivers
        mounts = (mount for workload in self._workloads for mount in workload.mounts if mount.type == "volume")
        remote = {mount.source for mount in mounts if not is_on_disk(mount.driver, mount.options)}
        return {
            "Data": [*dict.fromkeys(data), *old_hosts(self._workloads, nodes)],
            GAPS: [*(f"volume {name}: --start-empty names it" for name in self._empty), *lost],
            "Also in a rehearsal": [
                "Services and one-time jobs run with their real secrets, so they can send mail or charge customers.",
                *(f"Volume {name} is on no node's disk, so it may be the real site's." for name in sorted(remote)),
                *([f"Alerts go to the real receivers: {', '.join(receivers)}."] if receivers else ()),
                "The site stays paused: it runs no schedule or heartbeat, and writes nothing to a repository.",
            ],
        }

    def resume_advice(self) -> list[str]:
        """The last lines of a rebuild. Traefik repeats a failed order of certificates only when it restarts."""
        proxies = {
            workload.stack.stack
            for workload in self._workloads
            if workload.stack and any(port.published == HTTPS_PORT for port in workload.ports)
        }
        restarts = (
            f"Once DNS leads here, `skep stack restart {stack}` has the proxies order the certificates that they lack."
            for stack in sorted(proxies)
        )
        return [_RESUME, *restarts, _REHEARSED]

    def pause(self, client: Client) -> None:
        self.is_paused = pause_site(client)

    def deliver(
        self,
        client: Client,
        require_lock: Callable[[], None],
        told: Collection[str] = (),
        *,
        adopt: bool = False,
        no_backup: bool = False,
    ) -> None:
        """Restore and deploy all stacks. Those that serve a repository come back first.

        Raises CommandError unless all stacks were seen ready.
        """
        used = {cover.repository for cover in self._covers}
        left = {spec.name for spec in self._specs}
        serving_stacks = {name: serving(self._settings.repositories[name], self._specs) for name in used}
        try:
            self.pause(client)
            while left:
                require_lock()
                unopened = deliver_repositories(client, self._settings, may_create=False)
                self._require_open(
                    {name: unopened[name] for name in used & unopened.keys() if not serving_stacks[name] & left}
                )
                serving_unopened = {stack for name in unopened for stack in serving_stacks.get(name, ())}
                due = (left & serving_unopened) or left
                say(*(f"warning: {error}" for name, error in unopened.items() if name not in used and due == left))
                self._prepare(client, due)
                skipped = {spec.name for spec in self._specs} - due
                deliver_stacks(
                    client,
                    self.stacks,
                    timeout_s=WAIT_S,
                    told=told,
                    skipped=skipped,
                    require_lock=require_lock,
                    is_rebuild=True,
                    adopt=adopt,
                    no_backup=no_backup,
                )
                left = left - due
            next(poll(client, lambda: client.post(f"{PATH}/finish"), say))
        except CommandError as error:
            raise CommandError(f"{error}\n{_REPEAT}") from error

    def _require_open(self, errors: Mapping[str, str]) -> None:
        """Raise CommandError if there are `errors` by repository, naming the volumes that need those."""
        if errors:
            volumes = {cover.volume for cover in self._covers if cover.repository in errors}
            raise CommandError("\n".join([*sorted({*errors.values()}), without_data(volumes)]))

    def _prepare(self, client: Client, stacks: Collection[str]) -> None:
        """Have the leader choose the backups for these stacks, show them, and ask before any is restored."""
        body = {
            "files": files_of(self.stacks),
            "stacks": sorted(stacks),
            "startEmpty": self._empty,
            "atSeconds": self._at_s,
            **({"anyVersion": True} if self._any_version else {}),
        }
        self._console.progress("", "looking for the volumes and their backups")
        plan = next(poll(client, lambda: client.post(f"{PATH}?large=true", body, DELIVERY_S), say))
        further = [gap for gap in plan["gaps"] if gap not in self._shown_gaps]
        self._console.show({"Restore": plan["restores"], GAPS: further}, plan["notes"])
        if plan["restores"]:
            self._console.confirm("the Swarm runs, but these stacks were not deployed")


def _node(host: HostState) -> Node:
    """The host as a node, as far as constraints can name it."""
    return Node(host.swarm.node_id, 0, host.hostname, host.address, "", "", "", "", "", False, "", {}, {})

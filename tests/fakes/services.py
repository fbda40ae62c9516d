"""The simulated Swarm's orchestrator: placement, healing and rolling updates of services, in virtual time."""

import json
import re
from collections import Counter
from collections.abc import Collection
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from skep.model.docker.engine import KILLED_CODE, WANTED_STATES, Container, Service, Task, Volume
from skep.model.docker.images import unaliased
from skep.model.docker.swarm_errors import MUST_EXIST
from skep.model.doctor.doctor import PROBE_LABEL
from skep.model.errors import ConflictError, NotFoundError, RecreateRequiredError, SpecRefusedError
from skep.model.json import JsonObject
from skep.model.logs.logs import SECOND_NS, LogLine
from skep.model.restic.restic import HELPER_LABEL
from skep.planner.render.overrides import FIRST_LINE
from tests.fakes.databases import role_of
from tests.fakes.probes import Condition
from tests.fakes.tasks import (
    SimService,
    SimTask,
    container_of,
    forget,
    holds,
    meets,
    shown_service,
    shown_task,
    slot_of,
    template_of,
    with_defaults,
)

if TYPE_CHECKING:
    from tests.fakes.swarm import SimNode, SimSwarm


BUSY_SECRETS = (
    "starting container failed: unable to remount dir as readonly: mount tmpfs:/var/lib/docker/containers/1/mounts"
    "/secrets, flags: 0x21, data: uid=0,gid=0: device or resource busy"
)

OLD_TASK_S = 60.0
"""How long SwarmKit waits for a task's end before it starts the successor."""

_EXIT = re.compile(r"(?:\b|\\n)exit (\d+)")
"""A command that ends with this is taken at its word."""


class Orchestrator:
    """Level-based as SwarmKit's: `reconcile` may be called at any time and does nothing without a leader."""

    def __init__(self, swarm: "SimSwarm") -> None:
        self._swarm = swarm
        self._kernel = swarm.kernel
        self._services: dict[str, SimService] = {}
        self.ignoring_sigterm: set[str] = set()
        self.stop_times_s: dict[str, float] = {}
        """How long the containers of these services take to stop."""
        self._awaited_s: dict[str, float] = {}
        """The time until which each of their stopping tasks holds up its successor."""
        self.stopping: dict[str, SimService] = {}
        """Removed services whose containers still run. Swarm lists their tasks until then."""
        self.bad_images: set[str] = set()
        self.deaf_entry_points: dict[str, tuple[str, ...]] = {}
        """By image, an entry point that ignores its arguments. Its task still ends as its command says."""
        self.has_logs = True
        self.unhealthy_images: dict[str, str] = {}
        """The images whose health check never passes, with its output."""
        self.graceful_images: set[str] = set()
        """The images whose program exits with 0 when Swarm ends it as unhealthy."""
        self.pull_times_s: dict[str, float] = {}
        """How long the tasks of these services wait for their image."""
        self.false_starts = 0
        self.host_login = ""
        """The registry login of skep's host."""

    # --- what clients see and ask -----------------------------------------------------------------------------------

    def listed(self, names: Collection[str] = ()) -> list[Service]:
        """The services with these names, or all."""
        return [shown_service(service) for service in self._services.values() if not names or service.name in names]

    def _with_tasks(self) -> tuple[SimService, ...]:
        """The services that may have tasks. A deleted one has them until they have stopped."""
        return (*self._services.values(), *self.stopping.values())

    def names(self) -> dict[str, str]:
        """By ID."""
        return {service.id: service.name for service in self._with_tasks()}

    def tasks(self, services: Collection[str] = ()) -> list[Task]:
        """The tasks of the services with these names or IDs, or all."""
        wanted = (one for one in self._with_tasks() if not services or one.id in services or one.name in services)
        return [shown_task(service, task) for service in wanted for task in service.tasks]

    def running_on(self, node_id: str) -> list[tuple[str, Any]]:
        """The service's name and the ContainerSpec of each task that runs on the node."""
        tasks = ((one, task) for one in self._with_tasks() for task in one.tasks if task.node_id == node_id)
        return [(one.name, container_of(task.made_of)) for one, task in tasks if task.state == "running"]

    def earlier_specs(self, name: str) -> dict[str, JsonObject]:
        service = self.named(name)
        specs = [service.spec | {"TaskTemplate": json.loads(task.made_of)} for task in service.tasks]
        specs += [service.previous] if service.previous else []
        return {template_of(spec): spec for spec in specs}

    def find(self, service: str) -> SimService | None:
        """By name or ID."""
        return next((known for known in self._services.values() if service in (known.id, known.name)), None)

    def named(self, service: str) -> SimService:
        known = self.find(service)
        if known is None:
            raise NotFoundError(f"service {service} not found")
        return known

    def create(self, spec: JsonObject, login: str | None = "") -> str:
        name = str(spec.get("Name", ""))
        if not re.fullmatch(r"[a-zA-Z0-9]+([-_]+[a-zA-Z0-9]+)*", name):
            raise SpecRefusedError(
                "rpc error: code = InvalidArgument desc = name must be valid as a DNS name component"
            )
        if any(service.name == name for service in self._services.values()):
            raise ConflictError(
                f"rpc error: code = AlreadyExists desc = name conflicts with an existing object: service {name}"
            )
        service = SimService(self._kernel.identity(), with_defaults(spec), self._kernel.clock.wall_s(), version=10)
        service.login = self.host_login if login is None else login
        self._services[service.id] = service
        self._kernel.changed(f"service {name} created", by_us=True)
        self._turn_to(service, self._kernel.timings.update_begin_s)
        return service.id

    def _turn_to(self, service: SimService, after_s: float) -> None:
        """The orchestrator is told by an event: who asked has an answer by then."""
        service.begins_s = self._kernel.now_s() + after_s
        self._kernel.later(after_s + 1e-6, self.reconcile)

    def update(self, name: str, version: int, spec: JsonObject, login: str | None = "") -> None:
        service = self.named(name)
        if service.version != version:
            raise ConflictError("rpc error: code = Unknown desc = update out of sequence")
        if spec.get("Name") != service.name:
            raise SpecRefusedError("rpc error: code = Unimplemented desc = renaming services is not supported")
        updated = with_defaults(spec)
        if updated["Mode"].keys() != service.spec["Mode"].keys():
            raise RecreateRequiredError("rpc error: code = Unimplemented desc = service mode change is not allowed")
        service.previous, service.spec = service.spec, updated
        service.login = (self.host_login if login is None else login) or service.login
        service.version += 1
        service.update_state, service.update_message, service.update_began_s = "", "", 0.0
        service.stale_replicas = None
        service.not_before.clear()
        # An update waits only for the tasks that it stops itself.
        self._awaited_s |= {task.id: 0.0 for task in service.tasks if task.id in self._awaited_s}
        self._turn_to(service, self._kernel.spread(self._kernel.timings.update_begin_s))
        self._kernel.changed(f"service {service.name} updated", by_us=True)

    def remove(self, name: str) -> None:
        service = self.named(name)
        del self._services[service.id]
        for task in service.tasks:
            task.desired = "remove"
            self._end_container(task)
        if stop_s := self._kernel.timings.grace_s:
            self.stopping[service.id] = service
            self._kernel.later(stop_s, self.stopping.pop, service.id)
        self._kernel.changed(f"service {service.name} removed", by_us=True)

    # --- what befalls nodes -----------------------------------------------------------------------------------------

    def host_returned(self, node: "SimNode", *, restarted: bool) -> None:
        """After a restart its containers are dead, and so their tasks failed; else it is told what to stop."""
        for service in self._services.values():
            for task in [task for task in service.tasks if task.node_id == node.id and not task.over]:
                if restarted and node.host.exits_cleanly and task.state == "running":
                    self._exit(service, task, 0)
                elif restarted:
                    self._fail(service, task, "failed", "task: non-zero exit (255)")
                elif not task.wanted:
                    self._stop(service, task)
                elif task.state == "preparing":
                    self._start(service, task, node)

    def node_relabelled(self, node: "SimNode") -> None:
        """SwarmKit's constraint enforcer ends the tasks whose service the node no longer suits."""
        for service in self._services.values():
            for task in [t for t in service.tasks if t.node_id == node.id and t.wanted and not t.misplaced]:
                if not _may_run(service, node):
                    self._fail(service, task, "rejected", "assigned node no longer meets constraints")

    def node_removed(self, node_id: str) -> None:
        for service in self._services.values():
            for task in service.tasks:
                if task.node_id == node_id and not task.over:
                    task.state, task.desired = "orphaned", "shutdown"

    # --- the clockwork ------------------------------------------------------------------------------------------------

    def reconcile(self) -> None:
        if self._swarm.leader is None:
            return
        for service in [s for s in self._services.values() if self._kernel.now_s() >= s.begins_s]:
            self._begin(service)
            self._leave_bad_nodes(service)
            self._roll(service)
            self._fill(service)
            self._place(service)
            forget(service)

    def _begin(self, service: SimService) -> None:
        """With an update that was accepted: until then the Swarm says nothing of it."""
        if not service.begins_s:
            return
        self._misplace(service)
        given_up = any(template != service.template for _, template in service.given_up)
        # A job's task keeps its slot after it has ended, so replacing it is an update too.
        newest = {slot_of(service, task): task for task in service.tasks if service.once}
        held = [task for task in newest.values() if task.desired != "remove" and service.replicas]
        held += [task for task in service.tasks if task.wanted]
        dirty = given_up or any(task.template != service.template for task in held)
        if dirty:
            service.update_state, service.update_message = "updating", "update in progress"
            service.update_began_s = self._kernel.clock.wall_s()
        self._use_existing(service)
        service.begins_s = 0.0

    def _use_existing(self, service: SimService) -> None:
        """SwarmKit's useExistingTask: where a replica has a task of the newest template already, all others of it are
        stopped at once, whether that one runs or not."""
        shared: dict[tuple[int, str], list[SimTask]] = {}
        for task in service.tasks:
            if task.live:
                shared.setdefault(slot_of(service, task), []).append(task)
        for tasks in shared.values():
            clean = [task for task in tasks if task.template == service.template]
            kept = next((task for task in clean if task.wanted), clean[0] if clean else None)
            if kept is None or len(tasks) == 1:
                continue
            kept.desired = "running"
            for task in tasks:
                if task is not kept:
                    self._stop(service, task)

    def _misplace(self, service: SimService) -> None:
        for task in [task for task in service.tasks if task.node_id in self._swarm.nodes]:
            if task.live or (task.state == "complete" and task.constraints != service.constraints):
                task.misplaced = not _may_run(service, self._swarm.nodes[task.node_id])
        for task in [task for task in service.tasks if task.login != service.login]:
            # IsTaskDirty overlooks another login only in a running task whose placement is the same.
            task.misplaced |= task.state == "complete" or (task.live and task.constraints != service.constraints)

    def _nodes(self, service: SimService) -> list["SimNode"]:
        nodes = [n for n in self._swarm.nodes.values() if n.state == "ready" and n.availability == "active"]
        return [node for node in nodes if _may_run(service, node)]

    def _leave_bad_nodes(self, service: SimService) -> None:
        for task in service.tasks:
            if not task.wanted or not task.node_id:
                continue
            node = self._swarm.nodes.get(task.node_id)
            if node is None or node.state == "down" or node.availability == "drain":
                task.moved = True
                self._stop(service, task)
                if service.replicas is not None:
                    self._count(service, task)

    def _stop(self, service: SimService, task: SimTask) -> None:
        """On a lost node nothing is heard of its end."""
        task.desired = "shutdown"
        node = self._swarm.nodes.get(task.node_id)
        if not task.node_id or node is None:
            task.state = "shutdown"
        elif node.host.alive and task.state == "running" and service.name in self.stop_times_s:
            self._awaited_s[task.id] = self._kernel.now_s() + OLD_TASK_S
            self._kernel.later(OLD_TASK_S + 1e-6, self.reconcile)
            self._kernel.later(self.stop_times_s[service.name], self._stopped, service, task)
        elif node.host.alive:
            self._kernel.later(self._kernel.spread(self._kernel.timings.task_stop_s), self._stopped, service, task)

    def _stopped(self, service: SimService, task: SimTask) -> None:
        if not task.over:
            if _is_copy(service) and task.state == "running" and (node := self._swarm.nodes.get(task.node_id)):
                task.exit_code = self._kernel.databases.stop_copy(node.host, json.loads(task.made_of)["ContainerSpec"])
            if task.container_id and (node := self._swarm.nodes.get(task.node_id)):
                code = KILLED_CODE if service.name in self.ignoring_sigterm else 0
                task.exit_code = code or task.exit_code
                attributes = {"com.docker.swarm.service.name": service.name, "exitCode": str(code)}
                node.host.emit("container", "die", task.container_id, **attributes)
            task.state, task.message, task.since_s = "shutdown", "shutdown", self._kernel.clock.wall_s()
            self._end_container(task)
            if task.moved and self._is_watched(service, task):
                self._update_failed(service, task)
            self.reconcile()

    def _is_watched(self, service: SimService, task: SimTask) -> bool:
        """SwarmKit's failureTriggersAction: whatever ends what an update made, within the monitor period, is a failure;
        that its node was drained, too."""
        age_s = 0.0 if task.started_s is None else self._kernel.now_s() - task.started_s
        is_of_update = service.updating and task.by_update and task.template == service.template
        return is_of_update and age_s <= self._kernel.timings.monitor_s

    def _roll(self, service: SimService) -> None:
        """Move dirty slots to the new template, `Parallelism` at a time; done after the monitor period."""
        if not service.updating:
            return
        self._succeed(service)
        live = [task for task in service.tasks if task.wanted]
        coming = {slot_of(service, task) for task in live if task.template == service.template}
        dirty = [task for task in live if task.template != service.template]
        waiting = [task for task in dirty if slot_of(service, task) not in coming]
        moving = len([task for task in live if task.template == service.template and task.state != "running"])
        moving += max(0, (service.replicas or 0) - len({slot_of(service, task) for task in live}))
        free = (service.config("Parallelism", 1) or len(dirty)) - moving - self._pausing(service, live)
        for task in waiting[: max(0, free)]:
            if not service.starts_first:
                self._stop(service, task)
            elif self._kernel.now_s() >= service.not_before.get(slot_of(service, task), 0.0):
                self._new_task(service, *slot_of(service, task))
            service.watch_until_s = 0.0
        if service.once:
            moving -= len(self._done(service))
        if dirty or moving > 0:
            return
        self._complete_after_monitor(service)

    def _pausing(self, service: SimService, live: list[SimTask]) -> int:
        """Workers that wait for `Delay` after what they have started."""
        delay_s = service.config("Delay", 0) / 1e9
        own = (task for task in live if task.by_update and task.created_s >= service.update_began_s)
        since = [task.started_s for task in own if task.template == service.template]
        pauses = [start_s + delay_s - self._kernel.now_s() for start_s in since if start_s is not None]
        left = [pause_s for pause_s in pauses if pause_s > 0]
        if left:
            self._kernel.later(min(left) + 1e-6, self.reconcile)
        return len(left)

    def _succeed(self, service: SimService) -> None:
        """Started first: an old task ends once the new one of its slot runs."""
        live = [task for task in service.tasks if task.wanted]
        running = {
            slot_of(service, task) for task in live if task.template == service.template and task.state == "running"
        }
        for task in [task for task in service.tasks if task.live]:
            if task.template != service.template and slot_of(service, task) in running:
                self._stop(service, task)

    def _complete_after_monitor(self, service: SimService) -> None:
        now_s = self._kernel.now_s()
        if not service.watch_until_s:
            service.watch_until_s = now_s + self._kernel.timings.monitor_s
            self._kernel.later(self._kernel.timings.monitor_s + 1e-6, self.reconcile)
        elif now_s >= service.watch_until_s:
            rolled_back = service.update_state == "rollback_started"
            service.update_state = "rollback_completed" if rolled_back else "completed"
            service.update_message = "rollback completed" if rolled_back else "update completed"
            service.version += 1
            self._kernel.changed(f"service {service.name} {service.update_message}", by_us=False)

    def _fill(self, service: SimService) -> None:
        """Tasks for empty slots, none for surplus ones; the highest slots go first."""
        wanted: list[tuple[int, str]]
        if service.replicas is None:
            wanted = [(0, node.id) for node in self._nodes(service)]
        else:
            replicas = service.replicas if service.stale_replicas is None else service.stale_replicas
            wanted = [(slot, "") for slot in range(1, replicas + 1)]
        # A slot that is updated start-first holds two, and both go with it.
        taken = {slot_of(service, task) for task in service.tasks if task.wanted}
        for task in [task for task in service.tasks if slot_of(service, task) not in wanted]:
            if task.live and (service.replicas is not None or task.template == service.template):
                self._stop(service, task)
                task.desired = "remove"
            elif service.replicas is not None and task.desired in WANTED_STATES:  # it has ended, and awaits its restart
                task.desired = "remove"
        leaving = {slot_of(service, task) for task in service.tasks if self._is_leaving(task)}
        if service.starts_first:
            leaving.clear()
        leaving |= {slot for slot, template in service.given_up if template == service.template}
        if service.once:
            leaving |= self._done(service)
        for key in wanted:
            if key not in taken and key not in leaving and self._kernel.now_s() >= service.not_before.get(key, 0.0):
                self._new_task(service, *key)

    def _done(self, service: SimService) -> set[tuple[int, str]]:
        """Slots of a job whose task was stopped, or ended, however: no other is made of the same template."""
        newest = {slot_of(service, task): task for task in service.tasks}
        own = [t for t in newest.values() if t.template == service.template]
        return {slot_of(service, t) for t in own if not t.wanted and t.desired != "remove"}

    def _is_leaving(self, task: SimTask) -> bool:
        """It was told to stop and its node will say when it has."""
        if task.id in self._awaited_s and self._kernel.now_s() >= self._awaited_s[task.id]:
            return False
        node = self._swarm.nodes.get(task.node_id)
        return task.desired != "running" and not task.over and node is not None and node.host.alive

    def _new_task(self, service: SimService, slot: int, node_id: str) -> None:
        task = SimTask(
            self._kernel.identity(), service.id, slot, node_id, service.template, service.image, service.version
        )
        task.created_s = self._kernel.clock.wall_s()
        task.login, task.constraints = service.login, service.constraints
        others = [before.template for before in service.tasks if slot_of(service, before) == slot_of(service, task)]
        task.by_update = service.updating and task.template not in others
        for before in service.tasks:
            if before.over and before.desired == "running" and slot_of(service, before) == slot_of(service, task):
                before.desired = "shutdown"
        service.tasks.append(task)

    def _place(self, service: SimService) -> None:
        """On the node with the fewest of this service's tasks, then the fewest of all."""
        waiting = [task for task in service.tasks if task.wanted and task.state == "pending"]
        if not waiting:
            return
        nodes = self._nodes(service) if _runs_on_linux(service) else []
        mine = Counter(task.node_id for task in service.tasks if task.wanted)
        every = Counter(task.node_id for other in self._services.values() for task in other.tasks if task.wanted)
        for task in waiting:
            fit = [node for node in nodes if not task.node_id or task.node_id == node.id]
            if not fit:
                task.message, task.error = "pending task scheduling", "no suitable node"
                continue
            node = min(fit, key=lambda node: (mine[node.id], every[node.id]))
            mine[node.id] += 1
            every[node.id] += 1
            task.node_id, task.state, task.message, task.error = node.id, "preparing", "preparing", ""
            start_s = self._kernel.spread(self._kernel.timings.task_start_s)
            start_s += self._kernel.databases.times_s["copy"] if _is_copy(service) else 0.0
            start_s += self.pull_times_s.get(service.name, 0.0)
            self._kernel.later(start_s, self._start, service, task, node)

    def _start(self, service: SimService, task: SimTask, node: "SimNode") -> None:
        if task.state != "preparing" or not node.host.alive or self._fails_by_chance(service, task):
            return
        container = json.loads(task.made_of)["ContainerSpec"]
        restic = self._kernel.restic if HELPER_LABEL in (container.get("Labels") or {}) else None
        restic = self._kernel.databases if role_of(container) else restic
        for mount in container["Mounts"] if restic else ():
            if MUST_EXIST in json.dumps(mount) and mount["Source"] not in node.host.volumes:
                self._fail(service, task, "rejected", f'create {mount["Source"]}: invalid option: "{MUST_EXIST}"')
                return
        probes = self._kernel.probes if PROBE_LABEL in (container.get("Labels") or {}) else None
        if probes and self._holds_back(service, task, node, probes.hosts[node.host.name]):
            return
        if not (restic or probes) and not holds(node.host.images, task.image):
            self._fail(service, task, "rejected", self._kernel.pull_error or f"No such image: {task.image}")
            return
        now_s, wall_s = self._kernel.now_s(), self._kernel.clock.wall_s()
        task.state, task.message, task.started_s, task.since_s = "running", "started", now_s, wall_s
        self._give_container(service, task, node, is_skeps=bool(restic or probes))
        for mount in container.get("Mounts") or []:
            if mount.get("Type") == "volume" and (name := mount.get("Source")):
                labels = (mount.get("VolumeOptions") or {}).get("Labels")
                node.host.volumes.setdefault(name, Volume(name, labels or {}, wall_s))
        self._await_check(service, task, container)
        told = _EXIT.search(task.template)
        if restic:
            restic.start(task.id, node.host, container, partial(_process, task), partial(self._exit, service, task))
        elif probes:
            runs = partial(_runs, task)
            probes.start(
                task.id, self._swarm, node, json.loads(task.made_of), runs, partial(self._exit, service, task, 0)
            )
        elif told:
            self._kernel.later(self._kernel.timings.task_fail_s, self._exit, service, task, int(told[1]))
        if unaliased(task.image).partition("@")[0] in self.bad_images:
            self._kernel.later(self._kernel.timings.task_fail_s, self._die, service, task)
        self.reconcile()

    def _await_check(self, service: SimService, task: SimTask, container: dict[str, Any]) -> None:
        """A task is starting until its health check passes."""
        if self._check_output(task):
            task.state, task.message, task.started_s = "starting", "starting", None
            self._kernel.later(_unhealthy_after_s(container), self._end_unhealthy, service, task)

    def _check_output(self, task: SimTask) -> str:
        return self.unhealthy_images.get(unaliased(task.image).partition("@")[0], "")

    def checked_container(self, id: str) -> Container | None:
        """The container of a task that waits for its health check, or has ended for it."""
        for task in (task for service in self._services.values() for task in service.tasks):
            if task.container_id == id and task.state == "starting":
                shown = Container(id, task.id, task.image, "running", {}, task.since_s, health="starting")
                return replace(shown, failed_check=self._check_output(task))
            if task.container_id == id and task.over and self._check_output(task):
                shown = Container(id, task.id, task.image, "exited", {}, task.since_s, health="unhealthy")
                return replace(shown, failed_check=self._check_output(task), oom_killed=False)
        return None

    def _end_unhealthy(self, service: SimService, task: SimTask) -> None:
        if task.state != "starting":
            return
        container_id = task.container_id
        if unaliased(task.image).partition("@")[0] in self.graceful_images:
            self._fail(service, task, "complete", "")
        else:
            self._fail(service, task, "failed", "task: non-zero exit (137): dockerexec: unhealthy container")
        task.container_id = container_id

    def _fails_by_chance(self, service: SimService, task: SimTask) -> bool:
        if not self.false_starts:
            return False
        self.false_starts -= 1
        self._fail(service, task, "failed", BUSY_SECRETS)
        return True

    def _holds_back(self, service: SimService, task: SimTask, node: "SimNode", own: Condition) -> bool:
        """Reject or delay a probe, if its node does that."""
        wait_s = task.created_s + own.start_s - self._kernel.clock.wall_s() if own.start_s else 0.0
        if own.error:
            self._fail(service, task, "rejected", own.error)
        elif wait_s > 0:
            self._kernel.later(wait_s + 0.01, self._start, service, task, node)
        return bool(own.error) or wait_s > 0

    def _exit(self, service: SimService, task: SimTask, code: int) -> None:
        if task.state == "running":
            told = f"task: non-zero exit ({code})" if code else ""
            self._fail(service, task, "failed" if code else "complete", told)

    def _die(self, service: SimService, task: SimTask) -> None:
        if task.state == "running":
            self._fail(service, task, "failed", "task: non-zero exit (1)")

    def end(self, name: str, slot: int, code: int) -> None:
        """What runs in a slot ends by itself."""
        service = self.named(name)
        for task in [task for task in service.tasks if task.slot == slot]:
            self._exit(service, task, code)

    def kill(self, container_id: str) -> None:
        """A container of a task was killed by hand."""
        for service in self._services.values():
            for task in service.tasks:
                if task.container_id == container_id and not task.over:
                    self._fail(service, task, "failed", "task: non-zero exit (137)")

    def _fail(self, service: SimService, task: SimTask, state: str, error: str) -> None:
        was_wanted = task.wanted
        task.state, task.error, task.since_s = state, error, self._kernel.clock.wall_s()
        self._end_container(task)
        if service.once:
            task.desired = "shutdown"
        if was_wanted and state == "complete" and service.restarts_only_failures:
            task.desired = "shutdown"
            service.given_up.add((slot_of(service, task), task.template))
        if was_wanted:
            restart_s = self._kernel.timings.restart_s
            service.not_before[slot_of(service, task)] = self._kernel.now_s() + restart_s
            self._count(service, task)
            if any(other.live and slot_of(service, other) == slot_of(service, task) for other in service.tasks):
                self._follow(service, task, restart_s)
            self._kernel.later(restart_s + 1e-6, self.reconcile)
            if service.updating and task.template == service.template:
                self._update_failed(service, task)
        self.reconcile()

    def _follow(self, service: SimService, task: SimTask, after_s: float) -> None:
        """What ends beside another task of its replica has a successor too, of the newest template, for ever."""
        task.desired = "shutdown"
        if service.once or (slot_of(service, task), task.template) in service.given_up:
            return
        self._new_task(service, *slot_of(service, task))
        successor = service.tasks[-1]
        successor.desired = "ready"
        self._kernel.later(after_s, self._release, successor)

    def _release(self, task: SimTask) -> None:
        if task.live:
            task.desired = "running"
            self.reconcile()

    def _count(self, service: SimService, task: SimTask) -> None:
        """An end, or a move from a bad node: Swarm counts both."""
        tried = slot_of(service, task), task.template
        if service.attempts_max and service.restarted[tried] >= service.attempts_max:
            service.given_up.add(tried)
            task.desired = "shutdown"
        service.restarted[tried] += 1

    def _update_failed(self, service: SimService, task: SimTask) -> None:
        """FailureAction pause (the default), continue or rollback; a rollback is never rolled back (W47)."""
        rolling_back = service.update_state == "rollback_started"
        action = service.config("FailureAction", "pause")
        if action == "continue":
            return
        reason = f"due to failure or early termination of task {task.id}"
        if action == "rollback" and not rolling_back and service.previous is not None:
            service.spec, service.previous = service.previous, None
            service.update_state, service.update_message = "rollback_started", f"update rolled back {reason}"
        else:
            service.update_state = "rollback_paused" if rolling_back else "paused"
            service.update_message = f"{'rollback' if rolling_back else 'update'} paused {reason}"
        service.watch_until_s = 0.0
        service.version += 1
        self._kernel.changed(f"service {service.name} {service.update_message}", by_us=False)

    def _give_container(self, service: SimService, task: SimTask, node: "SimNode", *, is_skeps: bool) -> None:
        task.container_id = self._kernel.identity(64, "0123456789abcdef")
        if self._kernel.probes and not is_skeps:
            self._kernel.probes.files.start(node.host, service, task)

    def release_log(self, container_id: str) -> list[LogLine] | None:
        """The log of a release job's container, or None for any other."""
        task = self._release_task(container_id)
        if task is None or not self.has_logs:
            return None
        text = "the server has started" if self._entry_point(task) else FIRST_LINE
        return [LogLine(int(task.created_s * SECOND_NS), False, text)]

    def _release_task(self, container_id: str) -> SimTask | None:
        tasks = (task for service in self._services.values() for task in service.tasks)
        return next((task for task in tasks if task.container_id == container_id and _is_release(task)), None)

    def _entry_point(self, task: SimTask) -> tuple[str, ...]:
        return self.deaf_entry_points.get(unaliased(task.image).partition("@")[0], ())

    def release_container(self, id: str) -> Container | None:
        if (task := self._release_task(id)) is None or not (entry_point := self._entry_point(task)):
            return None
        state = "exited" if task.over else "running"
        return Container(id, task.id, task.image, state, {}, 0.0, started_s=task.created_s, entry_point=entry_point)

    def _end_container(self, task: SimTask) -> None:
        if _is_release(task):
            return
        if not (self._kernel.probes and self._kernel.probes.files.matters(task.container_id)):
            task.container_id = ""


def _unhealthy_after_s(container: dict[str, Any]) -> float:
    check = {"StartPeriod": 0, "Interval": 30e9, "Retries": 3} | (container.get("Healthcheck") or {})
    return float(check["StartPeriod"] + check["Interval"] * check["Retries"]) / 1e9


def _is_release(task: SimTask) -> bool:
    """Whether its command first prints a line."""
    return "skep: starting" in task.made_of


def _is_copy(service: SimService) -> bool:
    return role_of(service.spec) == "copy"


def _process(task: SimTask) -> str:
    return "running" if task.container_id and not task.over else "killed" if task.state == "failed" else "stopped"


def _runs(task: SimTask) -> bool:
    return _process(task) == "running"


def _may_run(service: SimService, node: "SimNode") -> bool:
    placement = service.spec["TaskTemplate"].get("Placement") or {}
    return all(meets(node, one) for one in placement.get("Constraints") or [])


def _runs_on_linux(service: SimService) -> bool:
    """Only the scheduler checks platforms."""
    platforms = (service.spec["TaskTemplate"].get("Placement") or {}).get("Platforms")
    return not platforms or any(platform.get("OS", "") in ("", "linux") for platform in platforms)

"""Holds a deploy whose new user cannot write a service's volumes. `planner/volumes/users.py` has the rules.

An image tells its user only once it is on the node. So the check pulls it, as the service's task would, but before any
container stops. That can take minutes, and runs in the background. Nothing is stored: a new leader checks again.

If skep cannot learn the user, the deploy goes on with a warning, since no flag could get it past this gate. If the
user is known to change, a volume that cannot be read holds the deploy.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from skep.controller.clusters.static import StaticClusters
from skep.controller.loop.supervisor import Supervisor
from skep.controller.stacks.requests import StackRequests
from skep.controller.stacks.survey import StackSurvey
from skep.controller.state.events import EventLog
from skep.controller.state.stack_history import current_deploy
from skep.controller.state.stack_workloads import wanted_workloads
from skep.controller.volume_pins import Pins
from skep.model.docker.engine import Image, Node
from skep.model.errors import NotFoundError, SkepError
from skep.model.spec import Key, WorkloadSpec
from skep.model.volumes.owners import ImageFile
from skep.planner.render.service_spec import image_of
from skep.planner.render.stack_service import origin_of
from skep.planner.stacks.deploy import OPEN, Gated
from skep.planner.volume_backups.database_upgrades import can_move
from skep.planner.volumes import users
from skep.planner.volumes.new_paths import is_root
from skep.planner.volumes.sites import site_of
from skep.planner.volumes.users import GROUP, PASSWD, Account, Lockout, Successor
from skep.ports import Engine
from skep.store.documents import SpecDocument

PULL_S = 600.0
"""The time for a node to pull a new image. It equals the default progress deadline."""

ASK_S = 15.0
"""The time for a node's engine to say whether it has an image. It includes a login."""

WAIT_S = 2.0
"""How long a reconcile waits for the check, so that a quick one costs no further poll."""

_TASK = "the check of volumes' users"
_CHECKING = Gated("checking that the new containers can write their volumes, which pulls their images")
_SERVICE_LABEL = "com.docker.swarm.service.name"


@dataclass(slots=True)
class _Check:
    """The check of one deploy, which is named by its stack's UID and generation. `result` is None after an error."""

    deploy: tuple[str, int]
    has_ended: asyncio.Event = field(default_factory=asyncio.Event)
    result: Gated | None = None


@dataclass(frozen=True, slots=True)
class _Change:
    """A service that may get another user, with the references of its images, and the login for the new one."""

    service: Successor
    old_image: str
    new_image: str
    login: str | None = field(repr=False)

    @property
    def has_other_setting(self) -> bool:
        """Whether its file names another user or other groups."""
        spec = self.service.spec
        before = self.service.before
        return (spec.user, spec.groups) != (before.user, before.groups)

    @property
    def may_change_user(self) -> bool:
        """Whether the nodes must be asked. A tag without a digest may have moved there."""
        spec = self.service.spec
        if spec.user and is_root(spec.user):
            return False
        templates = [origin_of(own).body.get("TaskTemplate") for own in (spec, self.service.before)]
        may_have_moved = can_move(self.new_image) and templates[0] != templates[1]
        return self.has_other_setting or self.new_image != self.old_image or may_have_moved


@dataclass(frozen=True, slots=True)
class VolumeUsers:
    """Checks each deploy of a stack once. `engine_of` returns a node's own engine, if skep knows a way to it."""

    requests: StackRequests
    pins: Pins
    static: StaticClusters
    engine_of: Callable[[str, Node], Awaitable[Engine | None]]
    supervisor: Supervisor
    event_log: EventLog
    _checks: dict[Key, _Check] = field(default_factory=dict)

    async def gate(self, document: SpecDocument, cluster: str) -> Gated:
        """Implements `reconciler.Gate`. A rollback is urgent, and returns to a user that has run, so it passes."""
        has_volumes = any(map(users.written_mounts, wanted_workloads(document.spec, cluster).values()))
        is_first = document.generation == 1 and not document.adopt
        if is_first or not has_volumes or current_deploy(document).restores:
            return OPEN
        check = self._checks.get(document.key)
        if check is None or check.deploy != (document.uid, document.generation):
            check = self._start(document)
            with suppress(TimeoutError):
                async with asyncio.timeout(WAIT_S):
                    await check.has_ended.wait()
        if check.has_ended.is_set() and check.result is None:
            del self._checks[document.key]
        return check.result or _CHECKING

    def _start(self, document: SpecDocument) -> _Check:
        check = _Check((document.uid, document.generation))

        async def run() -> None:
            with self.supervisor.guard(_TASK, document.key.name):
                check.result = await self._judge(document)
            check.has_ended.set()

        self._checks[document.key] = check
        if not self.supervisor.spawn(f"{_TASK} {document.key.name}", run):
            check.has_ended.set()
        return check

    async def _judge(self, document: SpecDocument) -> Gated:
        survey = await self.requests.survey_of_deploy(document)
        wanted = [spec for spec in survey.workloads if not survey.leaves(spec.name)]
        services = users.successors([*survey.deployed(), *survey.unmanaged()], wanted)
        changes = await asyncio.gather(*(self._change(document, survey, service) for service in services))
        changes = [change for change in changes if change.may_change_user]
        results = await asyncio.gather(*(self._check(survey, change) for change in changes))
        if lockouts := [found for result in results if not isinstance(result, Gated) for found in result]:
            return Gated(failure=users.refusal(document.key.name, lockouts, wanted))
        return next((result for result in results if isinstance(result, Gated)), OPEN)

    async def _change(self, document: SpecDocument, survey: StackSurvey, service: Successor) -> _Change:
        images = self.requests.services.images
        live = survey.services.get(service.before.name)
        record = await images.observations.record(service.before.key)
        old_image = image_of(live.spec) if live else record.image or service.before.image
        new_image = await self.requests.next_image(document, survey, service.spec)
        return _Change(service, old_image, new_image, images.client_logins.of(service.spec))

    async def _check(self, survey: StackSurvey, change: _Change) -> list[Lockout] | Gated:
        """The service's lockouts on all its hosts, or the failure if its new user's volumes could not be read."""
        spec = change.service.spec
        lockouts: list[Lockout] = []
        is_changed = bool(spec.user) and change.has_other_setting
        try:
            for host, engine in (await self._engines(survey, change)).items():
                if new := await _new_account(engine, change):
                    is_changed = True
                    lockouts += await self._lockouts(host, engine, change.service, *new)
        except (SkepError, TimeoutError) as error:
            cause = str(error) or "no response in time"
            if is_changed and not isinstance(error, NotFoundError):
                return lockouts or Gated(failure=users.unread(survey.spec.name, spec.name, cause))
            self._warn(spec, cause)
        return lockouts

    async def _engines(self, survey: StackSurvey, change: _Change) -> dict[str, Engine]:
        """The engines that may have the service's volumes, by their hosts. No task starts on a dead one."""
        cluster = survey.cluster
        if survey.manager is None:
            alive = (engine for engine in cluster.engines if engine.answers)
            return {one.hostname or one.source: self.static.engine(cluster.name, one.source) for one in alive}
        volumes = [mount.source for mount in change.service.mounts]
        data = await self.pins.read(cluster.name, survey.manager, volumes)
        pins = (site_of(data, volume).pin for volume in volumes)
        tasks = (task for volume in volumes for writer in data.writers(volume) for task in data.tasks_of(writer))
        ids = {*(pin.node_id for pin in pins if pin), *(task.node_id for task in tasks if task.runs)}
        engines = {}
        for node in (node for node in data.nodes if node.id in ids and node.state != "down"):
            if engine := await self.engine_of(cluster.name, node):
                engines[node.name] = engine
            elif change.has_other_setting:
                self._warn(change.service.spec, f"it knows no way to the engine of node {node.name}")
        return engines

    async def _lockouts(
        self, host: str, engine: Engine, service: Successor, account: Account, image: Mapping[str, ImageFile]
    ) -> list[Lockout]:
        lockouts = []
        for mount in service.mounts:
            owners = await engine.container_files.owners(mount.source, mount.subpath)
            if found := users.lockout(service.spec.name, account, mount, host, owners, image):
                lockouts.append(found)
            elif not owners.is_whole:
                self._warn(service.spec, f"it has read only the start of the large volume {mount.source}")
        return lockouts

    def _warn(self, spec: WorkloadSpec, cause: str) -> None:
        self.event_log.report(spec.key, "UserUnchecked", users.unchecked(spec.name, cause))


async def _new_account(engine: Engine, change: _Change) -> tuple[Account, Mapping[str, ImageFile]] | None:
    """The service's next account with the files of its image, unless that is root or its present account.

    Raises NotFoundError if the image is missing, or lacks the account. Its container would not start either.
    """
    spec = change.service.spec
    image = await _pulled(engine, change)
    user = spec.user or image.user
    if is_root(user):
        return None
    targets = [mount.target for mount in change.service.mounts]
    files = await engine.container_files.image_files(image.id, [PASSWD, GROUP, *targets])
    account = users.account_of(user, spec.groups, files)
    if account is None:
        raise NotFoundError(f"its image has no account {user}")
    return None if account == await _old_account(engine, change) else (account, files)


async def _pulled(engine: Engine, change: _Change) -> Image:
    async with asyncio.timeout(ASK_S):
        image = await engine.image(change.new_image)
    if image is None and await engine.pull_image(change.new_image, timeout_s=PULL_S, login=change.login):
        image = await engine.image(change.new_image)
    if image is None:
        raise NotFoundError(f"it could not pull image {change.service.spec.image}")
    return image


async def _old_account(engine: Engine, change: _Change) -> Account | None:
    """The service's present account, or None for root and for an unknown one. Only a container tells a moved tag."""
    before = change.service.before
    containers = await engine.containers({_SERVICE_LABEL: before.name})
    running = (container.image_id for container in containers if container.state == "running")
    image = await engine.image(next(running, "") or change.old_image)
    user = before.user or (image.user if image else "")
    if is_root(user):
        return None
    files = await engine.container_files.image_files(image.id, [PASSWD, GROUP]) if image else {}
    return users.account_of(user, before.groups, files)

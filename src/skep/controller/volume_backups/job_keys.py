"""Adds, verifies and replaces the job keys of repositories.

`planner/volume_backups/job_keys.py` explains them, and decides.

Every step can be repeated: the secret's name follows from the repository, and the key's name from the secret.
"""

import secrets
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace

from skep.controller.runs.jobs import Jobs
from skep.controller.state.documents import Documents
from skep.controller.state.events import EventLog
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.model.errors import ConflictError, NotReadyError, RejectedError, UnavailableError
from skep.model.installation.installed import SECRET_LABEL, RepositoryAccess
from skep.model.restic.restic import (
    Action,
    AddKey,
    Cause,
    JobFailure,
    JobKey,
    JobState,
    KeyListing,
    ListKeys,
    Order,
    Outcome,
    RemoveKey,
    Repository,
)
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.planner.volume_backups import job_keys
from skep.planner.volume_backups.problems import REPOSITORY
from skep.ports import Clock
from skep.system.logs import log

KEY_LABEL = "skep.repository.key"
"""Marks the secrets that have the password of a job key."""

LIMIT_S = 180.0
"""Of each job. With its share of a core, the one that adds a key takes about 20 s."""

CLUSTER_WAIT_S = 10.0
"""The pause while the cluster cannot be seen, as just after the server's start."""


class _JobError(Exception):
    """A job has failed. Its message has no secret."""


@dataclass(frozen=True, slots=True)
class JobKeys:
    """Looks after the job keys, for the upkeep. A repository works without one, so a failure is no problem."""

    access: Documents[RepositoryAccess]
    jobs: Jobs
    restic: ResticJobs
    event_log: EventLog
    clock: Clock

    async def renew(self, repository: Repository, repository_id: str, order: Order) -> float:
        """Leave the repository with one job key of this cluster, and store that. `order` says where the jobs run.

        Returns the wall time at which the upkeep goes on.
        """
        name = job_keys.secret_name(repository)
        found: JobKey | None = None
        try:
            secret_id = await self._ensure_secret(order, name)
            found = JobKey(name, await self._ensure_key(order, name, secret_id))
            await self._remove_other_secrets(order, secret_id)
        except (UnavailableError, NotReadyError):
            return self.clock.wall_s() + CLUSTER_WAIT_S
        except (_JobError, RejectedError) as error:
            log.warning("cannot renew a job key", repository=repository.name, error=str(error))
        now_s = self.clock.wall_s()
        await self._change(repository, lambda key: replace(found or key, repository_id=repository_id, checked_s=now_s))
        return now_s

    async def note(self, repository: Repository, _order: Order, state: JobState) -> None:
        """Stop using the key if a job was not let in. The backups then fail, since no rebuild could read them."""
        if isinstance(state.outcome, JobFailure) and state.outcome.cause is Cause.WRONG_PASSWORD:
            await self._change(repository, lambda key: replace(key, id=""))

    async def _change(self, repository: Repository, change: Callable[[JobKey], JobKey]) -> None:
        """Change the stored key, unless a delivery has replaced the repository's secrets meanwhile."""

        def changed(access: RepositoryAccess | None) -> RepositoryAccess | None:
            if access and (access.url, access.secrets) == (repository.url, repository.secrets):
                return replace(access, job_key=change(access.job_key))
            return access

        if repository.job_key:
            await self.access.change(repository.name, changed)

    # --- The repository's keys

    async def _ensure_key(self, order: Order, secret: str, secret_id: str) -> str:
        """Remove the former job keys, and add the secret's. Returns its ID, or "" if there is no room for it."""
        listing = await self._list(order, "list")
        id, former = job_keys.sort_keys(listing.keys, order, secret_id)
        for former_id in former:
            await self._remove_key(order, former_id)
        if id or len(listing.keys) >= job_keys.KEYS_MAX:
            return id
        await self._run(order, "add", AddKey(secret, job_keys.host_of(order, secret_id)))
        id, _ = job_keys.sort_keys((await self._list(order, "confirm")).keys, order, secret_id)
        log.info("added a job key", repository=order.repository, key=id)
        return id

    async def _remove_key(self, order: Order, id: str) -> None:
        """Remove a key, or announce that it stays, as in an append-only repository."""
        try:
            await self._run(order, id[:8], RemoveKey(id))
        except _JobError as error:
            log.warning("cannot remove a job key", repository=order.repository, key=id, error=str(error))
            advice = f"Run `restic key remove {id[:8]}` with credentials that may delete"
            message = f"skep cannot remove a former key of its jobs. None of your passwords opens that key. {advice}"
            await self.event_log.announce(f"{REPOSITORY}/{order.repository}", "KeyNotRemoved", message)

    async def _list(self, order: Order, step: str) -> KeyListing:
        listing = await self._run(order, step, ListKeys())
        assert isinstance(listing, KeyListing)
        return listing

    async def _run(self, order: Order, step: str, action: Action) -> Outcome:
        outcome = await self.restic.run(replace(order, name=f"{order.name}-{step}", action=action), LIMIT_S)
        if isinstance(outcome, JobFailure):
            raise _JobError(outcome.message)
        return outcome

    # --- The Swarm's secrets

    def _labels(self, order: Order) -> dict[str, str]:
        return {CONTROLLER_LABEL: self.jobs.controller, SECRET_LABEL: order.repository, KEY_LABEL: "true"}

    async def _ensure_secret(self, order: Order, name: str) -> str:
        """Generate the key's password unless the Swarm has it, and return the ID of its secret."""
        async with self.jobs.manager(order.cluster) as manager:
            if id := (await manager.secret_ids()).get(name):
                return id
            password = secrets.token_hex(job_keys.PASSWORD_BYTES).encode()
            return await manager.create_data("secret", {"Name": name, "Labels": self._labels(order)}, password)

    async def _remove_other_secrets(self, order: Order, kept_id: str) -> None:
        """Remove the passwords of former keys. Docker keeps one that a job still uses, until the next look."""
        async with self.jobs.manager(order.cluster) as manager:
            for secret in await manager.cluster_objects("secret"):
                if secret.id != kept_id and self._labels(order).items() <= secret.labels.items():
                    with suppress(ConflictError):
                        await manager.remove_data(secret)

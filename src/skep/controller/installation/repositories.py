"""Turns the secrets of repositories into secrets of the Swarm, and lets jobs use them once they have opened it.

A secret's name has a keyed hash of its content. One write switches a repository's address and all its secrets, so a
delivery that ends at any point leaves the previous ones in effect. `planner/volume_backups/new_secrets.py` decides.
"""

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random

from skep.controller.runs.jobs import Jobs
from skep.controller.state.events import EventLog
from skep.controller.state.restic_repositories import ResticRepositories
from skep.controller.state.stack_transfers import StackTransferRecords
from skep.controller.state.volume_transfers import TransferRecords
from skep.controller.volume_backups.restic_jobs import ResticJobs
from skep.controller.volume_backups.searches import SEARCH_S
from skep.model.errors import ConflictError, RefusedError, RejectedError
from skep.model.installation.installed import (
    SECRET_LABEL,
    RepositoryAccess,
    RepositoryChange,
    RepositoryDelivery,
    RepositoryOffer,
)
from skep.model.restic.restic import (
    ADDRESS_VARIABLES,
    PASSWORD_VARIABLES,
    Action,
    Cause,
    Init,
    JobFailure,
    ListSnapshots,
    Order,
    Outcome,
    Repository,
)
from skep.model.stacks.stack_objects import ClusterObject
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.planner.volume_backups import job_keys
from skep.planner.volume_backups.new_secrets import change_of, deciding_node, is_absent, is_moved, left_behind
from skep.planner.volume_backups.problems import REPOSITORY
from skep.planner.volume_backups.reports import noun_and_name
from skep.ports import Clock, Secrets

TRANSFERS_S = 120.0
"""How long a delivery waits for the repository's transfers."""

_OPEN = ListSnapshots("-")
"""The action that tests whether a repository opens. It needs no lock, and lists nothing: no volume has this name."""


@dataclass(frozen=True, slots=True)
class RepositoryDeliveries:
    """Plans and makes *deliveries*: the changes that give restic's jobs the folder's addresses and secrets.

    An *offer* is one repository as the folder has it. Each request has the offers of all repositories, by name.
    """

    cluster: str
    repositories: ResticRepositories
    jobs: Jobs
    restic: ResticJobs
    transfers: TransferRecords
    stacks: StackTransferRecords
    hashes: Secrets
    event_log: EventLog
    clock: Clock
    rng: Random
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def plan(self, offers: Mapping[str, RepositoryOffer]) -> list[RepositoryDelivery]:
        """List the repositories that a delivery would change, without running a job.

        The server's settings may still be older than the offers.
        """
        known = self.repositories.access.known
        existing = await self._secrets() if offers else {}
        changes = {name: change_of(known.get(name), self._access(name, offers[name]), existing) for name in offers}
        changes |= dict.fromkeys(known.keys() - offers, RepositoryChange.REMOVE)
        return [RepositoryDelivery(name, change) for name, change in sorted(changes.items()) if change]

    async def deliver(
        self, offers: Mapping[str, RepositoryOffer], who: str, *, may_create: bool = True
    ) -> list[RepositoryDelivery]:
        """Put the offers into effect, and remove the secrets of other repositories. One's failure does not stop the
        rest.

        Raises RefusedError unless the offers match the settings.
        """
        if _without_secret_values(offers) != _without_secret_values(self.repositories.declared):
            raise RefusedError("the leader's settings have other repositories than the folder. Run `skep install`")
        async with self._lock:
            results = []
            for planned in await self.plan(offers):
                if planned.name in offers:
                    results.append(await self._deliver(planned.name, offers[planned.name], who, may_create))
                else:
                    await self._remove_others(planned.name, ())
                    await self.repositories.access.put(planned.name, None)
                    results.append(planned)
            return results

    async def _deliver(self, name: str, offer: RepositoryOffer, who: str, may_create: bool) -> RepositoryDelivery:
        """Create one repository's secrets, test them, and switch to them.

        The previous secrets stay, for a job that is just being created. Only a success removes older ones, since a
        restored store may not know the secrets that open the repository.
        """
        access = self._access(name, offer)
        before = self.repositories[name]
        existing = await self._secrets()
        try:
            await self._create_secrets(name, offer, access)
            result = await self._open(self.repositories.with_access(name, access), offer, may_create)
            if is_moved(before, access):
                await self._await_transfers(name)
        except (RefusedError, RejectedError) as error:
            await self._remove_others(name, existing)
            return RepositoryDelivery(name, RepositoryChange.FAILED, (str(error),))
        await self.repositories.access.put(name, access)
        key_secret = job_keys.secret_name(before)
        await self._remove_others(name, (*access.secrets.values(), *before.secrets.values(), key_secret))
        message = f"the secrets from {who} have {result.change} it, and are in effect"
        await self.event_log.announce(f"{REPOSITORY}/{name}", "SecretsDelivered", message)
        return result

    # --- Jobs

    async def _open(self, candidate: Repository, offer: RepositoryOffer, may_create: bool) -> RepositoryDelivery:
        """Open the repository with the new secrets, or create it. Raises RefusedError.

        This tries on every node that takes jobs, since not all may reach the repository.
        """
        async with self.jobs.manager(self.cluster) as manager:
            nodes = [
                node.id for node in await manager.nodes() if (node.state, node.availability) == ("ready", "active")
            ]
        if not nodes:
            raise RefusedError("no node is ready to run restic")
        runs = [self._test(candidate, node) for node in nodes]
        outcomes = dict(zip(nodes, await asyncio.gather(*runs), strict=True))
        node = deciding_node(outcomes)
        is_new = is_absent(outcomes[node])
        if is_new and not may_create:
            raise RefusedError("its address has no repository, and --restore creates none. Check skep.toml")
        outcome = await self._create(candidate, offer, node) if is_new else outcomes[node]
        if isinstance(outcome, JobFailure):
            advice = ". To change a password, first add the new one with `restic key add`" if may_create else ""
            raise RefusedError(outcome.message + (advice if outcome.cause is Cause.WRONG_PASSWORD else ""))
        errors = (
            other.message for other in outcomes.values() if isinstance(other, JobFailure) and not is_absent(other)
        )
        if not is_new:
            return RepositoryDelivery(candidate.name, RepositoryChange.OPENED, tuple(errors))
        warnings = (*errors, *left_behind(candidate.name, self.transfers.all(), self.stacks.all()))
        return RepositoryDelivery(candidate.name, RepositoryChange.CREATED, warnings)

    async def _create(self, candidate: Repository, offer: RepositoryOffer, node: str) -> Outcome:
        """Create the repository, and open it once more. Some addresses accept a repository that never opens.

        Two creations at once can damage it. So the job's name follows from the repository, and a repeated delivery
        takes over the job of an interrupted one.
        """
        if await self._replaces_password(self.repositories[candidate.name], offer):
            raise RefusedError(
                "its address has no repository now, so the new password cannot be tested. Check the storage for a "
                "missing mount. To start an empty repository, keep the previous password, or use another address"
            )
        await self._await_transfers(candidate.name)
        facts = (candidate.url, candidate.network, sorted(candidate.env.items()), sorted(candidate.secrets.items()))
        created = await self._run(candidate, f"init-{self._hash(facts)}", node, Init())
        if isinstance(created, JobFailure):
            return created
        opened = await self._test(candidate, node)
        if isinstance(opened, JobFailure):
            raise RefusedError(f"restic has created it, but cannot open it again: {opened.message}")
        return opened

    async def _test(self, candidate: Repository, node: str) -> Outcome:
        return await self._run(candidate, f"open-{self.rng.getrandbits(48):012x}", node, _OPEN)

    async def _run(self, candidate: Repository, name: str, node: str, action: Action) -> Outcome:
        order = Order(f"skep-{name}", self.cluster, node, candidate.name, action, candidate=candidate)
        return await self.restic.run(order, SEARCH_S)

    async def _await_transfers(self, name: str) -> None:
        """Wait until no transfer uses the repository. Raises RefusedError after TRANSFERS_S.

        All steps of a transfer must reach the same repository, and any transfer may create it.
        """
        until_s = self.clock.monotonic_s() + TRANSFERS_S
        while busy := next((use for use in self.transfers.in_use() if use.repository == name), None):
            if self.clock.monotonic_s() >= until_s:
                subject = " ".join(noun_and_name(busy))
                raise RefusedError(f"{subject} is being copied. Run `skep install` again afterwards")
            await self.transfers.make_way([busy], "an install")
            await self.clock.sleep(1.0)

    # --- The Swarm's secrets

    def _hash(self, facts: object) -> str:
        return self.hashes.keyed_hash(repr(facts))[-16:]

    def _access(self, name: str, offer: RepositoryOffer) -> RepositoryAccess:
        """The offer as it is stored: with the names of the Swarm's secrets in place of their contents."""
        secrets = {item[0]: f"skep-{name[:40]}-{self._hash((name, item))}" for item in offer.secrets.items()}
        return RepositoryAccess(offer.url, offer.env, offer.network, secrets)

    async def _secrets(self) -> dict[str, ClusterObject]:
        async with self.jobs.manager(self.cluster) as manager:
            return {secret.name: secret for secret in await manager.cluster_objects("secret")}

    async def _create_secrets(self, name: str, offer: RepositoryOffer, access: RepositoryAccess) -> None:
        labels = self._labels(name)
        async with self.jobs.manager(self.cluster) as manager:
            for variable, secret in access.secrets.items():
                with suppress(ConflictError):
                    await manager.create_data("secret", {"Name": secret, "Labels": labels}, offer.secrets[variable])

    async def _replaces_password(self, before: Repository, offer: RepositoryOffer) -> bool:
        """Whether jobs use another password at the offer's address. The secrets may be the user's own."""
        existing = await self._secrets()

        async def differs(variables: Collection[str]) -> bool:
            secret = next((existing.get(before.secrets[name]) for name in variables if name in before.secrets), None)
            content = next((offer.secrets[name] for name in variables if name in offer.secrets), b"")
            async with self.jobs.manager(self.cluster) as manager:
                return secret is not None and not await manager.has_content(secret, content)

        return before.url == offer.url and not await differs(ADDRESS_VARIABLES) and await differs(PASSWORD_VARIABLES)

    def _labels(self, name: str) -> dict[str, str]:
        return {CONTROLLER_LABEL: self.jobs.controller, SECRET_LABEL: name}

    async def _remove_others(self, name: str, kept: Collection[str]) -> None:
        """Remove the repository's delivered secrets, except those `kept`. Docker keeps one that a job still uses."""
        async with self.jobs.manager(self.cluster) as manager:
            for secret in await manager.cluster_objects("secret"):
                if secret.name not in kept and self._labels(name).items() <= secret.labels.items():
                    with suppress(ConflictError):
                        await manager.remove_data(secret)


def _without_secret_values(repositories: Mapping[str, Repository | RepositoryOffer]) -> object:
    return {name: (given.url, given.env, given.network, {*given.secrets}) for name, given in repositories.items()}

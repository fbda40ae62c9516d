"""Tries a database's new login on its running server. `planner/volumes/database_logins.py` finds the changes."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass

from skep.controller.loop.observations import Observations
from skep.model.docker.exec import ExecRequest
from skep.model.spec import Key, WorkloadSpec
from skep.planner.volumes.database_logins import ACCEPTED, LoginChange, login_changes

RunInReplica = Callable[[Key, ExecRequest], Awaitable[str | None]]
"""Returns the output of a command in a running replica, or None if it could not run."""


@dataclass(frozen=True, slots=True)
class DatabaseLogins:
    """Finds the changed logins that their databases do not accept. A request without one costs nothing."""

    observations: Observations
    run: RunInReplica

    async def refused(
        self, wanted: Sequence[WorkloadSpec], running: Sequence[WorkloadSpec], contents: Mapping[str, bytes]
    ) -> list[LoginChange]:
        """The changes that were not seen to work. The arguments are those of `login_changes`."""
        return [change for change in login_changes(wanted, running, contents) if not await self._passes(change)]

    async def _passes(self, change: LoginChange) -> bool:
        """A database that neither runs nor has ever come up may still have its first start ahead."""
        key = change.old.key
        output = await self.run(key, change.login) if change.login else None
        if output is not None:
            return output.split()[-1:] == [ACCEPTED]
        is_managed = self.observations.made_in(key)
        return bool(is_managed) and not (await self.observations.record(key)).settled_image_spec

"""Advises where to move the volumes that keep a group from replacing or removing a machine.

Nodes that are about to leave themselves are no targets.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.observations import Observations
from skep.controller.volume_pins import Pins
from skep.model.errors import NotFoundError, NotReadyError, UnavailableError
from skep.model.spec import Key
from skep.model.state import Desired, Ledger, Member, MoveAdvice, Observed
from skep.planner.data_blocks import holds_data
from skep.planner.planner import departing_members
from skep.planner.volume_backups.targets import after_move, movable, name_of, targets
from skep.planner.volumes.changes import VolumeSurvey, survey_of


async def departing_nodes(observations: Observations, groups: Iterable[Key]) -> set[str]:
    """The IDs of the nodes that these groups will replace or remove, as they last observed them."""
    found: set[str] = set()
    for key in groups:
        if seen := observations.seen(key):
            found |= _node_ids(departing_members(seen.desired, seen.observed, (await observations.record(key)).ledger))
    return found


def _node_ids(members: Iterable[Member]) -> set[str]:
    return {member.node.id for member in members if member.node}


@dataclass(frozen=True, slots=True)
class MoveAdviser:
    """Adds suggested moves to an observation. It reads the Swarm only while a healthy machine is kept for its data."""

    pins: Pins
    clusters: ClusterRegistry
    observations: Observations

    async def advised(
        self, cluster: str, beside: Iterable[Key], ledger: Ledger, desired: Desired, observed: Observed
    ) -> Observed:
        """Add its moves to each healthy machine that is kept for its data. `beside` are the Swarm's other groups."""
        if not any(holds_data(desired, member) for member in observed.members):
            return observed
        going = departing_members(desired, observed, ledger)
        held = [member for member in going if member.healthy and member.node and holds_data(desired, member)]
        if not held or (survey := await self._survey(cluster)) is None:
            return observed
        avoided = _node_ids(going) | await departing_nodes(self.observations, beside)
        moves = _moves(survey, sorted(_node_ids(held)), avoided)
        members = (
            replace(member, advice=moves[member.node.id]) if member in held and member.node else member
            for member in observed.members
        )
        return replace(observed, members=tuple(members))

    async def _survey(self, cluster: str) -> VolumeSurvey | None:
        try:
            data = await self.pins.read(cluster, await self.clusters.manager(cluster))
        except (NotFoundError, NotReadyError, UnavailableError):
            return None
        return survey_of(data, await self.pins.declared(cluster), await self.pins.sites(cluster, data))


def _moves(survey: VolumeSurvey, sources: Iterable[str], avoided: set[str]) -> dict[str, tuple[MoveAdvice, ...]]:
    """Choose a target for the volumes of each source node, by node ID.

    Each move takes its room on the target, so that the advice can be followed as a whole.
    """
    found: dict[str, tuple[MoveAdvice, ...]] = dict.fromkeys(sources, ())
    for source in filter(None, map(survey.data.node, found)):
        for volumes in movable(survey, source.id):
            nodes, obstacle = targets(survey, volumes, source)
            target = next((node for node in nodes if node.id not in avoided), None)
            found[source.id] += (
                MoveAdvice(volumes[0], name_of(target, survey.data.nodes) if target else "", obstacle),
            )
            if target:
                survey = replace(survey, data=after_move(survey.data, volumes, source.id, target.id))
    return found

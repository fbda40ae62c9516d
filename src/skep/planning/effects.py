"""The whole of what a change does to members, where a plan has only the next steps: how many go, come and stay."""

from collections.abc import Iterable, Sequence

from skep.model.state import Desired, Ledger, Member, Observed
from skep.model.view import EffectView
from skep.planning import rollout
from skep.planning.census import Census, is_current, keep_order, take
from skep.planning.victims import first_to_go

MACHINE = "machine"
CONTAINER = "container"


def of_members(desired: Desired, observed: Observed, ledger: Ledger) -> tuple[EffectView, ...]:
    """Of machines, and of containers on plain Engines, when all that the planner will do is done."""
    census = take(desired, observed, ledger)
    what = CONTAINER if desired.numbered else MACHINE
    coming = len(census.creating)
    if desired.slots is None:
        kept, surplus = _cattle(census)
        missing = desired.size - len(kept) - coming
    else:
        kept, surplus = _pets(census)
        missing = desired.size - len({m.slot for m in kept} | {e.slot for e in census.creating})
    stays = desired.paused or rollout.is_refused(desired)
    replaced = [m for m in kept if not (stays or is_current(desired, m))]
    return _told(
        (
            _effect("create", what, max(0, missing)),
            _effect("replace", what, len(replaced), replaced),
            _effect("remove", what, len(surplus), surplus),
            _effect("keep", what, len(kept) - len(replaced)),
        )
    )


def _cattle(census: Census) -> tuple[Sequence[Member], Sequence[Member]]:
    """Those that are kept or replaced, and those that are too many."""
    extra = max(0, len(census.staying) + len(census.creating) - census.desired.size)
    order = first_to_go(census, census.staying)
    return order[extra:], order[:extra]


def _pets(census: Census) -> tuple[Sequence[Member], Sequence[Member]]:
    free = set(census.desired.slots or ())
    kept: list[Member] = []
    surplus: list[Member] = []
    for member in sorted(census.staying, key=lambda m: keep_order(census.desired, m)):
        (kept if member.slot in free else surplus).append(member)
        free.discard(member.slot)
    return kept, surplus


def of_replicas(there: int, wanted: int, *, current: int) -> tuple[EffectView, ...]:
    """The effects on the containers of a service. `current` of them have the wanted template already."""
    both = min(there, wanted)
    return _told(
        (
            _effect("create", CONTAINER, max(0, wanted - there)),
            _effect("replace", CONTAINER, max(0, both - current)),
            _effect("keep", CONTAINER, min(both, current)),
            _effect("remove", CONTAINER, max(0, there - wanted)),
        )
    )


def _effect(effect: str, what: str, count: int, members: Iterable[Member] = ()) -> EffectView:
    """Containers have no disk of their own: what they keep is in volumes, which stay."""
    if what == CONTAINER:
        return EffectView(effect, what, count)
    names = tuple(sorted(member.slot or member.id for member in members))
    return EffectView(effect, what, count, effect in ("replace", "remove"), names)


def _told(effects: Iterable[EffectView]) -> tuple[EffectView, ...]:
    return tuple(effect for effect in effects if effect.count)

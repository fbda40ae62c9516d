"""Says which machines stay because pinned data lives on them. Only the deletion of their group removes these.

A pin keeps a service on the node that has its volume. After a volume has moved, the previous node keeps an old copy as
a fallback.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from skep.model import suggest
from skep.model.formats.durations import duration_text
from skep.model.stacks.risks import Risk, RiskKind
from skep.model.state import Desired, Life, Member, Observed
from skep.model.volumes.copy_marks import TRIAL_S


def holds_data(desired: Desired, member: Member) -> bool:
    """Whether the member must stay. A host that moves to another group keeps its node."""
    return bool(member.volumes) and member.life is not Life.GONE and not desired.removed and not member.moves_to


def is_fallback(member: Member) -> bool:
    """Whether the member has only old copies, which stay until their services have run well elsewhere."""
    return bool(member.volumes) and member.node is not None and {*member.volumes} <= {*member.node.fallbacks}


def in_surplus_order(desired: Desired, members: Sequence[Member]) -> list[Member]:
    """Move healthy machines with data to the end of a removal order, and the other ones with data to its start.

    The latter stay, and count as the surplus. So no replacement is removed in their place. A fallback keeps its place,
    since it is free soon.
    """
    # All other members have rank 0, and the sort is stable.
    ranks = {m.id: 1 if m.healthy else -1 for m in members if holds_data(desired, m) and not is_fallback(m)}
    return sorted(members, key=lambda member: ranks.get(member.id, 0))


def without_advice(observed: Observed) -> Observed:
    """The observation without the targets of moves."""
    return replace(
        observed, members=tuple(replace(member, advice=()) if member.advice else member for member in observed.members)
    )


def deletion_risks(desired: Desired, members: Sequence[Member]) -> Iterator[Risk]:
    """The loss of the pinned volumes on the machines of a deleted group. A user's own hosts keep their disks."""
    holders = [member for member in members if holds_data(desired, member)]
    if holders and not desired.hosts:
        yield Risk(
            RiskKind.MACHINE_DESTROYED,
            f"pinned data is destroyed: {describe_held_volumes(holders)}",
            names=tuple(sorted({volume for member in holders for volume in member.volumes})),
            remedy="To keep it, first run `skep volume move` or `skep volume backup`",
        )


def unseen_deletion_risk(group: str) -> Risk:
    """The risk of deleting a group whose machines skep has not listed. Only the group's name can accept it."""
    return Risk(
        RiskKind.MACHINE_DESTROYED,
        f"pinned data may be destroyed: skep has not seen the machines of group {group} yet",
        names=(group,),
        remedy="Try again once `skep status` shows them",
    )


def left_data_risk(address: str, data: Mapping[str, Sequence[str]]) -> Risk:
    """The risk of removing a host that has the only copy of this data, which is given by service."""
    copies = " and ".join(f"{service} ({', '.join(names)})" for service, names in data.items())
    return Risk(
        RiskKind.DATA_LEFT_ON_HOST,
        f"host {address} leaves with the only copy of the data of {copies}, which is empty on any other host",
        names=(address,),
        remedy="Keep the host listed until that data is in a pinned volume, or copied to the other hosts",
    )


def unseen_host_risk(address: str, error: str) -> Risk:
    """The risk of removing a host while its Swarm does not tell which services run there."""
    return Risk(
        RiskKind.DATA_LEFT_ON_HOST,
        f"host {address} may leave with the only copy of some data: skep cannot list its services ({error})",
        names=(address,),
        remedy="Try again once the Swarm answers",
    )


def describe_held_volumes(members: Iterable[Member], noun: str = "machine") -> str:
    """Say where the data is: `machine m1 holds volume db_data; machine m2 holds volumes a, b`."""
    return "; ".join(
        f"{noun} {_name(member)} holds volume{'s' if len(member.volumes) > 1 else ''} {', '.join(member.volumes)}"
        for member in members
    )


def _name(member: Member) -> str:
    name = member.slot or member.id
    node = member.node.hostname if member.node else ""
    return name if node in ("", name) else f"{name} (node {node})"


def explain_block(members: Sequence[Member], noun: str = "machine", way_to_room: str = "") -> str:
    """Name the machines, their volumes, and the commands that move the data or give it up.

    `way_to_room` says how to get a node if none fits. Without it, the members' advice is not used.
    """
    holders = [_without_fallbacks(member) for member in members if not is_fallback(member)]
    trials = [_explain_trial(member, noun) for member in members if is_fallback(member)]
    return "; ".join([_explain_pins(holders, noun, way_to_room), *trials] if holders else trials)


def _without_fallbacks(member: Member) -> Member:
    fallbacks = member.node.fallbacks if member.node else ()
    return replace(member, volumes=tuple(volume for volume in member.volumes if volume not in fallbacks))


def _explain_trial(member: Member, noun: str) -> str:
    """Describe a machine that stays only for old copies, while their services prove the new ones."""
    assert member.node is not None
    volume = _only({*member.volumes})
    node = member.node.hostname or member.node.id
    return (
        f"{noun} {_name(member)} keeps the old copy of {', '.join(member.volumes)} until the services have run on the "
        f"new one for {duration_text(TRIAL_S)}, and while it is up with writes that are not saved. "
        f"To return to it, run `{suggest.pin_with_loss(volume, node)}`. "
        f"To give it up, run `skep volume rm {volume} --node {node} --yes`"
    )


def _explain_pins(members: Sequence[Member], noun: str, way_to_room: str) -> str:
    """Describe the machines with pinned volumes, and the ways to move, restore or give up the data."""
    volume = _only({volume for member in members for volume in member.volumes})
    ways = [_way_to_move([member for member in members if member.healthy], way_to_room)]
    if any(not member.healthy for member in members):
        ways.append("If it is beyond repair, restore a backup: `skep status` has the command, under its node")
    ways.append(
        f"To give the data up, run `skep volume rm {volume} {suggest.accept_loss(volume)}`, or start without it on "
        f"another node: `{suggest.pin_with_loss(volume, 'NODE')}`"
    )
    return ". ".join(filter(None, (describe_held_volumes(members, noun), *ways)))


def _only(volumes: set[str]) -> str:
    """The volume's name for a command, or the placeholder VOLUME if there are several."""
    return min(volumes) if len(volumes) == 1 else "VOLUME"


def _way_to_move(members: Sequence[Member], way_to_room: str) -> str:
    """Advise how to move the volumes off these healthy machines; empty if there are none."""
    if not members:
        return ""
    advice = [move for member in members for move in member.advice] if way_to_room else []
    why = next((f" ({move.obstacle})" for move in advice if move.obstacle), "")
    if ready := [f"`skep volume move {move.volume} {move.node}`" for move in advice if move.node]:
        stuck = ", ".join(move.volume for move in advice if not move.node)
        rest = f". No node that stays fits {stuck} yet{why}: {way_to_room}" if stuck else ""
        return f"To move the data, run {' and '.join(ready)}{rest}"
    command = f"`skep volume move {_only({volume for member in members for volume in member.volumes})} NODE`"
    if advice:
        return f"No node that stays fits the data yet{why}: {way_to_room}, and then run {command}"
    return f"To move the data to a node that stays, run {command}"

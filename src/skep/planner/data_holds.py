"""Says which machines stay because pinned data lives on them. Only the deletion of their group removes these."""

from collections.abc import Iterable, Sequence

from skep.model.state import Desired, Life, Member


def holds_data(desired: Desired, member: Member) -> bool:
    """Whether the member must stay. A host that moves to another group keeps its node."""
    return bool(member.volumes) and member.life is not Life.GONE and not desired.removed and not member.moves_to


def in_surplus_order(desired: Desired, members: Sequence[Member]) -> list[Member]:
    """Move healthy machines with data to the end of a removal order, and the other ones with data to its start.

    The latter stay, and count as the surplus. So no replacement is removed in their place.
    """
    return sorted(members, key=lambda one: (1 if one.healthy else -1) if holds_data(desired, one) else 0)


def whereabouts(members: Iterable[Member], noun: str = "machine") -> str:
    """`machine m1 holds volume db_data; machine m2 holds volumes a, b`."""
    return "; ".join(
        f"{noun} {_name(one)} holds volume{'s' if len(one.volumes) > 1 else ''} {', '.join(one.volumes)}"
        for one in members
    )


def _name(member: Member) -> str:
    name, node = member.slot or member.id, member.node.hostname if member.node else ""
    return name if node in ("", name) else f"{name} (node {node})"


def explain_hold(members: Sequence[Member], noun: str = "machine") -> str:
    """Name the machines, their volumes, and the commands that give the data up."""
    volumes = {volume for one in members for volume in one.volumes}
    volume = volumes.pop() if len(volumes) == 1 else "VOLUME"
    return (
        f"{whereabouts(members, noun)}. To give the data up, run `skep volume rm {volume} --force`, or start without "
        f"it on another node: `skep volume pin {volume} NODE --force`"
    )

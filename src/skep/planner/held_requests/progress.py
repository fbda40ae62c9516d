"""Follows a hold from one observation, a *look*, to the next, and says when it ends. Times are monotonic.

Usually the hold is placed, the update is sent, the old container stops, and the hold ends when the new one answers.

A hold limits the open requests of a domain, and the proxy answers further ones with 429. That limit also counts the
requests that do not wait, so a forgotten hold would throttle a healthy site. Therefore a hold also ends if its update
is never sent, if two successors crash, or if the service has not answered for a minute.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from skep.model.docker.engine import EXITED_STATES, WANTED_STATES, Task
from skep.model.docker.swarm_errors import is_start_race
from skep.model.domains.held_requests import BLACKOUT_MAX_S

UNUSED_S = 45.0
"""A hold that was placed ahead of its release ends after this long, unless that release has stopped the service."""

BEGIN_S = 5.0
"""The time that Swarm gets to begin an update. After that, old containers that still run are taken to stay."""

CRASHES_MAX = 2
"""A hold ends once this many successors have crashed. One crash leaves time for a rollback.

Traefik counts the open requests anew whenever a container comes or goes, so a loop of crashes would defeat the cap.
"""


@dataclass(frozen=True, slots=True)
class Look:
    """An observation of a held service.

    is_updating: Swarm is in the middle of its update.
    is_serving: a container runs, and visitors get answers without the hold.
    is_certain: false if a login may have answered in place of a container that does not listen yet.
    """

    at_s: float
    tasks: Sequence[Task] = ()
    is_updating: bool = False
    is_serving: bool = False
    is_certain: bool = True


@dataclass(frozen=True, slots=True)
class Blackout:
    """The time since the update of a held service was sent, at `sent_s`.

    old: the IDs of the tasks from before the update.
    served_s: the last time at which the service was known to serve.
    is_open: it has not served since then.
    longest: the start and the length of the longest time without service, if a look has seen any.
    """

    sent_s: float
    old: frozenset[str]
    served_s: float
    is_open: bool = False
    longest: tuple[float, float] | None = None


def with_update(blackout: Blackout | None, tasks: Sequence[Task], now_s: float) -> Blackout:
    """The blackout after an update of these tasks. A rollback continues that of its release, with no new minute."""
    old = frozenset(task.id for task in tasks)
    return replace(blackout, sent_s=now_s, old=old) if blackout else Blackout(now_s, old, now_s)


def with_look(blackout: Blackout, look: Look) -> Blackout:
    """The blackout after a look at the service. An answer that may be a login's neither opens nor closes it."""
    if look.is_serving and not look.is_certain:
        return blackout
    length_s = look.at_s - blackout.served_s
    is_longest = (blackout.is_open or not look.is_serving) and (
        blackout.longest is None or length_s > blackout.longest[1]
    )
    longest = (blackout.served_s, length_s) if is_longest else blackout.longest
    served_s = look.at_s if look.is_serving else blackout.served_s
    return replace(blackout, served_s=served_s, is_open=not look.is_serving, longest=longest)


def is_over(blackout: Blackout, look: Look) -> bool:
    """Whether the hold ends with this look: the successors serve, or they are given up."""
    if not look.is_serving:
        return bool(why_given_up(blackout, look))
    if not look.is_certain:
        return look.at_s - blackout.sent_s >= BLACKOUT_MAX_S
    wanted = [task for task in look.tasks if task.desired_state in WANTED_STATES]
    is_replaced = all(task.runs and task.id not in blackout.old for task in wanted)
    return is_replaced or (not look.is_updating and look.at_s - blackout.sent_s >= BEGIN_S)


def why_given_up(blackout: Blackout, look: Look) -> str:
    """The reason why visitors wait no longer for a service that does not serve, or ""."""
    ended = (task for task in look.tasks if task.state in EXITED_STATES and task.id not in blackout.old)
    crashes = sum(not is_start_race(task.error) for task in ended)
    if crashes >= CRASHES_MAX:
        return f"{crashes} new containers have failed"
    return f"it has not answered for {BLACKOUT_MAX_S:g} s" if look.at_s - blackout.served_s >= BLACKOUT_MAX_S else ""


def is_unused(placed_s: float, look: Look) -> bool:
    """Whether a hold ends although its update was not sent: the update is late, or the old containers have crashed."""
    return look.at_s - placed_s >= UNUSED_S or not any(task.runs for task in look.tasks)

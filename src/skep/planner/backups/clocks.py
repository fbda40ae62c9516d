"""Recognises backups from the future, which a wrong clock has dated.

Such a backup looks like the newest one until its date has come. skep cannot tell which clock is wrong: that of the
backup, or the present one.
"""

from skep.model.durations import time_text

SKEW_S = 300.0
"""How far a node's clock may be ahead of the server's before its backups count as from the future."""


def is_future(time_s: float, now_s: float) -> bool:
    """Whether a wall time is later than the usual difference between clocks explains."""
    return time_s > now_s + SKEW_S


def future_text(subject: str, time_s: float, now_s: float) -> str:
    """Say that a backup of `subject`, such as `stack shop`, is from the future."""
    return (
        f"a backup of {subject} is dated {time_text(time_s)}, but it is now {time_text(now_s)}. One of the two clocks "
        "is wrong, so skep cannot tell which backup is the newest"
    )

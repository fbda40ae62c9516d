"""Starts tasks in a group that may be ending with the leader's term."""

import asyncio
from collections.abc import Coroutine
from typing import Any


def start_task(group: asyncio.TaskGroup, work: Coroutine[Any, Any, None], name: str) -> bool:
    """Start the work. Returns False if the group is ending: the next leader finds the work in the store."""
    try:
        group.create_task(work, name=name)
    except RuntimeError:  # a group has no other way to tell
        work.close()
        return False
    return True

"""Watches the databases of a deploy until they listen. `planner/stacks/database_starts.py` says which, and why."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from skep.controller.state.stack_workloads import wanted_workloads
from skep.model.errors import SkepError, StaleTermError
from skep.model.spec import Key
from skep.planner.stacks.database_starts import INIT_S, awaited_databases
from skep.planner.stacks.deploy import StackFacts
from skep.store.documents import SpecDocument
from skep.system.logs import log

IsClosed = Callable[[Key, float], Awaitable[bool]]
"""Whether a workload has a container of at most this many seconds that was seen not to listen."""


@dataclass(slots=True)
class _Memory:
    """The databases of one generation: those that listen or cannot be read, and those that do not listen yet."""

    generation: int
    passed: set[str] = field(default_factory=set)
    closed: frozenset[str] = frozenset()


class DatabaseStarts:
    """The databases of each stack that are healthy, but accept no connections. A new leader looks again."""

    def __init__(self, is_closed: IsClosed) -> None:
        self._is_closed = is_closed
        self._memories: dict[Key, _Memory] = {}

    def known(self, document: SpecDocument) -> frozenset[str]:
        """The result of the last `look` during the stack's newest deploy."""
        return self._memory(document).closed

    async def look(self, document: SpecDocument, cluster: str, facts: StackFacts) -> frozenset[str]:
        """Return the short names of the awaited databases that do not listen. After an error, the last result stays."""
        if facts.succeeded or facts.removed:
            self.forget(document.key)
            return frozenset()
        memory = self._memory(document)
        specs = wanted_workloads(document.spec, cluster)
        closed = set()
        for name in sorted(awaited_databases(facts, specs) - memory.passed):
            try:
                is_closed = await self._is_closed(specs[name].key, INIT_S)
            except StaleTermError:
                raise
            except (SkepError, TimeoutError) as error:
                log.debug("cannot read a database's sockets", workload=specs[name].name, error=type(error).__name__)
                is_closed = name in memory.closed
            if is_closed:
                closed.add(name)
            else:
                memory.passed.add(name)
        memory.closed = frozenset(closed)
        self._memories[document.key] = memory
        return memory.closed

    def forget(self, key: Key) -> None:
        self._memories.pop(key, None)

    def _memory(self, document: SpecDocument) -> _Memory:
        memory = self._memories.get(document.key)
        return memory if memory and memory.generation == document.generation else _Memory(document.generation)

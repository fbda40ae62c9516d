"""Asks the server on each manager for its build and settings. `planner/explain/installed_problems.py` decides."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace

from skep.controller.loop.alarm import Alarm
from skep.controller.maintenance.records import MaintenanceRecords
from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.controller.status.overview.monitor import Monitor
from skep.model.defaults import NEW_DEFAULTS, SWITCH_COMMAND
from skep.model.installation.installed import ExpectedServers, Installed, ServerReply
from skep.model.maintenance import RoundState
from skep.model.views.overview import Attention, NodeState, NodeSummary, ProblemView
from skep.planner.doctor import firewall_checks
from skep.planner.explain.installed_problems import is_installing, server_problem
from skep.ports import Clock
from skep.store.documents import EXPECTED_SERVERS_PATH

AskServer = Callable[[str], Awaitable[ServerReply]]
"""Asks the server on the host with this address, within a time limit."""

SERVERS = "the installed servers"
"""The name of this work."""

# The pause between two looks at the servers: when all is well, and otherwise.
LOOK_S = 30.0
TROUBLED_LOOK_S = 3.0


class InstalledServers:
    """The leader's task that compares each manager's server with what the last install expects. It calls no engine."""

    def __init__(
        self,
        own: Installed,
        store: LeaderStore,
        ask: AskServer,
        monitor: Monitor,
        rounds: MaintenanceRecords,
        clock: Clock,
    ) -> None:
        self._own = own
        self._ask = ask
        self._monitor = monitor
        self._rounds = rounds
        self._clock = clock
        self._documents = Documents(store, EXPECTED_SERVERS_PATH, ExpectedServers, is_disposable=True)
        self._first_install = ExpectedServers(installing_since_s=clock.wall_s())
        self.alarm = Alarm(clock)
        self.listeners = self._documents.listeners
        self.listeners.append(self.alarm.ring)

    async def announce(self) -> ExpectedServers:
        """Note that an install begins. No new problem is raised until `expect`, or until it counts as interrupted."""
        return await self.expect(replace(await self.expected(), installing_since_s=self._clock.wall_s()))

    async def expect(self, expected: ExpectedServers) -> ExpectedServers:
        """Store what the servers should run from now on."""
        await self._documents.put(self._own.name, expected)
        return expected

    async def expected(self) -> ExpectedServers:
        return await self._documents.get(self._own.name) or self._first_install

    async def suggestions(self) -> tuple[str, ...]:
        """The doctor's suggestions for the installation, as its last complete install has left it."""
        expected = await self.expected()
        if not expected.build:
            return ()
        suggestions = []
        if expected.defaults != NEW_DEFAULTS.name:
            advice = f"`{SWITCH_COMMAND}` shows what the new ones change, and asks before it switches"
            suggestions.append(f"{self._own.name} has the defaults from before skep {NEW_DEFAULTS.name}. {advice}.")
        if expected.firewall is None:
            suggestions.append(firewall_checks.SUGGESTION)
        return tuple(suggestions)

    async def step(self) -> float:
        """Ask the servers, and update their problems. Returns the wall time of the next look."""
        managers = [node for node in self._monitor.nodes if node.group == self._own.name]
        asked = list(filter(self._must_serve, managers))
        expected = await self.expected()
        replies = await asyncio.gather(*(self._reply(node.machine) for node in asked))
        found = (server_problem(node, reply, expected) for node, reply in zip(asked, replies, strict=True))
        is_excused = is_installing(expected, self._clock.wall_s())
        problems = [problem for problem in found if problem and (not is_excused or self._needs_user(problem))]
        self._monitor.set_problems(SERVERS, problems)
        is_calm = managers and asked == managers and not problems
        return self._clock.wall_s() + (LOOK_S if is_calm else TROUBLED_LOOK_S)

    def _must_serve(self, node: NodeSummary) -> bool:
        """Whether the manager's server should answer now. A host that is down or being maintained is excused."""
        last = self._rounds.of(node.cluster).last
        is_patched = last and last.round.state is RoundState.RUNNING and last.round.node_id == node.node_id
        return node.state is NodeState.READY and not is_patched  # a host that is down has a problem of its own

    def _needs_user(self, problem: ProblemView) -> bool:
        """Whether the problem already calls for a user. The mere start of an install must resolve no alert."""
        known = self._monitor.previous(problem)
        return known is not None and known.attention is Attention.NEEDS_YOU

    async def _reply(self, address: str) -> ServerReply:
        own = self._own
        return ServerReply(own.build, own.digest) if address == own.address else await self._ask(address)

"""Mutation tests for the planner. Each mutant replaces one source snippet; a survivor reveals a missing test.

A mutant is a separate copy of skep.planner under its own name, so the real planner is never patched.
"""

import importlib.util
import itertools
import re
import sys
import types
from dataclasses import dataclass
from pathlib import Path

import skep.planner
from tests.sim.planner_world import Planner

ORDER = (
    *("members", "quorum", "placement", "restarts", "probation", "data_blocks", "plan_builder"),
    *("pulls", "replicas", "rollout", "health", "hosts", "planner"),
)
"""Load order: each module imports only earlier ones."""

_numbers = itertools.count()


@dataclass(frozen=True)
class Mutant:
    """`old` must occur exactly once in `module`. `breaks` describes the broken promise.

    `numbered` mutants concern containers, and run in the simulation of engines.
    """

    breaks: str
    module: str
    old: str
    new: str
    numbered: bool = False

    def __str__(self) -> str:
        return self.breaks


class LostSnippetError(AssertionError):
    """The snippet no longer matches the source. Update the mutant."""


def planner_of(mutant: Mutant) -> Planner:
    """The `plan` function of a copy of the planner in which the snippet is replaced."""
    package = f"mutant_planner_{next(_numbers)}"
    root = types.ModuleType(package)
    root.__path__ = []
    sys.modules[package] = root
    for name in ORDER:
        setattr(root, name, _load(package, name, mutant))
    planner: Planner = root.planner.plan
    return planner


def _load(package: str, name: str, mutant: Mutant) -> types.ModuleType:
    source = _source(name)
    if name == mutant.module:
        if source.count(mutant.old) != 1:
            raise LostSnippetError(f"{mutant}: {mutant.old!r} occurs {source.count(mutant.old)} times in {name}.py")
        source = source.replace(mutant.old, mutant.new)
    module = types.ModuleType(f"{package}.{name}")
    sys.modules[module.__name__] = module
    source = re.sub(r"skep\.planner(?!\.render)", package, source)  # `render/` has no mutants, and is shared
    exec(compile(source, f"{package}/{name}.py", "exec"), module.__dict__)
    return module


def _source(name: str) -> str:
    spec = importlib.util.find_spec(f"{skep.planner.__name__}.{name}")
    if spec is None or spec.origin is None:
        raise LostSnippetError(f"there is no module {name}")
    return Path(spec.origin).read_text(encoding="utf-8")


def forget() -> None:
    """Remove all mutants from the modules that are loaded."""
    for name in [n for n in sys.modules if n.startswith("mutant_planner_")]:
        del sys.modules[name]


OF_GROUPS = (
    # counting
    Mutant(
        "creations in flight are not counted",
        "plan_builder",
        "len(census.staying) + len(census.creating)",
        "len(census.staying)",
    ),
    Mutant(
        "unknown is taken for absent",
        "members",
        "staying=tuple(m for m in others if m.life not in ENDED)",
        "staying=tuple(m for m in others if m.life not in (*ENDED, Life.UNKNOWN))",
    ),
    Mutant("silence is taken for emptiness", "planner", "if EVERYTHING in observed.silent:", "if False:"),
    Mutant(
        "what is gone is never cleaned up",
        "planner",
        "_MACHINES_AND_SERVICES: Sequence[Step] = (\n    _clean_up,\n",
        "_MACHINES_AND_SERVICES: Sequence[Step] = (\n",
    ),
    Mutant("nothing is ever filled", "planner", "    _fill_missing,\n", ""),
    Mutant(
        "surplus stays", "planner", "    _remove_surplus,\n    health.start_stopped,\n", "    health.start_stopped,\n"
    ),
    Mutant(
        "pets are filled although their slot is taken",
        "planner",
        "(*census.staying, *census.leaving, *census.gone)",
        "()",
    ),
    Mutant(
        "creations in flight are forgotten per slot",
        "planner",
        "(*census.creating, *updating)",
        "updating",
    ),
    Mutant(
        "members are taken in the order in which they were listed",
        "members",
        "sorted(observed.members, key=lambda m: m.id)",
        "list(observed.members)",
    ),
    # victims
    Mutant(
        "the healthy go first",
        "members",
        "        member.health is Health.HEALTHY,\n",
        "        member.health is not Health.HEALTHY,\n",
    ),
    Mutant(
        "outdated ones go first whatever their health",
        "members",
        "    return (\n        REMOVAL_RANK[member.life],\n",
        "    return (\n        is_current(desired, member),\n        REMOVAL_RANK[member.life],\n",
    ),
    Mutant("the oldest of equals go first", "members", "        -member.created_s,\n", "        member.created_s,\n"),
    Mutant("the leader goes first", "members", "        member.leader,\n", "        not member.leader,\n"),
    Mutant("of duplicates the sick one is kept", "members", "        return 3\n", "        return -1\n"),
    Mutant(
        "surplus of unknown health is removed",
        "planner",
        "if member.life is Life.RUNNING and not health_known(builder.census.observed):",
        "if False:",
    ),
    Mutant(
        "surplus is removed below the floor",
        "planner",
        "return rollout.may_leave(builder, member)",
        "return True",
    ),
    # rolls
    Mutant(
        "the surge has no limit",
        "rollout",
        "room = desired.size + desired.max_surge - builder.total",
        "room = desired.size",
    ),
    Mutant(
        "the surge is not used",
        "rollout",
        "room = desired.size + desired.max_surge - builder.total",
        "room = desired.size - builder.total",
    ),
    Mutant(
        "a roll takes the healthy without sparing",
        "rollout",
        "may_leave(builder, member):",
        "True:",
    ),
    Mutant("a roll removes all at once", "rollout", "limit=removals_max(desired)", "limit=100"),
    Mutant(
        "only the fingerprint is compared",
        "members",
        "return bool(member.replace_sha) and member.replace_sha == desired.replace_sha",
        "return False",
    ),
    Mutant("a roll goes on while healths are unknown", "rollout", "elif not _is_known(builder):", "elif False:"),
    Mutant("the surge outlives the roll", "planner", "min(surge, outdated)", "surge"),
    Mutant(
        "the only manager is rolled",
        "rollout",
        "return desired.role is Role.MANAGER and desired.formed and desired.size == 1",
        "return False",
    ),
    Mutant("a pause is ignored", "rollout", " or desired.paused:", ":"),
    Mutant(
        "nobody is told of a pause",
        "rollout",
        "if desired.paused and (waits or desired.given_up):",
        "if False:",
    ),
    # starts and remedies
    Mutant("nothing is started", "planner", "    health.start_stopped,\n", ""),
    Mutant(
        "a hopeless start is tried for ever", "health", "failure.count >= census.desired.limits.start_attempts", "False"
    ),
    Mutant(
        "managers are given up like workers",
        "health",
        "return not _votes(census.desired) and failure",
        "return failure",
    ),
    Mutant("surplus is started first", "health", "return member.id in builder.unwanted and", "return False and"),
    Mutant("the sick are never replaced", "planner", "    health.replace_unhealthy,\n", ""),
    Mutant("the sick are replaced at once", "health", "member.sick_s >= _health_timeout_s(desired, member)", "True"),
    Mutant(
        "all sick are replaced together",
        "health",
        "builder.remove(member, Reason.UNHEALTHY, limit=1)",
        "builder.remove(member, Reason.UNHEALTHY, limit=99)",
    ),
    Mutant("there is no brake", "health", "return max(1, desired.size // 3)", "return 99"),
    # back-off, holds, what is under way
    Mutant("back-off is ignored", "plan_builder", "failure is None or failure.retry_s <= self.now_s", "True"),
    Mutant(
        "after a refusal all are tried again",
        "plan_builder",
        "            limit = 1 - self.census.creations\n",
        "            pass\n",
    ),
    Mutant(
        "creations have no limit",
        "plan_builder",
        "if failure or self.creations >= limit or self._is_full():",
        "if failure or self._is_full():",
    ),
    Mutant(
        "what is on its way out takes no room of the surge",
        "plan_builder",
        "or self.creations >= limit or self._is_full():",
        "or self.creations >= limit:",
    ),
    Mutant("machines of two groups leave a Swarm at once", "plan_builder", "if desired.hold_drain:", "if False:"),
    Mutant("several machines leave a Swarm at once", "plan_builder", "< desired.drains_max", "< 99"),
    Mutant("what is under way on a member is ignored", "members", "return frozenset(acted_on | ", "return frozenset("),
    Mutant("what is being created is acted on", "members", "if m.request in requests})", "if False})"),
    Mutant(
        "removals under way are forgotten",
        "members",
        "leaving_ids = {e.member for e in ledger.entries if e.kind in REMOVALS}",
        "leaving_ids: set[str] = set()",
    ),
    Mutant("a hold is ignored", "planner", "if empty and desired.hold:", "if False:"),
    Mutant(
        "a removed key is refilled",
        "planner",
        "    if desired.removed:\n        return _REMOVED_NUMBERED if desired.numbered else (_remove_all,)\n",
        "",
    ),
    Mutant("what is not ours is removed", "plan_builder", "if not_ours or unreachable", "if unreachable"),
    Mutant(
        "an undone revision is applied again and again",
        "planner",
        "return census.desired.in_place and member.rolled_back and",
        "return False and",
    ),
    # pinned data
    Mutant("data is no reason to stay", "data_blocks", "bool(member.volumes) and member.life", "False and member.life"),
    Mutant("a failed machine goes with its data", "plan_builder", "if self.holds(member):", "if False:"),
    Mutant("a lost machine is kept for its data", "data_blocks", " and member.life is not Life.GONE", ""),
    Mutant("data blocks the deletion of its group", "data_blocks", " and not desired.removed", ""),
    Mutant("a scale-in holds although another machine could go", "data_blocks", "1 if m.healthy else -1", "-1"),
    Mutant("a replacement goes in place of the failed machine", "data_blocks", "1 if m.healthy else -1", "1"),
    Mutant(
        "a failed machine with data gets no replacement",
        "plan_builder",
        "            self.set_aside.add(member.id)\n            self.total -= 1\n",
        "            self.set_aside.add(member.id)\n",
    ),
    Mutant(
        "a machine with data that won't start is not replaced",
        "planner",
        "    health.replace_beside_unstartable,\n",
        "",
    ),
    Mutant("a held machine gets a successor", "rollout", "(*census.current, *kept)", "census.current"),
    Mutant("a held machine stops the repair of others", "health", "len(sick) - replaced >", "len(sick) >"),
    Mutant("nobody is told of a hold for data", "planner", "in sorted(builder.held)]", "in ()]"),
    # managers
    Mutant(
        "two changes to the managers at once", "quorum", 'return "another manager change is under way"  # N2', "pass"
    ),
    Mutant(
        "a manager joins while another does not answer",
        "quorum",
        "missing = [m.id for m in (*census.staying, *census.leaving) if not m.healthy]",
        "missing: list[str] = []",
    ),
    Mutant("N6 reversed: a successor joins beside the dead", "quorum", "if census.gone:", "if False:"),
    Mutant("no spare is kept", "quorum", "spare = 0 if target == 1 or overridden else 1", "spare = 0"),
    Mutant(
        "a voluntary change while one does not answer", "quorum", "if rest < 1 or reachable < members:", "if rest < 1:"
    ),
    Mutant(
        "the dead are removed without a majority",
        "quorum",
        "return reachable_others >= majority(members - 1)",
        "return True",
    ),
    Mutant(
        "the own machine goes", "plan_builder", "if is_own_machine(self.census.desired, member) and", "if False and"
    ),
    Mutant("half is a majority", "quorum", "return members // 2 + 1", "return members // 2"),
    Mutant("managers are treated as workers", "plan_builder", "if is_manager and (", "if False and ("),
)

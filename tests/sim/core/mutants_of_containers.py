"""Planner mutants for containers on plain Engines."""

from tests.sim.core.mutants import Mutant


def _numbered(breaks: str, module: str, old: str, new: str) -> Mutant:
    return Mutant(breaks, module, old, new, numbered=True)


OF_CONTAINERS = (
    # pace
    _numbered(
        "no batch is ever too large",
        "placement",
        "if streak >= STREAK_FULL:",
        "if True:",
    ),
    _numbered("batches overlap", "placement", "if len(counted) > made:", "if False:"),
    _numbered(
        "a batch waits for starts", "placement", "made = sum(e.phase is Phase.CREATED for e in counted)", "made = 0"
    ),
    _numbered("batches never grow", "placement", "return 1 << ((streak + 1).bit_length() - 1)", "return 1"),
    _numbered(
        "a refusal is followed by a batch",
        "placement",
        "return max(0, min(room, 1 - len(counted)))",
        "return max(0, room)",
    ),
    _numbered(
        "a silent source holds up all others",
        "placement",
        "[e for e in under_way if not _is_throttled(census, e)]",
        "under_way",
    ),
    _numbered("back-off of the key is ignored", "plan_builder", "or self._creation_waits(from_settled)", ""),
    _numbered("what is on its way out takes no room", "plan_builder", "self.total + self.going >=", "self.total >="),
    # places
    _numbered(
        "lost sources are used",
        "placement",
        "s not in census.observed.lost.union(self.silent)]",
        "s not in self.silent]",
    ),
    _numbered("silent sources are used", "placement", "s in census.observed.silent or", "False or"),
    _numbered(
        "a source that owes an answer is asked more", "placement", "or s in census.unresponsive & trying", "or False"
    ),
    _numbered("ports are taken twice", "placement", "return not self._desired.per_source_max or", "return True or"),
    _numbered(
        "a port is free before its holder is gone",
        "placement",
        "self._held = self._load + Counter(m.source for m in census.leaving)",
        "self._held = self._load.copy()",
    ),
    _numbered(
        "the fullest source is filled",
        "placement",
        "self._lasting[source], self._load[source]",
        "-self._lasting[source], -self._load[source]",
    ),
    _numbered(
        "one that refused is asked first", "placement", "failure is not None and failure.retry_s > self._now_s", "False"
    ),
    _numbered(
        "one on which members fail is asked first", "placement", "return (source in self._failing, ", "return (False, "
    ),
    _numbered(
        "one on which members failed is never asked again",
        "placement",
        " and now_s < s.at_s[0] + WITHIN_S)",
        ")",
    ),
    _numbered("one failure puts a source behind the others", "placement", "len(s.at_s) == TIMES_MAX and ", ""),
    _numbered(
        "one that refused comes after one on which members fail",
        "placement",
        "(source in self._failing, is_backing_off, ",
        "(is_backing_off, source in self._failing, ",
    ),
    _numbered(
        "what is chosen on a source is forgotten",
        "placement",
        "self._lasting[source] += 1",
        "self._lasting[source] += 0",
    ),
    _numbered(
        "a source that was never heard is taken for empty",
        "replicas",
        "return bool(hold or builder.census.observed.unlisted)",
        "return bool(hold)",
    ),
    # jobs
    _numbered(
        "what has completed is done again",
        "replicas",
        "    held |= builder.census.desired.done\n",
        "",
    ),
    # images
    _numbered(
        "an image that could not be had is asked for again at once",
        "placement",
        "if failure.retry_s > now_s or s in trying}",
        "if s in trying}",
    ),
    _numbered(
        "an image that could not be had is asked for many times at once",
        "placement",
        "if failure.retry_s > now_s or s in trying}",
        "if failure.retry_s > now_s}",
    ),
    _numbered(
        "an image that one engine can't get holds up all others",
        "members",
        "return self.unresponsive.union(self.pulls)",
        "return self.unresponsive",
    ),
    _numbered("an image that can't be had is not told", "replicas", "    _note_failed_pulls(builder)\n", ""),
    _numbered(
        "an image is looked for when nothing is missing",
        "replicas",
        "    if len(census.current) >= census.desired.size:\n        return\n",
        "",
    ),
    _numbered(
        "what serves goes for an image that can't be had",
        "rollout",
        "if not (member.healthy and replicas.must_create_first(builder)) and may_leave",
        "if may_leave",
    ),
    # slots
    _numbered("numbers are never filled", "planner", "    _fill_numbers,\n", ""),
    _numbered(
        "numbers under way are forgotten",
        "replicas",
        "    held |= {e.slot for e in builder.census.ledger.entries if e.kind is ActionKind.CREATE}\n",
        "",
    ),
    _numbered(
        "a number is taken before it is vacated",
        "replicas",
        "if slot not in vacated and not _waits(builder, slot):",
        "if not _waits(builder, slot):",
    ),
    _numbered(
        "another number is made for one that waits",
        "replicas",
        "    builder.openings.update(slots)\n",
        "    builder.openings.update(s for s in slots if not _waits(builder, s))\n",
    ),
    _numbered(
        "crash loops are not waited for",
        "replicas",
        "        builder.wake_in(failure.retry_s - builder.now_s)\n        return True\n",
        "        builder.wake_in(failure.retry_s - builder.now_s)\n",
    ),
    _numbered(
        "retries have no end", "restarts", "return 0 < desired.limits.restarts_max <= failure.count", "return False"
    ),
    _numbered("a crash loop is not told", "replicas", "elif failure.count >= CRASH_LOOP_ENDS:", "elif False:"),
    _numbered("a partition is not told", "replicas", "    if census.observed.partitioned:\n", "    if False:\n"),
    _numbered("silent sources are not told", "replicas", "    if census.observed.silent:\n", "    if False:\n"),
    _numbered(
        "a removal waits without a reason", "planner", "(replicas.note_blocked_deletion, _remove_all)", "(_remove_all,)"
    ),
    # the dead
    _numbered("the dead are never buried", "planner", "    replicas.remove_exited,\n", ""),
    _numbered("the dead are buried while their slot is filled", "replicas", "if member.slot in coming:", "if False:"),
    _numbered("no logs are kept", "replicas", "if not is_last or member.slot not in used:", "if True:"),
    _numbered(
        "all dead of a slot in use are kept",
        "replicas",
        "if not is_last or member.slot not in used:",
        "if member.slot not in used:",
    ),
    _numbered(
        "the first dead is kept instead of the last",
        "members",
        "return (-one.sick_s, one.created_s, one.id) > (-other.sick_s, other.created_s, other.id)",
        "return (-one.sick_s, one.created_s, one.id) < (-other.sick_s, other.created_s, other.id)",
    ),
    _numbered(
        "the dead count as there",
        "members",
        "ENDED = frozenset({Life.GONE, Life.DEAD})",
        "ENDED = frozenset({Life.GONE})",
    ),
    # remedies
    _numbered("what was only created is left", "planner", "    health.start_created,\n", ""),
    _numbered(
        "a start that was refused is tried for ever", "health", "elif census.start_was_refused(member):", "elif False:"
    ),
    _numbered(
        "what was created for an old spec is started",
        "health",
        "        if not is_current(census.desired, member) and member.id not in builder.awaited:\n",
        "        if False:\n",
    ),
    _numbered("the unhealthy serve on", "planner", "    health.stop_unhealthy,\n", ""),
    _numbered(
        "what only starts is stopped",
        "health",
        "or member.health is not Health.UNHEALTHY or",
        "or member.health is Health.HEALTHY or",
    ),
    # victims and rolls
    _numbered(
        "of numbered ones the healthy go first",
        "members",
        "return (counts, REMOVAL_RANK[member.life], well, current,",
        "return (not counts, REMOVAL_RANK[member.life], not well, current,",
    ),
    _numbered("duplicates are as good as others", "members", "current, -duplicates[member.id])", "current, 0)"),
    _numbered(
        "the spread is not kept",
        "members",
        "(worth(member), -left[member.source], proof(member))",
        "(worth(member), 0, proof(member))",
    ),
    _numbered(
        "only the first removal keeps the spread",
        "members",
        "        left[member.source] += 1\n",
        "        left[member.source] = sum(m.source == member.source for m in census.staying)\n",
    ),
    _numbered("the proven go first", "members", "return (age, -restarts", "return (-age, -restarts"),
    _numbered(
        "an old one goes before the new one has proven itself",
        "plan_builder",
        "m.well_s < least_s] if desired",
        "False] if desired",
    ),
    _numbered(
        "what was asked for is not waited for",
        "members",
        "return lasting_s(desired.limits.min_ready_s)",
        "return PROVEN_S",
    ),
    _numbered(
        "what was overtaken makes up for what is proven",
        "rollout",
        "(0 if member.id in unproven.outdated else len(unproven.outdated))",
        "0",
    ),
    _numbered(
        "old ones that have not proven themselves make up for nothing new",
        "rollout",
        "owed = len(unproven.current) + (0 if",
        "owed = (0 if",
    ),
    _numbered("nobody looks when the next one counts", "planner", "    rollout.await_ready,\n", ""),
    _numbered(
        "a roll that comes no closer is not told",
        "planner",
        "    rollout.await_ready,\n    rollout.note_overdue,\n",
        "    rollout.await_ready,\n",
    ),
    _numbered(
        "what was there once is late", "members", "progress is None or progress.complete or", "progress is None or"
    ),
    _numbered("a roll is late at once", "rollout", "    if left_s > 0:\n", "    if False:\n"),
    _numbered(
        "what waits is made a second time in a roll",
        "rollout",
        "min(room, desired.size - new) - waiting",
        "min(room, desired.size - new)",
    ),
    _numbered(
        "a silent source stops all rolls",
        "rollout",
        "return health_known(observed) if builder.census.desired.numbered else observed.complete",
        "return observed.complete",
    ),
    _numbered(
        "what may not be where it is stays",
        "members",
        "if desired.numbered and member.source not in desired.sources:",
        "if False:",
    ),
    # the settled template
    _numbered(
        "what ends in a roll that never gets well is lost to it", "planner", "    replicas.fill_from_settled,\n", ""
    ),
    _numbered("what is available is not enough to go on", "members", " or _is_proven(census):", ":"),
    _numbered(
        "more are made as before than must serve",
        "members",
        "- len(settled_starting(census)) - settled_in_flight(census))",
        ")",
    ),
    _numbered("a broken workload is fixed by what is broken", "members", "    if serving or", "    if True or"),
    _numbered(
        "what is made as before leaves before it serves",
        "rollout",
        "spared = builder.awaited | ",
        "spared = ",
    ),
    _numbered(
        "what was made as before is not started",
        "health",
        " and member.id not in builder.awaited:",
        ":",
    ),
    _numbered(
        "new ones take the room of those that wait to be made as before",
        "rollout",
        "- builder.total - builder.settled_waiting",
        "- builder.total",
    ),
    _numbered(
        "a new image that can't be had holds up the old one",
        "placement",
        "if s not in waiting or not census.pulls[s].settled]",
        "if s not in waiting]",
    ),
    # time
    _numbered("a silent source is not asked again", "planner", "if builder.census.observed.silent or", "if False or"),
    _numbered(
        "containers are polled",
        "planner",
        "return UNLISTED_S if _is_unsure(builder) else None",
        "return UNLISTED_S",
    ),
)

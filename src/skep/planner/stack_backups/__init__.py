"""Decides about the backups, restores and drills of whole stacks.

It does no I/O; `controller/stack_backups/` does that.

A *set* is one backup of a stack. Its *parts* are restic snapshots, each of a volume's files or of a database's dump,
and a last snapshot, the *seal*, makes them count. A *drill* restores a set into temporary *scratch volumes*. A *copy*
is a second, isolated instance of a service, which loads or verifies data. One backup, restore or drill is a *stack
transfer*. It leaves the real volumes to one ordinary transfer of `planner/volume_backups/`, its *volume transfer*.

Read `graphs.py` first, for the steps of each kind, and then `steps.py`, the state machine.

- Planning: `observation.py` is the input, `choice.py` picks the set, and `plans.py` adds parts, nodes and notes.
  `newest.py` adds the newer dumps to it, after the loss of hosts, and `lost_hosts.py` does so for a request.
  `other_stacks.py` fits a set to another stack than its own, and `selection.py` to some of its services.
  `dumps_only.py` says when a backup does without the files.
- Jobs: `app_requests.py` builds the dumps, copies, loads and verifications, and `app_outcomes.py` judges their ends.
  `recipes.py` has skep's own commands for `x-skep.database`.
- Defaults: `usual_policy.py` implies a missing policy or schedule, and `serving.py` finds a repository's own stack.
- The backups of `every`: `frequent.py` has their times, and `frequent_problems.py` their alert.
- History: `records.py` changes a stack's document, `due_times.py` serves the scheduler, and `retention.py` decides
  which snapshots are forgotten. `shrunk_dumps.py` notices an emptied database, and keeps its last good backup.
- For users: `reports.py` words steps and events, `problems.py` failures, `policy_checks.py` the effects of a new
  policy, and `gaps.py` what no backup brings back.

Why the data is safe:

- Only the volume transfer stops services and overwrites their volumes.
- A copy gets a real volume only while that transfer has marked it as partial, so that no service starts on it.
- A set is sealed only after each of its parts was seen to succeed. Dumps without a seal never count as a set.
- Retention never lets a broken set take the place of a whole one, nor any other that of a scheduled one.
"""

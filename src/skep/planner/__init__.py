"""Decides what should happen. All of it is pure: no clock, randomness or I/O. `controller/` observes and acts.

Each folder decides about the subject that it is named after, such as `stacks/`, `domains/` or `stack_backups/`.
`model/` has that subject's types under the same name, and `controller/` its actions. `render/` turns specs into
Docker's requests, and `explain/` turns plans into conditions, problems and messages. `schedules.py` and `overdue.py`
serve all subjects that have a schedule.

The other modules at this level plan the reconcile of one group or workload. Read `planner.py` first. Its nouns:

member: a machine of a group, a container on a plain Engine, or a Swarm service.
desired, observed: the members that the spec asks for, and those that were just listed.
ledger: the stored actions in flight, and the recent failures with their back-off.
plan: the next actions, notes on whatever has to wait, and the time of the next reconcile.

`planner.plan` sorts the members into a census (`members.py`), and passes a `PlanBuilder` (`plan_builder.py`)
through a list of steps from `health.py`, `rollout.py`, `replicas.py` and `hosts.py`. `placement.py` chooses
engines, and `restarts.py` computes back-offs.

A plan is safe for two reasons. The builder refuses a removal that would lose pinned data (`data_blocks.py`)
or the managers' quorum (`quorum.py`). And `invariants.py`, which shares no code with the planner, checks
each plan before its first action runs.

References such as W9 and N5 are the numbered rules of docs/internals/semantics.md.
"""

"""Checks a spec before it is stored, and predicts its effects. Nothing here changes the store or a cluster.

A command calls the checks through `Checks` in `checks.py`, so read that file first. A check has one of four results:

- A *fault* is a mistake in the user's file. `validation.py` asks the plugins and applies Docker's limits, and
  `volume_checks.py` finds harm to data, such as a second writer of a volume. All faults are reported together.
- A *refusal* stops a valid spec that would harm something else. `conflicts.py` guards other objects' names, addresses
  and ports. `swarm_safety.py` guards a Swarm's managers, and has `orphans.py` find machines that would be left behind.
- A *risk* is harm that the user may accept, such as a start on an empty volume. `data_risks.py` finds those to data,
  with `database_versions.py`. The table in `planner/stacks/risks.py` says which block an install or a push.
- A *remark* is a note or warning in the plan, and stops nothing. `volume_checks.py` and `subnet_checks.py` write
  them about named volumes, and about overlay networks that are nearly full.

`preview.py` builds the plans of groups and workloads: it asks the real reconciler what it would do. Stacks have
further checks and their own plans, in `controller/stacks/`.

Codes such as N4 or W38 name rules in `semantics.md`.
"""

"""The commands that change specs, and their dry runs.

A command checks a change, stores it, records an event and wakes the object's worker. It does not wait for the cluster:
the reconcile loop carries the change out. Each change of a spec is a new *generation*, and a caller can name the
generation that it expects, so that it overwrites nobody else's change.

Read `commands.py` first. An apply goes from there through `intake.py`, which parses the files and runs the checks of
`controller/admission/`, to `writer.py`, which stores the generation and tries again after a concurrent write. Wherever
groups, workloads and stacks differ, the commands ask the handler in `controller/kinds/`.

- `dry_runs.py` prepares a change with the same code as the real command, and describes it instead of storing it.
- `deletion.py` finds the objects that a deletion takes with it, or that forbid it.
- `lifecycle.py` restarts, stops and starts workloads.
- `clusters.py` recovers, accepts and exports whole clusters.

Codes such as W38 or F5 name rules in `semantics.md`.
"""

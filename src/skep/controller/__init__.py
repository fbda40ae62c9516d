"""The control plane: accepts specs, and keeps machines, services and containers as these declare.

An *object* is a group of machines, a workload or a stack. A request to change one goes to `commands/`, which checks the
spec with `admission/`, stores it through `state/`, and wakes the object's worker in `loop/`. The worker's
reconciler observes, asks the pure functions of `skep.planner` what to do, and acts through a backend in `groups/` or
`workloads/`. `stacks/` turns a stack into workloads. `status/` answers queries from the last reconcile.

The other folders are features that run beside this loop, such as `volume_backups/` and `maintenance/`. Each stores its
next step before it takes it, so another server can continue after a crash. A *term* is one server's time as the leader,
and gets a control plane of its own.

All I/O goes through the interfaces in `ports.py`, so the simulation runs this same code. Rule numbers in this package,
such as W2 or N15, refer to docs/internals/semantics.md.

Read `control_plane.py` first, and then `loop/`.
"""

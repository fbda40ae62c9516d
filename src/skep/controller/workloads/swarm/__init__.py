"""Workloads on a Swarm: one service for each, whose replicas Swarm manages.

Swarm calls a replica's container a *task*. A *release* is a new template and its rollout. *Drift* is a difference from
the spec that skep did not cause, and a *repair* is the update that removes it. A *server* is a service that should
never exit, but that Swarm leaves down after exit code 0.

Read `backend.py` first. It pins the image, renders the service into a `Workload` (`workload.py`), and finds the reasons
to wait. `actuator.py` observes the service as one member, and sends its updates. `status.py` derives the counts and
errors from the tasks. The services of stacks behave as under `docker stack deploy`, so `stack_services.py` replaces
parts of the backend and of the actuator for them.

The other files each add one behaviour that Swarm lacks:

- `canary.py` tests a release on one extra replica, and `undo.py` restores the old template after a failed one.
- `handover.py` lets a container that writes data end before its successor starts.
- `early_stops.py` sends a stop signal without Swarm's pause, where that cuts no work short.
- `start_races.py` repeats a start that Docker has failed by chance.
- `completions.py` keeps repairs from running a completed service again, and `stops.py` judges a user's stop.
- `group_readiness.py` and `group_images.py` wait while groups change their machines, or copy the image to them.
- `stack_removals.py` tells `docker stack rm` from the loss of one service.
- `returning_drift.py` reports a field that another tool keeps changing.
- `memory_kills.py` finds out whether a task was killed for lack of memory.
- `engine_restarts.py` finds the replicas that a restart of Docker has left down.
- `failing_checks.py` reads the output of the health check that a task does not pass.
"""

"""Backs up, restores and moves volumes with restic jobs. It observes and acts, and `planner/volume_backups/` decides.

Each backup, restore or move is a *transfer*: a stored state machine. Its copies are made by short *jobs*, which are
services or containers that run restic on the volume's node. A *pin* keeps a service on the node that has its data. A
*mark* is a node label that says whether the node's copy is whole.

1. `plans.py` plans or refuses each request. `transfers.py` stores the transfer of a single volume, whose snapshots
   `snapshots.py` chooses. `stack_volumes.py` stores that of a stack.
2. `driver.py` then observes, stores the next state, and only then acts. Read it first. It sees the cluster through
   `cluster_volumes.py`, prepares a stop with `stop_checks.py`, and runs jobs through `restic_jobs.py`, at the pace of
   `job_work.py`. `job_states.py` reads their outcomes. `node_freezes.py` has hosts freeze the writers of a backup that
   needs no stop, and `node_swaps.py` has them swap the volumes of a restore.
3. The driver stops no service itself. `guard.py` makes a workload's own reconcile keep it stopped while a transfer asks
   for that, and ends the stop at its deadline even if the driver is stuck.

A backup counts only if its writers were seen stopped or frozen, unless it is taken `while: running`. A restore saves
the data that it overwrites, and a move never writes its source. All three survive a crash, because a job is stored
before it is created, and a job that writes is forgotten only once its end is certain. If the store itself goes back in
time, `marks.py` corrects it from the cluster before any service may start on a half-written copy.

The rest looks after repositories, and reports:

- `policies.py` finds what is to be backed up. `upkeep.py` and `retention.py` remove old backups, and run checks.
- `retention_blocks.py` holds retention after a restore of the store. `repository_health.py` notes a damaged or lost
  repository. `job_keys.py` gives a repository a second key, which jobs open faster.
- `searches.py` looks for a new volume's backups before its first use. `mount_watch.py` finds files that no backup has.
- `uncovered.py` finds the data that stacks leave without a backup, unless their files say so.
- `undone_jobs.py` tracks the one-shot jobs whose work a restore has taken out of the data.
- `copy_watch.py` follows an unsaved old copy to the new node of its machine.
- `problems.py` publishes the problems of backups and repositories.
"""

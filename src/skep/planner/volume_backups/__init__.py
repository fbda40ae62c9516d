"""Decides about backups, restores and moves of volumes. It does no I/O: `controller/volume_backups/` observes and acts.

Each of the three is a *transfer*: a stored state machine that copies data between nodes and a restic repository. Code
calls its whole state `stored`, the part that users see `transfer`, and each of its volumes an `item`. A *pin* is the
node label and constraint that keep a service with its data. A *mark* is a node label that says whether the node's copy
is whole. A *set* is one backup of a whole stack. A *pass* is one `restic backup` or `restic restore` of a volume.

The *store* is skep's own database. It *goes back in time* if it is lost, or restored from a backup. A *workload* is
skep's stored spec of a service, and a *run* is one execution of a workload that is a job. A *release* is the rollout of
a new spec. A *plain Engine* is a Docker host outside any Swarm. An *order* describes restic's work on one volume, and
a *batch* is one job with several orders.

- A backup is safe because each pass saves only a *draft*, a snapshot that is never restored. The last draft is
  *confirmed*, or tagged as a backup, only if the writers were seen stopped throughout its pass, unless the user asks
  for `while: running`. If the stop reaches its deadline, the backup fails and the writers start again.
  `freezes.py` explains the backup `while: frozen`, which needs no stop, and `parents.py` which files it reads.
- A restore is safe because it first reads the wanted snapshot, saves the current data (unless `--no-save`), and reads
  that back. A failure returns to the saved data. If it cannot, the copy stays marked, and no service starts on it.
  A restore that swaps its volumes overwrites nothing, and saves the old data afterwards: see `swaps.py`.
- A move is safe because it never writes the source. The pin moves only once the target is complete, and no job can
  still write it. A failure before that starts the services on the source again. The old copy stays in either case.
- A crash is safe because each state is stored before anything is done for it, and every action can be repeated.

Read `steps.py` first: it is the state machine. `safeguards.py` has its checks, and `observation.py` its inputs.
`job_steps.py` decides the steps that run restic, and `transitions.py` leads from step to step and onto the way back.

- `plans.py` turns a request into a transfer, or refuses it. `routes.py` gives the volumes their nodes, `snapshots.py`
  chooses what a single volume gets, and `plan_views.py` and `stop_estimates.py` word the plan.
- `targets.py` finds a node for the volumes of a drain.
- `orders.py` describes the work of a step, and `batches.py` puts it into jobs.
- `dependency_order.py` orders a stack's stop, and `reports.py` has users' texts.
- `old_copies.py` plans the backup of a copy that its services have left, and reports those that need one.
- `kills.py` reports the writers that a stop has killed.
- `records.py` keeps each volume's stored document, and `marks.py` corrects it if the store has gone back in time.
- The modules `restic_*.py` alone know restic's commands, output and tags.
- `members.py`, `policy_checks.py` and `rollbacks.py` deal with backup policies.
- `retention.py` says which backups `keep` covers, and `clocks.py` which ones a wrong clock has dated.
- `upkeep.py`, `repository_health.py`, `new_secrets.py` and `job_keys.py` look after repositories.
- `problems.py` reports what is wrong.
"""

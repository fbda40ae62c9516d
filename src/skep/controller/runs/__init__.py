"""Runs a workload's command once: on its schedule, or at a user's request.

A *run* is one such execution, and its record in the store. Its *job* is what executes on the cluster: a temporary Swarm
service, or containers on plain Engines. The job is a copy of the workload as it is deployed at that moment.

Read `runs.py` first. It takes a request and stores the run through `records.py`. Then `runner.py` gives the run a task,
which has `copies.py` build the job, and `jobs.py` create, watch, stop and remove it. `planner/runs/` takes the
decisions. Backups and probes use `jobs.py` too, with the image that `helper_image.py` finds.

Why a crash or a new leader does no harm:

- A run and the due time of its schedule are one write, so no due time gets two runs.
- The job's place is stored before it is created, and the run's *verdict* (its result) before the job is stopped.
- Every step can be repeated, and no container starts twice.

A run *claims* the volumes that it must not share. Later runs wait for it, and so do workloads, through `guard.py`.
"""

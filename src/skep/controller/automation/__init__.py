"""Starts work when its schedule says so: runs of jobs, backups, drills, checkups and rounds of maintenance.

A *due time* is a time at which a schedule asks for its work. Read `scheduler.py` first. Its `Scheduler` is a task of
the leader that sleeps until the next due time, and lets `planner/schedules.py` decide whether that is started, skipped
or missed. Each kind of work has a scheduler of its own, and an implementation of `Schedules` that finds the schedules
and carries out the decisions:

- `run_schedules.py`: the runs of workloads.
- `volume_backup_schedules.py`: the backups of single volumes.
- `stack_backup_schedules.py`: the backups and drills of stacks.
- `doctor_schedules.py`: the checkups of clusters.
- `maintenance_schedules.py`: the rounds of maintenance on groups of hosts.

A due time is stored with its outcome before anything is created for it, so a crash or a new leader neither repeats nor
loses it. Only a checkup, which can safely be repeated, is stored afterwards.

`first_drills.py` has no schedule: it starts a drill as soon as a set of a new recipe or image exists.
`frequent_backups.py` has none either: it starts the backups of `every` when no other work comes first.
"""

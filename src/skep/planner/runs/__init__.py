"""Decides about runs. `controller/runs/` stores them, and creates and removes their jobs.

run: one execution of a workload's command or of a user's, on a schedule or on request.
job: the temporary service or containers of a run, copied from the workload.
part: one task or container of a job.
verdict: the outcome of a run. It becomes the run's result once its containers have stopped.

Read `progress.py` first: it follows a job to its verdict. `copies.py` builds the job, which takes no traffic
and is never restarted. `history.py` names runs, chooses those that are kept, and finds those that must not
write a volume together. `reports.py` words events and problems without a user's command, which may hold
secrets. `planner/schedules.py` decides when a scheduled run starts.
"""

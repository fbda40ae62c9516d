"""Builds the read-only views of objects, replicas, history, clusters and problems that the API returns.

A *view* is a frozen value for clients. It is made from three inputs: the object's stored spec, its stored *record*
(conditions and actions in flight), and what its last reconcile has *seen*. A request for fresh status wakes the
reconcile loop, and waits a moment for it.

Read `status.py` first: it answers each query. The others build the parts:

- `views.py`: the summary of an object or a cluster, and the cache of summaries.
- `replica_views.py`: a row for each container or task. `builds.py` names the images that they run.
- `history_views.py` and `schedule_views.py`: revisions, and the schedules of jobs.
- `overview/`: the live picture of everything, with its problems, for `skep top` and the web page.
"""

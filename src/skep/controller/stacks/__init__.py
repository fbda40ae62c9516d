"""Deploys and rolls back stacks: services, networks, configs and secrets that are declared together.

A stack owns one workload for each service, as a Kubernetes Deployment owns ReplicaSets. The workloads roll out and
heal by themselves. A *deploy* is one generation of the stack. In this package, the stack's *objects* are its networks,
configs and secrets, and an *orphan* is a running service that has left the stack file. A deploy has two halves.

The request, in `requests.py`, which is the file to read first:

1. `survey.py` reads the stack's surroundings, from the store and the cluster.
2. `admission.py` finds the faults, and `images.py` looks up the tags.
3. `preview.py` compares the files with what runs. A dry run ends here.
4. `objects.py` creates the objects, and then the spec is stored. The store never gets the content of a config or
   secret. `object_drivers.py` and `engine_objects.py` hide whether the cluster is a Swarm or a plain Engine.

The reconcile, in `reconciler.py`, with the decisions of `planner/stacks/deploy.py`:

1. `cluster.py` makes sure that the objects exist. `resync.py` spares idle stacks these calls.
2. *Gates* hold the deploy until earlier work is done, such as the backup of `before_release.py`.
3. Each service's workload is written when its turn has come. It records the stack's generation, so a new leader
   continues where the last one stopped. `reruns.py` chooses the unchanged jobs that run again after a restore.
   `database_starts.py` makes that turn wait for a database's init scripts. `abandoned_jobs.py` leaves out the jobs
   whose builds were rolled back.
4. A failed deploy can return to the last successful one, as `failed_releases.py` decides. `rollbacks.py` builds that
   spec, and `outside_deploys.py` adds deploys of other tools to the history.

`views.py` builds the status. `changed_volumes.py` finds volumes that keep old settings, `service_changes.py` deploys a
new tag or count without the files, and `deliveries.py` remembers which files an installation last sent.
`open_ports.py` reports the private ports that stacks have open.
"""

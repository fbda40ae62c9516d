"""Backs up, restores and drills whole stacks on a Swarm.

A *set* is one backup of a stack in a restic repository. It has a snapshot for each volume, a *part*, which holds
the volume's files or a database's dump. A last tiny snapshot, the *seal*, names the parts; without it they do not
count. A *drill* is a trial restore into temporary *scratch volumes*. To load or verify data, skep starts a *copy*
of the service on an isolated network. One backup, restore or drill is a *stack transfer*: a stored graph of
steps. Its *owner ID* is unique, and is in the names and labels of all that it creates.

Several skep servers may share one *store*, skep's own database, and only the *leader* among them acts. A *rebuild*,
`skep install --restore`, brings the data of a lost installation back to a new Swarm.

Read `driver.py` first. The decisions are pure functions in `planner/stack_backups/`; this package observes and acts.

- `transfers.py` takes a request, has `plans.py` plan or refuse it, and stores the transfer.
  `dump_spaces.py` measures the disks that a backup's dumps go to.
- `driver.py` takes each stored transfer to its end. `app_jobs.py` runs its dumps, copies, loads and verifications.
  `priorities.py` lowers the CPU weight of a frequent backup's jobs.
- `scratch.py` removes its temporary objects, and `sweeps.py` those that a crash or a dead node has left behind.
- `downloads.py` sends a dump or files to a client, which `snapshot_reader.py` reads as a stream.
- `gaps.py` stands apart: it lists what no backup would bring back after the loss of all hosts.

Why the data is safe:

- Each state is stored before anything is done for it, and each action can be repeated. A new leader just continues.
- This package stops no live service. It hands the real volumes to one ordinary transfer of
  `controller/volume_backups/`, the *volume transfer*. That saves the data that it overwrites, unless told not to, and
  puts it back on failure.
- A dump that replaces an existing volume is first loaded into a scratch volume. Only a volume that the node lacks
  is loaded *in place*, and a node label marks it as partial meanwhile, so that no service starts on it.
- A set is sealed only after each of its parts was seen to succeed, so a backup that broke off is never restored.
- The clean-up removes a volume only if it has both the scratch prefix in its name and this controller's labels.
"""

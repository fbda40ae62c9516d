"""Decides where the local volumes of a Swarm live, and what a change would do to their data. It does no I/O.

A local volume exists on one node, and Swarm does not know that: it would start a service elsewhere on a new, empty
volume. A *pin* prevents this. It is a label on the volume's node, and a constraint on that label in each service that
mounts the volume. A *site* is what is known of a volume's place. `controller/volume_pins.py` stores the pins, and sets
the labels.

Read `sites.py` first: it finds each volume's node from labels, stored pins and tasks.

- `pins.py` chooses the node of a new volume, and gives a service its constraints and its status.
- `replicas.py` decides whether several replicas are kept on the node of their volumes.
- `first_use.py` holds a service whose new volume has backups, instead of letting it start empty.
- `checks.py` refuses a spec that would put two servers on the same data, and warns about data without a pin.
- `paths.py` says what a `./path` becomes.
- `new_paths.py` decides whether skep creates a path's volume, which every user can then write.
- `unmounts.py` finds the changes of mounts that leave data behind, and `swaps.py` a renamed stack.
- `users.py` finds the volumes that a service's new user cannot write.
- `databases.py` finds the volumes that hold a database's files.
- `changes.py` plans `skep volume pin` and `skep volume rm`.
- `live_containers.py` lists the running containers, whose other files `planner/unsaved/` judges.
- `settings.py` compares the drivers and options of volumes.

skep does not guess where existing data is. If several nodes have a volume, or one that may have it cannot be asked,
the service waits until a user names the node.
"""

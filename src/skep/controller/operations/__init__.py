"""Serves the commands that act beside the reconcile loop: drains, shells, logs and changes of volumes.

To *drain* a node is to move all replicas off it. A *pin* ties a volume, and so its services, to the node that has
the data. A drain that takes a service down needs `--force`, and a loss of data needs `--accept-loss`.
An unfinished drain is stored, so the next leader continues it.

- Drains: `nodes.py` takes the requests, and `drain_queue.py` carries them out, one node of a Swarm at a time.
  With `--move-data`, `data_drains.py` first moves the node's volumes. Read them in this order.
- `volumes.py` lists, pins and removes volumes.
- `exec_sessions.py` runs commands in replicas, and `logs/` streams their output.
- `forward_sessions.py` chooses and records the replica of a forwarded port.
- `node_engines.py` finds a replica by its name, and the engine of its node, for these commands.
"""

"""The stores that keep skep's specs, records and events, and the state directory around them.

A store maps paths to *documents*: bytes with a version. A write can require a version, so that it overwrites no
concurrent change. It can also name a *term*: the number of one controller's time as the leader. A write of an
earlier term fails, so a controller that has been replaced changes nothing. Every store serves reads from a copy
in memory, the `Mirror` of `memory.py`. `documents.py` has the paths, types and encoding of the documents.

- `sqlite.py` is the store of a single server. A write is on disk when it returns.
- `replicated.py` is the store that several servers share. It needs only a compare-and-set from a driver:
  `etcd.py`, or `swarm.py`, which keeps the documents encrypted in a Swarm's configs.
- `memory.py` has the store for tests and simulations.

`backup.py` and `copy.py` move documents between stores. A copy marks the store that must not be used as `Closed`,
so servers never act on both. `state_dir.py` keeps the state directory private, and locks it.

Read `memory.py` first, the smallest complete store, and then `documents.py`.
"""

"""Finds, reaches and watches clusters: the Swarms and the sets of plain Engines on which workloads run.

A cluster is either *static*, which means that the settings list its endpoints, or it is *formed* by a group of
managers, and then has a stored document. skep stores the ID of each Swarm, and uses only managers that report
that ID. A rebuilt manager with a Swarm of its own therefore gets no second copy of everything.

Read `registry.py` first: it answers "which manager of this cluster can I call now?". Around it:

- `static.py` probes the engines of static clusters, and decides when an unreachable one is *lost*, so that its
  containers are replaced elsewhere.
- `topology.py` says which cluster each object belongs to, and `identities.py` gives each Swarm one name.
- `event_watch.py` turns the events of engines into wake-ups of the reconcile loop.
- `service_pages.py` and `container_locations.py` keep the listings of large clusters cheap.
- `join_tokens.py` rotates used tokens, and `quorum_recovery.py` recovers a Swarm from one manager.
- `registry_lookups.py` asks image registries through the engines.
- `machine_identity.py` computes the tags and hashes of a group's machines.

Codes such as W35 or N9 name rules in `docs/internals/semantics.md`.
"""

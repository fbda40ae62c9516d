"""The backend of workloads: connects the reconcile loop to Swarm services, and to containers on plain Engines.

The loop asks a *backend* to *resolve* a stored spec. The answer is the desired state for the planner, and an *actuator*
that observes and changes the workload's *members*. The desired state has a *fingerprint*, a hash of the template that
shows which members are outdated. It may have a *hold*: the reason why nothing may be created now.

Read `backend.py` first. It finds the workload's cluster, and passes the workload on:

- to `swarm/`, where the only member is one service, and Swarm manages the replicas;
- to `containers/`, where each replica is a member, and skep manages it.

A name does not prove ownership. Each workload has a *UID*, which its members carry in a label, and which changes when
the workload is deleted and created again. `ownership.py` decides whether members with another UID may be adopted, and
`running_owners.py` keeps `skep down` from removing those of another running server.

Codes such as W22 or F3 name rules in `semantics.md`.
"""

"""Decides about rounds of maintenance. `controller/maintenance/` observes, stores and acts.

round: one pass of `skep maintain` over the hosts of a Swarm. It takes one node at a time: drains it, runs a
    command, reboots it, activates it and tests it. At the end, it spreads the replicas again.
visit: the stored progress on the node whose turn it is.
outage: a service, or the managers' quorum, that would be down while a node is out.

Read `steps.py` first: it is the round's state machine. `plans.py` previews a round. Both use `checks.py`, so
each check of the plan is made again just before a node's turn. An outage that needs --force and
has not got it stops the round, or makes a scheduled one skip the node. While other managers are down, no force
takes out one that the quorum needs.

`published_ports.py` compares the ports before and after a turn. `domains.py` does so for the proxies, and predicts
the outages of domains. `spreading.py` chooses the replicas that return. `blocks.py` lets jobs and backups wait for a
round. `reports.py` words events and problems.
"""

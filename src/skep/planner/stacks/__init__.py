"""Decides the steps of a stack's deploy, and the changes to its networks, configs and secrets.

A stack owns one workload for each service. A *deploy* is one generation of the stack: it writes these
workloads, which then roll out and heal by themselves (`planner/planner.py`). `controller/stacks/` acts.

Read `deploy.py` first. It chooses the services to deploy or prune, and decides whether the deploy has failed.
`objects.py` names, compares and removes networks, configs and secrets. A deploy removes no config or secret
that a service uses or that a kept revision needs for a rollback.

`before_release.py` decides on a backup before a deploy, and `stops.py` orders stops and starts.
`delivery.py` decides which stacks of an installation's folder are deployed. For a plain Engine, `on_engine.py`
adapts a stack, and `compose_projects.py` finds the containers of Docker Compose that are in its way.
"""

"""Workloads on plain Engines and classic Swarms, where skep manages each container.

A *plain Engine* is a Docker Engine outside any Swarm. A *classic Swarm* is the old standalone Swarm: one endpoint that
answers for many engines, from a cache. Each endpoint is a *source*, and a replica's number is its *slot*.

Read `backend.py` first. It pins the image, chooses the eligible engines with `engine_choices.py`, and builds the
desired state. `actuator.py` observes the containers and carries out the planner's actions, with the last steps before
a start in `launch.py`.

An engine that does not respond may still run its containers, so missing from a list must never be taken for gone.
`inventory.py` keeps each workload's last known containers, and inspects the doubtful ones. `engine_listings.py` runs
the listings, and shares them among workloads. A container's name contains the ID of its request, so a repeated creation
finds the first attempt's container.

`adoption.py` takes over containers that skep did not create. `kept_volumes.py` hands the anonymous volumes of a stack's
container on to its replacement.
"""

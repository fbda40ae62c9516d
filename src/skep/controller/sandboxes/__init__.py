"""Creates and removes sandboxes. `model/sandboxes.py` defines the nouns, and `planner/sandboxes/` decides.

A sandbox is an ordinary stack with a mark in its spec, so the parts below this package deploy, restore and remove it.
`rescues.py` stores a rescue, starts its restore, and holds its deploy until that has succeeded. `removal.py` deletes a
removed sandbox's volumes. `priorities.py` lets its containers yield the CPU.

Problems, alerts, gaps and the ages of backups leave sandboxes out. They ask `state/sandboxes.py`.
"""

"""Finds, guards and saves the data that containers keep outside their named volumes. `planner/unsaved/` decides.

Read `finds.py` first: all commands ask there what the running containers have.

- `search.py` has the four ways to search a node's containers.
- `guard.py` judges a command that ends containers, and stores what follows from it.
- `watch.py` searches in the background, and reports the problems.
- `keeper.py` keeps the containers that end with data. `shutdown_lists.py` has the hosts do that before Docker stops.
- `last_searches.py` finds the data that a kept container has written after its last search.
- `sources.py` finds the containers from which a new volume is filled.
- `fills.py` takes each fill through its steps, and `copies.py` does their work on the nodes.
"""

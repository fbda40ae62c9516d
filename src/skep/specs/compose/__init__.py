"""Reads stack files (Compose files) into the Engine API bodies that `docker stack deploy` would send.

Start at `reader`. `loader` takes each file through `yaml_tree`, `variables` and `schema`, and combines the results
with `merge`. Then `service` and `objects` build the bodies.
"""

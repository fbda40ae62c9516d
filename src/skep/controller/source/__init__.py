"""Deploys from git. `source.py` serves requests, `driver.py` is the leader's task, and `planner/source/` decides."""

"""Runs workloads. `backend.py` chooses between `swarm/` and `containers/`."""

"""Runs: single executions of a job that is copied from a workload. `runs.py` takes the requests."""

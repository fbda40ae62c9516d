"""Decides about runs: the copy of a workload, the outcome of its job, and the runs that are kept."""

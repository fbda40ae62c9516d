"""The runs of jobs, and their schedules. Start at `runs.py`."""

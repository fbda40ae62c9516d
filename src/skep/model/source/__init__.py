"""The git branch from which an installation deploys, and its commits. Start at `source.py`."""

"""Reads an installation's folder from a git repository. `git_source.py` implements the port."""

"""Builds, which are images from the users' own source, with their records and copies. Start at `builds.py`."""

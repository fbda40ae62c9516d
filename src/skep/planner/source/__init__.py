"""Decides what the commits of the source do to the stacks, and reports the result."""

"""Runs the probes of `skep doctor`, removes them, and reports the findings of scheduled checkups."""

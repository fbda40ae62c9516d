"""Decides the steps of `skep install`: survey.py reads the hosts, refusals.py guards, and steps.py plans."""

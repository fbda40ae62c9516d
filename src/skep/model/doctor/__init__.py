"""The findings of `skep doctor`, and the facts about a Swarm's networks that it checks. Start at `doctor.py`."""

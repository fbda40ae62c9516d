"""Judges the release of a stack that has domains. `controller/stacks/trials.py` collects the facts.

release: all that was deployed since the stack's last success.
trial: the last part of a deploy, in which new containers must stay up, and domains must answer.
guarded: a domain that answered before the release.

Read `trials.py` first. `changes.py` finds the changed services, and decides whether a rollback could harm data.
"""

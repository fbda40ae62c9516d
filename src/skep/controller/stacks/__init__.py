"""Stacks: admission, plans, networks, configs and secrets, and the reconciler."""

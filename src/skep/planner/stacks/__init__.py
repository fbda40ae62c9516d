"""Decides the steps of a stack's deploy, and the changes to its networks, configs and secrets."""

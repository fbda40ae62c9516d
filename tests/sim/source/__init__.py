"""Deploys from git, on a simulated Swarm."""

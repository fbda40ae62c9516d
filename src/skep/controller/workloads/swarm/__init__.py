"""Workloads on a Swarm: one service for each, whose replicas Swarm manages."""

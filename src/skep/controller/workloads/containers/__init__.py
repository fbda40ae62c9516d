"""Workloads on plain Engines and classic Swarms, where skep manages each container."""

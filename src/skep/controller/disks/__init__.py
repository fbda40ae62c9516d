"""Measures the disks of nodes, and removes their unused images."""

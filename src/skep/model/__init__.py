"""Frozen data types without I/O."""

"""Decides what should happen. Pure functions: no clock, randomness or I/O."""

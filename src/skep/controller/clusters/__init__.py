"""Finds, reaches and watches clusters."""

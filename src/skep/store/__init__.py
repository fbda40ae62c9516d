"""Stores of specs, records and events."""

"""Decides about rounds of maintenance."""

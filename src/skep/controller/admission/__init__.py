"""Checks a spec before it is stored, and predicts its effects."""

"""Turns specs into Docker's requests, and compares them with what runs."""

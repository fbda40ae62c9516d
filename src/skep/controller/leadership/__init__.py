"""Lets one of several servers act at a time."""

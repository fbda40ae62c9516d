"""Decisions about the URLs at which services must answer."""

"""Reads JSON and YAML files into specs, and reports every error with its place."""

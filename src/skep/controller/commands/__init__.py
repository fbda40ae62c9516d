"""The commands that change specs, and their dry runs."""

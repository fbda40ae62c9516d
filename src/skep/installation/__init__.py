"""Turns an installation's folder into servers on its hosts. This runs on the user's computer."""

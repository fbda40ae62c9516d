"""The Docker Engine client."""

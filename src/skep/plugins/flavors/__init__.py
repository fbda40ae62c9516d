"""Flavor plugins: they configure machines, check their health and drain them."""

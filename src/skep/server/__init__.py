"""The programs that serve: they open a store, build a control plane from the settings, and listen."""

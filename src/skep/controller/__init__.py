"""The control plane: accepts specs, runs the reconcile loop, and acts through backends."""

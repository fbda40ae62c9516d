"""Work beside the reconcile loop: drains, shells, logs and the commands for volumes."""

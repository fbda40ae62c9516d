"""The reconcile loop, which is the same for machines and containers."""

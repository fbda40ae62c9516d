"""The connections between servers that share a store. `api/gateway.py` decides which requests go to the leader."""

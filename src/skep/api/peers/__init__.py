"""Several servers on one store: each request is served here, or forwarded to the leader."""

"""Read-only views of objects, replicas, history and problems."""

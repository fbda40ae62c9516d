"""The HTTP API: routes, event stream, TLS and metrics."""

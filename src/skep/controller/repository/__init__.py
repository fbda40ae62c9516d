"""The stored specs, revisions, records and events."""

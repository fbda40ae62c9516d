"""The service labels of swarm-cronjob."""

PREFIX = "swarm.cronjob."
ENABLE = f"{PREFIX}enable"

TRUE = ("1", "t", "T", "true", "True", "TRUE")
FALSE = ("0", "f", "F", "false", "False", "FALSE")
"""The values that Go's ParseBool accepts."""
